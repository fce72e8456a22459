//! A log derives its state from verified bytes, or says what it does not know.

use std::time::Duration;

use bytes::Bytes;
use stream_client::{OffsetSpec, wall_millis};
use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, produce_request, retry};
use stream_types::{ProducerEpoch, ProducerId, Sequence};
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, TIERING, at, set_store_down, values};
use crate::limited_retries::Sender;
use crate::recovery::remove_files;
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node};
use crate::transactions::{KIP_890, Producer};

const LOG: &str = "orders-0";
const NO_JOURNAL: &str = "hanzo.journal.bytes=0";
const MAGIC_AT: usize = 16;

/// Topics roll by `segment.ms=300000`, so a batch of another `segment` begins one.
fn plain(segment: i64, value: &str) -> Bytes {
    batch_at(BatchBuilder::new(), wall_millis() + segment * SEGMENT_STEP_MS, "key", value)
}

fn idempotent(segment: i64, sequence: i32) -> Bytes {
    let builder = BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence));
    batch_at(builder, wall_millis() + segment * SEGMENT_STEP_MS, "key", &format!("sequence {sequence}"))
}

fn damage_first_segment(cluster: &Cluster, damage: impl FnOnce(&mut Vec<u8>)) {
    cluster.disk(1).damage(&cluster.segments(1, LOG)[0], damage).expect("it is there");
}

async fn backed_up_node(scratch: &Scratch) -> Cluster {
    let cluster = one_node(&format!("{NO_JOURNAL} {CONTINUOUS} {}", scratch.store("store"))).await;
    cluster.create_topic("orders", &[&[1]], "segment.ms=300000").await;
    cluster
}

async fn wait_for_problem(cluster: &Cluster, text: &str) {
    eventually(text, async || cluster.problems().await.iter().any(|problem| problem.contains(text))).await;
}

#[test]
fn a_segment_that_is_lost_behind_a_damaged_one_is_refilled_too() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = backed_up_node(&scratch).await;
        for (segment, value) in [(0, "a"), (0, "b"), (1, "c"), (1, "d"), (2, "e"), (3, "f")] {
            cluster.produce_batch("orders", 0, &plain(segment, value)).await;
        }
        let written = values(&cluster, "orders").await;
        cluster.back_up(&[1]).await;

        cluster.stop(&[1]).await;
        damage_first_segment(&cluster, |content| content[MAGIC_AT] ^= 1);
        assert!(cluster.remove_segment(1, LOG, 2));
        cluster.start(&[1]).await;

        cluster.wait_for_line("the damaged log is repaired").await;
        assert_eq!(values(&cluster, "orders").await, written);
    });
}

#[test]
fn damage_below_the_log_start_does_not_hide_an_open_transaction() {
    on_virtual_host(async || {
        let cluster = one_node(NO_JOURNAL).await;
        cluster.create_topic("orders", &[&[1]], "index.interval.bytes=0").await;
        for value in ["deleted", "deleted", "kept"] {
            cluster.produce("orders", 0, value).await;
        }
        let mut producer = Producer::transactional(&cluster, KIP_890).await;
        producer.produce(0, "aborted").await;
        retry("records are deleted", async || cluster.client.delete_records("orders", 0, 2).await).await;

        cluster.stop(&[1]).await;
        remove_files(&cluster, 1, ".snapshot");
        damage_first_segment(&cluster, |content| content[MAGIC_AT] ^= 1);
        cluster.start(&[1]).await;

        producer.abort().await;
        cluster.produce("orders", 0, "later").await;
        assert_eq!(values(&cluster, "orders").await, at(&[(2, "kept"), (5, "later")]));
    });
}

#[test]
fn a_damaged_base_offset_is_not_believed_without_a_snapshot_or_the_extents() {
    on_virtual_host(async || {
        for is_clean in [true, false] {
            let scratch = Scratch::create();
            let cluster = backed_up_node(&scratch).await;
            for value in ["a", "b"] {
                cluster.produce("orders", 0, value).await;
            }
            cluster.back_up(&[1]).await;

            if is_clean {
                cluster.stop(&[1]).await;
                remove_files(&cluster, 1, ".snapshot");
            } else {
                cluster.kill(&[1]).await;
                let extents = cluster.partition_dir(1, LOG).with_file_name("hanzo-extents");
                cluster.disk(1).remove(&extents).expect("it is there");
            }
            damage_first_segment(&cluster, |content| {
                let low_byte = content.len() / 2 + 7;
                content[low_byte] ^= 0x10;
            });
            cluster.start(&[1]).await;

            cluster.wait_for_line("offsets 1 to 1 are restored").await;
            assert_eq!(values(&cluster, "orders").await, at(&[(0, "a"), (1, "b")]), "clean: {is_clean}");
            cluster.kill(&[1]).await;
        }
    });
}

