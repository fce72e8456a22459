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
use crate::net::Pending;
use crate::security::audit::{Attempt, AuditedChange};

/// Who names more waits, and not those who ask the same coordinators.
const GROUPS_AT_A_TIME: usize = 256;

/// Forgets groups and their offsets.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteGroupsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let mut named = HashSet::new();
    let groups: Arc<[Str]> = body.groups_names.into_iter().filter(|group_id| named.insert(group_id.clone())).collect();
    drop(named);

    let deleted = broker.audit.run(&request.session, request.body.len(), |change| {
        delete_all(Arc::clone(broker), change, Arc::clone(&groups))
    });
    let responder = request.responder;
    Pending::beginning(async move {
        let errors = deleted.await.unwrap_or_else(|error| vec![error.coordinator_code(); groups.len()]);

        let mut response = ListAnswer::new(responder, &DeleteGroupsResponse::default(), groups.len());
        for (group_id, error) in groups.iter().cloned().zip(errors) {
            response.push(&DeletableGroupResult { group_id, error_code: error.code(), error_message: None });
        }
        Pending::Ready(response.finish())
    })
}

/// One code for each group, in their order.
async fn delete_all(broker: Arc<Broker>, change: AuditedChange, groups: Arc<[Str]>) -> Vec<ErrorCode> {
    let mut errors = Vec::with_capacity(groups.len());
    for groups in groups.chunks(GROUPS_AT_A_TIME) {
        let submitted: Vec<_> = groups.iter().map(|group_id| submit(&broker, &change, group_id)).collect();

        for deletion in submitted {
            errors.push(match deletion {
                Ok((attempt, reply)) => complete(attempt, reply).await,
                Err(error) => error,
            });
        }
    }
    errors
}

/// Has the group deleted, if the client may do that here.
fn submit<'a>(
    broker: &Broker,
    change: &'a AuditedChange,
    group_id: &Str,
) -> Result<(Attempt<'a>, PendingReply), ErrorCode> {
    if !broker.may(change.session(), Operation::Delete, ResourceType::Group, group_id) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if !broker.groups.coordinates(group_id) {
        return Err(ErrorCode::NotCoordinator);
    }

    let attempt = change.attempt("DeleteGroups", format_args!("group {group_id}"));
    let command = GroupCommand::Delete(DeleteGroup { group_id: group_id.clone() });
    Ok((attempt, broker.groups.submit(group_id, command)))
}

async fn complete(attempt: Attempt<'_>, reply: PendingReply) -> ErrorCode {
    let error = match reply.wait().await {
        Ok(GroupReply::Delete(error)) | Err(error) => error,
        Ok(_) => ErrorCode::UnknownServerError,
    };
    attempt.end(error);
    error
}
