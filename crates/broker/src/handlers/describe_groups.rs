//! DescribeGroups (key 15), versions 0–6.
//!
//! - Before v6 an unknown group is a dead one; v6 says GROUP_ID_NOT_FOUND with a message (KIP-1043).
//! - v3: authorized operations on demand (KIP-430). v4: static members (KIP-345).

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{DescribeGroup, DescribeReply, DescribedMember, GroupCommand, GroupReply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::shards::PendingReply;
use crate::net::{Pending, Session};

/// Since when an unknown group is an error.
const NOT_FOUND_VERSION: i16 = 6;
/// Who asks for more waits, and not those who ask the same coordinators.
const GROUPS_AT_A_TIME: usize = 256;

/// Describes groups and their members.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeGroupsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let broker = Arc::clone(broker);
    let (session, responder) = (request.session.clone(), request.responder);
    Pending::beginning(async move {
        let answer = ListAnswer::new(responder, &DescribeGroupsResponse::default(), body.groups.len());
        let mut answer = answer.counted_in(&broker.memory);
        for groups in body.groups.chunks(GROUPS_AT_A_TIME) {
            let asked: Vec<_> =
                groups.iter().map(|group_id| ask(&broker, &session, responder.version, group_id)).collect();
            for (group_id, reply) in groups.iter().zip(asked) {
                let reply = match reply {
                    Some(reply) => reply.wait().await,
                    None => Err(ErrorCode::GroupAuthorizationFailed),
                };
                let operations = if body.include_authorized_operations && reply.is_ok() {
                    broker.authorized_operations(&session, ResourceType::Group, group_id)
                } else {
                    i32::MIN
                };
                answer.push(&match reply {
                    Ok(GroupReply::Describe(reply)) => described(responder.version, operations, reply),
                    Ok(_) => failed(group_id.clone(), ErrorCode::UnknownServerError),
                    Err(error) => failed(group_id.clone(), error),
                });
            }
        }
        Pending::Ready(answer.finish())
    })
}

/// Asks the group, if the client may know of it.
fn ask(broker: &Broker, session: &Session, version: i16, group_id: &Str) -> Option<PendingReply> {
    if !broker.may(session, Operation::Describe, ResourceType::Group, group_id) {
        return None;
    }
    let unknown_is_error = version >= NOT_FOUND_VERSION;
    let command = GroupCommand::Describe(DescribeGroup { group_id: group_id.clone(), unknown_is_error });
    Some(broker.groups.submit(group_id, command))
}

fn described(version: i16, operations: i32, reply: DescribeReply) -> DescribedGroup {
    let member = |member: DescribedMember| DescribedGroupMember {
        member_id: member.member_id,
        group_instance_id: member.group_instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    };
    DescribedGroup {
        error_code: reply.error.code(),
        error_message: reply.error_message.filter(|_| version >= NOT_FOUND_VERSION).map(Into::into),
        group_id: reply.group_id,
        group_state: reply.state,
        protocol_type: reply.protocol_type,
        protocol_data: reply.protocol,
        members: reply.members.into_iter().map(member).collect(),
        authorized_operations: if reply.error.is_none() { operations } else { i32::MIN },
    }
}

fn failed(group_id: Str, error: ErrorCode) -> DescribedGroup {
    DescribedGroup { error_code: error.code(), group_id, ..Default::default() }
}
