//! Offsets that nobody needs any more, and groups that have nothing left (KIP-211).
//!
//! The retention is `offsets.retention.minutes`. If that is not set it is the topic's, but at least seven days and at most a year.
//!
//! - Of a group that had members: the retention after it became empty.
//! - Of a group that never had members: that long after each commit.
//! - Of a stable group of consumers: that long after the commit, if nobody subscribes to the topic.
//! - An offset that came with its own expiry time keeps to that.
//! - A pending offset keeps its partition's committed offset, and its group.
//! - So does a topic whose retention waits for the group.
//! - A wall clock that jumped deletes nothing at this search.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_codec::Str;
use stream_types::{Now, PartitionIndex, WallMillis};

use super::offsets::CommittedOffset;
use super::timers::TimerKey;
use super::{ClassicGroup, Group, GroupState, Groups};
use crate::timers::wall_clock_jumped;
use crate::{CoordinatorEvent, ExpiredOffset, Step, record};

/// Kafka's default retention.
pub(super) const RETENTION_MIN: Duration = Duration::from_secs(7 * 24 * 3600);
const RETENTION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// Records that one search proposes before it lets others have their turn.
const EXPIRY_RECORDS_MAX: usize = 10_000;
const RESUME_AFTER: Duration = Duration::from_millis(10);

/// A committed offset with its topic and partition.
type GroupOffset<'a> = (&'a Str, PartitionIndex, &'a CommittedOffset);

impl<Token> Groups<Token> {
    pub(super) fn expire_offsets(&mut self, now: Now, step: &mut Step<Token>) {
        let resume_at = self.retention.resume_at.take();
        if resume_at.is_none() {
            let may_expire = self.may_expire(now);
            self.retention.checked = now;
            self.producers.expire(now.monotonic);
            if !may_expire {
                self.schedule_expiry(now, self.config.offsets_retention_check_interval);
                return;
            }
        }

        let first = resume_at.unwrap_or_default();
        let group_ids: Vec<Str> = self.groups.range(first..).map(|(group_id, _)| group_id.clone()).collect();
        // Resolving a topic's configuration takes far longer than checking an offset.
        let mut retentions = BTreeMap::new();
        for group_id in group_ids {
            if step.records.len() >= EXPIRY_RECORDS_MAX {
                self.retention.resume_at = Some(group_id);
                self.schedule_expiry(now, RESUME_AFTER);
                return;
            }
            if self.never_expires(&group_id) {
                continue;
            }

            let mut expired = Vec::new();
            for offset @ (topic, _, _) in self.offsets.of_group(&group_id) {
                let retention = *retentions.entry(topic.clone()).or_insert_with(|| self.offset_retention(topic));
                if self.has_expired(now.wall, &group_id, offset, retention) {
                    expired.push(expired_offset(offset));
                }
            }
            self.delete_expired(now, &group_id, expired, step);
        }
        self.schedule_expiry(now, self.config.offsets_retention_check_interval);
    }

    pub(super) fn schedule_expiry(&mut self, now: Now, after: Duration) {
        self.timers.set(TimerKey::Retention, now.monotonic.plus(after));
    }

    /// Whether the wall clock can be trusted with a deletion.
    pub(super) fn may_expire(&self, now: Now) -> bool {
        !wall_clock_jumped(self.retention.checked, now)
            && self.consumer.metadata.as_ref().is_none_or(|metadata| metadata.may_expire())
    }

    pub(super) fn never_expires(&self, group_id: &str) -> bool {
        match &self.groups[group_id] {
            // These are the offsets of a group that this coordinator does not serve, and which may have members.
            Group::Classic(group) => {
                group.protocol_type.is_none() && (self.foreign.contains(group_id) || self.consumer.is_hidden(group_id))
            }
            Group::Consumer(_) | Group::Streams(_) => false,
            // As in Kafka, it stays until it is deleted.
            Group::Share(_) => true,
        }
    }

