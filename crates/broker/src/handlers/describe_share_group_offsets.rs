//! DescribeShareGroupOffsets (key 90), versions 0–1.
//!
//! - Needs Describe on the group and on each topic. Without a list of topics, it has those that the client may describe.
//! - A partition without a start offset has -1 and no error, and so has every partition of an unknown group.
//! - v1: the lag (KIP-1226). It counts the unfinished offsets from the log start on, and is -1 without a response from the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{AssignedTopic, Rejection};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Uuid};
use stream_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use super::share_groups::{admit, check_partition_count, error_fields, state_fields};
use crate::broker::Broker;
use crate::coordinators::shards::Committed;
use crate::net::{Pending, Session};

/// How often one request may name a group. Each time costs calls to other brokers.
const REPEATS_MAX: usize = 4;

/// By topic and partition.
type Offsets = BTreeMap<Arc<str>, BTreeMap<i32, Partition>>;

/// Returns start offsets and lag.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeShareGroupOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let count =
        |group: &RequestGroup| group.topics.iter().flatten().map(|it| it.partitions.len().max(1)).sum::<usize>().max(1);
    if let Err(pending) = check_partition_count(request, body.groups.iter().map(count).sum()) {
        return pending;
    }
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::beginning(async move {
        let answer = ListAnswer::new(responder, &DescribeShareGroupOffsetsResponse::default(), body.groups.len());
        let mut answer = answer.counted_in(&broker.memory);
        let mut repeats = BTreeMap::<Str, usize>::new();
        for RequestGroup { group_id, topics } in body.groups {
            let described = match *repeats.entry(group_id.clone()).and_modify(|count| *count += 1).or_default() {
                ..REPEATS_MAX => describe(&broker, &session, &group_id, topics).await,
                _ => Err(Rejection::new(ErrorCode::InvalidRequest, "The request names the group too often.")),
            };
            answer.push(&match described.map_err(error_fields) {
                Ok(topics) => Group { group_id, topics, ..Default::default() },
                Err((error_code, error_message)) => Group { group_id, topics: Vec::new(), error_code, error_message },
            });
        }
        Pending::Ready(answer.finish())
    })
}

async fn describe(
    broker: &Arc<Broker>,
    session: &Session,
    group_id: &Str,
    named: Option<Vec<RequestTopic>>,
) -> Result<Vec<Topic>, Rejection> {
    admit(broker, session, Operation::Describe, group_id)?;
    let mut known = match broker.groups.share_topics(group_id).await {
        Err(rejection) if rejection.error == ErrorCode::GroupIdNotFound => Vec::new(),
        known => known?,
    };
    known.retain(|topic| broker.would_let(session, Operation::Describe, ResourceType::Topic, &topic.name));
    let whole =
        |topic: &AssignedTopic| RequestTopic { topic_name: topic.name.clone(), partitions: topic.partitions.clone() };
    let named = named.unwrap_or_else(|| known.iter().map(whole).collect());
    let wanted: BTreeSet<_> =
        named.iter().flat_map(|it| it.partitions.iter().map(|index| (&*it.topic_name, *index))).collect();
    let mut partitions = Committed::of_share_group(group_id, &known);
    partitions.retain(|one| wanted.contains(&(&*one.topic, one.partition.get())));
    let (offsets, image) = (measure(broker, partitions).await, broker.image());
    let topic = |RequestTopic { topic_name, partitions }| {
        let is_allowed = broker.may(session, Operation::Describe, ResourceType::Topic, &topic_name);
        let error_code = if is_allowed { ErrorCode::None } else { ErrorCode::TopicAuthorizationFailed }.code();
        let partitions = partitions.into_iter().map(|partition_index| {
            let found = offsets.get(topic_name.as_str()).and_then(|topic| topic.get(&partition_index)).cloned();
            found.unwrap_or_else(|| Partition { partition_index, start_offset: -1, error_code, ..Default::default() })
        });
        let topic_id = image.topic(&topic_name).filter(|_| is_allowed).map_or(Uuid::ZERO, |topic| topic.id);
        Topic { partitions: partitions.collect(), topic_name, topic_id }
    };
    Ok(named.into_iter().map(topic).collect())
}

async fn measure(broker: &Arc<Broker>, partitions: Vec<Committed>) -> Offsets {
    let mut offsets = Offsets::new();
    if partitions.is_empty() {
        return offsets;
    }
    let keys = partitions.iter().map(Committed::share_key).collect();
    let states = broker.share_state.describe(keys, broker.config.share_state.write_timeout).await;
    for (one, state) in partitions.iter().zip(&states) {
        let ((error_code, state), partition_index) = (state_fields(state.clone()), one.partition.get());
        let (start_offset, leader_epoch) = (state.start_offset.get(), state.leader_epoch.get());
        let partition = Partition { partition_index, start_offset, leader_epoch, error_code, ..Default::default() };
        offsets.entry(Arc::clone(&one.topic)).or_default().insert(partition_index, partition);
    }
    let measuring = Arc::clone(broker);
    let lags = broker.permits.share_lag.run(move || measuring.lag.begin(Vec::new()).measure_with(partitions, &states));
    for lag in lags.await.unwrap_or_default() {
        let partition = offsets.get_mut(&lag.topic).zip(lag.partition).and_then(|(topic, index)| topic.get_mut(&index));
        if let Some((partition, backlog)) = partition.zip(lag.backlog) {
            partition.lag = i64::try_from(backlog.lag).unwrap_or(i64::MAX);
        }
    }
    offsets
}
