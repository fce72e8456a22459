//! Authorizes registry requests. Permissions follow topics: the subjects `t-key` and `t-value` need those of the topic `t`, and any
//! other subject counts as a topic of its name. Every authenticated client may read a schema by its id, as a record names it. A client
//! that may read a schema may also read the versions that it refers to.

use std::sync::Arc;

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request, Subject};
use stream_security::acl::{Operation, ResourceType};

use super::Schemas;
use crate::net::Session;
use crate::security::authorization::Authorization;

/// New ids follow the highest one of their context, so an import above this could leave none for the other subjects.
const ORDINARY_ID_MAX: i32 = 1 << 30;

/// An authenticated client of the registry.
#[derive(Clone, Debug)]
pub(crate) struct RegistryUser {
    pub(crate) authorization: Arc<Authorization>,
    pub(crate) session: Session,
}

impl RegistryUser {
    /// # Errors
    /// 40301, with the permission that is missing.
    pub(crate) async fn authorize(&self, schemas: &Schemas, request: &Request) -> Result<(), RegistryError> {
        let operation = match request {
            Request::Register { .. } => Operation::Write,
            Request::DeleteSubject { .. } | Request::DeleteVersion { .. } => Operation::Delete,
            Request::SetConfig { .. }
            | Request::DeleteConfig { .. }
            | Request::SetMode { .. }
            | Request::DeleteMode { .. } => Operation::AlterConfigs,
            Request::SchemaById { .. }
            | Request::MaxId { .. }
            | Request::SubjectsOf { .. }
            | Request::VersionsOf { .. } => return Ok(()),
            _ => Operation::Describe,
        };
        if self.reads_reference(schemas, request).await {
            return Ok(());
        }
        let may = |resource_type, name| self.authorization.may(&self.session, operation, resource_type, name);
        let denied = match request.subject().filter(|subject| !subject.name().is_empty()) {
            Some(subject) if !may(ResourceType::Topic, subject.topic()) => {
                format!("the topic {}, to which the subject {subject} belongs", subject.topic())
            }
            None if request.is_change() && !may(ResourceType::Cluster, ResourceType::CLUSTER_NAME) => {
                "the cluster, and so not what is set for all subjects".to_owned()
            }
            _ => return self.authorize_force(request).and_then(|()| self.authorize_imported_id(request)),
        };
        Err(RegistryError::new(40301, format!("{} may not {operation} {denied}", self.session.principal)))
    }

    /// Skipping the compatibility check needs what turning it off needs.
    fn authorize_force(&self, request: &Request) -> Result<(), RegistryError> {
        let Request::Register { subject, force: true, .. } = request else { return Ok(()) };
        let topic = subject.topic();
        if self.authorization.may(&self.session, Operation::AlterConfigs, ResourceType::Topic, topic) {
            return Ok(());
        }

        let message = format!("{} needs AlterConfigs on the topic {topic} for force=true", self.session.principal);
        Err(RegistryError::new(40301, message))
    }

    fn authorize_imported_id(&self, request: &Request) -> Result<(), RegistryError> {
        let Request::Register { schema, .. } = request else { return Ok(()) };
        let Some(id) = schema.id.filter(|id| *id > ORDINARY_ID_MAX) else { return Ok(()) };
        let cluster = ResourceType::CLUSTER_NAME;
        if self.authorization.may(&self.session, Operation::AlterConfigs, ResourceType::Cluster, cluster) {
            return Ok(());
        }

        let message = format!(
            "{} needs AlterConfigs on the cluster to import the id {id}: one above {ORDINARY_ID_MAX} can leave no \
             ids for other subjects",
            self.session.principal
        );
        Err(RegistryError::new(40301, message))
    }

    /// Removes from a list the subjects that the client may not describe.
    pub(crate) fn filter(&self, request: &Request, response: &mut Value) {
        let is_list =
            matches!(request, Request::Subjects { .. } | Request::SubjectsOf { .. } | Request::VersionsOf { .. });
        if let Some(entries) = response.as_array_mut().filter(|_| is_list && self.authorization.is_on()) {
            entries.retain(|entry| {
                let name = entry.as_str().or_else(|| entry["subject"].as_str()).unwrap_or_default();
                Subject::parse(name).is_ok_and(|subject| self.may_see(&subject))
            });
        }
    }

    pub(super) fn may_see(&self, subject: &Subject) -> bool {
        self.has_permission(Operation::Describe, subject)
    }

    /// A denial is not audited.
    pub(super) fn has_permission(&self, operation: Operation, subject: &Subject) -> bool {
        self.authorization.would_let(&self.session, operation, ResourceType::Topic, subject.topic())
    }

    /// Whether the client may not read the request's subject, but a schema that refers to it.
    async fn reads_reference(&self, schemas: &Schemas, request: &Request) -> bool {
        let (Request::Version { subject, .. } | Request::Lookup { subject, .. }) = request else { return false };
        if self.may_see(subject) {
            return false;
        }
        // The referring schema may just have been registered at another broker.
        schemas.catch_up(false).await;
        schemas.registry().reads_reference(request, |subject| self.may_see(subject))
    }
}
