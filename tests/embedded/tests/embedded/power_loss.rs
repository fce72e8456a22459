//! A replicated record is on two disks when it is acknowledged, and so survives a power loss on all brokers.

use std::path::Path;
use std::time::Duration;

use stream_client::NewReplicas;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, Pause, eventually, never, on_virtual_host, retry, within};

use crate::acks::{NO_TIMEOUTS, with_orders};
use crate::elections::assert_every_replica_has;

const ALL: [i32; 3] = [1, 2, 3];
const SHORT_SESSIONS: &str = "broker.session.timeout.ms=3000";

/// Holds a broker's syncs of records, in segments and in the journal.
pub(crate) fn pause_syncs(cluster: &Cluster, node: i32) -> Pause {
    let has_records =
        |path: &Path| ["orders-", "hanzo-journal"].iter().any(|name| path.to_string_lossy().contains(name));
    cluster
        .pause_disk(node, move |operation, path, is_done| operation == Operation::Sync && !is_done && has_records(path))
}

async fn values(cluster: &Cluster) -> Vec<String> {
    cluster.read("orders", 0).await.into_values().collect()
}

async fn leader_is_elected(cluster: &Cluster, among: &[i32]) {
    cluster
        .wait_for_partition("orders", 0, |state| among.contains(&state.leader) && state.isr.len() == among.len())
        .await;
}

/// All three nodes lose their power. Broker `unsynced` has not synced `second`, which is acknowledged.
async fn blackout(unsynced: i32) -> Cluster {
    let cluster = Cluster::of_three(SHORT_SESSIONS).await;
    cluster.create_topic("orders", &[&ALL], "").await;
    cluster.produce("orders", 0, "first").await;
    for node in ALL {
        cluster.wait_for_commit_rule(node).await;
    }

    let _pause = pause_syncs(&cluster, unsynced);
    cluster.produce("orders", 0, "second").await;
    cluster.lose_power_on(&ALL, Loss::Everything).await;
    cluster
}

#[test]
fn any_two_of_three_brokers_return_with_every_acknowledged_record() {
    on_virtual_host(async || {
        for (unsynced, absent) in [(1, 2), (1, 1), (2, 1), (2, 3), (3, 2)] {
            let cluster = blackout(unsynced).await;
            let present: Vec<i32> = ALL.into_iter().filter(|node| *node != absent).collect();
            cluster.start(&present).await;
            leader_is_elected(&cluster, &present).await;
            assert_eq!(values(&cluster).await, ["first", "second"]);

            cluster.start(&[absent]).await;
            assert_every_replica_has(&cluster, &["first", "second"]).await;
        }
    });
}

