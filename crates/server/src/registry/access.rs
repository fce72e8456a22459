//! Who may ask what. Rights follow topics: the subjects `t-key` and `t-value` are for those who may reach the topic `t`, any other
//! subject counts as a topic of its name. A schema by its id is for everybody who has logged in: whoever has a record may read it.
//! A client that may read a schema may also read the versions that it refers to.

use std::sync::Arc;

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request, Subject};
use stream_security::acl::{Operation, ResourceType};

use super::catch_up;
use crate::broker::Broker;
use crate::net::Session;

/// # Errors
/// What the client may not do.
pub(super) async fn check(broker: &Arc<Broker>, session: &Session, request: &Request) -> Result<(), RegistryError> {
    let operation = match request {
        Request::Register { .. } => Operation::Write,
        Request::DeleteSubject { .. } | Request::DeleteVersion { .. } => Operation::Delete,
        Request::SetConfig { .. }
        | Request::DeleteConfig { .. }
        | Request::SetMode { .. }
        | Request::DeleteMode { .. } => Operation::AlterConfigs,
        Request::SchemaById { .. } | Request::SubjectsOf { .. } | Request::VersionsOf { .. } => return Ok(()),
        _ => Operation::Describe,
    };
    let refused = |what: String| {
        let message = format!("{} may not {operation} {what}", session.principal);
        RegistryError::new(40301, message)
    };
    if reads_reference(broker, session, request).await {
        return Ok(());
    }
    match request.subject().filter(|subject| !subject.name().is_empty()) {
        Some(subject) if !broker.may(session, operation, ResourceType::Topic, subject.topic()) => {
            Err(refused(format!("the topic {}, to which the subject {subject} belongs", subject.topic())))
        }
        None if request.is_change() && !broker.may_on_cluster(session, operation) => {
            Err(refused("the cluster, and so not what is set for all subjects".to_owned()))
        }
        _ => Ok(()),
    }
}

/// Whether the client may not read the request's subject, but a schema that refers to it.
async fn reads_reference(broker: &Arc<Broker>, session: &Session, request: &Request) -> bool {
    let (Request::Version { subject, .. } | Request::Lookup { subject, .. }) = request else { return false };
    if is_visible(broker, session, subject) {
        return false;
    }
    // The referring schema may just have been registered at another broker.
    catch_up(broker, false).await;
    broker.schemas.registry().reads_reference(request, |subject| is_visible(broker, session, subject))
}

/// Leaves out of lists what the client may not know of.
pub(super) fn hide(broker: &Broker, session: &Session, request: &Request, answer: &mut Value) {
    let is_list = matches!(request, Request::Subjects { .. } | Request::SubjectsOf { .. } | Request::VersionsOf { .. });
    if let Some(entries) = answer.as_array_mut().filter(|_| is_list && broker.authorization.is_on()) {
        entries.retain(|entry| {
            let name = entry.as_str().or_else(|| entry["subject"].as_str()).unwrap_or_default();
            Subject::parse(name).is_ok_and(|subject| is_visible(broker, session, &subject))
        });
    }
}

/// Whether lists show the subject to the client.
pub(super) fn is_visible(broker: &Broker, session: &Session, subject: &Subject) -> bool {
    !broker.authorization.is_on()
        || broker.would_let(session, Operation::Describe, ResourceType::Topic, subject.topic())
}
