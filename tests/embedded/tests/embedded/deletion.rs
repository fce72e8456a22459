//! Deleted records stay deleted on every replica, and nothing is deleted without evidence.

use std::time::Duration;

use stream_client::{ConfigResource, OffsetSpec, Target};
use stream_embedded::{Cluster, Operation, Scratch, eventually, never, on_virtual_host, record, retry};
use stream_mirror::api::{Change, StartOptions, Status};
use stream_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use tokio::time::sleep;

use crate::acks::{NO_TIMEOUTS, with_orders};
use crate::repair::{Producer, one_node};

const COMPACTED: &str = "cleanup.policy=compact segment.ms=100 delete.retention.ms=100 min.cleanable.dirty.ratio=0.01";
const DAY: Duration = Duration::from_secs(86_400);

/// One DeleteRecords, which waits for the followers.
pub(crate) async fn delete_records(cluster: &Cluster, leader: i32, topic: &str, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 20_000 };
    let response = cluster.new_client().call(Target::Node(leader), &request).await.expect("the leader responds");
    let result = &response.topics[0].partitions[0];
    assert_eq!((result.error_code, result.low_watermark), (0, offset), "the records are deleted");
}

async fn log_start(cluster: &Cluster) -> i64 {
    let list = async || cluster.client.list_offsets("orders", &[(0, OffsetSpec::Earliest)]).await;
    retry("the log start is listed", list).await[&0].offset
}

#[test]
fn delete_records_waits_for_the_followers() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "").await;
        cluster.freeze(2);
        let mut deleted = Box::pin(delete_records(&cluster, 1, "orders", 1));
        never("a response", &mut deleted).await;
        cluster.thaw(2);
        deleted.await;
    });
}

#[test]
fn deleted_records_stay_deleted_when_a_killed_follower_leads() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2").await;
        cluster.produce("orders", 0, "second").await;
        delete_records(&cluster, 1, "orders", 1).await;
        cluster.kill(&[1, 2]).await;
        cluster.replace_disk(1);
        cluster.start(&[1, 2]).await;
        assert_eq!(log_start(&cluster).await, 1, "it stays deleted");
    });
}

#[test]
fn a_follower_keeps_no_transaction_open_whose_marker_was_deleted_where_it_had_diverged() {
    on_virtual_host(async || {
        // The follower's log ends at the leader's start, or is truncated to it.
        for diverged_records in [1, 2] {
            let cluster = Cluster::with_controller("").await;
            cluster.create_topic("orders", &[&[2, 1]], "min.insync.replicas=1").await;
            let mut producer = Producer::new(&cluster, "writer").await;
            producer.begin_in(2, 0, "aborted").await;

            cluster.cut(&[2], &[1]);
            for _ in 0..diverged_records {
                cluster.append(2, "orders", &record(None, Some("never replicated"))).await;
            }
            cluster.kill(&[2]).await;
            cluster.wait_for_partition("orders", 0, |partition| partition.leader == 1).await;
            // Not earlier: the cut holds a Fetch response back, which a follower would still append.
            cluster.heal_network();

            producer.end(false, 1).await;
            cluster.produce("orders", 0, "kept").await;
            delete_records(&cluster, 1, "orders", 2).await;
            cluster.start(&[2]).await;
            cluster.wait_until_healthy().await;

            let producers = cluster.client.describe_producers("orders", 0, Some(2)).await.expect("it has the replica");
            assert!(producers.iter().all(|it| it.transaction_start_offset.is_none()), "{producers:?}");
            cluster.elect("orders", 0, 2).await;
            assert_eq!(cluster.read("orders", 0).await, [(2, "kept".to_owned())].into());
        }
    });
}

/// Deletes the key `deleted`, and waits until this broker's compaction has removed the tombstone too.
async fn delete_without_trace(cluster: &Cluster, broker: i32) {
    let tombstone = cluster.produce_batch("orders", 0, &record(Some("deleted"), None)).await;
    eventually("the tombstone is removed", async || {
        cluster.produce_batch("orders", 0, &record(Some("other"), Some("filler"))).await;
        !cluster.stored(broker, "orders-0").contains_key(&tombstone)
    })
    .await;
}

