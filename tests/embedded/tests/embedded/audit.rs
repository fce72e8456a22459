//! A change has its audit event when replies get lost and brokers stop or are killed, and a broker bounds the changes in flight.
//! tests/security/test_audited_disconnects.py has the clients that disconnect.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use stream_client::{ClientError, Target};
use stream_embedded::{Cluster, Operation, Pause, eventually, never, on_virtual_host, retry};
use stream_mirror::api::{Change, ChangeRequest};
use stream_types::ErrorCode;
use stream_wire::Request;
use stream_wire::add_raft_voter::AddRaftVoterRequest;
use stream_wire::alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
use stream_wire::delete_groups::DeleteGroupsRequest;
use stream_wire::delete_topics::DeleteTopicsRequest;

use crate::acks::{NO_TIMEOUTS, with_orders};

const CONTROLLER: i32 = 4;
const WITH_TOPIC: &str = "hanzo.audit.topic=trail";
const DELETED: &str = "topic orders";
const MAY_BE_DELETED: &str = "topic orders outcome=unknown";

/// The texts of an action's events, on all nodes.
fn events(cluster: &Cluster, action: &str) -> Vec<String> {
    let start = format!("action=\"{action}\" what=\"");
    let text = |line: &String| Some(line.split_once(&start)?.1.strip_suffix('"')?.to_owned());
    cluster.logged(&start).iter().map(|line| text(line).expect("the text is the last field")).collect()
}

/// The different ids of the deletions, in the logs of all nodes.
fn logged_ids(cluster: &Cluster) -> BTreeSet<String> {
    let id = |line: &String| Some(line.split_once(" id=\"")?.1.split_once('"')?.0.to_owned());
    cluster.logged("action=\"DeleteTopics\"").iter().map(|line| id(line).expect("the event has an id")).collect()
}

/// Waits for the first event of an action in the audit topic.
async fn wait_for_record(cluster: &Cluster, action: &str) -> Value {
    cluster.wait_for_partition("trail", 0, |_| true).await;
    retry("the event is in the audit topic", async || {
        let values = cluster.read("trail", 0).await.into_values();
        let mut records = values.map(|value| serde_json::from_str::<Value>(&value).expect("it is JSON"));
        records.find(|record| record["action"] == action).ok_or("not yet")
    })
    .await
}

/// A cluster whose metadata log cannot take audit events yet, with one record in `orders-0` on `leader`.
async fn at_level_6(brokers: &[i32], voters: &[i32], leader: i32) -> Cluster {
    let cluster = Cluster::new(brokers, voters, NO_TIMEOUTS);
    cluster.start_at_level_6().await;
    cluster.create_topic("orders", &[&[leader]], "").await;
    cluster.produce("orders", 0, "first").await;
    cluster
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

/// Deletes `orders` through broker 1, which hears nothing from the active controller. `fail` gets that controller's id when broker 2
/// has applied the deletion.
async fn delete_without_reply(cluster: &Cluster, fail: impl AsyncFnOnce(i32)) -> Option<ErrorCode> {
    assert_eq!(delete(cluster, "missing").await, Some(ErrorCode::UnknownTopicOrPartition));
    let controller = retry("a controller is active", async || cluster.client.describe_quorum().await).await.leader_id;

    cluster.cut(&[controller], &[1]);
    let fail = async move {
        eventually("the topic is deleted", async || cluster.segments(2, "orders-0").is_empty()).await;
        fail(controller).await;
    };
    let (error, ()) = tokio::join!(delete(cluster, "orders"), fail);
    error
}

/// Kills a single node when it has written the metadata entry of `request`, and has not learned of its commit.
async fn kill_after_write(cluster: &Cluster, request: impl Future) {
    // The response waits for all earlier entries, so the next fsync is that of the request.
    assert_eq!(delete(cluster, "missing").await, Some(ErrorCode::UnknownTopicOrPartition));

    let pause = cluster.pause_disk(1, |operation, path, _| {
        let path = path.to_string_lossy();
        operation == Operation::Sync && path.contains("hanzo-metadata") && path.ends_with(".log")
    });
    let kill = async {
        pause.reached().await;
        cluster.kill(&[1]).await;
    };
    tokio::join!(request, kill);
}

#[test]
fn a_change_whose_reply_is_lost_has_its_event_although_its_retry_fails() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1, 2], &[3, 4, 5], NO_TIMEOUTS);
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[2]], "").await;
        cluster.produce("orders", 0, "first").await;

        let error = delete_without_reply(&cluster, async |controller| cluster.kill(&[controller]).await).await;

        assert_eq!(error, Some(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}

#[test]
fn another_broker_reports_the_change_of_a_killed_one() {
    on_virtual_host(async || {
        let cluster = with_orders(WITH_TOPIC, &[2], "").await;
        wait_for_record(&cluster, "CreateTopics").await;

        delete_without_reply(&cluster, async |_| cluster.kill(&[1]).await).await;

        let record = wait_for_record(&cluster, "DeleteTopics").await;
        assert_eq!(record["what"], DELETED);
        assert_eq!(record["principal"], "User:ANONYMOUS");
        assert_eq!(record["listener"], "PLAINTEXT");
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}

#[test]
fn a_stop_without_a_quorum_loses_no_event() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[2], "").await;

        delete_without_reply(&cluster, async |controller| {
            cluster.kill(&[controller]).await;
            cluster.stop(&[1]).await;
        })
        .await;
        cluster.heal_network();
        cluster.start(&[CONTROLLER, 1]).await;

        eventually("the deletion is logged", async || !events(&cluster, "DeleteTopics").is_empty()).await;
        assert_eq!(events(&cluster, "DeleteTopics")[0], DELETED);
        assert_eq!(logged_ids(&cluster).len(), 1);
    });
}

