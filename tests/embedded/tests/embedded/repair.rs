//! A damaged log keeps its intact records, and gets the others from any copy. What no copy has is named, and never skipped unasked.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{ClientError, ConfigResource, LostOffsets, OffsetSpec};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{
    Cluster, Operation, Scratch, eventually, fetch_request, on_both_hosts, on_virtual_host, produce_request, record,
    retry, script_finds, values_of,
};
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::end_txn::EndTxnRequest;
use stream_wire::init_producer_id::InitProducerIdRequest;

use crate::backup::{CONTINUOUS, TIERING};
use crate::deletion::delete_records;

const ALL: [i32; 3] = [1, 2, 3];
const LOG: &str = "orders-0";
const DISCARDED: &str = "the damaged log is discarded";
const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError.code();
/// Without a journal, whose replay would repair recent damage.
const SETTINGS: &str = "hanzo.journal.bytes=0 min.insync.replicas=2";
const ALONE: &str = "hanzo.journal.bytes=0";
/// Between the timestamps of two segments. They are in the future, so that no segment is rolled for its age.
pub(crate) const SEGMENT_STEP_MS: i64 = 600_000;

type Values = BTreeMap<i64, String>;

pub(crate) fn batch_at(mut batch: BatchBuilder, timestamp: i64, key: &str, value: &str) -> Bytes {
    batch.push(timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    batch.build().expect("one record makes a batch")
}

/// Creates `orders` with offsets 0 to 15, in segments of four batches.
pub(crate) async fn write_segments(cluster: &Cluster, replicas: &[i32], config: &str) -> Values {
    cluster.create_topic("orders", &[replicas], &format!("segment.ms=300000 {config}")).await;
    let start = stream_client::wall_millis();
    for number in 0..16 {
        let (key, value) = (format!("key {number}"), number.to_string());
        cluster
            .produce_batch(
                "orders",
                0,
                &batch_at(BatchBuilder::new(), start + number / 4 * SEGMENT_STEP_MS, &key, &value),
            )
            .await;
    }
    (0..16).map(|number| (number, number.to_string())).collect()
}

pub(crate) async fn one_node(settings: &str) -> Cluster {
    let cluster = Cluster::new(&[1], &[1], &format!("{ALONE} {settings}"));
    cluster.start_all().await;
    cluster
}

fn without(mut values: Values, lost: std::ops::Range<i64>) -> Values {
    values.retain(|offset, _| !lost.contains(offset));
    values
}

fn lost(first: i64, last: i64) -> Vec<LostOffsets> {
    vec![LostOffsets { first, last, transactions: Vec::new() }]
}

/// Each replica is read as the leader, which finds damage that only it has.
async fn read_each(cluster: &Cluster, expected: &Values) {
    for node in ALL {
        for _ in 0..2 {
            cluster.elect("orders", 0, node).await;
            assert_eq!(&cluster.read("orders", 0).await, expected, "on {node}");
            cluster.wait_until_healthy().await;
        }
    }
}

/// What a new consumer group gets.
async fn read_from_start(cluster: &Cluster, start: i64) -> Values {
    retry("the log starts behind the loss", async || {
        let found = cluster.client.list_offsets("orders", &[(0, OffsetSpec::Earliest)]).await.map_err(Some)?;
        if found[&0].offset == start { Ok(()) } else { Err(None::<ClientError>) }
    })
    .await;
    let read = retry("the rest is read", async || {
        let (mut values, mut offset) = (Values::new(), start);
        while offset < 16 {
            let read = cluster.client.read_batches("orders", 0, offset..16, 1 << 20).await?;
            values.extend(read.batches.iter().flat_map(|batch| values_of(&batch.batch)));
            offset = read.next_offset;
        }
        Ok::<_, ClientError>(values)
    });
    read.await
}

#[test]
fn a_beginning_that_every_replica_has_lost_becomes_the_log_start() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &ALL, "").await;
        cluster.stop(&ALL).await;
        assert!(ALL.iter().all(|node| cluster.remove_segment(*node, LOG, 0)));
        cluster.start(&ALL).await;
        tokio::select! {
            _ = cluster.wait_for_line("offsets 0 to 3 are lost") => {}
            line = cluster.wait_for_line(DISCARDED) => panic!("a log was discarded: {line}"),
        }
        assert_eq!(read_from_start(&cluster, 4).await, without(values, 0..4));
        assert_eq!(cluster.produce("orders", 0, "after").await, 16);
        cluster.stop(&ALL).await;
        cluster.start(&ALL).await;
        cluster.wait_for_problem(&["records-lost"]).await;
        for node in ALL {
            cluster.elect("orders", 0, node).await;
            cluster.accept_loss("orders", 0, false).await;
        }
        cluster.wait_until_healthy().await;
        assert_eq!(cluster.logged(DISCARDED), [""; 0]);
    });
}

