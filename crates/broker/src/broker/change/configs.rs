//! The checks of a change of configuration. Some keys make the broker act with its own permissions, and need more than
//! AlterConfigs.

use std::collections::BTreeMap;

use stream_metadata::{ApiError, ConfigResource, ConfigResourceType, MetadataImage};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use tokio::time::Instant;

use super::archive_keys::COORDINATOR_WAIT_MAX;
use super::authorize::Rejected;
use super::config_edit::ConfigEdit;
use super::subscription_selectors;
use crate::broker::Broker;
use crate::net::Session;

impl Broker {
    /// Takes the resources out that the client may not change in this way.
    pub(super) async fn filter_configs<T>(
        &self,
        session: &Session,
        resources: &mut Vec<(ConfigResource, Vec<T>)>,
        to_edit: fn(&MetadataImage, ConfigResource, &[T]) -> ConfigEdit,
    ) -> Rejected {
        let deadline = self.clock.deadline(COORDINATOR_WAIT_MAX);
        let mut errors = BTreeMap::new();
        for (resource, entries) in resources.iter() {
            let edit = to_edit(&self.image(), resource.clone(), entries);
            if let Err(error) = self.check_edit(session, &edit, deadline).await {
                errors.insert(edit.resource, error);
            }
        }

        // All entries of a resource go. The controller rejects one that is named twice, and would apply a remaining entry.
        resources.retain(|(resource, _)| !errors.contains_key(resource));
        Rejected::Configs(errors.into_iter().collect())
    }

    /// The permissions that a topic's keys need, at its creation or later.
    pub(super) fn authorize_topic_keys(&self, session: &Session, edit: &ConfigEdit) -> Result<(), ApiError> {
        self.authorize_dead_letters(session, edit)?;
        self.authorize_archive(session, edit)?;
        self.authorize_guarantee_keys(session, edit)
    }

    /// A permission on a topic that a change of `key` needs.
    pub(super) fn require_on_topic(
        &self,
        session: &Session,
        key: &str,
        operation: Operation,
        topic: &str,
    ) -> Result<(), ApiError> {
        if self.may(session, operation, ResourceType::Topic, topic) {
            return Ok(());
        }
        let message = format!("{key}: {} needs {operation:?} on topic '{topic:.256}'", session.principal);
        Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, message))
    }

    /// The same on a group.
    pub(super) fn require_on_group(
        &self,
        session: &Session,
        key: &str,
        operation: Operation,
        group: &str,
    ) -> Result<(), ApiError> {
        if self.may(session, operation, ResourceType::Group, group) {
            return Ok(());
        }
        let message = format!("{key}: {} needs {operation:?} on group '{group:.255}'", session.principal);
        Err(ApiError::new(ErrorCode::GroupAuthorizationFailed, message))
    }

    async fn check_edit(&self, session: &Session, edit: &ConfigEdit, deadline: Instant) -> Result<(), ApiError> {
        let ConfigResource { kind, name } = &edit.resource;
        self.may_configure(session, Operation::AlterConfigs, *kind, name).map_err(|code| ApiError::new(code, ""))?;

        match kind {
            ConfigResourceType::Topic => {
                self.authorize_topic_keys(session, edit)?;
                self.validate_archive(edit, deadline).await
            }
            ConfigResourceType::Group => self.authorize_group_dead_letters(session, edit).await,
            ConfigResourceType::ClientMetrics => subscription_selectors::validate(edit),
            ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => Ok(()),
        }
    }
}