#[test]
fn a_follower_that_has_missed_a_tombstone_does_not_bring_its_key_back() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        cluster.create_topic("orders", &[&[1, 2]], &format!("{COMPACTED} min.insync.replicas=1")).await;
        cluster.produce_batch("orders", 0, &record(Some("kept"), Some("first"))).await;
        cluster.produce_batch("orders", 0, &record(Some("deleted"), Some("second"))).await;
        cluster.stop(&[2]).await;
        delete_without_trace(&cluster, 1).await;
        cluster.start(&[2]).await;
        cluster.elect("orders", 0, 2).await;
        let values = cluster.read("orders", 0).await;
        assert_eq!((&*values[&0], values.get(&1)), ("first", None), "the key stays deleted");
    });
}

/// The key `deleted` is at offset 0, and forty other keys follow.
async fn write_keys(source: &Cluster, replicas: &[i32]) {
    source.create_topic("orders", &[replicas], COMPACTED).await;
    source.produce_batch("orders", 0, &record(Some("deleted"), Some("first"))).await;
    for key in 0..40 {
        source.produce_batch("orders", 0, &record(Some(&key.to_string()), Some("kept"))).await;
    }
    eventually("the cleaner's initial delay is over", async || {
        source.produce_batch("orders", 0, &record(Some("other"), Some("filler"))).await;
        !source.logged("compacted").is_empty()
    })
    .await;
}

/// Returns when the mirror has its first records. The others take it far longer than `delete.retention.ms`.
async fn start_slow_mirror(scratch: &Scratch, source: &Cluster) -> Cluster {
    scratch.set_source("target", source);
    let target = one_node(&format!("{} hanzo.mirror.bytes.per.second=1000", scratch.source_file("target"))).await;
    target.change_mirrors(Change::Start(StartOptions::default())).await;
    eventually("a record is copied", async || !target.read("orders", 0).await.is_empty()).await;
    target
}

async fn assert_key_stays_deleted(target: &Cluster) {
    target.catch_up().await;
    let values = target.read("orders", 0).await;
    assert_eq!((values.get(&0), &*values[&1]), (None, "kept"), "the key stays deleted");
}

#[test]
fn a_mirror_starts_over_if_the_sources_next_leader_has_compacted_further() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let source = Cluster::with_controller("").await;
        source.stop(&[1]).await;
        source.change_settings("log.cleaner.enable=false");
        source.start(&[1]).await;
        write_keys(&source, &[1, 2]).await;
        delete_without_trace(&source, 2).await;

        let target = start_slow_mirror(&scratch, &source).await;
        source.elect("orders", 0, 2).await;
        assert_key_stays_deleted(&target).await;
    });
}

#[test]
fn a_mirror_starts_over_if_a_tombstone_comes_and_goes_during_its_first_copy() {
    on_virtual_host(async || {
        let (scratch, source) = (Scratch::create(), one_node("").await);
        write_keys(&source, &[1]).await;

        let target = start_slow_mirror(&scratch, &source).await;
        delete_without_trace(&source, 1).await;
        assert_key_stays_deleted(&target).await;
    });
}

#[test]
fn a_mirror_starts_over_if_a_tombstone_comes_and_goes_while_its_first_copy_is_interrupted() {
    on_virtual_host(async || {
        let (scratch, source) = (Scratch::create(), one_node("").await);
        write_keys(&source, &[1]).await;

        let target = start_slow_mirror(&scratch, &source).await;
        target.kill(&[1]).await;
        delete_without_trace(&source, 1).await;
        target.start(&[1]).await;
        assert_key_stays_deleted(&target).await;
    });
}