#[test]
fn a_beginning_is_not_given_up_while_a_replica_is_down() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &ALL, "").await;
        cluster.stop(&[3]).await;
        cluster.stop(&[1, 2]).await;
        assert!([1, 2].iter().all(|node| cluster.remove_segment(*node, LOG, 0)));
        cluster.start(&[1, 2]).await;
        cluster.wait_for_problem(&["broker 3 has not answered"]).await;
        assert_eq!(cluster.produce("orders", 0, "16").await, 16, "both damaged replicas are in sync");
        let refusal = cluster.accept_loss("orders", 0, false).await.refusal;
        assert!(refusal.as_ref().is_some_and(|reason| reason.contains("--force")), "{refusal:?}");
        cluster.start(&[3]).await;
        read_each(&cluster, &values.into_iter().chain([(16, "16".to_owned())]).collect()).await;
    });
}

#[test]
fn one_node_serves_what_is_left_of_its_log() {
    on_both_hosts(async || {
        let cluster = one_node("").await;
        let values = write_segments(&cluster, &[1], "").await;
        cluster.stop(&[1]).await;
        assert!([0, 4].iter().all(|offset| cluster.remove_segment(1, LOG, *offset)));
        cluster.start(&[1]).await;
        assert_eq!(read_from_start(&cluster, 8).await, without(values, 0..8));
        assert_eq!(cluster.accept_loss("orders", 0, true).await.beginnings, lost(0, 7));
        cluster.wait_for_problem(&["records-lost"]).await;
        cluster.accept_loss("orders", 0, false).await;
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn damage_that_is_deleted_before_its_repair_is_no_longer_reported() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        let values = write_segments(&cluster, &[1], "").await;
        cluster.stop(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 0));
        cluster.start(&[1]).await;
        // Both come before the first check for damaged logs, half a second after the start.
        assert_eq!(cluster.fetch_from(1, &fetch_request("orders", 0, 0)).await.error_code, STORAGE_ERROR);
        delete_records(&cluster, 1, "orders", 4).await;
        cluster.wait_until_healthy().await;
        assert_eq!(read_from_start(&cluster, 4).await, without(values, 0..4));
    });
}

#[test]
fn replicas_with_different_damage_heal_each_other() {
    on_both_hosts(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &ALL, "").await;
        cluster.stop(&ALL).await;
        // The first batch of a segment, one in the middle, and the log's last.
        for (node, offsets) in [(1, [4, 13]), (2, [5, 15]), (3, [5, 6])] {
            assert!(offsets.iter().all(|offset| cluster.flip_bit(node, LOG, *offset)));
        }
        cluster.start(&ALL).await;
        read_each(&cluster, &values).await;
        assert!(ALL.iter().all(|node| cluster.stored(*node, LOG) == values));
        assert_eq!(cluster.logged(DISCARDED), [""; 0]);
    });
}

#[test]
fn damage_that_recovery_finds_on_every_replica_is_healed() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &ALL, "").await;
        cluster.kill(&ALL).await;
        assert!(ALL.iter().all(|node| cluster.flip_bit(*node, LOG, 11 + i64::from(*node))));
        cluster.start(&ALL).await;
        read_each(&cluster, &values).await;
        assert_eq!(cluster.logged(DISCARDED), [""; 0]);
    });
}

