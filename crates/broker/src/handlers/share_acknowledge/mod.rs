//! ShareAcknowledge (key 79), versions 1–2.
//!
//! - Needs Read on the group and on each topic, and a share session that a ShareFetch has opened. Epoch -1 closes it, and releases
//!   the member's other records.
//! - The acknowledgements of one partition count together or not at all. Success means that their state is committed.
//! - v2: renewal of locks (KIP-1222).

pub(super) mod member;

use std::sync::Arc;

use stream_codec::Str;
use stream_types::{ErrorCode, PartitionIndex};
use stream_wire::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};

use self::member::{Acknowledged, Batches, Member, Rejection};
use super::leaders::{LeaderEndpoint, Leaders};
use super::request::Request;
use crate::broker::Broker;
use crate::features::share::{INITIAL_EPOCH, SessionUpdate};
use crate::net::Pending;

pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ShareAcknowledgeRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    begin(broker, request, body).unwrap_or_else(|rejection| {
        let (error_code, error_message) = rejection.report(broker, request);
        request.ready(&ShareAcknowledgeResponse { error_code, error_message, ..Default::default() })
    })
}

fn begin(broker: &Arc<Broker>, request: &Request, body: ShareAcknowledgeRequest) -> Result<Pending, Rejection> {
    let named = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut member = Member::admit(broker, request, body.group_id.as_deref(), body.member_id.as_deref(), named)?;
    let epoch = body.share_session_epoch;
    if epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    broker.queues.update_session(&request.session, &member.key, SessionUpdate { epoch, ..SessionUpdate::default() })?;
    let mut batches = Batches::new();
    for topic in body.topics {
        for partition in topic.partitions {
            let sent = partition.acknowledgement_batches.into_iter();
            let entry = batches.entry((topic.topic_id, PartitionIndex(partition.partition_index))).or_default();
            entry.extend(sent.map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types)));
        }
    }
    let acknowledged = member.acknowledge(batches, body.is_renew_ack, epoch);
    Ok(Pending::later(async move { member.responder.respond(&response(&member, acknowledged.await)) }))
}

fn response(member: &Member, acknowledged: Acknowledged) -> ShareAcknowledgeResponse {
    let mut leaders = Leaders::new(&member.broker);
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (id @ (topic_id, index), result) in acknowledged {
        let mut data = PartitionData { partition_index: index.get(), ..Default::default() };
        if let Err(failure) = result {
            (data.error_code, data.error_message) = (failure.code().code(), failure.message().map(Str::from));
            let (leader_id, leader_epoch) = member.report(&mut leaders, id, failure.code());
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
        match responses.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(data),
            _ => responses.push(ShareAcknowledgeTopicResponse { topic_id, partitions: vec![data] }),
        }
    }
    let node = |LeaderEndpoint { node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack };
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: member.lock_timeout_ms(),
        responses,
        node_endpoints: leaders.endpoints(&member.client.listener.name).into_iter().map(node).collect(),
        ..Default::default()
    }
}