#[test]
fn with_a_lost_disk_on_top_the_election_waits_for_the_other_copy() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SHORT_SESSIONS).await;
        cluster.create_topic("orders", &[&ALL], "").await;
        cluster.produce("orders", 0, "first").await;
        let pause = pause_syncs(&cluster, 1);
        cluster.produce("orders", 0, "second").await;
        cluster.lose_power_on(&ALL, Loss::Everything).await;
        drop(pause);

        cluster.replace_disk(2);
        cluster.start(&[1, 2]).await;
        cluster.wait_for_problem(&["waiting for broker 3"]).await;
        never("an election without the record", cluster.wait_for_partition("orders", 0, |state| state.leader >= 0))
            .await;

        cluster.start(&[3]).await;
        assert_every_replica_has(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_commit_waits_for_two_syncs_whichever_they_are() {
    on_virtual_host(async || {
        let cases: [(&[i32], &[i32]); 4] = [(&ALL, &[1, 2]), (&ALL, &[2, 3]), (&[1, 2], &[1]), (&[1, 2], &[2])];
        for (replicas, paused) in cases {
            let cluster = with_orders(NO_TIMEOUTS, replicas, "min.insync.replicas=1").await;
            let mut pauses: Vec<Pause> = paused.iter().map(|node| pause_syncs(&cluster, *node)).collect();
            let mut produced = Box::pin(cluster.produce("orders", 0, "second"));
            never("an acknowledgement from one disk", &mut produced).await;

            pauses.pop();
            produced.await;
        }
    });
}

#[test]
fn the_end_of_a_sync_is_reported_past_a_parked_fetch() {
    on_virtual_host(async || {
        for policy in ["auto", "always"] {
            let settings = format!("{NO_TIMEOUTS} replica.fetch.wait.max.ms=20000 hanzo.flush.policy={policy}");
            let cluster = with_orders(&settings, &[1, 2], "").await;
            let pause = pause_syncs(&cluster, 2);

            // The follower goes on fetching while its sync is held.
            cluster.append(1, "orders", &stream_embedded::record(None, Some("second"))).await;
            pause.reached().await;
            cluster.append(1, "orders", &stream_embedded::record(None, Some("third"))).await;
            crate::acks::wait_until_stored(&cluster, 2, "third").await;
            tokio::time::sleep(Duration::from_millis(100)).await;

            drop(pause);
            let is_committed = async || crate::acks::high_watermark(&cluster, 1).await == 3;
            within(Duration::from_millis(100), "the commit", eventually("it is committed", is_committed)).await;
        }
    });
}

#[test]
fn the_strictest_policy_of_a_partition_applies_to_all_its_replicas() {
    on_virtual_host(async || {
        for (policies, paused) in [(["never", "auto"], 1), (["auto", "never"], 2), (["never", "always"], 1)] {
            let cluster = Cluster::new(&[1, 2], &[4], NO_TIMEOUTS);
            cluster.start(&[4]).await;
            for (node, policy) in [1, 2].into_iter().zip(policies) {
                cluster.change_settings(&format!("hanzo.flush.policy={policy}"));
                cluster.start(&[node]).await;
            }
            cluster.create_topic("orders", &[&[1, 2]], "").await;
            cluster.produce("orders", 0, "first").await;

            let pause = pause_syncs(&cluster, paused);
            let mut produced = Box::pin(cluster.produce("orders", 0, "second"));
            never("an acknowledgement without the sync under never", &mut produced).await;
            drop(pause);
            produced.await;
        }
    });
}

#[test]
fn under_never_on_all_brokers_nothing_waits_for_a_sync() {
    on_virtual_host(async || {
        let cluster = with_orders("hanzo.flush.policy=never", &ALL, "").await;
        let _pauses = ALL.map(|node| pause_syncs(&cluster, node));
        cluster.produce("orders", 0, "second").await;
    });
}

async fn reassignment_ends(cluster: &Cluster) {
    eventually("the reassignment ends", async || {
        cluster.client.reassignments().await.is_ok_and(|moving| moving.is_empty())
    })
    .await;
}

#[test]
fn a_reassignment_keeps_the_old_replicas_until_the_remaining_ones_have_synced() {
    on_virtual_host(async || {
        let cases: [(&[i32], &[i32]); 3] = [(&[1], &[2]), (&ALL, &[1, 2]), (&ALL, &[2])];
        for ((from, to), policy) in cases.into_iter().flat_map(|case| [(case, "auto"), (case, "never")]) {
            let cluster = with_orders(&format!("{NO_TIMEOUTS} hanzo.flush.policy={policy}"), from, "").await;
            // Not the syncs with which a new log is opened.
            let pause = cluster.pause_disk(2, {
                let mut is_written = false;
                move |operation, path, _| {
                    let path = path.to_string_lossy();
                    let is_segment = path.contains("orders-") && path.ends_with(".log");
                    is_written |= operation == Operation::Write && is_segment;
                    is_written && operation == Operation::Sync && (is_segment || path.contains("hanzo-journal"))
                }
            });
            cluster.produce("orders", 0, "second").await;

            cluster.reassign("orders", 0, to).await;
            cluster.wait_for_partition("orders", 0, |state| state.isr.contains(&2)).await;
            never("the old replicas go before the sync", reassignment_ends(&cluster)).await;

            drop(pause);
            reassignment_ends(&cluster).await;
            cluster.lose_power_on(&ALL, Loss::Everything).await;
            cluster.start(to).await;
            assert_eq!(values(&cluster).await, ["first", "second"]);
        }
    });
}

#[test]
fn a_cancelled_reassignment_keeps_the_new_replicas_until_the_old_ones_have_synced() {
    on_virtual_host(async || {
        // Broker 4 keeps the reassignment from ending.
        let cluster = Cluster::new(&[1, 2, 3, 4], &[5], NO_TIMEOUTS);
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.stop(&[4]).await;
        cluster.reassign("orders", 0, &[2, 3, 4]).await;
        cluster.wait_for_partition("orders", 0, |state| state.isr.len() == 3).await;

        let pause = pause_syncs(&cluster, 1);
        cluster.produce("orders", 0, "only on the new disks").await;
        let cancel = [NewReplicas { topic: "orders".to_owned(), partition: 0, replicas: None }];
        let refused = retry("it is cancelled", async || cluster.client.reassign(&cancel, true).await).await;
        assert!(refused.is_empty(), "{refused:?}");
        never("the new replicas go before the sync", reassignment_ends(&cluster)).await;

        drop(pause);
        cluster.wait_for_partition("orders", 0, |state| state.replicas == [1]).await;
        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.start(&[1]).await;
        assert_eq!(values(&cluster).await, ["only on the new disks"]);
    });
}

#[test]
fn the_upgrade_protects_the_records_from_before_it_too() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&ALL, &ALL, SHORT_SESSIONS);
        cluster.start_at_level_6().await;
        cluster.create_topic("orders", &[&ALL], "").await;
        cluster.produce("orders", 0, "first").await;
        let notes = cluster.status(&["notes"]).await.concat();
        assert!(notes.contains("survive a power loss on all brokers"), "{notes}");

        // As in 0.9.0, no sync is awaited.
        let pauses = ALL.map(|node| pause_syncs(&cluster, node));
        cluster.produce("orders", 0, "second").await;

        cluster.upgrade().await;
        never("a marker before the sync", cluster.wait_for_commit_rule(2)).await;
        let mut produced = Box::pin(cluster.produce("orders", 0, "third"));
        never("an acknowledgement without a sync", &mut produced).await;
        drop(pauses);
        produced.await;
        for node in ALL {
            cluster.wait_for_commit_rule(node).await;
        }
        assert!(!cluster.status(&["notes"]).await.concat().contains("upgrade-pending"));

        cluster.lose_power_on(&ALL, Loss::Everything).await;
        cluster.start(&[2, 3]).await;
        leader_is_elected(&cluster, &[2, 3]).await;
        assert_eq!(values(&cluster).await[..3], ["first", "second", "third"]);
    });
}
