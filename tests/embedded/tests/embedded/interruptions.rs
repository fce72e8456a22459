//! A single node crashes before each fsync of a change that takes several steps. What it has acknowledged still holds.

use std::cell::Cell;

use stream_client::ClientError;
use stream_codec::batch::BatchBuilder;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, eventually, on_virtual_host, retry, script_finds};
use stream_types::ErrorCode;

use crate::alter_replica_log_dirs::{FIRST, SECOND, move_to};
use crate::deletion::delete_records;
use crate::repair::{SEGMENT_STEP_MS, batch_at, one_node};
use crate::standby::{ORDERS, read, write};

/// The first is what kill -9 leaves.
const LOSSES: [Loss; 2] = [Loss::Nothing, Loss::Random];

async fn with_two_disks() -> Cluster {
    let cluster = Cluster::new(&[1], &[1], "log.dirs={dir}/a,{dir}/b");
    cluster.start_all().await;
    cluster
}

/// Crashes the node before the fsync with this number, counted from 1, or else after `work`. Then it starts the node again.
/// Returns whether `work` was completed.
async fn crash_before(cluster: &Cluster, sync: usize, loss: Loss, work: impl Future<Output = ()>) -> bool {
    cluster.note(format_args!("crash before fsync {sync}, with {loss:?}"));
    let mut count = 0;
    let pause = cluster.pause_disk(1, move |operation, _, is_done| {
        let begins_sync = operation == Operation::Sync && !is_done;
        count += usize::from(begins_sync);
        begins_sync && count >= sync
    });
    let is_completed = tokio::select! {
        biased;
        () = Box::pin(work) => true,
        () = pause.reached() => false,
    };

    cluster.lose_power_on(&[1], loss).await;
    cluster.start(&[1]).await;
    is_completed
}

/// How far the replacement of a topic has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Old,
    Deleted,
    Created,
    Written,
}

#[test]
fn a_recreated_topic_has_nothing_of_the_deleted_one() {
    on_virtual_host(async || {
        let cluster = with_two_disks().await;
        for loss in LOSSES {
            for sync in 1.. {
                if recreate_until(&cluster, sync, loss).await {
                    break;
                }
            }
        }
    });
}

async fn recreate_until(cluster: &Cluster, sync: usize, loss: Loss) -> bool {
    // The checkpoints have this topic's log start, which would hide the next one's record.
    cluster.create_topic(ORDERS, &[&[1]], "").await;
    write(cluster, "xy").await;
    delete_records(cluster, 1, ORDERS, 1).await;
    let old_id = cluster.client.topic(ORDERS).await.expect("it exists").id;

    let acknowledged = Cell::new(Stage::Old);
    let is_completed = crash_before(cluster, sync, loss, async {
        delete_orders(cluster).await;
        acknowledged.set(Stage::Deleted);
        cluster.create_topic(ORDERS, &[&[1]], "").await;
        acknowledged.set(Stage::Created);
        write(cluster, "z").await;
        acknowledged.set(Stage::Written);
    })
    .await;

    let topics = retry("the topics are listed", async || cluster.client.all_topics().await).await;
    let found = match topics.iter().find(|topic| topic.name == ORDERS) {
        None => Stage::Deleted,
        Some(topic) => match (topic.id == old_id, read(cluster).await.as_str()) {
            (true, "y") => Stage::Old,
            (false, "") => Stage::Created,
            (false, "z") => Stage::Written,
            (is_old, values) => panic!("the topic has {values:?}; it is the old one: {is_old}"),
        },
    };
    assert!(found >= acknowledged.get(), "{found:?} after {:?} was acknowledged", acknowledged.get());

    delete_orders(cluster).await;
    eventually("no record is left on a disk", async || cluster.stored_anywhere(1, "orders-0").is_empty()).await;
    is_completed
}

async fn delete_orders(cluster: &Cluster) {
    let is_gone = |error: &ClientError| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
    eventually("the topic is deleted", async || {
        cluster.client.delete_topic(ORDERS).await.err().is_none_or(|error| is_gone(&error))
    })
    .await;
}

#[test]
fn a_partition_that_moves_between_disks_keeps_its_records_and_its_log_start() {
    on_virtual_host(async || {
        let cluster = with_two_disks().await;
        cluster.create_topic(ORDERS, &[&[1]], "").await;
        let mut values = "x".to_owned();
        write(&cluster, "_x").await;
        delete_records(&cluster, 1, ORDERS, 1).await;

        for loss in LOSSES {
            for sync in 1.. {
                // This record may be durable only in the journal of the disk that the partition leaves.
                write(&cluster, "y").await;
                values.push('y');
                let is_on_first = cluster.partition_dir(1, "orders-0").starts_with(FIRST);
                let work = move_to(&cluster, if is_on_first { SECOND } else { FIRST });
                let is_completed = crash_before(&cluster, sync, loss, work).await;

                assert_eq!(read(&cluster).await, values);
                if is_completed {
                    break;
                }
            }
        }
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_compaction_keeps_the_newest_value_of_each_key() {
    script_finds(&[("compaction-drops-the-newest-value", "a newest value is lost")], async || {
        let cluster = one_node("").await;
        let config = "cleanup.policy=compact min.cleanable.dirty.ratio=0 segment.ms=1000";
        cluster.create_topic(ORDERS, &[&[1]], config).await;
        let mut timestamp = stream_client::wall_millis() - 1_000 * SEGMENT_STEP_MS;
        let produce = async |timestamp: i64, key: &str| {
            cluster.produce_batch(ORDERS, 0, &batch_at(BatchBuilder::new(), timestamp, key, key)).await
        };

        for loss in LOSSES {
            for sync in 1.. {
                // Each round has a segment, which the record `roll` closes.
                let mut newest = Vec::new();
                for key in ["a", "b"] {
                    newest.push((produce(timestamp, key).await, key.to_owned()));
                }
                timestamp += SEGMENT_STEP_MS;
                newest.push((produce(timestamp, "roll").await, "roll".to_owned()));

                // The previous round's `roll` is in the closed segment, and its successor is not.
                let first = newest[0].0 - 1;
                let is_compacted = async || cluster.stored(1, "orders-0").keys().all(|offset| *offset >= first);
                let is_completed = crash_before(&cluster, sync, loss, eventually("a compaction", is_compacted)).await;

                eventually("a compaction", is_compacted).await;
                let values = cluster.read(ORDERS, 0).await;
                let found = Vec::from_iter(values.into_iter().filter(|(offset, _)| *offset > first));
                assert_eq!(found, newest, "a newest value is lost");
                if is_completed && first > 0 {
                    break;
                }
            }
        }
    });
}