#[test]
fn a_segment_that_is_removed_under_the_leader_is_fetched_again() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_segments(&cluster, &ALL, "").await;
        // The next process has none of the files open.
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        cluster.elect("orders", 0, 1).await;
        assert!(cluster.remove_segment(1, LOG, 4));
        assert_eq!(cluster.read("orders", 0).await, values);
        cluster.wait_for_line("offsets 4 to 7 are restored from broker").await;
        assert_eq!(cluster.stored(1, LOG), values);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_hole_in_every_replica_waits_for_the_operator() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let mut values = write_segments(&cluster, &ALL, "").await;
        cluster.stop(&ALL).await;
        assert!(cluster.remove_segment(1, LOG, 4) && cluster.remove_segment(2, LOG, 4) && cluster.flip_bit(3, LOG, 6));
        cluster.start(&ALL).await;
        retry("only one offset is missing", async || {
            let report = cluster.accept_loss("orders", 0, true).await;
            if report.holes == lost(6, 6) && report.obstacles.is_empty() { Ok(()) } else { Err(report) }
        })
        .await;
        values.insert(cluster.produce("orders", 0, "after").await, "after".to_owned());
        let leader = cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 3).await.leader;
        for (offset, error) in [(5, 0), (6, STORAGE_ERROR), (7, 0)] {
            assert_eq!(cluster.fetch_from(leader, &fetch_request("orders", 0, offset)).await.error_code, error);
        }
        cluster.wait_for_problem(&["accept-loss orders-0"]).await;
        assert_eq!(cluster.accept_loss("orders", 0, false).await.refusal, None);
        read_each(&cluster, &without(values, 6..7)).await;
        assert_eq!(cluster.logged(DISCARDED), [""; 0]);
    });
}

#[test]
fn a_lost_tail_blocks_writes_and_its_offsets_are_not_reused() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        let values = write_segments(&cluster, &[1], "").await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 12));
        for _ in 0..2 {
            cluster.start(&[1]).await;
            cluster.wait_for_problem(&["offsets 12 to 15 are missing"]).await;
            assert_eq!(cluster.fetch_from(1, &fetch_request("orders", 0, 8)).await.error_code, 0);
            let refused =
                cluster.try_to_produce(1, 12, &produce_request("orders", 0, &record(None, Some("early")))).await;
            assert_eq!(refused.map_err(|error| error.code()), Err(Some(ErrorCode::KafkaStorageError)));
            cluster.kill(&[1]).await;
        }
        cluster.start(&[1]).await;
        assert_eq!(cluster.accept_loss("orders", 0, false).await.holes, lost(12, 15));
        assert_eq!(cluster.read("orders", 0).await, without(values, 12..16));
        assert_eq!(cluster.produce("orders", 0, "after").await, 16);
        cluster.wait_until_healthy().await;
    });
}

/// Compacts `orders` on these nodes, and returns what is left.
async fn write_compacted(cluster: &Cluster, replicas: &[i32]) -> Values {
    let values = write_segments(cluster, replicas, "cleanup.policy=compact min.cleanable.dirty.ratio=0.01").await;
    eventually("every replica is compacted", async || {
        replicas.iter().all(|node| cluster.segments(*node, LOG).len() < 4)
    })
    .await;
    values
}

#[test]
fn a_compacted_range_is_not_spliced_in() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SETTINGS).await;
        let values = write_compacted(&cluster, &ALL).await;
        cluster.stop(&[3]).await;
        assert!(cluster.remove_segment(3, LOG, 2));
        let epoch = cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await.leader_epoch;
        cluster.start(&[3]).await;
        cluster.wait_for_line(DISCARDED).await;
        let partition = cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 3).await;
        assert!(partition.leader_epoch > epoch, "a log was discarded while its earlier fetches still count");
        read_each(&cluster, &values).await;
        assert_eq!(cluster.logged("are restored from"), [""; 0]);
    });
}

#[test]
fn a_consumer_skips_no_records_of_a_follower_that_is_being_reset() {
    on_virtual_host(async || {
        let selector = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
        let cluster = Cluster::with_controller(&format!("{ALONE} {selector}")).await;
        write_compacted(&cluster, &[1, 2]).await;
        cluster.stop(&[2]).await;
        assert!(cluster.flip_bit(2, LOG, 2));
        let halfway = cluster.pause_disk(2, |operation, path, _| {
            operation == Operation::Rename && path.extension().is_some_and(|extension| extension == "log")
        });
        cluster.start(&[2]).await;
        cluster.fetch_from(2, &fetch_request("orders", 0, 2)).await;
        halfway.reached().await;

        assert_eq!(cluster.fetch_from(2, &fetch_request("orders", 0, 5)).await.error_code, STORAGE_ERROR);
    });
}

