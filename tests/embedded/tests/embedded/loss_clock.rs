//! A partition loses records while the controller's clock is ahead. Positions from before the loss move back, and later ones stay.

use std::time::Duration;

use stream_embedded::{Cluster, eventually, never, on_virtual_host, retry};

use crate::acks::with_orders;
use crate::queues::{self, Worker};
use crate::standby::{commit, committed, write};

const CONTROLLER: i32 = 4;
const GROUP: &str = "readers";
const OFFSETS: &str = "__consumer_offsets";
const SETTINGS: &str = "offsets.topic.replication.factor=1 share.coordinator.state.topic.replication.factor=1";
const UNCLEAN: &str = "unclean.leader.election.enable=true min.insync.replicas=1";

/// Broker 3 has no replica of `orders`, so it can coordinate through every loss.
async fn move_to_broker_3(cluster: &Cluster, topic: &str) {
    cluster.reassign(topic, 0, &[3]).await;
    cluster.wait_for_partition(topic, 0, |partition| partition.replicas == [3]).await;
}

/// Elects `stale`, which is down, instead of `leader`. Both are in sync afterwards.
async fn elect_uncleanly(cluster: &Cluster, leader: i32, stale: i32, clock_lead: Duration) {
    cluster.set_clock_lead(CONTROLLER, clock_lead);
    cluster.kill(&[leader]).await;
    cluster.start(&[stale]).await;
    cluster.wait_for_partition("orders", 0, |partition| partition.leader == stale).await;
    cluster.set_clock_lead(CONTROLLER, Duration::ZERO);

    cluster.start(&[leader]).await;
    cluster.wait_for_partition("orders", 0, |partition| partition.isr.len() == 2).await;
}

#[test]
fn a_later_commit_stays_until_the_next_loss() {
    on_virtual_host(async || {
        let cluster = with_orders(SETTINGS, &[1, 2], UNCLEAN).await;
        commit(&cluster, GROUP, "orders", 0).await;
        move_to_broker_3(&cluster, OFFSETS).await;
        let moves_to = async |offset| {
            eventually("the commit moves back", async || committed(&cluster, GROUP).await == Some(offset)).await;
        };

        cluster.stop(&[2]).await;
        write(&cluster, "a").await;
        commit(&cluster, GROUP, "orders", 2).await;
        elect_uncleanly(&cluster, 1, 2, Duration::from_secs(7200)).await;
        moves_to(1).await;

        // A coordinator that starts is told of the loss again.
        write(&cluster, "bc").await;
        commit(&cluster, GROUP, "orders", 3).await;
        cluster.stop(&[3]).await;
        cluster.start(&[3]).await;
        never("a commit after the loss moves back", moves_to(1)).await;

        // By the controller's corrected clock, this loss is earlier than the first.
        cluster.stop(&[1]).await;
        write(&cluster, "d").await;
        commit(&cluster, GROUP, "orders", 4).await;
        elect_uncleanly(&cluster, 2, 1, Duration::ZERO).await;
        moves_to(3).await;
    });
}

#[test]
fn a_later_reset_of_a_queue_stays() {
    on_virtual_host(async || {
        let cluster = with_orders(SETTINGS, &[1, 2], UNCLEAN).await;
        Worker::join(&cluster, "").await.leave().await;
        move_to_broker_3(&cluster, "__share_group_state").await;
        cluster.stop(&[2]).await;
        write(&cluster, "a").await;
        elect_uncleanly(&cluster, 1, 2, Duration::from_secs(7200)).await;

        write(&cluster, "bc").await;
        let offsets = [(("orders".to_owned(), 0), 2)].into();
        retry("the queue is reset", async || cluster.client.set_group_positions(queues::GROUP, true, &offsets).await)
            .await;
        assert_eq!(Worker::join(&cluster, "").await.acquire(2).await, [2]);
    });
}
