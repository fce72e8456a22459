//! DeleteGroups (key 42), versions 0–3.
//!
//! - Needs Delete on each group.
//! - Each group has its own result, also one that is named twice: NON_EMPTY_GROUP while it has members, GROUP_ID_NOT_FOUND if
//!   there is none.
//! - v3: a result has room for a message, which Kafka fills where one of its plugins fails. There is none here.

use std::collections::HashSet;
use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{DeleteGroup, GroupCommand, GroupReply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::shards::PendingReply;
use crate::net::{Pending, Session};

/// Who names more waits, and not those who ask the same coordinators.
const GROUPS_AT_A_TIME: usize = 256;

/// Forgets groups and their offsets.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteGroupsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let mut named = HashSet::new();
    let groups: Vec<Str> = body.groups_names.into_iter().filter(|group_id| named.insert(group_id.clone())).collect();
    drop(named);
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::beginning(async move {
        let mut answer = ListAnswer::new(responder, &DeleteGroupsResponse::default(), groups.len());
        for groups in groups.chunks(GROUPS_AT_A_TIME) {
            let asked: Vec<_> = groups.iter().map(|group_id| ask(&broker, &session, group_id)).collect();
            for (group_id, reply) in groups.iter().zip(asked) {
                let reply = match reply {
                    Some(reply) => reply.wait().await,
                    None => Err(ErrorCode::GroupAuthorizationFailed),
                };
                let error = match reply {
                    Ok(GroupReply::Delete(error)) => error,
                    Ok(_) => ErrorCode::UnknownServerError,
                    Err(error) => error,
                };
                if error.is_none() {
                    broker.audit.changed(&session, "DeleteGroups", format_args!("group {group_id}"));
                }
                let group_id = group_id.clone();
                answer.push(&DeletableGroupResult { group_id, error_code: error.code(), error_message: None });
            }
        }
        Pending::Ready(answer.finish())
    })
}

/// Has the group deleted, if the client may do that.
fn ask(broker: &Broker, session: &Session, group_id: &Str) -> Option<PendingReply> {
    if !broker.may(session, Operation::Delete, ResourceType::Group, group_id) {
        return None;
    }
    let command = GroupCommand::Delete(DeleteGroup { group_id: group_id.clone() });
    Some(broker.groups.submit(group_id, command))
}
