//! AlterShareGroupOffsets (key 91), version 0.
//!
//! - Needs Read on the group and on each topic.
//! - NON_EMPTY_GROUP while the group has members. A missing group is created.
//! - Delivery counts and acknowledgements of the partitions are discarded. With -1, `share.auto.offset.reset` applies again.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_coordinator::share::ShareChange;
use stream_coordinator::{GroupCommand, GroupReply, Rejection};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid};
use stream_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};

use super::request::Request;
use super::share_groups::{admit, change_audited, check_id, check_naming_rules, check_partition_count, error_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Partitions in one audit event.
const AUDITED_PARTITIONS_MAX: usize = 50;

/// Sets start offsets.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AlterShareGroupOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let (broker, request) = (Arc::clone(broker), request.clone());
    Pending::beginning(async move {
        request.ready(&match alter(&broker, &request, body).await.map_err(error_fields) {
            Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
            Err((error_code, error_message)) => {
                AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
            }
        })
    })
}

async fn alter(
    broker: &Broker,
    request: &Request,
    body: AlterShareGroupOffsetsRequest,
) -> Result<Vec<Topic>, Rejection> {
    let (session, group_id, image) = (&request.session, &body.group_id, broker.image());
    admit(broker, session, Operation::Read, group_id).and(check_id(group_id))?;
    check_naming_rules(broker, group_id).await?;
    let (mut responses, mut offsets, mut audited) = (Vec::new(), BTreeMap::new(), Vec::new());
    for topic in body.topics {
        let is_allowed = broker.may(session, Operation::Read, ResourceType::Topic, &topic.topic_name);
        let known = image.topic(&topic.topic_name).filter(|_| is_allowed);
        let (topic_id, mut partitions) = (known.map_or(Uuid::ZERO, |known| known.id), Vec::new());
        for partition in topic.partitions {
            let (partition_index, offset) = (partition.partition_index, Offset(partition.start_offset));
            let error = match known.and_then(|known| known.partition(PartitionIndex(partition_index))) {
                None if !is_allowed => ErrorCode::TopicAuthorizationFailed,
                None => ErrorCode::UnknownTopicOrPartition,
                Some(_) if offset < Offset::NONE => ErrorCode::InvalidRequest,
                Some(_) => ErrorCode::None,
            };
            if error.is_none() {
                offsets.insert((topic_id, partition_index), offset);
                audited.push(format!(" {}-{partition_index}={offset}", topic.topic_name));
            }
            partitions.push(Partition { partition_index, error_code: error.code(), error_message: None });
        }
        responses.push(Topic { topic_name: topic.topic_name, topic_id, partitions });
    }
    // A request that sets no offset creates no group.
    if !offsets.is_empty()
        || broker.groups.submit(group_id, GroupCommand::TypeOf(group_id.clone())).wait().await
            != Ok(GroupReply::TypeOf(None))
    {
        let texts = audited.chunks(AUDITED_PARTITIONS_MAX).map(|some| format!("reset{}", some.concat())).collect();
        let change = ShareChange::Reset(offsets);
        change_audited(broker, request, (group_id, change), ("AlterShareGroupOffsets", texts)).await?;
    }
    Ok(responses)
}
