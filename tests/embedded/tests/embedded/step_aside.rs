//! A leader that cannot serve steps aside, and a healthy one does not. The status names what stalls.

use std::time::Duration;

use stream_disk::Disk;
use stream_embedded::{
    Cluster, Operation, eventually, fetch_request, never, on_virtual_host, produce_request, record, retry,
    script_finds, within,
};
use tokio::time::sleep;

use crate::acks::{metadata_on, with_orders};

const SECOND: Duration = Duration::from_secs(1);
const SHORT_SESSION: &str = "broker.session.timeout.ms=2000";
/// A preferred election every second.
const REBALANCE: &str = "auto.leader.rebalance.enable=true leader.imbalance.check.interval.seconds=1";

async fn three_with_orders(settings: &str, replicas: &[&[i32]]) -> Cluster {
    let cluster = Cluster::of_three(settings).await;
    cluster.create_topic("orders", replicas, "min.insync.replicas=2").await;
    cluster.produce("orders", 0, "first").await;
    cluster
}

/// As broker 2 knows it.
async fn leads(cluster: &Cluster, leader: i32) {
    eventually("it leads", async || metadata_on(cluster, 2, "orders").await.leader_id == leader).await;
}

async fn broker_2_acknowledges(cluster: &Cluster) {
    let request = produce_request("orders", 0, &record(None, Some("second")));
    retry("broker 2 acknowledges", async || cluster.try_to_produce(2, 9, &request).await).await;
}

async fn elections(cluster: &Cluster, index: i32) -> i32 {
    cluster.wait_for_partition("orders", index, |_| true).await.leader_epoch
}

#[test]
fn a_leader_with_a_silent_port_yields_until_it_is_reached_again() {
    script_finds(&[("a-leader-never-yields", "another replica leads")], async || {
        let cluster = three_with_orders(REBALANCE, &[&[1, 2, 3]]).await;
        cluster.set_silent(cluster.ports(1)[0], true);
        sleep(9 * SECOND).await;
        assert_eq!(metadata_on(&cluster, 2, "orders").await.leader_id, 1, "it has a whole session");
        within(2 * SECOND, "another replica leads", leads(&cluster, 2)).await;
        // Longer than the controller keeps one report.
        sleep(12 * SECOND).await;
        let state = metadata_on(&cluster, 2, "orders").await;
        assert_eq!((state.leader_epoch, state.isr_nodes.len()), (1, 3), "it follows, and is not handed back");
        broker_2_acknowledges(&cluster).await;
        cluster.set_silent(cluster.ports(1)[0], false);
        within(5 * SECOND, "it leads again", leads(&cluster, 1)).await;
    });
}

#[test]
fn a_short_lag_limit_leaves_a_silent_leader_its_successors() {
    on_virtual_host(async || {
        let settings = "broker.session.timeout.ms=4000 replica.lag.time.max.ms=2000";
        let cluster = with_orders(settings, &[1, 2, 3], "min.insync.replicas=2").await;
        cluster.cut(&[2, 3], &[1]);
        cluster.append(1, "orders", &record(None, Some("lagging"))).await;
        within(6 * SECOND, "another replica leads", broker_2_acknowledges(&cluster)).await;
    });
}

/// The new controller gives the follower a new session, so it is still in sync when the leader yields.
#[test]
fn a_dead_follower_does_not_cost_the_leader_its_place() {
    on_virtual_host(async || {
        let cluster = with_orders("broker.session.timeout.ms=4000", &[1, 2], "min.insync.replicas=1").await;
        cluster.freeze(2);
        sleep(3 * SECOND).await;
        cluster.kill(&[4]).await;
        cluster.start(&[4]).await;
        cluster.wait_for_line("node 1 WARN no follower has fetched from this broker for 4000 ms").await;
        cluster.wait_for_line("node 1 INFO broker 2 fenced").await;
        let state = metadata_on(&cluster, 1, "orders").await;
        assert_eq!((state.leader_id, state.leader_epoch), (1, 0), "the leader stays");
    });
}

#[test]
fn a_follower_with_a_stalled_disk_does_not_cost_the_leader_its_place() {
    on_virtual_host(async || {
        let settings = format!("{SHORT_SESSION} replica.lag.time.max.ms=5000");
        let cluster = with_orders(&settings, &[1, 2], "min.insync.replicas=1").await;
        let _stall = cluster.pause_disk(2, |operation, path, _| {
            operation == Operation::Write && path.to_string_lossy().contains("orders")
        });
        within(10 * SECOND, "the leader stays, and shrinks the ISR", cluster.produce("orders", 0, "second")).await;
        assert_eq!(elections(&cluster, 0).await, 0, "the leader stays");
    });
}

#[test]
fn no_leader_changes_when_all_brokers_are_cut_off_or_frozen_alike() {
    on_virtual_host(async || {
        let cluster = three_with_orders(SHORT_SESSION, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]).await;
        for (is_silent, seconds) in [(true, 8), (false, 2)] {
            (1..=3).for_each(|node| cluster.set_silent(cluster.ports(node)[0], is_silent));
            sleep(seconds * SECOND).await;
        }
        (1..=3).for_each(|node| cluster.freeze(node));
        sleep(8 * SECOND).await;
        (1..=3).for_each(|node| cluster.thaw(node));
        sleep(3 * SECOND).await;
        for index in 0..3 {
            assert_eq!(elections(&cluster, index).await, 0, "no election");
        }
    });
}