#[test]
fn a_killed_single_node_logs_its_change_at_the_next_start_only() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "first").await;

        kill_after_write(&cluster, delete(&cluster, "orders")).await;
        assert_eq!(events(&cluster, "DeleteTopics"), [""; 0]);

        cluster.start(&[1]).await;
        eventually("the deletion is logged", async || events(&cluster, "DeleteTopics") == [DELETED]).await;

        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        cluster.stop(&[1]).await;
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
    });
}

#[test]
fn a_mirror_command_has_its_event_although_its_broker_is_killed() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "first").await;

        let demote = ChangeRequest::new(Some(vec!["orders".to_owned()]), Change::Demote);
        kill_after_write(&cluster, cluster.try_to_change_mirrors(&demote)).await;
        assert_eq!(events(&cluster, "DemoteTopic"), [""; 0]);

        cluster.start(&[1]).await;
        eventually("the demotion is logged", async || events(&cluster, "DemoteTopic") == ["topic orders"]).await;
        assert!(cluster.logged("action=\"DemoteTopic\"")[0].contains("User:ANONYMOUS"));

        retry("the command is repeated", async || cluster.try_to_change_mirrors(&demote).await).await;
        assert_eq!(events(&cluster, "DemoteTopic"), ["topic orders"], "it has changed nothing");
    });
}

#[test]
fn an_event_that_the_audit_topic_lacks_is_repeated_with_the_same_id() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(WITH_TOPIC).await;
        cluster.create_topic("trail", &[&[2]], "").await;
        cluster.create_topic("orders", &[&[3]], "").await;
        cluster.stop(&[2]).await;

        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::None));
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
        cluster.kill(&[1]).await;
        cluster.start(&[1, 2]).await;

        let record = wait_for_record(&cluster, "DeleteTopics").await;
        assert!(events(&cluster, "DeleteTopics").len() > 1);
        assert_eq!(Vec::from_iter(logged_ids(&cluster)), [record["id"].as_str().expect("the record has an id")]);
    });
}

#[test]
fn at_level_6_a_change_whose_reply_is_lost_is_logged_as_unknown_although_its_retry_fails() {
    on_virtual_host(async || {
        let cluster = at_level_6(&[1, 2], &[3, 4, 5], 2).await;

        let error = delete_without_reply(&cluster, async |controller| cluster.kill(&[controller]).await).await;

        assert_eq!(error, Some(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(events(&cluster, "DeleteTopics"), [MAY_BE_DELETED], "only the first refusal is certain");
    });
}

#[test]
fn a_change_whose_response_times_out_is_logged_when_its_broker_applies_it() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[2], "").await;
        let lag = pause_metadata_log(&cluster, 1);
        assert_eq!(delete(&cluster, "orders").await, Some(ErrorCode::RequestTimedOut));

        drop(lag);
        eventually("the deletion is logged", async || events(&cluster, "DeleteTopics") == [DELETED]).await;
    });
}

#[test]
fn at_level_6_a_change_is_logged_at_its_commit_although_the_response_times_out() {
    on_virtual_host(async || {
        let cluster = at_level_6(&[1, 2, 3], &[CONTROLLER], 2).await;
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
fn at_level_6_a_stop_waits_for_the_outcome_of_a_change() {
    on_virtual_host(async || {
        let cluster = at_level_6(&[1], &[1], 1).await;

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

/// Freezes the controller, and sends broker 1 changes until it refuses one.
async fn exceed_share(cluster: &Cluster) {
    let secret = AlterableConfig { name: "ssl.key.password".into(), value: Some("s3cret".repeat(5_000).into()) };
    let resource = AlterConfigsResource { resource_type: 4, resource_name: "1".into(), configs: vec![secret; 160] };
    let large = AlterConfigsRequest { resources: vec![resource], validate_only: false };

    // Together they exceed one principal's share, also after their clients have left.
    cluster.freeze(CONTROLLER);
    let both = async { tokio::join!(call(cluster, 1, 2, &large), call(cluster, 1, 2, &large)) };
    never("a response", both).await;
    assert_eq!(delete(cluster, "orders").await, Some(ErrorCode::ThrottlingQuotaExceeded));
}

#[test]
fn too_many_changes_are_refused_before_they_are_submitted() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[2], "").await;
        exceed_share(&cluster).await;

        cluster.thaw(CONTROLLER);
        cluster.wait_until_healthy().await;
        eventually("there is room again", async || delete(&cluster, "orders").await == Some(ErrorCode::None)).await;
        assert_eq!(events(&cluster, "DeleteTopics"), [DELETED]);
        assert_eq!(cluster.logged("s3cret").len(), 0);
    });
}

#[test]
fn at_level_6_changes_that_time_out_are_logged_as_unknown_without_their_secrets() {
    on_virtual_host(async || {
        let cluster = at_level_6(&[1, 2, 3], &[CONTROLLER], 2).await;
        exceed_share(&cluster).await;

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