#[test]
fn a_producer_with_three_retries_outlasts_the_wait_for_its_sequences() {
    on_virtual_host(async || {
        let cluster = one_node(NO_JOURNAL).await;
        cluster.create_topic("orders", &[&[1]], "segment.ms=300000").await;
        for batch in [idempotent(0, 0), idempotent(1, 1), plain(2, "last")] {
            cluster.produce_batch("orders", 0, &batch).await;
        }
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 1));
        remove_files(&cluster, 1, ".snapshot");
        cluster.start(&[1]).await;
        wait_for_problem(&cluster, "it does not know the producers' sequences at offsets 1 to 1").await;

        // Plain writes never wait.
        let sender = Sender::connect(&cluster).await;
        let request = produce_request("orders", 0, &plain(2, "plain"));
        assert_eq!(sender.call(&request).await.expect("it is appended"), 3);

        let (request, mut errors) = (produce_request("orders", 0, &idempotent(2, 2)), Vec::new());
        while let Err(error) = sender.call(&request).await {
            assert!(error.to_string().contains("the producers of offsets 1 to 1 are not known yet"), "{error}");
            errors.push(error);
            assert!(errors.len() <= 3, "the producer gives up");
        }
        assert!(!errors.is_empty(), "the producer waits for the repair");
    });
}

/// A stopped broker whose log has lost its snapshots. Returns a batch that is only in the tier.
async fn tiered_without_snapshots(scratch: &Scratch) -> (Cluster, Bytes) {
    let cluster = one_node(&format!("{NO_JOURNAL} {TIERING} {}", scratch.store("store"))).await;
    let config = "remote.storage.enable=true local.retention.bytes=1 segment.ms=300000";
    cluster.create_topic("orders", &[&[1]], config).await;
    let batch = idempotent(0, 0);
    cluster.produce_batch("orders", 0, &batch).await;
    cluster.produce_batch("orders", 0, &plain(1, "later")).await;
    wait_for_local_start(&cluster, 1).await;

    cluster.stop(&[1]).await;
    remove_files(&cluster, 1, ".snapshot");
    (cluster, batch)
}

async fn wait_for_local_start(cluster: &Cluster, offset: i64) {
    eventually("the records are only in the tier", async || {
        let found = cluster.client.list_offsets("orders", &[(0, OffsetSpec::EarliestLocal)]).await;
        found.is_ok_and(|found| found[&0].offset == offset)
    })
    .await;
}

#[test]
fn a_tiered_log_that_opens_late_gets_its_producers_back() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, batch) = tiered_without_snapshots(&scratch).await;
        cluster.deny_file(1, Some(&cluster.segments(1, LOG)[0]));
        cluster.start(&[1]).await;
        cluster.deny_file(1, None);

        assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0, "the retry is stored twice");
    });
}

#[test]
fn no_snapshot_hides_that_a_tiered_log_lacks_its_producers() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, batch) = tiered_without_snapshots(&scratch).await;
        set_store_down(&scratch, "store", true);
        cluster.start(&[1]).await;

        // Neither a roll nor a stop waits.
        cluster.produce_batch("orders", 0, &plain(2, "meanwhile")).await;
        cluster.stop(&[1]).await;
        set_store_down(&scratch, "store", false);
        cluster.start(&[1]).await;

        assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0, "the retry is stored twice");
        wait_for_local_start(&cluster, 2).await;
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn uploads_wait_for_the_operator_if_the_tier_has_lost_its_state_too() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, _) = tiered_without_snapshots(&scratch).await;
        for file in scratch.files("store").iter().filter(|file| file.extension().is_some_and(|it| it == "state")) {
            std::fs::write(file, "damaged").expect("it is there");
        }
        cluster.start(&[1]).await;
        cluster.produce_batch("orders", 0, &plain(2, "meanwhile")).await;
        wait_for_problem(&cluster, "sequences at offsets 0 to 0; tiered storage has no intact state").await;

        // In virtual time: hundreds of upload rounds.
        sleep(Duration::from_secs(60)).await;
        assert_eq!(scratch.tiered_records("store").len(), 1, "an upload would save the lack as known");

        let notes = cluster.accept_loss("orders", 0, false).await.notes;
        assert!(notes.iter().any(|note| note.contains("broker 1 forgets")), "{notes:?}");
        wait_for_local_start(&cluster, 2).await;
    });
}