#[test]
fn each_replica_with_an_unreadable_segment_yields_once() {
    script_finds(&[("a-leader-never-yields", "another replica leads")], async || {
        let cluster = with_orders(&format!("{SHORT_SESSION} {REBALANCE}"), &[1, 2], "segment.ms=1").await;
        for value in ["second", "third"] {
            sleep(SECOND).await;
            cluster.produce("orders", 0, value).await;
        }
        cluster.stop(&[1, 2]).await;
        let segment = cluster.segments(1, "orders-0").remove(0);
        (1..=2).for_each(|node| cluster.deny_file(node, Some(&segment)));
        cluster.start(&[1, 2]).await;
        cluster.wait_for_partition("orders", 0, |state| state.leader == 1 && state.isr.len() == 2).await;
        let read = async |node| cluster.fetch_from(node, &fetch_request("orders", 0, 0)).await.error_code;
        assert_ne!(read(1).await, 0);
        within(4 * SECOND, "another replica leads", leads(&cluster, 2)).await;
        assert_ne!(read(2).await, 0);
        cluster
            .wait_for_problem(&[&format!("broker 2 cannot read its log of orders-0: read {}", segment.display())])
            .await;
        never("leadership circles", leads(&cluster, 1)).await;
        cluster.deny_file(1, None);
        assert_eq!(within(5 * SECOND, "the records are read", cluster.read("orders", 0)).await.len(), 3);
        cluster.deny_file(2, None);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_disk_that_stalls_is_named_also_between_its_stalls() {
    on_virtual_host(async || {
        let cluster = crate::repair::one_node("hanzo.disk.timeout.ms=10000").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        let named = "log directory /in-memory of broker 1 is slow";
        for list in ["notes", "problems"] {
            let stall = cluster.pause_disk(1, |operation, _, _| operation == Operation::Sync);
            cluster.append(1, "orders", &record(None, Some("record"))).await;
            sleep(7 * SECOND).await;
            drop(stall);
            sleep(5 * SECOND).await;
            assert!(cluster.status(&[list]).await.concat().contains(named), "in the {list}");
        }
        cluster.wait_for_line(&format!("WARN {named}")).await;
        sleep(60 * SECOND).await;
        assert_eq!(cluster.problems().await, [""; 0]);
    });
}

/// Node 1 is the active controller.
#[test]
fn a_cut_link_is_named_within_seconds_and_the_lag_limit_ends_its_stall() {
    on_virtual_host(async || {
        let cluster = three_with_orders("replica.lag.time.max.ms=4000", &[&[2, 1, 3]]).await;
        for (one, other) in [(3, 2), (1, 3)] {
            cluster.cut(&[one], &[other]);
            cluster.cut(&[other], &[one]);
            let link = format!("broker {one} cannot replicate from broker {other}");
            tokio::join!(
                within(8 * SECOND, "the link is named", async { cluster.wait_for_problem(&[&link]).await }),
                within(7 * SECOND, "writes resume", broker_2_acknowledges(&cluster))
            );
            cluster.heal_network();
            cluster.wait_until_healthy().await;
        }
        assert_eq!(elections(&cluster, 0).await, 0, "one follower could fetch");
    });
}

#[test]
fn event_ids_are_loaded_once_their_segment_is_readable_again() {
    on_virtual_host(async || {
        let cluster = crate::repair::one_node("").await;
        cluster.create_topic("orders", &[&[1]], "segment.ms=1 hanzo.dedup.id=key").await;
        for key in ["a", "b", "c"] {
            sleep(SECOND).await;
            cluster.produce_batch("orders", 0, &record(Some(key), Some("first"))).await;
        }
        cluster.stop(&[1]).await;
        let _ = cluster.disk(1).remove(&cluster.partition_dir(1, "orders-0").join("hanzo-event-ids"));

        cluster.deny_file(1, Some(&cluster.segments(1, "orders-0")[0]));
        cluster.start(&[1]).await;
        cluster.wait_for_line("cannot load some event ids").await;
        cluster.wait_for_problem(&["unreadable-log"]).await;
        cluster.deny_file(1, None);
        cluster.wait_until_healthy().await;

        cluster.produce_batch("orders", 0, &record(Some("a"), Some("repeat"))).await;
        assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["first"; 3]);
    });
}

#[test]
fn a_follower_with_a_full_disk_rejoins_the_isr_for_the_marker_of_an_open_transaction() {
    on_virtual_host(async || {
        let cluster = with_orders("hanzo.disk.reserve.bytes=16777216", &[1, 2], "min.insync.replicas=2").await;
        let mut producer = crate::repair::Producer::new(&cluster, "writer").await;
        producer.begin("second").await;

        cluster.stop(&[2]).await;
        cluster.set_free_bytes(2, 12 << 20);
        cluster.start(&[2]).await;

        producer.end(true, 2).await;
        assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["first", "second"]);
    });
}
