//! What Apache Kafka's own integration tests expect of a cluster.

use std::time::Duration;

use stream_client::{ConfigResource, ResourceType, Target};
use stream_embedded::{Cluster, eventually, fetch_request, on_virtual_host, retry};
use stream_types::ErrorCode;
use stream_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use crate::acks::{NO_TIMEOUTS, with_orders};

#[test]
fn a_quiet_partition_is_redirected_in_every_fetch_of_a_session() {
    on_virtual_host(async || {
        let settings =
            "broker.rack=rack-{id} replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
        let cluster = with_orders(settings, &[1, 2], "").await;
        let mut request = fetch_request("orders", 0, 1);
        (request.rack_id, request.session_epoch) = ("rack-2".into(), 0);
        for epoch in 1..4 {
            let response =
                cluster.client.call_versioned(Target::Node(1), 12, |_| request.clone()).await.expect("it responds");
            let redirects = response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.preferred_read_replica);
            assert_eq!(redirects.collect::<Vec<_>>(), [2], "fetch {epoch}");
            (request.session_id, request.session_epoch) = (response.session_id, epoch);
        }
    });
}

#[test]
fn a_follower_without_a_selector_serves_a_rack_and_a_debugger() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let mut request = fetch_request("orders", 0, 0);
        assert_ne!(cluster.fetch_from(2, &request).await.error_code, 0);
        request.rack_id = "rack-2".into();
        eventually("the follower serves the record", async || {
            cluster.fetch_from(2, &request).await.records.is_some_and(|records| !records.is_empty())
        })
        .await;

        let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "orders".into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -2, topics, ..Default::default() };
        let found = &cluster.client.call(Target::Node(2), &request).await.expect("it responds").topics[0].partitions[0];
        assert_eq!((found.error_code, found.offset), (0, 1));
    });
}

#[test]
fn a_broker_that_has_stopped_is_unlisted_before_its_session_expires() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(NO_TIMEOUTS).await;
        // Its address goes silent, as a deleted pod's does.
        cluster.stop(&[3]).await;
        cluster.isolate(3);
        cluster.wait_for_line("broker 3 fenced").await;
    });
}

#[test]
fn a_stopping_active_controller_has_its_successor_unlist_it() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three(NO_TIMEOUTS).await;
        cluster.wait_for_quorum().await;
        let active = cluster.client.describe_quorum().await.expect("it responds").leader_id;
        let has_heard =
            || cluster.logged(&format!("node {active} INFO node ")).iter().any(|it| it.contains("is the active"));
        assert!(!has_heard(), "it was the first active controller");
        cluster.stop(&[active]).await;
        assert!(has_heard(), "it has not heard of its successor");
        cluster.wait_for_line(&format!("broker {active} fenced")).await;
        assert_eq!(cluster.logged("could not write a metadata change"), [""; 0]);
    });
}

#[test]
fn clients_are_not_sent_to_a_controller_that_is_no_longer_a_broker() {
    on_virtual_host(async || {
        let mut cluster = Cluster::new(&[1, 2], &[2], "");
        cluster.start_all().await;
        cluster.stop(&[1, 2]).await;
        cluster.remove_broker_role(2);
        cluster.start_all().await;
        let described = retry("the cluster is described", async || cluster.client.describe_cluster().await).await;
        assert_eq!(described.controller_id, 1, "the controller is not listed");
    });
}

#[test]
fn a_node_that_returns_as_a_controller_only_is_fenced_as_a_broker() {
    on_virtual_host(async || {
        let mut cluster = Cluster::of_three(NO_TIMEOUTS).await;
        cluster.create_topic("orders", &[&[3, 1]], "").await;
        // All at once, so that no controller sees the process end.
        cluster.kill(&[1, 2, 3]).await;
        cluster.remove_broker_role(3);
        // This also waits until the cluster lists only two brokers.
        cluster.start_all().await;
        cluster.wait_for_line("fencing broker 3: its node is now only a controller").await;
        // The partition now waits for broker 3, so broker 1 repeats its report. Virtual time passes only if it pauses in between.
        tokio::time::sleep(Duration::from_secs(3)).await;
    });
}

#[test]
fn a_follower_compares_the_leader_epoch_before_it_refuses_a_lookup() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        for (current_leader_epoch, expected) in
            [(-1, ErrorCode::NotLeaderOrFollower), (9, ErrorCode::UnknownLeaderEpoch)]
        {
            let partitions = vec![ListOffsetsPartition { timestamp: -1, current_leader_epoch, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: "orders".into(), partitions }];
            let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
            let response = cluster.client.call(Target::Node(2), &request).await.expect("it responds");
            assert_eq!(response.topics[0].partitions[0].error_code, expected.code());
        }
    });
}

#[test]
fn a_cordoned_broker_gets_no_new_partitions() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        let broker = ConfigResource { resource_type: ResourceType::Broker, name: "2".to_owned() };
        cluster.alter_config(&broker, "cordoned.log.dirs=*").await;
        let topic = stream_client::NewTopic {
            name: "orders".to_owned(),
            partitions: 6,
            replication_factor: 2,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        cluster.client.create_topic(&topic, false).await.expect("it is created");
        for index in 0..6 {
            assert!(!cluster.wait_for_partition("orders", index, |_| true).await.replicas.contains(&2));
        }
    });
}
