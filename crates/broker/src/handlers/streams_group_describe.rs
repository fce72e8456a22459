//! StreamsGroupDescribe (key 89), versions 0–1.
//!
//! - Needs Describe on the group, and on every topic of its topology.
//! - The response has no field for a group's statuses. They are the lines of its error message, with no error code.
//! - v1: the assignor's name. No topology description is ever stored (KIP-1331).

use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::streams_group as stored;
use stream_coordinator::group::streams::{
    ASSIGNOR, DescribedStreamsGroup, DescribedStreamsMember, Role, StreamsCommand, StreamsReply, TaskOffsets, Tasks,
    by_subtopology, topic_names,
};
use stream_coordinator::{GroupCommand, GroupReply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// Bounds the descriptions that are in memory at once.
const GROUPS_AT_A_TIME: usize = 16;
const DESCRIPTION_NOT_STORED: i8 = 1;

/// Describes streams groups, their topologies and their members.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: StreamsGroupDescribeRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::beginning(async move {
        let answer = ListAnswer::new(responder, &StreamsGroupDescribeResponse::default(), body.group_ids.len());
        let mut answer = answer.counted_in(&broker.memory);
        let submit = |group_id: &Str| {
            let command = GroupCommand::Streams(StreamsCommand::Describe(group_id.clone()));
            broker
                .may(&session, Operation::Describe, ResourceType::Group, group_id)
                .then(|| broker.groups.submit(group_id, command))
        };
        for group_ids in body.group_ids.chunks(GROUPS_AT_A_TIME) {
            if answer.is_too_large() {
                break;
            }
            let replies: Vec<_> = group_ids.iter().map(&submit).collect();
            for (group_id, reply) in group_ids.iter().zip(replies) {
                let reply = match reply {
                    Some(reply) => reply.wait().await,
                    None => Err(ErrorCode::GroupAuthorizationFailed),
                };
                let mut group = DescribedGroup { group_id: group_id.clone(), ..result(&broker, &session, reply) };
                let is_found = group.error_code == ErrorCode::None.code();
                if is_found && body.include_authorized_operations {
                    group.authorized_operations = broker.authorized_operations(&session, ResourceType::Group, group_id);
                }
                if is_found && body.include_topology_description {
                    group.topology_description_status = DESCRIPTION_NOT_STORED;
                }
                answer.push(&group);
            }
        }
        Pending::Ready(answer.finish())
    })
}

fn result(broker: &Broker, session: &Session, reply: Result<GroupReply, ErrorCode>) -> DescribedGroup {
    let (error, message) = match reply {
        Ok(GroupReply::Streams(StreamsReply::Describe(Ok(group)))) => {
            if topic_names(&group.topology)
                .all(|name| broker.may(session, Operation::Describe, ResourceType::Topic, name))
            {
                return described(group);
            }
            let message = "The group uses topics that the client is not authorized to describe.";
            (ErrorCode::TopicAuthorizationFailed, Some(message.into()))
        }
        Ok(GroupReply::Streams(StreamsReply::Describe(Err(rejection)))) => {
            (rejection.error, Some(rejection.message.into()))
        }
        other => (other.err().unwrap_or(ErrorCode::UnknownServerError), None),
    };
    DescribedGroup { error_code: error.code(), error_message: message, ..Default::default() }
}

fn described(group: DescribedStreamsGroup) -> DescribedGroup {
    let statuses: Vec<String> = group.statuses.into_iter().map(|status| status.detail).collect();
    let subtopologies = group.topology.subtopologies.into_iter().map(|stored| Subtopology {
        subtopology_id: stored.subtopology_id,
        source_topics: stored.source_topics,
        repartition_sink_topics: stored.repartition_sink_topics,
        state_changelog_topics: stored.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_source_topics: stored.repartition_source_topics.into_iter().map(topic).collect(),
    });
    DescribedGroup {
        error_message: (!statuses.is_empty()).then(|| statuses.join("\n").into()),
        group_state: Str::from_static(group.state),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        topology: Some(Topology { epoch: group.topology.epoch, subtopologies: Some(subtopologies.collect()) }),
        members: group.members.into_iter().map(member).collect(),
        assignor_name: Some(Str::from_static(ASSIGNOR)),
        ..Default::default()
    }
}

fn topic(stored::TopicInfo { name, partitions, replication_factor, topic_configs }: stored::TopicInfo) -> TopicInfo {
    let configs = topic_configs.into_iter().map(|stored::TopicConfig { key, value }| KeyValue { key, value });
    TopicInfo { name, partitions, replication_factor, topic_configs: configs.collect() }
}

fn member(described: DescribedStreamsMember) -> Member {
    let member = described.member;
    Member {
        member_id: described.member_id,
        member_epoch: described.member_epoch,
        instance_id: member.instance_id,
        rack_id: member.rack_id,
        client_id: member.client_id,
        client_host: member.client_host,
        topology_epoch: member.topology_epoch,
        process_id: member.process_id,
        user_endpoint: member.user_endpoint.map(|stored::Endpoint { host, port }| Endpoint { host, port }),
        client_tags: member.client_tags.into_iter().map(|tag| KeyValue { key: tag.key, value: tag.value }).collect(),
        task_offsets: offsets(described.task_offsets),
        task_end_offsets: offsets(described.task_end_offsets),
        assignment: assignment(&described.assignment),
        target_assignment: assignment(&described.target),
        is_classic: false,
    }
}

fn offsets(offsets: TaskOffsets) -> Vec<TaskOffset> {
    offsets
        .into_iter()
        .map(|((subtopology_id, partition), offset)| TaskOffset { subtopology_id, partition, offset })
        .collect()
}

fn assignment(tasks: &Tasks) -> Assignment {
    let ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions };
    let [active_tasks, standby_tasks, warmup_tasks] =
        Role::ALL.map(|role| by_subtopology(tasks, role).into_iter().map(ids).collect());
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}
