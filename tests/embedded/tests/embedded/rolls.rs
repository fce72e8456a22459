//! No acknowledgement waits for the files that a roll has closed, and the recovery point does.

use std::path::Path;

use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, eventually, never, on_virtual_host};
use stream_log::offset_checkpoint::{self, RECOVERY_POINT};
use stream_types::{Offset, PartitionIndex, TopicPartition};

const INDEX: &str = "orders-0/00000000000000000000.index";

/// The next large record rolls the segment. Its value is also in a header, so it has 600 KB.
async fn with_old_segment() -> Cluster {
    let cluster = Cluster::new(&[1], &[1], "log.flush.offset.checkpoint.interval.ms=100");
    cluster.start_all().await;
    cluster.create_topic("orders", &[&[1]], "segment.bytes=1048576").await;
    cluster.produce("orders", 0, &"x".repeat(300_000)).await;
    cluster.produce("orders", 0, "in the journal").await;
    cluster
}

async fn roll(cluster: &Cluster) {
    cluster.produce("orders", 0, &"y".repeat(300_000)).await;
}

async fn wait_for_recovery_point_above(cluster: &Cluster, offset: i64) {
    let log_dir = cluster.partition_dir(1, "orders-0").with_file_name("");
    eventually("the recovery point moves", async || {
        let points = offset_checkpoint::read(&cluster.disk(1), &log_dir, RECOVERY_POINT).expect("readable");
        points.get(&TopicPartition::new("orders", PartitionIndex(0))).is_some_and(|point| *point > Offset(offset))
    })
    .await;
}

fn is_index_sync(operation: Operation, path: &Path, _: bool) -> bool {
    operation == Operation::Sync && path.ends_with(INDEX)
}

#[test]
fn the_recovery_point_waits_for_the_closed_files_and_producers_do_not() {
    on_virtual_host(async || {
        let cluster = with_old_segment().await;
        let sync = cluster.pause_disk(1, is_index_sync);

        roll(&cluster).await;
        sync.reached().await;
        cluster.produce("orders", 0, "beside the sync").await;
        never("it passes the roll", wait_for_recovery_point_above(&cluster, 2)).await;

        // No later append is needed to move it.
        drop(sync);
        wait_for_recovery_point_above(&cluster, 3).await;
    });
}

#[test]
fn a_power_loss_before_the_closed_files_are_synced_loses_no_record() {
    on_virtual_host(async || {
        let cluster = with_old_segment().await;
        let sync = cluster.pause_disk(1, is_index_sync);

        roll(&cluster).await;
        sync.reached().await;
        cluster.produce("orders", 0, "beside the sync").await;
        cluster.lose_power_on(&[1], Loss::Everything).await;
        drop(sync);

        cluster.start(&[1]).await;
        let records = cluster.read("orders", 0).await;
        assert_eq!(records.len(), 4);
        assert_eq!([&records[&1], &records[&3]], ["in the journal", "beside the sync"]);
    });
}

#[test]
fn a_failed_sync_of_closed_files_is_a_failed_disk() {
    on_virtual_host(async || {
        let cluster = with_old_segment().await;
        cluster.fail_next_sync(1, INDEX);

        roll(&cluster).await;
        cluster.wait_for_line("sync of orders-0 failed").await;
        cluster.kill(&[1]).await;

        cluster.start(&[1]).await;
        assert_eq!(cluster.read("orders", 0).await.len(), 3);
    });
}
