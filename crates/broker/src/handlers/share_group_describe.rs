//! ShareGroupDescribe (key 77), version 1.
//!
//! - Needs Describe on the group, and on every topic that is assigned to its members.
//! - A group of another type, or an unknown one, is GROUP_ID_NOT_FOUND.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::share::{ASSIGNOR, DescribedShareMember, ShareCommand, ShareReply};
use stream_coordinator::{AssignedTopic, Rejection};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::share_group_describe::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicPartitions,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use super::share_groups::{COMMANDS_AT_A_TIME, admit, check_id, error_fields};
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// Describes share groups and their members.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ShareGroupDescribeRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::beginning(async move {
        let answer = ListAnswer::new(responder, &ShareGroupDescribeResponse::default(), body.group_ids.len());
        let mut answer = answer.counted_in(&broker.memory);
        let submit = |group_id: &Str| {
            let admitted = admit(&broker, &session, Operation::Describe, group_id).and(check_id(group_id));
            admitted.map(|()| broker.groups.share(group_id, ShareCommand::Describe))
        };
        for group_ids in body.group_ids.chunks(COMMANDS_AT_A_TIME) {
            let replies: Vec<_> = group_ids.iter().map(&submit).collect();
            for (group_id, reply) in group_ids.iter().zip(replies) {
                let mut group = async { described(&broker, &session, reply?.await?) }.await.unwrap_or_else(rejected);
                if body.include_authorized_operations && group.error_code == ErrorCode::None.code() {
                    group.authorized_operations = broker.authorized_operations(&session, ResourceType::Group, group_id);
                }
                answer.push(&DescribedGroup { group_id: group_id.clone(), ..group });
            }
        }
        Pending::Ready(answer.finish())
    })
}

fn described(broker: &Broker, session: &Session, reply: ShareReply) -> Result<DescribedGroup, Rejection> {
    let ShareReply::Described(group) = reply else { return Err(Rejection::new(ErrorCode::UnknownServerError, "")) };
    let names: BTreeSet<&Str> =
        group.members.iter().flat_map(|member| &member.assignment).map(|topic| &topic.name).collect();
    if !names.into_iter().all(|name| broker.may(session, Operation::Describe, ResourceType::Topic, name)) {
        let message = "The group reads topics that the client is not authorized to describe.";
        return Err(Rejection::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(DescribedGroup {
        group_state: Str::from_static(group.state),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Str::from_static(ASSIGNOR),
        members: group.members.into_iter().map(member).collect(),
        ..Default::default()
    })
}

fn rejected(rejection: Rejection) -> DescribedGroup {
    let (error_code, error_message) = error_fields(rejection);
    DescribedGroup { error_code, error_message, ..Default::default() }
}

fn member(member: DescribedShareMember) -> Member {
    let topic =
        |AssignedTopic { topic_id, name, partitions }| TopicPartitions { topic_id, topic_name: name, partitions };
    Member {
        member_id: member.member_id,
        rack_id: member.rack_id,
        member_epoch: member.member_epoch,
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: member.topics,
        assignment: Assignment { topic_partitions: member.assignment.into_iter().map(topic).collect() },
    }
}
