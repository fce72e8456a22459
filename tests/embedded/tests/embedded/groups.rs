//! The group coordinator, through failovers and a stop.

use std::time::Duration;

use stream_client::{ClientError, Target};
use stream_embedded::{Cluster, eventually, never, on_virtual_host, retry};
use stream_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use stream_wire::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, Subtopology, Topology};
use tokio::time::sleep;

use crate::acks::{NO_TIMEOUTS, with_orders};

const GROUP: &str = "readers";
const OFFSETS: &str = "__consumer_offsets";

async fn commit(cluster: &Cluster, offset: i64) {
    let offsets = [(("orders".to_owned(), 0), offset)].into();
    let client = cluster.new_client();
    retry("the offset is committed", async || client.set_committed_offsets(GROUP, &offsets).await).await;
}

/// A cluster whose group coordinator is broker 1, and a topic with two partitions.
async fn with_coordinator(settings: &str) -> Cluster {
    let cluster = with_orders(settings, &[1, 2, 3], "").await;
    cluster.create_topic("clicks", &[&[1], &[2]], "").await;
    commit(&cluster, 0).await;
    cluster.reassign(OFFSETS, 0, &[1, 2, 3]).await;
    cluster.elect(OFFSETS, 0, 1).await;
    commit(&cluster, 0).await;
    cluster
}

#[test]
fn a_coordinator_loads_again_after_its_log_was_truncated() {
    on_virtual_host(async || {
        let cluster = with_coordinator(NO_TIMEOUTS).await;
        // Broker 2 gets a commit that broker 3 lacks. As the next coordinator, it waits for that to be replicated.
        cluster.cut(&[1], &[3]);
        cluster.cut(&[3], &[2]);
        never("a commit without broker 3", commit(&cluster, 1)).await;
        cluster.kill(&[1]).await;
        cluster.wait_for_partition(OFFSETS, 0, |partition| partition.leader == 2).await;
        sleep(Duration::from_millis(500)).await;
        cluster.elect(OFFSETS, 0, 3).await;
        cluster.heal(&[3], &[2]);
        let ends = |node| cluster.stored(node, "__consumer_offsets-0").into_keys().last();
        eventually("broker 2 truncates", async || ends(2) == ends(3)).await;
        cluster.elect(OFFSETS, 0, 2).await;
        let offsets = retry("the coordinator serves", async || cluster.client.committed_offsets(GROUP).await).await;
        assert_eq!(Vec::from_iter(offsets.values().map(|committed| committed.offset)), [0]);
    });
}

#[test]
fn a_partition_goes_to_a_new_member_only_when_the_old_one_has_revoked_it() {
    on_virtual_host(async || {
        let cluster = with_coordinator("").await;
        // Each heartbeat joins, and returns how many partitions the member gets.
        let heartbeat = async |member: &str, member_epoch| {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "consumers".into(),
                member_id: member.into(),
                member_epoch,
                rebalance_timeout_ms: if member_epoch == 0 { 60_000 } else { -1 },
                subscribed_topic_names: (member_epoch == 0).then(|| vec!["clicks".into()]),
                topic_partitions: (member_epoch == 0).then(Vec::new),
                ..Default::default()
            };
            let response = cluster.client.call(Target::Node(1), &request).await.expect("the coordinator responds");
            ClientError::check("heartbeat", response.error_code, response.error_message.as_deref())
                .expect("it is valid");
            let topics = response.assignment.into_iter().flat_map(|assignment| assignment.topic_partitions);
            topics.map(|topic| topic.partitions.len()).sum()
        };
        hand_over(heartbeat).await;
    });
}

#[test]
fn a_task_goes_to_a_new_member_only_when_the_old_one_has_revoked_it() {
    on_virtual_host(async || {
        let cluster = with_coordinator("").await;
        let heartbeat = async |member: &str, member_epoch| {
            let subtopology =
                Subtopology { subtopology_id: "0".into(), source_topics: vec!["clicks".into()], ..Default::default() };
            let no_tasks = (member_epoch == 0).then(Vec::new);
            let request = StreamsGroupHeartbeatRequest {
                group_id: "application".into(),
                member_id: member.into(),
                member_epoch,
                rebalance_timeout_ms: if member_epoch == 0 { 60_000 } else { -1 },
                topology: (member_epoch == 0).then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
                active_tasks: no_tasks.clone(),
                standby_tasks: no_tasks.clone(),
                warmup_tasks: no_tasks,
                process_id: Some(member.into()),
                ..Default::default()
            };
            let response = cluster.client.call(Target::Node(1), &request).await.expect("the coordinator responds");
            ClientError::check("heartbeat", response.error_code, response.error_message.as_deref())
                .expect("it is valid");
            response.active_tasks.iter().flatten().map(|tasks| tasks.partitions.len()).sum()
        };
        hand_over(heartbeat).await;
    });
}

/// `heartbeat` takes a member and its epoch, and returns the size of its assignment. The old member revokes nothing until it leaves.
async fn hand_over(heartbeat: impl AsyncFn(&str, i32) -> usize) {
    const JOIN: i32 = 0;
    const LEAVE: i32 = -1;
    eventually("the old member has both", async || heartbeat("old", JOIN).await == 2).await;
    let gets_some = || eventually("the new member has some", async || heartbeat("new", JOIN).await > 0);
    never("two owners", gets_some()).await;
    heartbeat("old", LEAVE).await;
    gets_some().await;
}

#[test]
fn a_node_exits_while_its_metrics_history_waits_for_the_coordinator() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "hanzo.http.listener={address}:31030");
        for head_start in 1..=8 {
            cluster.start(&[1]).await;
            // A sample is due when the node thaws, in the moment before its end. The runtime's timers are too coarse for that.
            cluster.freeze(1);
            sleep(Duration::from_secs(11)).await;
            cluster.thaw(1);
            std::thread::sleep(Duration::from_micros(4 * head_start));
            cluster.kill(&[1]).await;
        }
    });
}

#[test]
fn the_check_for_unread_records_passes_over_a_topic_that_was_recreated_meanwhile() {
    on_virtual_host(async || {
        let cluster = crate::repair::one_node("").await;
        cluster.create_topic("orders", &[&[1], &[1]], "").await;
        let listed = cluster.client.topics(&["orders"]).await.expect("it is described");
        cluster.client.delete_topic("orders").await.expect("it is deleted");
        cluster.create_topic("orders", &[&[1]], "").await;
        crate::standby::commit(&cluster, "billing", "orders", 0).await;
        let (client, sizes) = (cluster.new_client(), Default::default());
        let found = stream_admin::problems::find_at_risk(&client, &listed, &sizes, 0).await;
        assert_eq!(found.expect("the check completes").1, None);
    });
}
