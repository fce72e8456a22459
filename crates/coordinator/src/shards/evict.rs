//! Makes room for new ids, by deleting the idle ones that were used longest ago.
//!
//! It begins shortly before the limit: a rejection is fatal to most clients, and the idle ids may be in the shards of another owner.

use std::time::Duration;

use stream_types::Now;

use super::{Shards, State};
use crate::Machine;

/// Eviction begins when less than this part of the limit is free, and frees twice as much.
const FREE_PART: usize = 20;
/// After a search that did not find enough. A search visits every id, so a flood of new ones must not repeat it.
const SEARCH_BACKOFF: Duration = Duration::from_secs(5);

impl<M: Machine> Shards<M> {
    pub(super) fn evict_idle_ids(&mut self, now: Now) {
        let margin = self.memory.bytes_max / FREE_PART;
        if self.is_stopping || self.memory.bytes <= self.memory.bytes_max - margin || now.monotonic < self.next_eviction
        {
            return;
        }

        let mut candidates = Vec::new();
        for (number, led) in &self.led {
            if let State::Active(shard) = &led.state
                && !shard.is_poisoned()
            {
                candidates.extend(shard.machine().idle_ids(now).into_iter().map(|idle| (*number, idle)));
            }
        }
        candidates.sort_by_key(|(_, idle)| idle.idle_since);

        let target = self.memory.bytes_max - 2 * margin;
        for (number, idle) in candidates {
            if let Some(State::Active(shard)) = self.led.get_mut(&number).map(|led| &mut led.state) {
                shard.evict(now, &idle);
                self.memory.bytes = self.memory.bytes.saturating_sub(idle.bytes);
            }
            if self.memory.bytes <= target {
                return;
            }
        }
        self.next_eviction = now.monotonic.plus(SEARCH_BACKOFF);
    }
}
