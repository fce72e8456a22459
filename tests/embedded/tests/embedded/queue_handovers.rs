//! A backoff lasts through clean stops and moves of the leader, and an outdated handover delays nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use stream_disk::Disk;
use stream_embedded::{Cluster, Scratch, on_virtual_host, retry, within};

use crate::acks::with_orders;
use crate::queues::{ACCEPT, GROUP, RELEASE, Worker};

const FILE: &str = "/in-memory/hanzo-metadata/queue-handovers";
const WAITS: &str = "the released record still waits";
const IS_DELIVERED: &str = "the released record is delivered";
const HOUR: Duration = Duration::from_secs(3600);

async fn single_broker() -> Cluster {
    let cluster = Cluster::new(&[1], &[1], "");
    cluster.start_all().await;
    cluster.create_topic("orders", &[&[1]], "").await;
    cluster.produce("orders", 0, "first").await;
    cluster
}

/// Starts the backoff of offset 0, on broker 1.
async fn release_first(cluster: &Cluster, backoff: Duration) -> Worker {
    let worker = Worker::join(cluster, &format!("hanzo.share.retry.backoff.ms={}", backoff.as_millis())).await;
    assert_eq!(worker.acquire(1).await, [0]);
    worker.acknowledge(1, 0, RELEASE).await.expect("it is released");
    worker
}

/// Whether a new record is delivered without offset 0.
async fn first_waits(cluster: &Cluster, worker: &Worker, leader: i32) -> bool {
    let offset = cluster.produce("orders", 0, "later").await;
    let acquired = worker.acquire(leader).await;
    worker.acknowledge(leader, offset, ACCEPT).await.expect("it is accepted");
    !acquired.contains(&0)
}

async fn restart(cluster: &Cluster, nodes: &[i32]) {
    cluster.stop(nodes).await;
    cluster.start(nodes).await;
}

async fn stop_and_read_file(cluster: &Cluster) -> Vec<u8> {
    cluster.stop(&[1]).await;
    cluster.disk(1).read(Path::new(FILE), 1 << 20).expect("the stop has saved the handover")
}

async fn start_with_file(cluster: &Cluster, content: &[u8]) {
    cluster.disk(1).replace(Path::new(FILE), content).expect("the disk has room");
    cluster.start(&[1]).await;
    assert!(cluster.disk(1).file_len(Path::new(FILE)).is_err(), "the start removes the file");
}

#[test]
fn a_backoff_survives_clean_restarts_of_a_single_broker() {
    on_virtual_host(async || {
        let cluster = single_broker().await;
        let worker = release_first(&cluster, HOUR).await;
        for restarts in [1, 2] {
            for _ in 0..restarts {
                restart(&cluster, &[1]).await;
            }
            assert!(first_waits(&cluster, &worker, 1).await, "{WAITS}");
        }
        let offset = cluster.produce("orders", 0, "locked").await;
        assert_eq!(worker.acquire(1).await, [offset]);
        restart(&cluster, &[1]).await;
        assert_eq!(worker.acquire(1).await, [offset], "a Kafka client's lock ends, and starts no backoff");
    });
}

#[test]
fn a_backoff_survives_moves_without_a_poll() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2, 3], "").await;
        let worker = release_first(&cluster, HOUR).await;
        for leaders in [[2, 3], [1, 3]] {
            for leader in leaders {
                cluster.elect("orders", 0, leader).await;
            }
            assert!(first_waits(&cluster, &worker, 3).await, "{WAITS}");
        }
        for node in [3, 1, 2] {
            restart(&cluster, &[node]).await;
            cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 3).await;
        }
        cluster.elect("orders", 0, 2).await;
        assert!(first_waits(&cluster, &worker, 2).await, "{WAITS} after a rolling restart");
    });
}

#[test]
fn a_backoff_survives_a_stop_of_all_replicas() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let worker = release_first(&cluster, HOUR).await;
        cluster.stop(&[1]).await;
        cluster.stop(&[2]).await;
        cluster.start(&[1, 2]).await;
        cluster.elect("orders", 0, 1).await;
        assert!(first_waits(&cluster, &worker, 1).await, "{WAITS}");
    });
}

#[test]
fn downtime_counts_towards_a_backoff() {
    on_virtual_host(async || {
        let cluster = single_broker().await;
        let worker = release_first(&cluster, 3 * HOUR).await;
        for (hours, waits) in [(2, true), (3, false)] {
            cluster.stop(&[1]).await;
            cluster.skip_ahead(hours * HOUR);
            cluster.start(&[1]).await;
            assert_eq!(first_waits(&cluster, &worker, 1).await, waits, "after {hours} hours");
        }
    });
}

