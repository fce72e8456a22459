//! What the handlers of share groups and of their state have in common.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::{Message, Str};
use stream_coordinator::Rejection;
use stream_coordinator::share::ShareChange;
use stream_security::acl::{Operation, ResourceType};
use stream_types::share::{ShareKey, StateOperation, StateResult, StoredState};
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid, limits};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction, Session};

/// Bounds what one request puts into a coordinator's mailbox.
pub(super) const COMMANDS_AT_A_TIME: usize = 256;
/// Bounds the memory of the states in one response.
const RESPONSE_RANGES_MAX: usize = 500_000;

/// Something for each partition of each topic.
pub(super) type ByPartition<T> = Vec<(Uuid, Vec<(i32, T)>)>;

/// Has the coordinator change a share group, with an audit event for each of `texts`.
pub(super) async fn change_audited(
    broker: &Broker,
    request: &Request,
    (group_id, share_change): (&Str, ShareChange),
    (action, texts): (&'static str, Vec<String>),
) -> Result<(), Rejection> {
    if !broker.groups.coordinates(group_id) {
        return Err(Rejection::new(ErrorCode::NotCoordinator, ""));
    }

    let (groups, group_id) = (Arc::clone(&broker.groups), group_id.clone());
    let changed = broker.audit.run(&request.session, request.body.len(), |change| async move {
        let attempt = |text| change.attempt(action, format_args!("group {group_id} {text}"));
        let attempts: Vec<_> = texts.iter().map(attempt).collect();
        let result = groups.change_share_group(&group_id, share_change).await;

        let error = result.as_ref().map_or_else(|rejection| rejection.error, |()| ErrorCode::None);
        for attempt in attempts {
            attempt.end(error);
        }
        result
    });
    changed.await.unwrap_or_else(|error| Err(Rejection::new(error.coordinator_code(), error.to_string())))
}

/// Checks the permission on the group.
pub(super) fn admit(broker: &Broker, session: &Session, operation: Operation, group_id: &str) -> Result<(), Rejection> {
    if !broker.may(session, operation, ResourceType::Group, group_id) {
        return Err(Rejection::new(ErrorCode::GroupAuthorizationFailed, ""));
    }
    Ok(())
}

/// For requests that name a group without joining it.
pub(super) fn check_id(group_id: &str) -> Result<(), Rejection> {
    if group_id.is_empty() { Err(Rejection::new(ErrorCode::InvalidGroupId, "The group id is empty.")) } else { Ok(()) }
}

/// For requests that create a missing group.
pub(super) async fn check_naming_rules(broker: &Broker, group_id: &str) -> Result<(), Rejection> {
    if broker.doubts_group(group_id) && !broker.admits_group(group_id).await {
        let message = "The group id breaks the naming rules of this cluster (hanzo.catalog.enforce).";
        return Err(Rejection::new(ErrorCode::InvalidGroupId, message));
    }
    Ok(())
}

/// The error code and message of a response.
pub(super) fn error_fields(Rejection { error, message }: Rejection) -> (i16, Option<Str>) {
    (error.code(), (!message.is_empty()).then(|| message.into()))
}

/// The error code of a partition, and its state or what Kafka reports without one.
pub(super) fn state_fields(result: StateResult) -> (i16, StoredState) {
    let none = StoredState::new(0, LeaderEpoch(0), Offset::NONE);
    match result {
        Ok(state) => (ErrorCode::None.code(), state.unwrap_or(none)),
        Err(error) => (error.code(), none),
    }
}

/// Ends the connection of a request that names too many partitions.
pub(super) fn check_partition_count(request: &Request, count: usize) -> Result<(), Pending> {
    let (api, limit) = (request.responder.api, limits::PARTITIONS_PER_REQUEST_MAX);
    match count > limit {
        true => Err(Pending::Ready(ResponseAction::Close(format!(
            "{api} request names {count} partitions, more than {limit}"
        )))),
        false => Ok(()),
    }
}

/// Serves a request of APIs 83 to 87 on this broker's share coordinator. An operation is `None` if its partition's fields are invalid.
pub(super) fn serve_state<M: Message>(
    broker: &Arc<Broker>,
    request: &Request,
    group_id: Str,
    topics: ByPartition<Option<StateOperation>>,
    response: impl FnOnce(ByPartition<StateResult>) -> M + Send + 'static,
) -> Pending {
    let is_allowed = broker.may_on_cluster(&request.session, Operation::ClusterAction);
    let (broker, image, responder) = (Arc::clone(broker), broker.image(), request.responder);
    let check = move |topic_id, index: i32, operation: Option<StateOperation>| {
        let partition = PartitionIndex(index);
        let problems = [
            (!is_allowed, ErrorCode::ClusterAuthorizationFailed),
            (!(1..=limits::SHARE_GROUP_ID_BYTES_MAX).contains(&group_id.len()), ErrorCode::InvalidGroupId),
            (index < 0, ErrorCode::InvalidRequest),
            (
                image.topics().by_id(topic_id).and_then(|it| it.partition(partition)).is_none(),
                ErrorCode::UnknownTopicOrPartition,
            ),
        ];
        problems.into_iter().try_for_each(|(applies, error)| if applies { Err(error) } else { Ok(()) })?;
        Ok((
            ShareKey { group_id: group_id.to_string(), topic_id, partition },
            operation.ok_or(ErrorCode::InvalidRequest)?,
        ))
    };
    Pending::later(async move {
        let (mut results, mut checked) = (ByPartition::<StateResult>::new(), Vec::new());
        for (topic_id, partitions) in topics {
            let mut of_topic = Vec::with_capacity(partitions.len());
            for (index, operation) in partitions {
                let result = check(topic_id, index, operation).map(|operation| checked.push(operation));
                of_topic.push((index, result.map(|()| None)));
            }
            results.push((topic_id, of_topic));
        }
        let outcomes = operate(&broker, &checked).await;
        let slots = results.iter_mut().flat_map(|(_, partitions)| partitions).filter(|(_, result)| result.is_ok());
        slots.zip(outcomes).for_each(|((_, result), outcome)| *result = outcome);
        responder.respond(&response(distinct(results)))
    })
}

/// As in Kafka, a partition that is named twice has its last result.
fn distinct(results: ByPartition<StateResult>) -> ByPartition<StateResult> {
    let mut topics = BTreeMap::<Uuid, BTreeMap<i32, StateResult>>::new();
    results.into_iter().for_each(|(topic_id, partitions)| topics.entry(topic_id).or_default().extend(partitions));
    topics.into_iter().map(|(topic_id, partitions)| (topic_id, partitions.into_iter().collect())).collect()
}

async fn operate(broker: &Broker, operations: &[(ShareKey, StateOperation)]) -> Vec<StateResult> {
    let (mut results, mut ranges) = (Vec::with_capacity(operations.len()), 0);
    for operations in operations.chunks(COMMANDS_AT_A_TIME) {
        if ranges > RESPONSE_RANGES_MAX {
            break;
        }
        let more = broker
            .share_state
            .coordinator
            .operate(operations.to_vec(), broker.clock.deadline(broker.config.share_state.write_timeout))
            .await;
        ranges += more.iter().flatten().flatten().map(|state| state.ranges.len()).sum::<usize>();
        results.extend(more);
    }
    results.resize(operations.len(), Err(ErrorCode::MessageTooLarge));
    results
}
