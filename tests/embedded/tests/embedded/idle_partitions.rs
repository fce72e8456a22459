//! A follower's Fetch skips idle partitions, and misses nothing that happens in them.

use std::time::Duration;

use stream_embedded::{Cluster, on_both_hosts, on_virtual_host};
use tokio::time::sleep;

use crate::acks::metadata_on;
use crate::deletion::delete_records;

async fn with_two_topics(settings: &str) -> Cluster {
    let cluster = Cluster::with_controller(settings).await;
    for topic in ["busy", "idle"] {
        cluster.create_topic(topic, &[&[1, 2, 3]], "").await;
        cluster.produce(topic, 0, "first").await;
    }
    cluster
}

/// No timer helps: a Fetch waits, and partitions stay idle, for longer than the test waits for anything.
#[test]
fn an_idle_partition_replicates_records_deletions_and_a_new_epoch() {
    on_both_hosts(async || {
        let settings =
            "replica.fetch.wait.max.ms=120000 replica.lag.time.max.ms=1200000 broker.session.timeout.ms=1200000";
        let cluster = with_two_topics(settings).await;
        let let_it_become_idle = async || {
            for _ in 0..4 {
                cluster.produce("busy", 0, "record").await;
            }
        };
        for (number, leader) in (1..).zip([1, 2, 1]) {
            cluster.elect("busy", 0, leader).await;
            cluster.elect("idle", 0, leader).await;
            let_it_become_idle().await;
            cluster.produce("idle", 0, "record").await;
            let_it_become_idle().await;
            delete_records(&cluster, leader, "idle", number).await;
            let_it_become_idle().await;
        }
    });
}

/// Without a controller, a leader goes on only while its followers fetch.
#[test]
fn the_followers_of_an_idle_partition_are_not_taken_for_lost_while_their_fetch_waits() {
    on_virtual_host(async || {
        let cluster = with_two_topics("replica.fetch.wait.max.ms=3800 broker.session.timeout.ms=4000").await;
        cluster.freeze(4);
        cluster.wait_for_line("node 1 WARN this broker is cut off from the controller").await;
        // The Fetch after the last record may skip the idle partition, whose last visit is then 4.4 s ago.
        for millis in [1_100, 900, 3_500] {
            cluster.produce("busy", 0, "record").await;
            sleep(Duration::from_millis(millis)).await;
        }
        assert_eq!(metadata_on(&cluster, 1, "idle").await.leader_id, 1, "the leader goes on");
    });
}