#[test]
fn a_slow_copy_names_the_retention_of_tombstones_until_its_promotion() {
    on_virtual_host(async || {
        const REMEDY: &str = "hanzo-stream configs alter --topic orders --set delete.retention.ms=86400000";
        let (scratch, source) = (Scratch::create(), one_node("").await);
        write_keys(&source, &[1]).await;

        let target = start_slow_mirror(&scratch, &source).await;
        let is_reviewed = |status: &Status| status.differences.iter().any(|it| it.message.ends_with(REMEDY));
        target.wait_for_mirrors("the review names the setting", is_reviewed).await;

        delete_without_trace(&source, 1).await;
        assert!(target.wait_for_line("copies the partition again").await.contains(REMEDY));
        assert!(target.wait_for_mirror_problem("mirror-incomplete").await.ends_with(REMEDY));
        target.catch_up().await;

        // Too late for the copy that was made.
        source.alter_config(&ConfigResource::topic("orders"), "delete.retention.ms=86400000").await;
        target.catch_up().await;
        let warnings = target.change_mirrors(Change::Force).await.warnings;
        assert!(warnings.iter().any(|warning| warning.contains("mirror verify")), "{warnings:?}");
    });
}

#[test]
fn a_slow_mirror_does_not_start_over_for_an_earlier_compaction() {
    on_virtual_host(async || {
        let (scratch, source) = (Scratch::create(), one_node("").await);
        write_keys(&source, &[1]).await;
        delete_without_trace(&source, 1).await;

        let target = start_slow_mirror(&scratch, &source).await;
        assert_key_stays_deleted(&target).await;
        assert_eq!(target.logged("copies the partition again"), [""; 0]);
    });
}

#[test]
fn a_clock_that_is_ahead_expires_no_records() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic("orders", &[&[1, 2, 3]], "").await;
        cluster.produce("orders", 0, "first").await;
        let expired = || eventually("the records expire", async || log_start(&cluster).await == 1);
        cluster.set_clock_lead(1, 30 * DAY);
        never("the records expire by one clock", expired()).await;
        [2, 3].into_iter().for_each(|node| cluster.set_clock_lead(node, 30 * DAY));
        expired().await;
    });
}

#[test]
fn a_group_that_has_never_committed_holds_every_record() {
    on_virtual_host(async || {
        let config = "retention.ms=1 segment.ms=1 hanzo.retention.groups=readers";
        let cluster = with_orders("", &[1, 2], config).await;
        let read = [(("orders".to_owned(), 0), 1)].into();
        let commit =
            async |group| retry("it commits", async || cluster.client.set_committed_offsets(group, &read).await).await;
        commit("others").await;
        let expired = || eventually("the record expires", async || log_start(&cluster).await == 1);
        never("the record expires unread", expired()).await;
        commit("readers").await;
        expired().await;
    });
}

#[test]
fn a_reassignment_keeps_an_in_sync_replica_until_its_targets_are_in_sync() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "").await;
        cluster.stop(&[3]).await;
        cluster.reassign("orders", 0, &[2, 3]).await;
        let ended = || cluster.wait_for_partition("orders", 0, |partition| partition.replicas == [2, 3]);
        never("broker 1 is dropped", ended()).await;
        cluster.start(&[3]).await;
        ended().await;
    });
}

#[test]
fn a_reassignment_ends_only_when_the_new_replica_has_synced() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1], "").await;
        let mut has_written = false;
        let pause = cluster.pause_disk(2, move |operation, path, _| {
            let is_segment = path.ends_with("orders-0/00000000000000000000.log");
            has_written |= is_segment && operation == Operation::Write;
            has_written && is_segment && operation == Operation::Sync
        });
        cluster.reassign("orders", 0, &[2]).await;
        let ended = || cluster.wait_for_partition("orders", 0, |partition| partition.replicas == [2]);
        never("broker 1 is dropped", ended()).await;
        drop(pause);
        ended().await;
    });
}

#[test]
fn a_reassigned_log_is_kept_until_a_leader_confirms_its_records() {
    on_virtual_host(async || {
        let cluster = with_orders("file.delete.delay.ms=100", &[1, 2], "min.insync.replicas=1").await;
        sleep(Duration::from_secs(1)).await;
        cluster.stop(&[2]).await;
        cluster.reassign("orders", 0, &[1]).await;
        cluster.wait_for_partition("orders", 0, |partition| partition.replicas == [1]).await;
        cluster.kill(&[1]).await;
        cluster.start(&[2]).await;
        let deleted = || eventually("broker 2 has no copy", async || cluster.stored_anywhere(2, "orders-0").is_empty());
        never("it is deleted while it may be the last copy", deleted()).await;
        cluster.start(&[1]).await;
        deleted().await;
    });
}
