//! DescribeQuorum (key 55), versions 0–2.
//!
//! - Leader, epoch, high watermark, voters and observers of the metadata quorum (KIP-595), which clients know as the
//!   partition `__cluster_metadata-0`; to any other, and to more than this one, the answer is UNKNOWN_TOPIC_OR_PARTITION.
//! - v1: when each was last in touch and last had everything (KIP-836). v2: directory ids and the voters' listeners
//!   (KIP-853).
//! - Only the leader knows, and is asked by the others. NOT_LEADER_OR_FOLLOWER while there is none. Kafka's answer is empty then; ours
//!   says what this node knows: who votes, where that is, and as `last_fetch_timestamp` the present for each voter that answers.

use std::sync::Arc;

use stream_metadata::{Endpoint, MetadataImage, SecurityProtocol};
use stream_quorum::{QuorumStatus, ReplicaStatus};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, NodeId, Uuid, WallMillis};
use stream_wire::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, ReplicaState, RequestTopicData,
    ResponsePartitionData, ResponseTopicData,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

const TOPIC: &str = "__cluster_metadata";
const PARTITION: i32 = 0;

/// Describes the metadata quorum.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeQuorumRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Describe) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return request.ready(&DescribeQuorumResponse { error_code, error_message: None, ..Default::default() });
    }
    let (broker, responder) = (Arc::clone(broker), request.responder);
    Pending::later(async move {
        let status = broker.controller.status_of_leader().await;
        let is_quorum = asks_for_quorum(&body);
        let partition = match &status {
            _ if !is_quorum => failed(ErrorCode::UnknownTopicOrPartition),
            Ok(status) => led(status, broker.clock.wall()),
            Err(ErrorCode::NotLeaderOrFollower) => {
                let answering = broker.controller.responding_voters().await;
                leaderless(&broker.controller.status(), &answering, broker.clock.wall())
            }
            Err(error) => failed(*error),
        };
        let topics = body.topics.iter().map(|topic| describe_topic(topic, &partition)).collect();
        let mut response = DescribeQuorumResponse { error_message: None, topics, ..Default::default() };
        if responder.version < 2 {
            forget_directories(&mut response);
        } else if is_quorum || status.is_ok() {
            let controllers = controllers(&broker, &broker.image());
            response.nodes = controllers.into_iter().map(|(id, endpoints)| node(id, endpoints)).collect();
        }
        responder.respond(&response)
    })
}

/// Whether the quorum's one partition is all that is asked for.
fn asks_for_quorum(body: &DescribeQuorumRequest) -> bool {
    let [topic] = &body.topics[..] else { return false };
    let [partition] = &topic.partitions[..] else { return false };
    *topic.topic_name == *TOPIC && partition.partition_index == PARTITION
}

fn describe_topic(topic: &RequestTopicData, described: &ResponsePartitionData) -> ResponseTopicData {
    let partition = |partition_index| ResponsePartitionData { partition_index, ..described.clone() };
    ResponseTopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(|asked| partition(asked.partition_index)).collect(),
    }
}

fn failed(error: ErrorCode) -> ResponsePartitionData {
    ResponsePartitionData { error_code: error.code(), error_message: None, leader_id: -1, ..Default::default() }
}

fn led(status: &QuorumStatus, now: WallMillis) -> ResponsePartitionData {
    ResponsePartitionData {
        error_message: None,
        leader_id: status.leader.map_or(-1, NodeId::get),
        leader_epoch: status.leader_epoch.get(),
        high_watermark: status.high_watermark.get(),
        current_voters: status.voters.iter().map(|replica| state(replica, status.leader, now)).collect(),
        observers: status.observers.iter().map(|replica| state(replica, status.leader, now)).collect(),
        ..Default::default()
    }
}

/// What a node knows of a quorum without a leader.
fn leaderless(status: &QuorumStatus, answering: &[NodeId], now: WallMillis) -> ResponsePartitionData {
    let voter = |replica: &ReplicaStatus| {
        let last_fetch_timestamp = if answering.contains(&replica.replica.node) { now.0 } else { -1 };
        ReplicaState { last_fetch_timestamp, ..state(replica, None, now) }
    };
    let message = format!("no leader; {} of {} voters respond", answering.len(), status.voters.len());
    ResponsePartitionData {
        error_message: Some(message.into()),
        leader_epoch: status.leader_epoch.get(),
        high_watermark: status.high_watermark.get(),
        current_voters: status.voters.iter().map(voter).collect(),
        ..failed(ErrorCode::NotLeaderOrFollower)
    }
}

/// The leader is always in touch with itself; its status may be from a while ago.
fn state(status: &ReplicaStatus, leader: Option<NodeId>, now: WallMillis) -> ReplicaState {
    let time = |seen: Option<WallMillis>| {
        let seen = if leader == Some(status.replica.node) { Some(now) } else { seen };
        seen.map_or(-1, |seen| seen.0)
    };
    ReplicaState {
        replica_id: status.replica.node.get(),
        replica_directory_id: status.replica.directory,
        log_end_offset: status.log_end_offset.get(),
        last_fetch_timestamp: time(status.last_fetch.map(|now| now.wall)),
        last_caught_up_timestamp: time(status.last_caught_up.map(|now| now.wall)),
    }
}

/// Directory ids came with v2, and an answer of an older version that has them cannot be written.
fn forget_directories(response: &mut DescribeQuorumResponse) {
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = Uuid::ZERO;
        }
    }
}

fn node(id: NodeId, endpoints: Vec<Endpoint>) -> Node {
    let listeners = endpoints.into_iter().map(|endpoint| Listener {
        name: endpoint.name.into(),
        host: endpoint.host.into(),
        port: endpoint.port,
    });
    Node { node_id: id.get(), listeners: listeners.collect() }
}

/// Who votes in the quorum and where to reach them: as this node reaches them, else as they are registered.
pub(super) fn controllers(broker: &Broker, image: &MetadataImage) -> Vec<(NodeId, Vec<Endpoint>)> {
    let name = broker.config.controller_listener_names.first().map_or("CONTROLLER", String::as_str);
    let endpoint = |address: &str| {
        let (host, port) = stream_rpc::split_address(address)?;
        Some(Endpoint { name: name.to_owned(), host, port, security_protocol: SecurityProtocol::Plaintext })
    };
    let registered = |id| image.controllers().find(|controller| controller.id == id);
    let endpoints = |(id, address): (NodeId, Option<String>)| match address.as_deref().and_then(endpoint) {
        Some(endpoint) => (id, vec![endpoint]),
        None => (id, registered(id).map(|controller| controller.endpoints.clone()).unwrap_or_default()),
    };
    broker.controller.voters().into_iter().map(endpoints).collect()
}
