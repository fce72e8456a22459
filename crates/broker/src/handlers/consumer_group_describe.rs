//! ConsumerGroupDescribe (key 69), versions 0–1.
//!
//! - Needs Describe on the group, and on every topic that is assigned to its members.
//! - A classic or unknown group is GROUP_ID_NOT_FOUND, after which clients send DescribeGroups.
//! - v1: whether each member uses the classic or the consumer protocol (KIP-1099).

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{AssignedTopic, DescribedConsumer, DescribedConsumerGroup, GroupCommand, GroupReply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member, TopicPartitions,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// Bounds what one request puts into the coordinators' mailboxes.
const GROUPS_AT_A_TIME: usize = 256;

/// Describes consumer groups and their members.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ConsumerGroupDescribeRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let broker = Arc::clone(broker);
    let (session, responder) = (request.session.clone(), request.responder);
    Pending::beginning(async move {
        let answer = ListAnswer::new(responder, &ConsumerGroupDescribeResponse::default(), body.group_ids.len());
        let mut answer = answer.counted_in(&broker.memory);
        let submit = |group_id: &Str| {
            let is_allowed = broker.may(&session, Operation::Describe, ResourceType::Group, group_id);
            is_allowed.then(|| broker.groups.submit(group_id, GroupCommand::DescribeConsumer(group_id.clone())))
        };
        for group_ids in body.group_ids.chunks(GROUPS_AT_A_TIME) {
            let replies: Vec<_> = group_ids.iter().map(&submit).collect();
            for (group_id, reply) in group_ids.iter().zip(replies) {
                let reply = match reply {
                    Some(reply) => reply.wait().await,
                    None => Err(ErrorCode::GroupAuthorizationFailed),
                };
                let mut group = result(&broker, &session, group_id, reply);
                if body.include_authorized_operations && group.error_code == ErrorCode::None.code() {
                    group.authorized_operations = broker.authorized_operations(&session, ResourceType::Group, group_id);
                }
                answer.push(&group);
            }
        }
        Pending::Ready(answer.finish())
    })
}

fn result(broker: &Broker, session: &Session, group_id: &Str, reply: Result<GroupReply, ErrorCode>) -> DescribedGroup {
    let base = |error: ErrorCode, error_message: Option<Str>| DescribedGroup {
        error_code: error.code(),
        error_message,
        group_id: group_id.clone(),
        ..Default::default()
    };
    match reply {
        Ok(GroupReply::DescribeConsumer(Ok(group))) if may_describe_topics(broker, session, &group) => DescribedGroup {
            group_state: Str::from_static(group.state),
            group_epoch: group.group_epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: Str::from_static(group.assignor),
            members: group.members.into_iter().map(member).collect(),
            ..base(ErrorCode::None, None)
        },
        Ok(GroupReply::DescribeConsumer(Ok(_))) => base(
            ErrorCode::TopicAuthorizationFailed,
            Some("The group reads topics that the client is not authorized to describe.".into()),
        ),
        Ok(GroupReply::DescribeConsumer(Err(rejection))) => base(rejection.error, Some(rejection.message.into())),
        Ok(_) => base(ErrorCode::UnknownServerError, None),
        Err(error) => base(error, None),
    }
}

fn may_describe_topics(broker: &Broker, session: &Session, group: &DescribedConsumerGroup) -> bool {
    let topics = group.members.iter().flat_map(|member| member.assignment.iter().chain(&member.target));
    let names: BTreeSet<&Str> = topics.map(|topic| &topic.name).collect();
    names.into_iter().all(|name| broker.may(session, Operation::Describe, ResourceType::Topic, name))
}

fn member(member: DescribedConsumer) -> Member {
    Member {
        member_id: member.member_id,
        instance_id: member.instance_id,
        rack_id: member.rack_id,
        member_epoch: member.member_epoch,
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: member.topics,
        subscribed_topic_regex: Some(member.regex.unwrap_or_default()),
        assignment: assignment(member.assignment),
        target_assignment: assignment(member.target),
        member_type: (!member.is_classic).into(),
    }
}

fn assignment(topics: Vec<AssignedTopic>) -> Assignment {
    let topic =
        |AssignedTopic { topic_id, name, partitions }| TopicPartitions { topic_id, topic_name: name, partitions };
    Assignment { topic_partitions: topics.into_iter().map(topic).collect() }
}
