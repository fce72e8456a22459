//! Every volume is lost, and one node comes back from the object store.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;

use stream_client::{ConfigResource, OffsetSpec};
use stream_codec::batch::{Batch, BatchBuilder, Marker};
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, Scratch, eventually, fetch_request, on_virtual_host, retry};

use crate::repair::{Producer, SEGMENT_STEP_MS, batch_at, one_node};

/// Only the tail can have what comes after the first checkpoint.
pub(crate) const CONTINUOUS: &str =
    "hanzo.cluster.id=one hanzo.backup.continuous=true hanzo.backup.interval.ms=3600000000";
/// Without a continuous backup, unless [`CONTINUOUS`] follows.
pub(crate) const TIERING: &str = "hanzo.cluster.id=one hanzo.backup.continuous=false \
                                  remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=200";

pub(crate) async fn values(cluster: &Cluster, topic: &str) -> Vec<(i64, String)> {
    cluster.read(topic, 0).await.into_iter().collect()
}

pub(crate) fn at(records: &[(i64, &str)]) -> Vec<(i64, String)> {
    records.iter().map(|(offset, value)| (*offset, (*value).to_owned())).collect()
}

pub(crate) async fn commit(cluster: &Cluster, offset: i64) {
    let offsets = BTreeMap::from([(("orders".to_owned(), 0), offset)]);
    retry("the offset is committed", async || cluster.client.set_committed_offsets("readers", &offsets).await).await;
}

pub(crate) async fn committed(cluster: &Cluster, topic: &str) -> Option<i64> {
    let offsets = retry("the commits are fetched", async || cluster.client.committed_offsets("readers").await).await;
    offsets.get(&(topic.to_owned(), 0)).map(|commit| commit.offset)
}

pub(crate) async fn config(cluster: &Cluster, topic: &str, key: &str) -> Option<String> {
    let describe = async || cluster.client.describe_configs(&ConfigResource::topic(topic), false).await;
    retry("the topic is described", describe).await.into_iter().find(|entry| entry.name == key)?.value
}

/// Cuts the brokers off from the store in `name`, or ends that.
pub(crate) fn set_store_down(scratch: &Scratch, name: &str, is_down: bool) {
    let (store, hidden) = (scratch.path(name), scratch.path(&format!("{name}-hidden")));
    let changed = match is_down {
        true => std::fs::rename(&store, &hidden).and_then(|()| std::fs::write(&store, "")),
        false => std::fs::remove_file(&store).and_then(|()| std::fs::rename(&hidden, &store)),
    };
    changed.expect("the temporary directory is writable");
}

pub(crate) async fn lose_volume(cluster: &Cluster, scratch: &Scratch) {
    cluster.kill(&[1]).await;
    cluster.start_from_store(scratch).await;
}

#[test]
fn the_tail_has_records_commits_transactions_and_metadata() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.create_topic("cache", &[&[1]], "hanzo.backup.enable=false").await;
        let (mut whole, open) = (Producer::new(&cluster, "whole").await, Producer::new(&cluster, "open").await);
        commit(&cluster, 0).await;
        cluster.back_up(&[1]).await;
        cluster.produce("cache", 0, "left out").await;
        cluster.produce("orders", 0, "plain").await;
        cluster.wait_for_tail(&[1]).await;
        whole.begin("committed").await;
        whole.end(true, 2).await;
        open.begin("open").await;
        commit(&cluster, 2).await;
        cluster.alter_config(&ConfigResource::topic("orders"), "max.message.bytes=4321").await;
        cluster.wait_for_tail(&[1]).await;
        lose_volume(&cluster, &scratch).await;
        let mut expected = at(&[(0, "plain"), (1, "committed")]);
        assert_eq!(values(&cluster, "orders").await, expected, "records");
        assert_eq!(config(&cluster, "orders", "max.message.bytes").await.as_deref(), Some("4321"), "configuration");
        assert_eq!(committed(&cluster, "orders").await, Some(2));
        assert_eq!(values(&cluster, "cache").await, []);
        // A second volume is lost right after the restore.
        expected.push((cluster.produce("orders", 0, "restored").await, "restored".to_owned()));
        cluster.wait_for_tail(&[1]).await;
        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "orders").await, expected);
    });
}

#[test]
fn an_absent_store_blocks_no_producer_and_is_reported() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.wait_for_tail(&[1]).await;
        set_store_down(&scratch, "store", true);
        let before = std::time::Instant::now();
        cluster.produce("orders", 0, "during").await;
        tokio::time::sleep(std::time::Duration::from_secs(30)).await;
        assert!(cluster.backed_up_until(&[1]).await < before, "the status claims a record that the store lacks");
        cluster.wait_for_problem(&["backup-behind"]).await;
        set_store_down(&scratch, "store", false);
        cluster.wait_until_healthy().await;
        cluster.wait_for_tail(&[1]).await;
        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "during")]));
    });
}