    pub(super) fn has_expired(
        &self,
        now: WallMillis,
        group_id: &str,
        (topic, partition, committed): GroupOffset<'_>,
        retention: Duration,
    ) -> bool {
        let Some(unused_since) = self.groups[group_id].unused_since(topic, committed) else { return false };
        let retention_ms = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
        let expires_at = committed.expire_timestamp.unwrap_or(WallMillis(unused_since.0.saturating_add(retention_ms)));

        now >= expires_at
            && !self.offsets.is_pending(group_id, topic, partition)
            && !self.consumer.metadata.as_ref().is_some_and(|metadata| metadata.holds_retention(group_id, topic))
            && !self.is_kept_for_mirror(now, topic, committed, retention_ms)
    }

    /// Deletes the offsets, and the group if it has nothing else.
    pub(super) fn delete_expired(
        &mut self,
        now: Now,
        group_id: &Str,
        offsets: Vec<ExpiredOffset>,
        step: &mut Step<Token>,
    ) {
        for expired in &offsets {
            step.records.push(self.offsets.propose(group_id, &expired.topic, expired.partition, None));
        }
        if !offsets.is_empty() {
            step.events.push(CoordinatorEvent::OffsetsExpired { group_id: group_id.clone(), offsets });
        }

        if self.is_in_use(group_id) || self.offsets.of_group(group_id).next().is_some() {
            return;
        }
        match self.groups[group_id] {
            Group::Classic(_) => {
                step.records.push(record::group_tombstone(group_id));
                self.remove_group(group_id);
            }
            Group::Consumer(_) => self.delete_consumer_group(now, group_id, step),
            Group::Streams(_) => self.delete_streams_group(group_id, step),
            Group::Share(_) => unreachable!("a share group never expires"),
        }
    }

    /// Whether the group has members, a member that is joining, or offsets in an open transaction.
    pub(super) fn is_in_use(&self, group_id: &str) -> bool {
        let group = &self.groups[group_id];
        group.has_members()
            || group.as_classic().is_some_and(|group| !group.pending_members.is_empty())
            || self.offsets.has_pending(group_id)
    }

    fn offset_retention(&self, topic: &str) -> Duration {
        self.config.offsets_retention.unwrap_or_else(|| {
            let of_records = self.consumer.metadata.as_ref().and_then(|metadata| metadata.record_retention(topic));
            of_records.unwrap_or_default().clamp(RETENTION_MIN, RETENTION_MAX)
        })
    }
}

pub(super) fn expired_offset((topic, partition, committed): GroupOffset<'_>) -> ExpiredOffset {
    ExpiredOffset { topic: topic.clone(), topic_id: committed.topic_id, partition, offset: committed.offset }
}

impl<Token> Group<Token> {
    /// When the offset's retention began. `None` while a member may need it.
    pub(super) fn unused_since(&self, topic: &str, committed: &CommittedOffset) -> Option<WallMillis> {
        let last_assigned = match self {
            Group::Classic(group) => return group.unused_since(topic, committed),
            Group::Consumer(group) => group.last_assigned(),
            Group::Streams(group) => group.last_assigned(),
            Group::Share(_) => return None,
        };
        if self.is_subscribed_to(topic) {
            return None;
        }

        // An empty group got its last assignment when its last member left.
        let empty_since = if self.has_members() { None } else { last_assigned };
        Some(committed.commit_timestamp.max(empty_since.unwrap_or_default()))
    }
}

impl<Token> ClassicGroup<Token> {
    fn unused_since(&self, topic: &str, committed: &CommittedOffset) -> Option<WallMillis> {
        match self.state {
            _ if self.protocol_type.is_none() => Some(committed.commit_timestamp),
            GroupState::Empty => Some(self.state_since.unwrap_or(committed.commit_timestamp)),
            GroupState::Stable if self.uses_consumer_protocol() && !self.is_subscribed_to(topic) => {
                Some(committed.commit_timestamp)
            }
            _ => None,
        }
    }
}
