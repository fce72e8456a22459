//! Authorization of the topic keys of deduplication and of retention groups. Values that are already stored need no permission.
//!
//! Deduplication decides which records are stored, so it needs Write. A hold reveals a group's progress, so it needs Describe on that.

use stream_metadata::ApiError;
use stream_metadata::config_def::dedup::{ID_KEY, WINDOW_KEY};
use stream_metadata::config_def::retention_groups::{GROUPS_KEY, group_names};
use stream_security::acl::Operation;

use super::config_edit::ConfigEdit;
use crate::broker::Broker;
use crate::net::Session;

impl Broker {
    pub(super) fn authorize_guarantee_keys(&self, session: &Session, edit: &ConfigEdit) -> Result<(), ApiError> {
        for key in [ID_KEY, WINDOW_KEY] {
            if edit.changes(key).any(|value| value.is_some()) {
                self.require_on_topic(session, key, Operation::Write, &edit.resource.name)?;
            }
        }

        let known = group_names(edit.stored(GROUPS_KEY).unwrap_or_default());
        for group in edit.changes(GROUPS_KEY).flatten().flat_map(group_names) {
            if !known.contains(&group) {
                self.require_on_group(session, GROUPS_KEY, Operation::Describe, group)?;
            }
        }
        Ok(())
    }
}
