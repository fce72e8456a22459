//! What a cluster has right after a restore: a backup of the chosen history, its deduplication window, and producers
//! that continue wherever the log goes.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{ConfigResource, wall_millis};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, produce_request, retry};
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, WallMillis};
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, at, lose_volume, set_store_down, values};
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node};

#[test]
fn the_chosen_history_is_the_newest_before_the_restored_node_has_reached_the_store() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "chosen").await;
        cluster.wait_for_tail(&[1]).await;
        let chosen = WallMillis(wall_millis());
        sleep(Duration::from_secs(1)).await;
        cluster.produce("orders", 0, "abandoned").await;
        cluster.wait_for_tail(&[1]).await;
        cluster.kill(&[1]).await;
        cluster.restore_disk(&scratch, false, Some(chosen)).await;
        set_store_down(&scratch, "store", true);
        cluster.start_all().await;
        cluster.kill(&[1]).await;
        set_store_down(&scratch, "store", false);
        cluster.start_from_store(&scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "chosen")]), "the abandoned history returns");
        let notes = cluster.status(&["notes"]).await;
        assert!(notes.iter().any(|note| note.contains("broker 1 was restored at 20")), "{notes:?}");
    });
}

#[test]
fn inherited_objects_are_not_copied_and_outlive_their_generation() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let timing = "hanzo.backup.interval.ms=1000 hanzo.backup.retention.ms=3000";
        let settings = format!("{CONTINUOUS} {timing} hanzo.scrub.bytes.per.second=0 {}", scratch.store("store"));
        let of_generation = |dir: &str| -> Vec<PathBuf> { scratch.files(&format!("store/backup/{dir}")) };
        let bytes = |dir| of_generation(dir).iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>();
        let (first, large) = (one_node(&settings).await, "large".repeat(100_000));
        first.create_topic("orders", &[&[1]], "").await;
        first.produce("orders", 0, &large).await;
        first.back_up(&[1]).await;
        first.kill(&[1]).await;

        // Broker 2 inherits nothing, and expires the earlier generation too.
        let grown = Cluster::new(&[1, 2], &[1], &settings);
        grown.start_from_store(&scratch).await;
        grown.produce("orders", 0, "new").await;
        grown.wait_for_tail(&[1]).await;
        assert!(bytes("data/1") < 50_000, "{} bytes were copied", bytes("data/1"));
        eventually("the first generation expires", async || of_generation("manifests/0").is_empty()).await;
        sleep(Duration::from_secs(10)).await;
        grown.kill(&[1, 2]).await;

        let last = Cluster::new(&[1], &[1], &settings);
        last.start_from_store(&scratch).await;
        assert_eq!(values(&last, "orders").await, at(&[(0, &large), (1, "new")]));
        last.client.delete_topic("orders").await.expect("the topic exists");
        // The first sweep of a process follows its first backup.
        sleep(Duration::from_secs(10)).await;
        last.stop(&[1]).await;
        last.start(&[1]).await;
        eventually("nothing names the first generation", async || of_generation("data/0").is_empty()).await;
    });
}

#[test]
fn repeats_are_found_after_a_restore_but_only_within_the_window_and_of_restored_records() {
    on_virtual_host(async || {
        for is_only_the_partition_lost in [false, true] {
            let scratch = Scratch::create();
            let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
            cluster.create_topic("orders", &[&[1]], "hanzo.dedup.id=key hanzo.dedup.window.ms=60000").await;
            let send = async |id| {
                cluster.produce_batch("orders", 0, &batch_at(BatchBuilder::new(), wall_millis(), id, id)).await
            };
            send("expired").await;
            sleep(Duration::from_secs(55)).await;
            send("in a checkpoint").await;
            cluster.back_up(&[1]).await;
            sleep(Duration::from_secs(7)).await;
            send("in the tail").await;
            cluster.wait_for_tail(&[1]).await;
            set_store_down(&scratch, "store", true);
            send("lost").await;
            cluster.kill(&[1]).await;
            set_store_down(&scratch, "store", false);
            if is_only_the_partition_lost {
                cluster.remove_partition(1, "orders-0");
                cluster.start(&[1]).await;
            } else {
                cluster.start_from_store(&scratch).await;
                lose_volume(&cluster, &scratch).await;
            }
            for id in ["expired", "in a checkpoint", "in the tail", "lost"] {
                send(id).await;
            }
            let again: Vec<String> = cluster.read("orders", 0).await.into_values().skip(3).collect();
            assert_eq!(again, ["expired", "lost"], "repeats");
        }
    });
}

