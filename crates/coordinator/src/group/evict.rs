//! Groups that may be deleted early, to make room for new ones: those that Kafka's retention of seven days would have deleted.
//!
//! So the longer retention never keeps a new group out. A configured `offsets.retention.minutes` is a promise, and is kept.

use stream_codec::Str;
use stream_types::{Now, WallMillis};

use super::Groups;
use super::expire::{RETENTION_MIN, expired_offset};
use crate::event::bounded;
use crate::{CoordinatorEvent, IdleId, Step};

const DAY_MS: i64 = 24 * 3600 * 1000;

impl<Token> Groups<Token> {
    pub(super) fn idle_groups(&self, now: Now) -> Vec<IdleId> {
        if self.config.offsets_retention.is_some() || !self.may_expire(now) {
            return Vec::new();
        }

        let idle = |group_id: &Str| {
            let idle_since = self.idle_since(now.wall, group_id)?;
            Some(IdleId { id: group_id.clone(), idle_since, bytes: self.group_bytes(group_id) })
        };
        self.groups.keys().filter_map(idle).collect()
    }

    pub(super) fn evict_group(&mut self, now: Now, idle: &IdleId, step: &mut Step<Token>) {
        assert!(!self.is_in_use(&idle.id), "nothing happens between the search and the eviction");

        let idle_days = now.wall.0.saturating_sub(idle.idle_since.0) / DAY_MS;
        step.events.push(CoordinatorEvent::IdleGroupEvicted { group_id: bounded(&idle.id), idle_days });

        let offsets = self.offsets.of_group(&idle.id).map(expired_offset).collect();
        self.delete_expired(now, &idle.id, offsets, step);
    }

    /// When the group was last used. `None` unless it has offsets, and all of them may be deleted.
    fn idle_since(&self, now: WallMillis, group_id: &str) -> Option<WallMillis> {
        if self.never_expires(group_id) || self.is_in_use(group_id) {
            return None;
        }

        let mut last_used: Option<WallMillis> = None;
        for offset @ (topic, _, committed) in self.offsets.of_group(group_id) {
            if !self.has_expired(now, group_id, offset, RETENTION_MIN) {
                return None;
            }
            last_used = last_used.max(self.groups[group_id].unused_since(topic, committed));
        }
        last_used
    }
}