#[test]
fn a_replica_keeps_its_intact_records_until_the_whole_copy_is_staged() {
    script_finds(&[("a-whole-copy-is-not-staged", "the leader was needed")], async || {
        let cluster = Cluster::with_controller(ALONE).await;
        let values = write_compacted(&cluster, &[1, 2]).await;
        cluster.stop(&[2]).await;
        assert!(cluster.remove_segment(2, LOG, 2));
        // Holds the replica at the moment when its damaged log is set aside.
        let discard = cluster.pause_disk(2, |operation, path, _| {
            path.to_string_lossy().contains("hanzo-set-aside") && operation == Operation::Create
        });
        cluster.start(&[2]).await;
        discard.reached().await;
        cluster.kill(&[1]).await;
        drop(discard);
        cluster.wait_for_line(DISCARDED).await;
        let is_whole = eventually("the copy is installed", async || cluster.stored(2, LOG) == values);
        let installed = tokio::time::timeout(std::time::Duration::from_secs(20), is_whole).await;
        assert!(installed.is_ok(), "the leader was needed after the log was discarded");
        cluster.start(&[1]).await;
        cluster.elect("orders", 0, 2).await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_whole_copy_brings_the_event_ids_with_it() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(ALONE).await;
        // A range that was once compacted comes only with the whole log.
        let mut values = write_compacted(&cluster, &[1, 2]).await;
        cluster.alter_config(&ConfigResource::topic("orders"), "cleanup.policy=delete hanzo.dedup.id=key").await;
        cluster.wait_until_healthy().await;
        let event = record(Some("id"), Some("event"));
        values.insert(cluster.produce_batch("orders", 0, &event).await, "event".to_owned());
        cluster.stop(&[2]).await;
        assert!(cluster.remove_segment(2, LOG, 2));
        cluster.start(&[2]).await;
        cluster.wait_for_line(DISCARDED).await;
        cluster.elect("orders", 0, 2).await;
        cluster.produce_batch("orders", 0, &event).await;
        assert_eq!(cluster.read("orders", 0).await, values, "the repeat is stored");
    });
}

#[test]
fn a_compacted_topic_keeps_its_lost_beginning_as_a_hole() {
    on_virtual_host(async || {
        let cluster = one_node("log.cleaner.threads=0").await;
        let values = write_segments(&cluster, &[1], "cleanup.policy=compact").await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 0));
        cluster.start(&[1]).await;
        stream_embedded::never("the log start moves", cluster.wait_for_line("are lost")).await;
        assert_eq!(cluster.accept_loss("orders", 0, false).await.holes, lost(0, 3));
        assert_eq!(cluster.read("orders", 0).await, without(values, 0..4));
    });
}

#[test]
fn a_damaged_segment_is_restored_from_the_tier() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{TIERING} hanzo.backup.interval.ms=0 {}", scratch.store("store"));
        let cluster = one_node(&settings).await;
        let values = write_segments(&cluster, &[1], "remote.storage.enable=true").await;
        eventually("the closed segments are tiered", async || {
            let tiered = cluster.client.list_offsets("orders", &[(0, OffsetSpec::LatestTiered)]).await;
            tiered.is_ok_and(|found| found[&0].offset >= 11)
        })
        .await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 0) && cluster.flip_bit(1, LOG, 9));
        cluster.start(&[1]).await;
        tokio::select! {
            _ = cluster.wait_for_line("offsets 0 to 3 are restored from the object store") => {}
            line = cluster.wait_for_line("are lost") => panic!("tiered records were given up: {line}"),
        }
        cluster.fetch_from(1, &fetch_request("orders", 0, 9)).await;
        cluster.wait_for_line("offsets 9 to 9 are restored from the object store").await;
        assert_eq!(cluster.read("orders", 0).await, values);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_restored_topic_is_repaired_from_the_tail_after_a_clean_stop() {
    on_virtual_host(async || damage_before_the_first_checkpoint(true).await);
}