/// The next batch of one idempotent producer, which outlives every cluster.
fn idempotent(sequence: i32) -> Bytes {
    let builder = BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence));
    batch_at(builder, wall_millis(), "key", &format!("sequence {sequence}"))
}

/// Kills broker 1 after it has acknowledged `sequence` and the next one. Its backup has only the first.
async fn lose_last_batch(cluster: &Cluster, scratch: &Scratch, sequence: i32) {
    cluster.produce_batch("orders", 0, &idempotent(sequence)).await;
    cluster.back_up(&[1]).await;

    set_store_down(scratch, "store", true);
    cluster.produce_batch("orders", 0, &idempotent(sequence + 1)).await;
    cluster.kill(&[1]).await;
    set_store_down(scratch, "store", false);
}

/// A cluster whose broker 1 is restored with sequence 0, while the producer is about to send sequence 2.
async fn restored_cluster(scratch: &Scratch, brokers: &[i32], voters: &[i32], settings: &str) -> Cluster {
    let settings = format!("{CONTINUOUS} {} {settings}", scratch.store("store"));
    let original = one_node(&settings).await;
    original.create_topic("orders", &[&[1]], "").await;
    lose_last_batch(&original, scratch, 0).await;

    let restored = Cluster::new(brokers, voters, &settings);
    restored.start_from_store(scratch).await;
    restored
}

async fn replicate_to(cluster: &Cluster, replicas: &[i32]) {
    cluster.reassign("orders", 0, replicas).await;
    cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == replicas.len()).await;
}

/// The leader must accept `sequence`, and then recognise its retry.
async fn assert_producer_continues(cluster: &Cluster, leader: i32, sequence: i32) {
    let request = produce_request("orders", 0, &idempotent(sequence));
    let produce = async || match cluster.try_to_produce(leader, 12, &request).await {
        Err(error) if error.code() != Some(ErrorCode::OutOfOrderSequenceNumber) => Err(error),
        result => Ok(result),
    };

    let offset = retry("the leader responds", produce).await.expect("the producer may skip sequences");
    let retried = retry("the leader responds", produce).await.expect("a retry is accepted");
    assert_eq!(retried, offset, "the retry is stored twice");
}

#[test]
fn the_retry_of_a_restored_batch_is_not_stored_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1, 2], &[1], "").await;
        assert_eq!(cluster.produce_batch("orders", 0, &idempotent(0)).await, 0, "after the restore");

        lose_last_batch(&cluster, &scratch, 2).await;
        cluster.remove_partition(1, "orders-0");
        cluster.start(&[1]).await;
        assert_eq!(cluster.produce_batch("orders", 0, &idempotent(2)).await, 1, "after a refill");

        replicate_to(&cluster, &[1, 2]).await;
        cluster.elect("orders", 0, 2).await;
        assert_eq!(cluster.produce_batch("orders", 0, &idempotent(2)).await, 1, "on a new replica");
        assert_producer_continues(&cluster, 2, 4).await;
    });
}

#[test]
fn a_producer_continues_after_a_restored_log_has_moved_to_another_disk() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1], &[1], "log.dirs={dir}/a,{dir}/b").await;
        cluster.wait_until_healthy().await;

        let is_in_a = cluster.partition_dir(1, "orders-0").starts_with("/in-memory/a");
        let target = if is_in_a { "/in-memory/b" } else { "/in-memory/a" };
        cluster.client.alter_replica_log_dir(1, ("orders", 0), target).await.expect("the directory exists");
        cluster.wait_for_line("has moved to log directory").await;

        cluster.kill(&[1]).await;
        cluster.start(&[1]).await;
        assert_producer_continues(&cluster, 1, 2).await;
    });
}

