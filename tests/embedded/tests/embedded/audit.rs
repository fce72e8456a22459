//! A change has its audit event when replies get lost and brokers stop, and a broker bounds the changes in flight.
//! tests/security/test_audited_disconnects.py has the clients that disconnect.

use std::time::Duration;

use stream_client::{ClientError, Target};
use stream_embedded::{Cluster, Operation, Pause, eventually, never, on_virtual_host, retry};
use stream_types::ErrorCode;
use stream_wire::Request;
use stream_wire::add_raft_voter::AddRaftVoterRequest;
use stream_wire::alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
use stream_wire::delete_groups::DeleteGroupsRequest;
use stream_wire::delete_topics::DeleteTopicsRequest;

use crate::acks::{NO_TIMEOUTS, with_orders};

const CONTROLLER: i32 = 4;
const DELETED: &str = "topic orders";
const MAY_BE_DELETED: &str = "topic orders outcome=unknown";

/// The texts of an action's events, on all nodes.
fn events(cluster: &Cluster, action: &str) -> Vec<String> {
    let start = format!("action=\"{action}\" what=\"");
    let text = |line: &String| Some(line.split_once(&start)?.1.strip_suffix('"')?.to_owned());
    cluster.logged(&start).iter().map(|line| text(line).expect("the text is the last field")).collect()
}

/// One attempt, on a new connection.
async fn call<R: Request + Sync>(
    cluster: &Cluster,
    node: i32,
    version: i16,
    request: &R,
) -> Result<R::Response, ClientError> {
    let connection =
        retry("the broker is reached", async || cluster.new_client().connect(Target::Node(node)).await).await;
    connection.call(request, version, Duration::from_secs(120)).await
}

/// Through broker 1. There is no code if the connection ends first.
async fn delete(cluster: &Cluster, topic: &str) -> Option<ErrorCode> {
    let request = DeleteTopicsRequest { topic_names: vec![topic.into()], ..Default::default() };
    ErrorCode::from_code(call(cluster, 1, 5, &request).await.ok()?.responses[0].error_code)
}

fn pause_metadata_log(cluster: &Cluster, node: i32) -> Pause {
    cluster.pause_disk(node, |operation, path, _| {
        operation == Operation::Write && path.to_string_lossy().contains("hanzo-metadata")
    })
}

#[test]
fn a_change_whose_reply_is_lost_is_logged_as_unknown_although_its_retry_fails() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2], &[3, 4, 5], NO_TIMEOUTS);
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[2]], "").await;
        cluster.produce("orders", 0, "first").await;
        assert_eq!(delete(&cluster, "missing").await, Some(ErrorCode::UnknownTopicOrPartition));
        let controller =
            retry("a controller is active", async || cluster.client.describe_quorum().await).await.leader_id;

        cluster.cut(&[controller], &[1]);
        let lose_reply = async {
            eventually("the topic is deleted", async || cluster.segments(2, "orders-0").is_empty()).await;
            cluster.kill(&[controller]).await;
        };
        let (error, ()) = tokio::join!(delete(&cluster, "orders"), lose_reply);

        assert_eq!(error, Some(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(events(&cluster, "DeleteTopics"), [MAY_BE_DELETED], "only the first refusal is certain");
    });
}

#[test]
fn a_change_is_logged_at_its_commit_although_the_response_times_out() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[2], "").await;
        let _lag = pause_metadata_log(&cluster, 1);

        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::RequestTimedOut));
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}

#[test]
fn a_change_that_no_controller_has_received_has_no_event() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.kill(&[2, 3]).await;
        cluster.wait_for_problem(&["quorum"]).await;

        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::RequestTimedOut));
        assert_eq!(events(&cluster, "DeleteTopics"), [""; 0]);
    });
}

#[test]
fn a_deletion_of_a_group_is_unknown_only_if_its_coordinator_has_accepted_it() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        crate::standby::commit(&cluster, "readers", "orders", 0).await;
        cluster.elect("__consumer_offsets", 0, 1).await;
        // This returns when broker 1 has loaded the group, and broker 2 has resigned.
        crate::standby::commit(&cluster, "readers", "orders", 0).await;
        let delete = async |node| {
            let request = DeleteGroupsRequest { groups_names: vec!["readers".into()] };
            ErrorCode::from_code(call(&cluster, node, 2, &request).await.expect("it responds").results[0].error_code)
        };
        assert_eq!(delete(2).await, Some(ErrorCode::NotCoordinator));

        // A follower keeps the deletion from being committed until the coordinator has moved.
        let lag = cluster.pause_disk(3, |operation, path, _| {
            operation == Operation::Write && path.ends_with("__consumer_offsets-0/00000000000000000000.log")
        });
        let fail_over = async {
            lag.reached().await;
            cluster.elect("__consumer_offsets", 0, 2).await;
        };
        let (error, ()) = tokio::join!(delete(1), fail_over);

        assert_eq!(error, Some(ErrorCode::NotCoordinator));
        assert_eq!(events(&cluster, "DeleteGroups"), ["group readers outcome=unknown"]);
    });
}

#[test]
fn a_stop_waits_for_the_outcome_of_a_change() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;

        let pause = pause_metadata_log(&cluster, 1);
        let stop = async {
            pause.reached().await;
            let mut stop = Box::pin(cluster.stop(&[1]));
            never("the stop ends", &mut stop).await;
            drop(pause);
            stop.await;
        };
        tokio::join!(delete(&cluster, "orders"), stop);

        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}

#[test]
fn a_stop_logs_a_change_that_outlasts_it_as_unknown_and_refuses_new_ones() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;

        // It waits for a node that never comes.
        let request = AddRaftVoterRequest { voter_id: 7, timeout_ms: 60_000, ..Default::default() };
        let mut add = Box::pin(call(&cluster, 1, 0, &request));
        never("a response", &mut add).await;
        drop(add);

        let mut stop = Box::pin(cluster.stop(&[1]));
        never("the stop ends", &mut stop).await;
        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::NotController));
        stop.await;

        assert_eq!(events(&cluster, "AddRaftVoter"), ["node 7 outcome=unknown"]);
        assert_eq!(events(&cluster, "DeleteTopics"), [""; 0]);
    });
}

#[test]
fn too_many_changes_are_refused_before_they_are_submitted() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[2], "").await;
        let secret = AlterableConfig { name: "ssl.key.password".into(), value: Some("s3cret".repeat(5_000).into()) };
        let resource = AlterConfigsResource { resource_type: 4, resource_name: "1".into(), configs: vec![secret; 160] };
        let large = AlterConfigsRequest { resources: vec![resource], validate_only: false };

        // Together they exceed one principal's share, also after their clients have left.
        cluster.freeze(CONTROLLER);
        let both = async { tokio::join!(call(&cluster, 1, 2, &large), call(&cluster, 1, 2, &large)) };
        never("a response", both).await;
        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::ThrottlingQuotaExceeded));

        eventually("both time out", async || events(&cluster, "AlterConfigs").len() == 2).await;
        for text in events(&cluster, "AlterConfigs") {
            assert!(text.starts_with("broker 1 ssl.key.password=(hidden) "), "{text}");
            assert!(text.ends_with(" outcome=unknown"), "{text}");
        }
        assert_eq!(cluster.logged("s3cret").len(), 0);

        cluster.thaw(CONTROLLER);
        cluster.wait_until_healthy().await;
        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::None));
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}
