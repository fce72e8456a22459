//! Offsets that nobody needs any more, and groups that have nothing left (KIP-211).
//!
//! - Of a group that had members: `offsets_retention` after it became empty.
//! - Of a group that never had members: that long after each commit.
//! - Of a stable group of consumers: that long after the commit, if nobody subscribes to the topic.
//! - An offset that came with its own expiry time keeps to that.
//! - A pending offset keeps its partition's committed offset, and its group.
//! - So does a topic whose retention waits for the group.
//! - A wall clock that jumped deletes nothing at this search.

use std::time::Duration;

use stream_codec::Str;
use stream_types::{Now, PartitionIndex, WallMillis};

use super::offsets::CommittedOffset;
use super::timers::TimerKey;
use super::{ClassicGroup, Group, GroupState, Groups};
use crate::timers::wall_clock_jumped;
use crate::{CoordinatorEvent, ExpiredOffset, Step, record};

/// Records that one search proposes before it lets others have their turn.
const EXPIRY_RECORDS_MAX: usize = 10_000;
const RESUME_AFTER: Duration = Duration::from_millis(10);

impl<Token> Groups<Token> {
    pub(super) fn expire_offsets(&mut self, now: Now, step: &mut Step<Token>) {
        let resume_at = self.retention.resume_at.take();
        if resume_at.is_none() {
            let jumped = wall_clock_jumped(self.retention.checked, now);
            self.retention.checked = now;
            self.producers.expire(now.monotonic);
            if jumped || self.consumer.metadata.as_ref().is_some_and(|metadata| !metadata.may_expire()) {
                self.schedule_expiry(now, self.config.offsets_retention_check_interval);
                return;
            }
        }
        let first = resume_at.unwrap_or_default();
        let group_ids: Vec<Str> = self.groups.range(first..).map(|(group_id, _)| group_id.clone()).collect();
        for group_id in group_ids {
            if step.records.len() >= EXPIRY_RECORDS_MAX {
                self.retention.resume_at = Some(group_id);
                self.schedule_expiry(now, RESUME_AFTER);
                return;
            }
            match self.groups[&group_id] {
                Group::Classic(_) => self.expire_classic_group(now, &group_id, step),
                Group::Consumer(_) => self.expire_consumer_group(now, &group_id, step),
                Group::Streams(_) => self.expire_streams_group(now, &group_id, step),
                // As in Kafka, it stays until it is deleted.
                Group::Share(_) => {}
            }
        }
        self.schedule_expiry(now, self.config.offsets_retention_check_interval);
    }

    pub(super) fn schedule_expiry(&mut self, now: Now, after: Duration) {
        self.timers.set(TimerKey::Retention, now.monotonic.plus(after));
    }

    /// Whether an offset stays although it is old.
    pub(super) fn keeps_offset(&self, group_id: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.offsets.is_pending(group_id, topic, partition)
            || self.consumer.metadata.as_ref().is_some_and(|metadata| metadata.holds_retention(group_id, topic))
    }

    /// For consumer and streams groups. Deletes the offsets of unsubscribed topics once the retention has passed since the commit and,
    /// in an empty group, since its last assignment. Returns whether the group has neither members nor offsets left.
    pub(super) fn expire_unsubscribed_offsets(
        &mut self,
        now: Now,
        group_id: &Str,
        last_assigned: WallMillis,
        step: &mut Step<Token>,
    ) -> bool {
        let group = &self.groups[group_id];
        let is_empty = !group.has_members();
        let empty_since = if is_empty { last_assigned.0 } else { 0 };
        let retention_ms = i64::try_from(self.config.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        let mut expired = Vec::new();
        let mut keeps_offsets = self.offsets.has_pending(group_id);
        for (topic, partition, committed) in self.offsets.of_group(group_id) {
            let by_retention = committed.commit_timestamp.0.max(empty_since).saturating_add(retention_ms);
            let is_due = now.wall.0 >= committed.expire_timestamp.map_or(by_retention, |expiry| expiry.0);
            if is_due
                && !group.is_subscribed_to(topic)
                && !self.keeps_offset(group_id, topic, partition)
                && !self.is_kept_for_mirror(now.wall, topic, committed)
            {
                expired.push(expired_offset(topic, partition, committed));
            } else {
                keeps_offsets = true;
            }
        }
        self.delete_expired(group_id, expired, step);
        is_empty && !keeps_offsets
    }

    fn expire_classic_group(&mut self, now: Now, group_id: &Str, step: &mut Step<Token>) {
        let Some(group) = self.classic_group(group_id) else { return };
        if group.protocol_type.is_none() && (self.foreign.contains(group_id) || self.consumer.is_hidden(group_id)) {
            return;
        }
        let mut expired = Vec::new();
        let mut kept_count = 0usize;
        for (topic, partition, committed) in self.offsets.of_group(group_id) {
            if group.has_expired(topic, committed, now.wall, self.config.offsets_retention)
                && !self.keeps_offset(group_id, topic, partition)
                && !self.is_kept_for_mirror(now.wall, topic, committed)
            {
                expired.push(expired_offset(topic, partition, committed));
            } else {
                kept_count += 1;
            }
        }
        let is_over = kept_count == 0 && group.state == GroupState::Empty && group.pending_members.is_empty();
        self.delete_expired(group_id, expired, step);
        if is_over && !self.offsets.has_pending(group_id) {
            step.records.push(record::group_tombstone(group_id));
            self.remove_group(group_id);
        }
    }

    fn delete_expired(&mut self, group_id: &Str, offsets: Vec<ExpiredOffset>, step: &mut Step<Token>) {
        if offsets.is_empty() {
            return;
        }

        for expired in &offsets {
            step.records.push(self.offsets.propose(group_id, &expired.topic, expired.partition, None));
        }
        step.events.push(CoordinatorEvent::OffsetsExpired { group_id: group_id.clone(), offsets });
    }
}

fn expired_offset(topic: &Str, partition: PartitionIndex, committed: &CommittedOffset) -> ExpiredOffset {
    ExpiredOffset { topic: topic.clone(), topic_id: committed.topic_id, partition, offset: committed.offset }
}

impl<Token> ClassicGroup<Token> {
    fn has_expired(&self, topic: &str, committed: &CommittedOffset, now: WallMillis, retention: Duration) -> bool {
        let kept_since = match self.state {
            _ if self.protocol_type.is_none() => committed.commit_timestamp,
            GroupState::Empty => self.state_since.unwrap_or(committed.commit_timestamp),
            GroupState::Stable if self.uses_consumer_protocol() && self.subscribed_topics.is_some() => {
                committed.commit_timestamp
            }
            _ => return false,
        };
        if self.state != GroupState::Empty && self.is_subscribed_to(topic) {
            return false;
        }
        if let Some(expire_timestamp) = committed.expire_timestamp {
            return now >= expire_timestamp;
        }
        let retention = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
        now.0.saturating_sub(kept_since.0) >= retention
    }
}
