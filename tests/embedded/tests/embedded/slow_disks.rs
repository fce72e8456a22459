//! One slow disk of three delays nothing. If its syncs stay seconds behind, its replicas leave the ISR, and the status names it.

use std::time::Duration;

use stream_embedded::{Cluster, Operation, never, on_virtual_host, record, within};
use tokio::time::sleep;

use crate::acks::with_orders;
use crate::deletion::delete_records;
use crate::power_loss::pause_syncs;

const ALL: [i32; 3] = [1, 2, 3];
/// The disks are watched, and none counts as hung.
const WATCHED: &str = "hanzo.disk.timeout.ms=600000";
/// Far less than any wait for a slow sync or a timer.
const PROMPT: Duration = Duration::from_millis(100);

async fn status_names_the_disk_of(cluster: &Cluster, node: i32) {
    cluster.wait_for_problem(&[&format!("/in-memory of broker {node} is slow: its syncs stay seconds behind")]).await;
}

async fn isr_shrinks(cluster: &Cluster) {
    cluster.wait_for_partition("orders", 0, |state| state.isr.len() < state.replicas.len()).await;
}

#[test]
fn a_slow_replica_delays_no_commit_and_stays_out_of_the_isr_until_it_recovers() {
    on_virtual_host(async || {
        // The leader, and a follower.
        for slow in [1, 3] {
            let cluster = with_orders(WATCHED, &ALL, "").await;
            let pause = pause_syncs(&cluster, slow);
            for value in ["second", "third"] {
                within(PROMPT, "a commit beside a slow disk", cluster.produce("orders", 0, value)).await;
            }

            let state = cluster.wait_for_partition("orders", 0, |state| !state.isr.contains(&slow)).await;
            assert_eq!(state.isr.len(), 2);
            status_names_the_disk_of(&cluster, slow).await;

            drop(pause);
            let rejoins = || cluster.wait_for_partition("orders", 0, |state| state.isr.contains(&slow));
            never("it joins after one quick sync", rejoins()).await;
            rejoins().await;
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn a_slow_disk_is_only_reported_where_too_few_fast_replicas_would_remain() {
    on_virtual_host(async || {
        let cases: [(&[i32], &str, &[i32]); 3] =
            [(&[1, 2], "min.insync.replicas=1", &[2]), (&ALL, "min.insync.replicas=3", &[3]), (&ALL, "", &ALL)];
        for (replicas, config, slow) in cases {
            let cluster = with_orders(WATCHED, replicas, config).await;
            let _pauses: Vec<_> = slow.iter().map(|node| pause_syncs(&cluster, *node)).collect();
            cluster.append(1, "orders", &record(None, Some("second"))).await;

            for node in slow {
                status_names_the_disk_of(&cluster, *node).await;
            }
            never("a replica leaves", isr_shrinks(&cluster)).await;
            assert!(cluster.logged("ISR shrinks").is_empty());
            assert_eq!(cluster.wait_for_partition("orders", 0, |_| true).await.leader, 1);
        }
    });
}

#[test]
fn a_follower_that_stores_a_log_start_slowly_delays_no_commit() {
    on_virtual_host(async || {
        let cluster = with_orders("", &ALL, "").await;
        let pause = cluster.pause_disk(3, |operation, path, _| {
            operation == Operation::Sync && !path.to_string_lossy().contains("hanzo-metadata")
        });

        let produce = async {
            pause.reached().await;
            sleep(Duration::from_millis(600)).await;
            within(PROMPT, "a commit during the write", cluster.produce("orders", 0, "second")).await;
            drop(pause);
        };
        tokio::join!(Box::pin(delete_records(&cluster, 1, "orders", 1)), Box::pin(produce));
    });
}

#[test]
fn a_slow_replica_still_takes_over_from_a_leader_that_no_follower_reaches() {
    on_virtual_host(async || {
        let cluster = with_orders(WATCHED, &ALL, "").await;
        let _pauses = ALL.map(|node| pause_syncs(&cluster, node));
        cluster.append(1, "orders", &record(None, Some("second"))).await;
        for node in ALL {
            status_names_the_disk_of(&cluster, node).await;
        }

        cluster.cut(&[2, 3], &[1]);
        cluster.wait_for_partition("orders", 0, |state| state.leader != 1).await;
    });
}
