//! A partition moves between the two disks of a broker.

use std::path::Path;
use std::time::Duration;

use stream_disk::Disk;
use stream_embedded::{Cluster, Files, Operation, eventually, never, on_virtual_host, retry, script_finds, within};

use crate::repair::{one_node, write_segments};

/// It has the metadata log.
pub(crate) const FIRST: &str = "/in-memory/a";
pub(crate) const SECOND: &str = "/in-memory/b";

async fn request_move(cluster: &Cluster, dir: &str) {
    cluster.client.alter_replica_log_dir(1, ("orders", 0), dir).await.expect("the move is accepted");
}

/// The directories that have the partition, or a copy in progress.
async fn described_dirs(cluster: &Cluster) -> Vec<String> {
    let mut paths = Vec::new();
    for dir in cluster.client.describe_log_dirs(1).await.expect("the broker responds") {
        let replicas = dir.replicas.iter().filter(|replica| replica.topic == "orders");
        paths.extend(replicas.map(|_| dir.path.clone()));
    }
    paths
}

async fn wait_until_only_in(cluster: &Cluster, dir: &str) {
    eventually("the partition is where it was last sent", async || described_dirs(cluster).await == [dir]).await;
}

pub(crate) async fn move_to(cluster: &Cluster, dir: &str) {
    request_move(cluster, dir).await;
    wait_until_only_in(cluster, dir).await;
}

/// A node whose `orders-0` has two records on the second disk, and one in a copy that a move has left on the first.
pub(crate) async fn stopped_with_old_copy() -> Cluster {
    let cluster = one_node("log.dirs={dir}/a,{dir}/b").await;
    cluster.create_topic("orders", &[&[1]], "").await;
    cluster.produce("orders", 0, "before").await;
    move_to(&cluster, SECOND).await;
    move_to(&cluster, FIRST).await;

    let old_dir = cluster.partition_dir(1, "orders-0");
    let old_copy = Files::read(&cluster.disk(1), &old_dir);
    move_to(&cluster, SECOND).await;
    cluster.produce("orders", 0, "after").await;
    cluster.stop(&[1]).await;

    // As if the broker had failed to rename it.
    old_copy.write(&cluster.disk(1), &old_dir);
    cluster
}

/// Sends these requests when a move to the second disk can no longer be cancelled. The last one must take effect.
async fn request_during_the_switch(dirs: &[&str]) {
    let cluster = one_node("log.dirs={dir}/a,{dir}/b").await;
    let values = write_segments(&cluster, &[1], "").await;
    move_to(&cluster, FIRST).await;

    let switch =
        cluster.pause_disk(1, |operation, path, _| operation == Operation::Sync && path.ends_with("hanzo-moves"));
    request_move(&cluster, SECOND).await;
    switch.reached().await;
    for dir in dirs {
        request_move(&cluster, dir).await;
    }
    drop(switch);

    let moved = format!("has moved to log directory {SECOND}");
    cluster.wait_for_line(&moved).await;
    wait_until_only_in(&cluster, dirs.last().expect("there is a request")).await;

    // DescribeLogDirs would not show a needless second move. Virtual time passes only while the broker is idle, so one would have ended.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.logged(&moved).len(), 1);
    assert_eq!(cluster.logged("cannot move"), [""; 0]);
    assert_eq!(cluster.read("orders", 0).await, values);
}

#[test]
fn a_move_that_is_cancelled_too_late_is_reversed() {
    on_virtual_host(async || request_during_the_switch(&[FIRST]).await);
}

#[test]
fn a_move_that_is_cancelled_too_late_and_requested_again_runs_once() {
    on_virtual_host(async || request_during_the_switch(&[FIRST, SECOND]).await);
}

/// An operator who keeps sending a partition back keeps it from moving. One who repeats the request does not.
#[test]
fn a_slow_move_is_cancelled_by_a_request_to_stay_and_not_by_a_repeated_request() {
    on_virtual_host(async || {
        let cluster = one_node("log.dirs={dir}/a,{dir}/b").await;
        let values = write_segments(&cluster, &[1], "").await;
        move_to(&cluster, FIRST).await;
        cluster.set_sync_latency(1, Duration::from_millis(300));

        let alternate = async |dirs: [&str; 2]| {
            for dir in dirs.into_iter().cycle() {
                request_move(&cluster, dir).await;
                tokio::time::sleep(Duration::from_millis(50)).await;
                if cluster.partition_dir(1, "orders-0").starts_with(SECOND) {
                    return;
                }
            }
        };
        never("a move that is cancelled again and again", alternate([SECOND, FIRST])).await;
        within(Duration::from_secs(30), "a move that is requested again and again", alternate([SECOND, SECOND])).await;

        wait_until_only_in(&cluster, SECOND).await;
        assert_eq!(cluster.logged("cannot move"), [""; 0]);
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_copy_whose_count_of_moves_is_damaged_is_not_deleted() {
    on_virtual_host(async || {
        let cluster = stopped_with_old_copy().await;
        let count = Path::new(SECOND).join("orders-0/hanzo-moves");
        cluster.disk(1).replace(&count, b"damaged").expect("it is written");

        cluster.start(&[1]).await;
        cluster.wait_until_serving(&[1]).await;

        // Neither copy can be shown to be the newer one, so the one that is not used is left to the operator.
        cluster.wait_for_line("-stray").await;
        assert!(cluster.stored_anywhere(1, "-stray").contains(&(1, "after".to_owned())));
    });
}

#[test]
fn the_order_of_the_log_directories_does_not_matter() {
    script_finds(&[("any-copy-is-the-partition", "the newer copy is used")], async || {
        for log_dirs in ["{dir}/a,{dir}/b", "{dir}/b,{dir}/a"] {
            let cluster = stopped_with_old_copy().await;
            cluster.change_settings(&format!("log.dirs={log_dirs} hanzo.journal.bytes=262144"));

            cluster.start(&[1]).await;
            let values = Vec::from_iter(cluster.read("orders", 0).await.into_values());
            assert_eq!(values, ["before", "after"], "the newer copy is used");
            wait_until_only_in(&cluster, SECOND).await;

            // The metadata log, the checkpoints and the journals are found again, also after a crash.
            cluster.produce("orders", 0, "last").await;
            cluster.lose_power(1).await;
            cluster.change_settings("log.dirs={dir}/a,{dir}/b");
            cluster.start(&[1]).await;
            assert_eq!(cluster.read("orders", 0).await.len(), 3);
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn a_recreated_topic_begins_among_the_files_of_neither_copy_of_the_deleted_one() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2], &[2], "log.dirs={dir}/a,{dir}/b");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[2, 1]], "").await;
        cluster.produce("orders", 0, "old").await;
        cluster.stop(&[1]).await;

        // As a move leaves them if the broker crashes before it has renamed the first.
        let dir = cluster.partition_dir(1, "orders-0");
        let other = Path::new(if dir.starts_with(FIRST) { SECOND } else { FIRST }).join("orders-0");
        Files::read(&cluster.disk(1), &dir).write(&cluster.disk(1), &other);

        retry("the topic is deleted", async || cluster.client.delete_topic("orders").await).await;
        cluster.create_topic("orders", &[&[2, 1]], "").await;
        cluster.produce("orders", 0, "new").await;
        cluster.start(&[1]).await;

        cluster.elect("orders", 0, 1).await;
        let only_new = [(0, "new".to_owned())];
        assert_eq!(cluster.read("orders", 0).await, only_new.clone().into());
        eventually("both copies are removed", async || cluster.stored_anywhere(1, "orders-0") == only_new).await;
    });
}
