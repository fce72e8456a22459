//! One change of one consumer group: its records and its timers.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_types::Now;

use super::metadata::{ClusterMetadata, ConsumerSettings};
use super::record::Record;
use super::{ConsumerGroup, Durable, Soft};
use crate::group::timers::{TimerKey, Timers};
use crate::group::{Group, Groups, milliseconds};
use crate::random::Random;
use crate::{CoordinatorRecord, Step};

pub(super) struct Transition<'a> {
    pub(super) now: Now,
    pub(super) metadata: &'a dyn ClusterMetadata,
    pub(super) settings: Arc<ConsumerSettings>,
    pub(super) random: &'a mut Random,
    pub(super) timers: &'a mut Timers,
    pub(super) soft: &'a mut Soft,
    pub(super) group_id: &'a Str,
    durable: &'a mut Durable,
    records: &'a mut Vec<CoordinatorRecord>,
}

impl<Token> Groups<Token> {
    /// Runs a transition. The group begins to exist with its first record, and ends with its last tombstone.
    pub(super) fn transition<R>(
        &mut self,
        now: Now,
        group_id: &Str,
        step: &mut Step<Token>,
        run: impl FnOnce(&mut Transition<'_>) -> R,
    ) -> R {
        assert!(self.consumer.is_active);
        let metadata = self.consumer.metadata.as_deref().expect("activation needs the cluster's metadata");
        let mut new = None;
        let group = match self.groups.get_mut(group_id) {
            Some(Group::Consumer(group)) => group,
            _ => new.insert(Box::new(ConsumerGroup::new(group_id))),
        };
        let first_record = step.records.len();
        let result = run(&mut Transition {
            now,
            metadata,
            settings: metadata.settings(group_id),
            random: &mut self.random,
            timers: &mut self.timers,
            soft: &mut group.soft,
            group_id: &group.id,
            durable: &mut group.durable,
            records: &mut step.records,
        });
        match (group.durable.is_void(), new) {
            (true, None) => drop(self.groups.remove(group_id)),
            (false, Some(new)) => {
                let replaced = self.groups.insert(new.id.clone(), Group::Consumer(new));
                assert!(replaced.is_none(), "an id has one group");
            }
            (true, Some(_)) | (false, None) => {}
        }
        self.consumer.replayed_ahead += step.records.len() - first_record;
        // A change that is too large for one batch is split. Every prefix of its records can be loaded.
        if step.is_atomic && step.records.len() > first_record {
            step.is_atomic = crate::shard::encoded_size(&step.records) <= self.record_bytes_max / 2;
        }
        result
    }
}

impl Transition<'_> {
    pub(super) fn group(&self) -> &Durable {
        self.durable
    }

    pub(super) fn write(&mut self, record: Record) {
        self.records.push(record.encode(self.group_id));
        self.durable.replay(record);
    }

    pub(super) fn renew_session(&mut self, member_id: &str) {
        let Some((member_id, member)) = self.durable.members.get_key_value(member_id) else { return };
        let classic_timeout = member.classic.as_ref().map(|classic| milliseconds(classic.session_timeout_ms));
        let timeout = classic_timeout.unwrap_or(self.settings.session_timeout);
        self.timers.set(session_key(self.group_id, member_id), self.now.monotonic.plus(timeout));
    }

    /// The member is removed unless it takes its next step within its rebalance timeout.
    pub(super) fn start_rebalance_timer(&mut self, member_id: &str) {
        let Some((member_id, member)) = self.durable.members.get_key_value(member_id) else { return };
        let deadline = self.now.monotonic.plus(milliseconds(member.rebalance_timeout_ms));
        self.timers.set(rebalance_key(self.group_id, member_id), deadline);
    }

    pub(super) fn has_rebalance_timer(&self, member_id: &Str) -> bool {
        self.timers.contains(&rebalance_key(self.group_id, member_id))
    }

    pub(super) fn cancel_rebalance_timer(&mut self, member_id: &Str) {
        self.timers.cancel(rebalance_key(self.group_id, member_id));
    }

    pub(super) fn cancel_timers(&mut self, member_id: &Str) {
        self.timers.cancel(session_key(self.group_id, member_id));
        self.cancel_rebalance_timer(member_id);
    }
}

pub(super) fn session_key(group_id: &Str, member_id: &Str) -> TimerKey {
    TimerKey::ConsumerSession { group_id: group_id.clone(), member_id: member_id.clone() }
}

pub(super) fn rebalance_key(group_id: &Str, member_id: &Str) -> TimerKey {
    TimerKey::ConsumerRebalance { group_id: group_id.clone(), member_id: member_id.clone() }
}

pub(in crate::group) fn as_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