#[test]
fn a_new_topic_is_repaired_from_the_tail_of_a_process_that_was_killed() {
    on_virtual_host(async || damage_before_the_first_checkpoint(false).await);
}

/// The checkpoint cannot read the log, and no earlier one has the topic.
async fn damage_before_the_first_checkpoint(is_clean_stop: bool) {
    let scratch = Scratch::create();
    let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
    cluster.back_up(&[1]).await;
    let values = write_segments(&cluster, &[1], "").await;
    cluster.wait_for_tail(&[1]).await;
    if is_clean_stop {
        // The last checkpoint would read produced batches from the cache, but it reads restored ones from the disk.
        cluster.client.delete_topic("orders").await.expect("the topic exists");
        cluster.back_up(&[1]).await;
        cluster.restore_topic("orders", "orders").await;
        cluster.wait_for_tail(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 5));
        cluster.stop(&[1]).await;
    } else {
        cluster.kill(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 5));
    }
    cluster.start(&[1]).await;
    // Virtual time, for the checkpoint that follows a start.
    tokio::time::sleep(Duration::from_secs(1)).await;
    tokio::select! {
        read = cluster.read("orders", 0) => assert_eq!(read, values),
        () = tokio::time::sleep(Duration::from_secs(20)) => panic!("the tail is lost"),
    }
}

/// A transactional producer that writes one record at a time.
pub(crate) struct Producer<'a> {
    cluster: &'a Cluster,
    name: &'static str,
    id: ProducerId,
    epoch: ProducerEpoch,
}

impl<'a> Producer<'a> {
    pub(crate) async fn new(cluster: &'a Cluster, name: &'static str) -> Producer<'a> {
        let request = InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = retry("the producer gets its id", async || {
            let response = cluster.client.call(cluster.transaction_coordinator(name).await?, &request).await?;
            ClientError::check("InitProducerId", response.error_code, None).map(|()| response)
        })
        .await;
        Producer { cluster, name, id: ProducerId(response.producer_id), epoch: ProducerEpoch(response.producer_epoch) }
    }

    pub(crate) async fn begin(&self, value: &str) -> i64 {
        self.begin_in(1, 0, value).await
    }

    pub(crate) async fn begin_in(&self, leader: i32, partition: i32, value: &str) -> i64 {
        let builder = BatchBuilder::new().producer(self.id, self.epoch, Sequence(0)).transactional(true);
        let mut request =
            produce_request("orders", partition, &batch_at(builder, stream_client::wall_millis(), "key", value));
        request.transactional_id = Some(self.name.into());
        retry("the record is acknowledged", async || self.cluster.try_to_produce(leader, 12, &request).await).await
    }

    /// Returns when the marker is at `offset`.
    pub(crate) async fn end(&mut self, committed: bool, offset: i64) {
        let (producer_id, producer_epoch) = (self.id.get(), self.epoch.get());
        let request = EndTxnRequest { transactional_id: self.name.into(), producer_id, producer_epoch, committed };
        let response = retry("the transaction ends", async || {
            let coordinator = self.cluster.transaction_coordinator(self.name).await?;
            let response = self.cluster.client.call(coordinator, &request).await?;
            ClientError::check("EndTxn", response.error_code, None).map(|()| response)
        })
        .await;
        self.epoch = ProducerEpoch(response.producer_epoch);
        let request = fetch_request("orders", 0, offset);
        eventually("the marker is written", async || {
            self.cluster.fetch_from(1, &request).await.high_watermark > offset
        })
        .await;
    }
}