#[test]
fn a_former_leader_keeps_its_tail_until_the_new_one_has_a_backup() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let store = scratch.store("store");
        for node in [1, 2] {
            symlink(scratch.path("store"), scratch.path(&format!("store{node}"))).expect("it is writable");
        }
        let cluster = Cluster::new(&[1, 2], &[1], &format!("{CONTINUOUS} {store}{{id}}"));
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1, 2]], "").await;
        cluster.back_up(&[1, 2]).await;
        cluster.stop(&[2]).await;
        set_store_down(&scratch, "store2", true);
        cluster.start(&[2]).await;
        cluster.produce("orders", 0, "in the tail").await;
        cluster.wait_for_tail(&[1]).await;
        cluster.elect("orders", 0, 2).await;
        cluster.back_up(&[1]).await;
        cluster.kill(&[1, 2]).await;
        let restored = Cluster::new(&[1], &[1], &format!("{CONTINUOUS} {store}"));
        restored.start_from_store(&scratch).await;
        assert_eq!(values(&restored, "orders").await, at(&[(0, "in the tail")]), "the tail is lost");
    });
}

#[test]
fn a_tiered_transaction_stays_committed_without_its_marker() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{TIERING} hanzo.backup.interval.ms=3600000000 {}", scratch.store("store"));
        let cluster = one_node(&settings).await;
        cluster.create_topic("orders", &[&[1]], "remote.storage.enable=true segment.ms=300000").await;
        let mut producer = Producer::new(&cluster, "tiered").await;
        cluster.back_up(&[1]).await;
        producer.begin("committed").await;
        let later = batch_at(BatchBuilder::new(), stream_client::wall_millis() + SEGMENT_STEP_MS, "key", "lost");
        cluster.produce_batch("orders", 0, &later).await;
        producer.end(true, 2).await;
        eventually("the first segment is tiered", async || {
            let tiered = cluster.client.list_offsets("orders", &[(0, OffsetSpec::LatestTiered)]).await;
            tiered.is_ok_and(|found| found[&0].offset == 0)
        })
        .await;
        cluster.kill(&[1]).await;
        // By default, a segment with transactions from after the backup is left out.
        cluster.start_from_store_without_rollback(&scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "committed")]));
        let fetched = cluster.fetch_from(1, &fetch_request("orders", 0, 1)).await.records.and_then(|it| it.to_bytes());
        let marker = Marker::of(&Batch::parse(&fetched.expect("a batch follows")).expect("it is whole"));
        assert_eq!(
            marker.map(|marker| marker.is_commit),
            Some(true),
            "it is aborted for a Fetch that reaches its marker"
        );
    });
}

/// One broker with a continuous backup, whose log starts at `log_start`. Its two segments have one batch of three records each.
async fn with_deleted_records(scratch: &Scratch, log_start: i64) -> Cluster {
    let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
    cluster.create_topic("orders", &[&[1]], "segment.ms=300000").await;
    for timestamp in [0, SEGMENT_STEP_MS].map(|step| stream_client::wall_millis() + step) {
        let mut batch = BatchBuilder::new();
        ["a", "b", "c"].iter().for_each(|value| batch.push(timestamp, None, Some(value.as_bytes()), &[]));
        cluster.produce_batch("orders", 0, &batch.build().expect("three records make a batch")).await;
    }
    crate::deletion::delete_records(&cluster, 1, "orders", log_start).await;
    cluster.back_up(&[1]).await;
    cluster
}

#[test]
fn a_lost_segment_is_repaired_when_the_log_starts_within_a_batch() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_deleted_records(&scratch, 1).await;
        let before = values(&cluster, "orders").await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_oldest_segment(1, "orders-0"));
        for _ in 0..2 {
            cluster.start(&[1]).await;
            cluster.wait_until_healthy().await;
            assert_eq!(values(&cluster, "orders").await, before);
            assert_eq!(cluster.fetch_from(1, &fetch_request("orders", 0, 1)).await.log_start_offset, 1);
            cluster.lose_power(1).await;
        }
    });
}

#[test]
fn a_lost_partition_without_records_continues_at_its_offset() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_deleted_records(&scratch, 6).await;
        cluster.stop(&[1]).await;
        cluster.remove_partition(1, "orders-0");
        cluster.start(&[1]).await;
        assert_eq!(cluster.produce("orders", 0, "next").await, 6);
    });
}

#[test]
fn a_lost_partition_keeps_its_log_start_through_a_crash() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_deleted_records(&scratch, 4).await;
        cluster.stop(&[1]).await;
        cluster.remove_partition(1, "orders-0");
        for _ in 0..2 {
            cluster.start(&[1]).await;
            cluster.produce("orders", 0, "next").await;
            assert_eq!(cluster.fetch_from(1, &fetch_request("orders", 0, 6)).await.log_start_offset, 4);
            cluster.kill(&[1]).await;
        }
    });
}

#[test]
fn a_lost_partition_is_restored_wherever_a_power_loss_interrupts_the_start() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_deleted_records(&scratch, 1).await;
        let before = values(&cluster, "orders").await;

        // The fsyncs of a start divide it into the states that a power loss can leave.
        for sync in 1.. {
            cluster.stop(&[1]).await;
            cluster.remove_partition(1, "orders-0");
            let mut count = 0;
            let pause = cluster.pause_disk(1, move |operation, _, is_done| {
                count += usize::from(operation == Operation::Sync && is_done);
                count == sync
            });
            let is_interrupted = tokio::select! {
                () = pause.reached() => true,
                () = cluster.start(&[1]) => false,
            };
            cluster.lose_power_on(&[1], Loss::Everything).await;

            cluster.start(&[1]).await;
            cluster.wait_until_healthy().await;
            assert_eq!(values(&cluster, "orders").await, before, "after fsync {sync}");
            assert_eq!(cluster.logged("checkpoint file is damaged"), [""; 0], "after fsync {sync}");
            if !is_interrupted {
                break;
            }
        }
    });
}
