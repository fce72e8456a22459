//! A short session fences a silent broker soon, and no other.

use std::time::Duration;

use stream_embedded::{Cluster, Operation, never, on_virtual_host, within};
use tokio::time::sleep;

use crate::acks::NO_TIMEOUTS;

const SECOND: Duration = Duration::from_secs(1);
const SHORT_SESSION: &str = "broker.session.timeout.ms=2000";

#[test]
fn a_controllers_own_stall_fences_no_broker() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(SHORT_SESSION).await;
        // Responses that are on their way would hide the stall.
        cluster.cut(&[1, 2, 3], &[4]);
        sleep(SECOND / 2).await;
        cluster.freeze(4);
        sleep(5 * SECOND).await;
        cluster.thaw(4);
        sleep(SECOND / 10).await;
        cluster.heal_network();
        never("fencing", cluster.wait_for_line("fencing broker")).await;
    });
}

#[test]
fn slow_syncs_of_the_metadata_log_cause_no_fencing_and_no_election() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three(SHORT_SESSION).await;
        for node in 1..=3 {
            let sync = cluster.pause_disk(node, |operation, path, _| {
                operation == Operation::Sync && path.to_string_lossy().contains("hanzo-metadata")
            });
            let topic = format!("topic-{node}");
            tokio::join!(cluster.create_topic(&topic, &[&[1, 2, 3]], ""), async {
                sync.reached().await;
                sleep(3 * SECOND).await;
                drop(sync);
            });
            cluster.wait_for_quorum().await;
        }
        let counts = ["fencing broker", "this node is the active controller"].map(|line| cluster.logged(line).len());
        assert_eq!(counts, [0, 1], "nothing fails over");
    });
}

#[test]
fn the_session_of_a_silent_controller_runs_during_the_election() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("broker.session.timeout.ms=6000").await;
        let active = cluster.client.describe_quorum().await.expect("it responds").leader_id;
        cluster.freeze(active);
        let line = format!("fencing broker {active}");
        sleep(SECOND * 11 / 2).await;
        assert_eq!(cluster.logged(&line), [""; 0]);
        within(SECOND, "it is fenced", cluster.wait_for_line(&line)).await;
    });
}

#[test]
fn a_clean_stop_does_not_wait_for_news_of_its_own_fencing() {
    on_virtual_host(async || {
        // A follower, the active controller, and the only voter.
        for (voters, node) in [(&[1, 2, 3][..], 3), (&[1, 2, 3], 1), (&[1], 1)] {
            let cluster = Cluster::new(&[1, 2, 3], voters, NO_TIMEOUTS);
            cluster.start_all().await;
            within(SECOND * 9 / 10, "the broker stops", cluster.stop(&[node])).await;
            if voters.len() > 1 {
                cluster.wait_for_line(&format!("broker {node} fenced")).await;
            }
        }
    });
}

#[test]
fn a_cluster_that_stops_at_once_waits_for_no_new_controller() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three(NO_TIMEOUTS).await;
        // Only some orders of events leave a command with the last node.
        for millis in 1..=8 {
            cluster.nodes().into_iter().for_each(|node| cluster.set_sync_latency(node, SECOND * millis / 1_000));
            within(SECOND * 8, "the cluster stops", cluster.stop(&cluster.nodes())).await;
            cluster.start_all().await;
        }
    });
}
