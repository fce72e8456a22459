//! What a broker checks before the controller sees a change of a topic's archive keys.
//!
//! The broker reads the topic and commits the group's offsets with its own permissions, so the client needs Read on both.
//! Values that are already stored need no permission, and neither does turning the archive off.

use std::time::Duration;

use stream_metadata::ApiError;
use stream_metadata::image::{ARCHIVE_GROUP_KEY, ARCHIVE_KEY, ArchiveSettings};
use stream_security::acl::Operation;
use stream_types::ErrorCode;
use tokio::time::Instant;

use super::config_edit::ConfigEdit;
use crate::broker::Broker;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::features::store::ArchiveGroupRequest;
use crate::net::Session;

/// How long one command waits for coordinators to say whether groups have members, and the pause between two attempts.
pub(super) const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(10);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(50);

impl Broker {
    pub(super) fn authorize_archive(&self, session: &Session, edit: &ConfigEdit) -> Result<(), ApiError> {
        let [before, after] = edit.with_prefix(ARCHIVE_KEY);
        if before == after {
            return Ok(());
        }

        let group = match (ArchiveSettings::of(&after), after.get(ARCHIVE_GROUP_KEY)) {
            (Some(settings), _) => settings.group,
            // It takes effect when another request, which may be in flight, turns the archive on.
            (None, Some(group)) if before.get(ARCHIVE_GROUP_KEY) != Some(group) => group.trim().to_owned(),
            (None, _) => return Ok(()),
        };
        self.require_on_topic(session, ARCHIVE_KEY, Operation::Read, &edit.resource.name)?;
        self.require_on_group(session, ARCHIVE_KEY, Operation::Read, &group)
    }

    /// Rejects an archive that would have no store, or would share its group with consumers.
    pub(super) async fn validate_archive(&self, edit: &ConfigEdit, deadline: Instant) -> Result<(), ApiError> {
        let [before, after] = edit.with_prefix(ARCHIVE_KEY);
        let old_group = ArchiveSettings::of(&before).map(|settings| settings.group);
        let Some(ArchiveSettings { group, .. }) = ArchiveSettings::of(&after) else { return Ok(()) };

        // The controller explains an unknown format.
        let is_on = after.get(ARCHIVE_KEY).is_some_and(|format| format.trim() == "jsonl");
        if is_on && old_group.is_none() && self.store.client.is_none() {
            let message = format!("{ARCHIVE_KEY}: the broker has no object store; set hanzo.store.url");
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }

        if old_group.as_ref() != Some(&group) && self.has_members(&group, deadline).await {
            let message = format!("{ARCHIVE_GROUP_KEY}: group '{group}' has members; stop them, or name another");
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }

    /// False also if no coordinator can tell: it would refuse the archive's commits, so members come to no harm.
    async fn has_members(&self, group: &str, deadline: Instant) -> bool {
        let request = ArchiveGroupRequest::CheckEmpty { group: group.to_owned() };
        let check = async {
            while self.image().topic(OFFSETS_TOPIC).is_some() {
                match self.store.call_archive_group(&request).await {
                    Ok(()) => break,
                    Err(ErrorCode::NonEmptyGroup) => return true,
                    Err(_) => tokio::time::sleep(COORDINATOR_PAUSE).await,
                }
            }
            false
        };
        tokio::time::timeout_at(deadline, check).await.unwrap_or(false)
    }
}
