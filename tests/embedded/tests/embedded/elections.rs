//! A replica that has lost records does not lead, in whatever order the brokers return.

use std::time::Duration;

use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, on_virtual_host};
use tokio::time::sleep;

use crate::acks::with_orders;

/// Starts one broker, gives it time to lead, and then starts the other.
async fn return_in_order(cluster: &Cluster, [first, second]: [i32; 2]) {
    cluster.start(&[first]).await;
    sleep(Duration::from_secs(1)).await;
    cluster.start(&[second]).await;
    assert_every_replica_has(cluster, &["first", "second"]).await;
}

/// Elects each replica of `orders-0` in turn, and reads it.
pub(crate) async fn assert_every_replica_has(cluster: &Cluster, values: &[&str]) {
    for replica in cluster.wait_for_partition("orders", 0, |_| true).await.replicas {
        cluster.elect("orders", 0, replica).await;
        assert_eq!(
            Vec::from_iter(cluster.read("orders", 0).await.into_values()),
            values,
            "every replica has every record"
        );
    }
}

/// Only broker 2 has synced the last acknowledged record, as it can be below `hanzo.version` 7. Broker 1 is the last leader.
async fn lose_power_on_both_replicas() -> Cluster {
    let cluster = Cluster::new(&[1, 2, 3], &[4], "");
    cluster.start_at_level_6().await;
    cluster.create_topic("orders", &[&[1, 2]], "min.insync.replicas=2").await;
    cluster.produce("orders", 0, "first").await;
    sleep(Duration::from_secs(1)).await;

    let _no_syncs = cluster.pause_disk(1, |operation, path, _| {
        operation == Operation::Sync && !path.to_string_lossy().contains("hanzo-metadata")
    });
    cluster.produce("orders", 0, "second").await;
    // For broker 2's background sync.
    sleep(Duration::from_secs(1)).await;
    cluster.lose_power_on(&[2], Loss::Everything).await;
    cluster.wait_for_line("fencing broker 2").await;
    cluster.lose_power_on(&[1], Loss::Everything).await;
    cluster
}

#[test]
fn after_a_power_loss_the_shorter_log_does_not_lead_by_returning_first() {
    on_virtual_host(async || {
        return_in_order(&lose_power_on_both_replicas().await, [1, 2]).await;
    });
}

#[test]
fn after_a_power_loss_the_shorter_log_does_not_lead_by_returning_last() {
    on_virtual_host(async || {
        return_in_order(&lose_power_on_both_replicas().await, [2, 1]).await;
    });
}

#[test]
fn a_leader_whose_partition_was_removed_copies_it_again() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2").await;
        cluster.produce("orders", 0, "second").await;
        cluster.stop(&[2]).await;
        cluster.stop(&[1]).await;
        cluster.remove_partition(1, "orders-0");
        return_in_order(&cluster, [1, 2]).await;
    });
}

#[test]
fn the_clean_shutdown_in_an_old_snapshot_is_not_trusted() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2").await;
        cluster.stop(&[1]).await;
        let snapshot = cluster.copy_files(1);
        cluster.start(&[1]).await;
        cluster.elect("orders", 0, 1).await;
        cluster.produce("orders", 0, "second").await;
        cluster.stop(&[2]).await;
        cluster.stop(&[1]).await;
        cluster.restore_files(1, &snapshot);
        return_in_order(&cluster, [1, 2]).await;
    });
}

#[test]
fn a_leader_whose_oldest_segment_was_removed_copies_it_again() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2 segment.ms=1").await;
        sleep(Duration::from_secs(1)).await;
        cluster.produce("orders", 0, "second").await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_oldest_segment(1, "orders-0"));
        cluster.start(&[1]).await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}
