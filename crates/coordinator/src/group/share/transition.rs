//! One change of one share group: its records and its timers.

use stream_codec::Str;
use stream_codec::stored::share_group::{ShareGroupMetadataKey, ShareGroupMetadataValue};
use stream_codec::stored::{CoordinatorKey, GroupRecord};
use stream_types::{ErrorCode, Now, limits};

use super::command::ShareSettings;
use super::{Durable, ShareGroup};
use crate::group::timers::Timers;
use crate::group::{Group, Groups};
use crate::record::record;
use crate::{ClusterMetadata, CoordinatorRecord, Rejection, Step};

pub(super) struct Transition<'a, Token> {
    pub(super) now: Now,
    pub(super) metadata: &'a dyn ClusterMetadata,
    pub(super) settings: ShareSettings,
    pub(super) timers: &'a mut Timers,
    pub(super) group: &'a mut ShareGroup<Token>,
    pub(super) step: &'a mut Step<Token>,
}

impl<Token> Groups<Token> {
    /// Adds a group without records, unless it exists. A transition has to follow.
    pub(super) fn create_share_group(&mut self, group_id: &Str) -> Result<(), Rejection> {
        if self.share_group(group_id).is_some() {
            return Ok(());
        }
        if group_id.is_empty() || group_id.len() > limits::SHARE_GROUP_ID_BYTES_MAX {
            let message = format!("The id of a share group has 1 to {} bytes.", limits::SHARE_GROUP_ID_BYTES_MAX);
            return Err(Rejection::new(ErrorCode::InvalidGroupId, message));
        }
        if self.groups.contains_key(group_id) || self.foreign.contains(group_id) || self.consumer.is_hidden(group_id) {
            return Err(self.group_not_found(group_id));
        }
        if self.share_group_ids().count() >= limits::SHARE_GROUPS_PER_SHARD_MAX {
            let message = "The coordinator has its maximum of share groups. Delete unused ones: they never expire.";
            return Err(Rejection::new(ErrorCode::PolicyViolation, message));
        }
        let group = ShareGroup::new(group_id.detached(), Durable::default());
        self.groups.insert(group.id.clone(), Group::Share(group));
        Ok(())
    }

    /// Runs a transition, if there is such a share group. The group ends with its last tombstone.
    pub(super) fn share_transition<R>(
        &mut self,
        now: Now,
        group_id: &str,
        step: &mut Step<Token>,
        run: impl FnOnce(&mut Transition<'_, Token>) -> R,
    ) -> Option<R> {
        let metadata = self.consumer.metadata.as_deref()?;
        let settings = metadata.share_settings(group_id);
        let Group::Share(group) = self.groups.get_mut(group_id)? else { return None };
        let first_record = step.records.len();
        let result = run(&mut Transition { now, metadata, settings, timers: &mut self.timers, group, step });
        if group.durable.is_void() {
            self.groups.remove(group_id);
        }
        // A change that is too large for one batch is split. Every prefix of its records can be loaded.
        if step.is_atomic && step.records.len() > first_record {
            step.is_atomic = crate::shard::encoded_size(&step.records) <= self.record_bytes_max / 2;
        }
        Some(result)
    }
}

impl<Token> Transition<'_, Token> {
    pub(super) fn durable(&self) -> &Durable {
        &self.group.durable
    }

    pub(super) fn group_id(&self) -> Str {
        self.group.id.clone()
    }

    pub(super) fn write<K: CoordinatorKey>(&mut self, key: &K, value: &K::Value) {
        self.write_all([record(key, Some((value, 0)))]);
    }

    pub(super) fn write_all(&mut self, records: impl IntoIterator<Item = CoordinatorRecord>) {
        for record in records {
            let decoded = GroupRecord::decode(record.key.clone(), record.value.clone());
            self.group.durable.replay(decoded.expect("a machine can read the record it has just made"));
            self.step.records.push(record);
        }
    }

    /// Raises the group epoch above its own value and `other`. The topics with state stand in for Kafka's metadata hash.
    pub(super) fn raise_epoch_above(&mut self, other: i32) {
        let epoch = self.durable().epoch().max(other).saturating_add(1);
        self.write(
            &ShareGroupMetadataKey { group_id: self.group_id() },
            &ShareGroupMetadataValue { epoch, metadata_hash: 0 },
        );
    }

    pub(super) fn raise_epoch(&mut self) {
        self.raise_epoch_above(self.durable().target_epoch());
    }
}