#[test]
fn a_transaction_that_has_lost_its_marker_is_named_and_aborted() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        let (mut first, mut second) = (Producer::new(&cluster, "first").await, Producer::new(&cluster, "second").await);
        assert_eq!([first.begin("aborted").await, second.begin("spans the hole").await], [0, 1]);
        first.end(false, 2).await;
        second.end(true, 3).await;
        assert_eq!(first.begin("committed").await, 4);
        first.end(true, 5).await;
        // After a crash, no index knows of the abort.
        cluster.kill(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 2));
        cluster.start(&[1]).await;
        cluster.wait_for_problem(&["offsets 2 to 2 are missing"]).await;
        let mut read_committed = fetch_request("orders", 0, 0);
        read_committed.isolation_level = 1;
        let fetched = cluster.fetch_from(1, &read_committed).await;
        assert_eq!(fetched.error_code, STORAGE_ERROR, "an aborted record is served as committed");
        for dry_run in [true, false] {
            let [hole] = &cluster.accept_loss("orders", 0, dry_run).await.holes[..] else { panic!("one hole") };
            let [named] = &hole.transactions[..] else { panic!("{hole:?}") };
            assert!(
                named.contains(&format!("producer {} from offset 0 may have lost its marker", first.id)),
                "{named}"
            );
        }
        for _ in 0..2 {
            let values = cluster.read("orders", 0).await;
            assert_eq!(values.values().collect::<Vec<_>>(), ["spans the hole", "committed"]);
            cluster.kill(&[1]).await;
            cluster.start(&[1]).await;
        }
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_missing_segment_is_still_reported_after_a_crash_on_a_full_disk() {
    on_virtual_host(async || {
        let cluster = one_node("log.flush.offset.checkpoint.interval.ms=100").await;
        write_segments(&cluster, &[1], "").await;
        cluster.create_topic("other", &[&[1]], "").await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 4));
        cluster.start(&[1]).await;
        cluster.wait_for_problem(&["offsets 4 to 7 are missing"]).await;
        cluster.produce("other", 0, "moves the recovery point").await;
        cluster.set_disk_full(1, true);
        cluster.wait_for_line("cannot write the checkpoint files").await;
        cluster.kill(&[1]).await;
        cluster.start(&[1]).await;
        cluster.wait_for_problem(&["offsets 4 to 7 are missing"]).await;
    });
}

#[test]
fn a_follower_that_has_lost_its_records_and_their_epochs_rejoins_after_an_election() {
    on_virtual_host(async || {
        let cluster = crate::acks::with_orders("", &[1, 2, 3], "min.insync.replicas=2").await;
        // As the leader it knows that all its records are committed, so it will truncate none.
        cluster.elect("orders", 0, 3).await;
        cluster.produce("orders", 0, "second").await;
        cluster.stop(&[3]).await;
        cluster.kill(&[1, 2]).await;
        cluster.start(&[1, 2]).await;
        cluster.produce("orders", 0, "third").await;
        let dir = cluster.partition_dir(3, LOG);
        for path in [
            cluster.segments(3, LOG).remove(0),
            dir.join("leader-epoch-checkpoint"),
            dir.with_file_name("hanzo-extents"),
        ] {
            stream_disk::Disk::remove(&cluster.disk(3), &path).expect("it exists");
        }
        cluster.start(&[3]).await;
        cluster.wait_for_partition("orders", 0, |state| state.isr.contains(&3)).await;
        cluster.wait_until_healthy().await;
        assert_eq!(cluster.stored(3, LOG), cluster.stored(1, LOG));
    });
}

#[test]
fn a_damaged_leader_hands_over_to_the_intact_replica_and_not_to_a_damaged_one() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(&format!("{SETTINGS} hanzo.scrub.bytes.per.second=4294967296")).await;
        // A compacted range cannot be spliced in, so neither damaged replica can be repaired from the other.
        let values = write_compacted(&cluster, &ALL).await;

        assert!(cluster.flip_bit(2, LOG, 6));
        cluster.wait_for_line("node 2 ERROR the scrub found damage").await;
        assert!(cluster.flip_bit(1, LOG, 1));
        let state = cluster.wait_for_partition("orders", 0, |state| state.leader != 1).await;
        assert_eq!(state.leader, 3);
        assert_eq!(cluster.read("orders", 0).await, values);

        for node in [1, 2] {
            eventually("it is repaired", async || cluster.has_only_intact_batches(node, LOG)).await;
        }
        cluster.wait_until_healthy().await;
        assert_eq!(cluster.logged("broker 2 elected leader"), [""; 0]);

        // The status lists what was set aside only from time to time.
        let has_note = async || cluster.status(&["notes"]).await.concat().contains("may be their only copy");
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(!cluster.logged("are set aside").is_empty() && !has_note().await);
    });
}