#[test]
fn a_producer_continues_after_a_restored_log_was_repaired() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1], &[1], "hanzo.journal.bytes=0 log.roll.ms=300000").await;
        let later = batch_at(BatchBuilder::new(), wall_millis() + SEGMENT_STEP_MS, "key", "later");
        cluster.produce_batch("orders", 0, &later).await;
        cluster.back_up(&[1]).await;

        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, "orders-0", 0));
        cluster.start(&[1]).await;
        cluster.wait_for_line("offsets 0 to 0 are restored").await;
        assert_producer_continues(&cluster, 1, 2).await;
    });
}

#[test]
fn a_producer_continues_on_a_new_replica_of_a_restored_log() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1, 2], &[1], "").await;

        replicate_to(&cluster, &[1, 2]).await;
        cluster.elect("orders", 0, 2).await;
        assert_producer_continues(&cluster, 2, 2).await;
    });
}

#[test]
fn a_producer_continues_when_the_restored_replica_is_gone_and_a_disk_is_replaced() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1, 2, 3], &[1], "").await;
        cluster.reassign("orders", 0, &[2, 3]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.replicas == [2, 3]).await;

        cluster.kill(&[3]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.isr == [2]).await;
        cluster.replace_disk(3);
        cluster.start(&[3]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;

        cluster.elect("orders", 0, 3).await;
        assert_producer_continues(&cluster, 3, 2).await;
    });
}

#[test]
fn a_new_replica_learns_the_latest_of_two_restores() {
    on_virtual_host(async || {
        for is_only_the_partition_lost in [false, true] {
            let scratch = Scratch::create();
            let cluster = restored_cluster(&scratch, &[1, 2], &[1], "").await;
            lose_last_batch(&cluster, &scratch, 2).await;

            if is_only_the_partition_lost {
                cluster.remove_partition(1, "orders-0");
                cluster.start(&[1]).await;
            } else {
                cluster.kill(&[2]).await;
                cluster.replace_disk(2);
                cluster.start_from_store(&scratch).await;
            }
            assert_eq!(values(&cluster, "orders").await, at(&[(0, "sequence 0"), (1, "sequence 2")]));

            replicate_to(&cluster, &[1, 2]).await;
            cluster.elect("orders", 0, 2).await;
            assert_producer_continues(&cluster, 2, 4).await;
            cluster.kill(&[1, 2]).await;
        }
    });
}

#[test]
fn a_producer_continues_on_a_new_replica_after_a_restore_to_a_time() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{CONTINUOUS} {}", scratch.store("store"));
        let original = one_node(&settings).await;
        original.create_topic("orders", &[&[1]], "").await;
        original.produce_batch("orders", 0, &idempotent(0)).await;
        original.wait_for_tail(&[1]).await;
        let chosen = WallMillis(wall_millis());
        eventually("the chosen time has passed", async || wall_millis() > chosen.0 + 1_000).await;
        original.produce_batch("orders", 0, &idempotent(1)).await;
        original.wait_for_tail(&[1]).await;
        original.kill(&[1]).await;

        let cluster = Cluster::new(&[1, 2], &[1], &settings);
        cluster.restore_disk(&scratch, false, Some(chosen)).await;
        cluster.start_all().await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "sequence 0")]));

        replicate_to(&cluster, &[1, 2]).await;
        cluster.elect("orders", 0, 2).await;
        assert_producer_continues(&cluster, 2, 2).await;
    });
}

#[test]
fn a_retry_is_recognised_below_the_restore_point_after_an_unclean_election() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = restored_cluster(&scratch, &[1, 2, 3], &[1, 2, 3], "").await;
        cluster.wait_for_quorum().await;
        replicate_to(&cluster, &[1, 2]).await;
        cluster.alter_config(&ConfigResource::topic("orders"), "unclean.leader.election.enable=true").await;

        // Broker 2 leads with an empty log, and assigns the restored offset again.
        cluster.kill(&[1, 2]).await;
        cluster.remove_partition(2, "orders-0");
        cluster.start(&[2]).await;
        let batch = idempotent(2);
        assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0);

        // Broker 1 truncates below its restore point, and replicates that batch.
        cluster.start(&[1]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;

        for leader in [1, 2] {
            cluster.stop(&[leader]).await;
            cluster.start(&[leader]).await;
            cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;
            cluster.elect("orders", 0, leader).await;
            assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0, "broker {leader} stores the retry again");
        }
    });
}