#[test]
fn a_clock_that_went_back_does_not_lengthen_a_backoff() {
    on_virtual_host(async || {
        let cluster = single_broker().await;
        let backoff = Duration::from_secs(8);
        let worker = release_first(&cluster, backoff).await;
        cluster.set_clock_lead(1, HOUR);
        cluster.stop(&[1]).await;
        cluster.set_clock_lead(1, Duration::ZERO);
        cluster.start(&[1]).await;
        assert!(first_waits(&cluster, &worker, 1).await, "{WAITS}");
        assert_eq!(within(backoff + Duration::from_secs(1), IS_DELIVERED, worker.acquire(1)).await, [0]);
    });
}

/// As after a rollback to a release that neither reads nor removes the file.
#[test]
fn a_file_from_before_the_last_load_is_ignored() {
    on_virtual_host(async || {
        let cluster = single_broker().await;
        let worker = release_first(&cluster, HOUR).await;
        let saved = stop_and_read_file(&cluster).await;
        cluster.disk(1).remove(Path::new(FILE)).expect("it exists");
        cluster.start(&[1]).await;
        assert_eq!(worker.acquire(1).await, [0]);
        cluster.stop(&[1]).await;
        start_with_file(&cluster, &saved).await;
        assert!(!first_waits(&cluster, &worker, 1).await, "{IS_DELIVERED}");
    });
}

#[test]
fn a_damaged_or_foreign_file_is_reported_and_ignored() {
    on_virtual_host(async || {
        let other = single_broker().await;
        release_first(&other, HOUR).await;
        let foreign = stop_and_read_file(&other).await;
        let cluster = single_broker().await;
        let worker = release_first(&cluster, HOUR).await;
        let mut flipped = stop_and_read_file(&cluster).await;
        // Still valid JSON.
        *flipped.iter_mut().rfind(|byte| byte.is_ascii_digit()).expect("it has a time") ^= 1;
        for content in [&flipped[..], &flipped[..20], &[], &foreign] {
            start_with_file(&cluster, content).await;
            assert!(!first_waits(&cluster, &worker, 1).await, "{IS_DELIVERED}");
            cluster.stop(&[1]).await;
        }
        assert_eq!(cluster.logged("queue-handovers: its checksum is wrong").len(), 3);
        assert_eq!(cluster.logged("queue-handovers: it belongs to another data directory").len(), 1);
    });
}

#[test]
fn a_reset_and_a_recreated_group_or_topic_end_a_saved_backoff() {
    on_virtual_host(async || {
        for change in ["reset", "new group", "new topic"] {
            let cluster = single_broker().await;
            release_first(&cluster, HOUR).await.leave().await;
            restart(&cluster, &[1]).await;
            let client = &cluster.client;
            let start = BTreeMap::from([(("orders".to_owned(), 0), 0)]);
            match change {
                "reset" => retry(change, async || client.set_group_positions(GROUP, true, &start).await).await,
                "new group" => retry(change, async || client.delete_group(GROUP).await).await,
                _ => {
                    retry(change, async || client.delete_topic("orders").await).await;
                    cluster.create_topic("orders", &[&[1]], "").await;
                    cluster.produce("orders", 0, "first").await;
                }
            }
            let worker = Worker::join(&cluster, "").await;
            assert!(!first_waits(&cluster, &worker, 1).await, "{IS_DELIVERED} after a {change}");
        }
    });
}

#[test]
fn a_volume_snapshot_has_the_backoffs_and_a_backup_has_none() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = single_broker().await;
        let worker = release_first(&cluster, HOUR).await;
        cluster.stop(&[1]).await;
        cluster.restore_in_place(&scratch).await;
        cluster.change_settings(&format!(
            "{} hanzo.backup.continuous=true hanzo.backup.interval.ms=60000",
            scratch.store("store")
        ));
        cluster.start(&[1]).await;
        assert!(first_waits(&cluster, &worker, 1).await, "{WAITS}");
        cluster.back_up(&[1]).await;
        stop_and_read_file(&cluster).await;
        cluster.start_from_store_at_once(&scratch).await;
        assert!(!first_waits(&cluster, &worker, 1).await, "{IS_DELIVERED}");
    });
}
