//! Which producers one log forgets, and whether it takes a new one. `budget` decides between the logs.

use stream_codec::batch::BatchHeader;
use stream_types::{Monotonic, Offset, ProducerId, WallMillis};

use super::Producers;
use super::table::LastWrite;

/// An eviction reads all entries of a log, so it takes this part of them at once.
const EVICTED_PART: usize = 8;
/// For an eviction that spares no producer for being recent.
pub(super) const ANY_TIME: WallMillis = WallMillis(i64::MAX);

impl Producers {
    /// Forgets producers that have been idle for `expiration_ms` and have no open transaction.
    pub(crate) fn expire(&mut self, now: WallMillis, expiration_ms: i64) {
        self.forget_if(|last| now.0.saturating_sub(last.time.0) >= expiration_ms);
    }

    /// Forgets up to an eighth of the producers: of those that are idle since `cutoff`, the ones with the lowest offsets.
    /// Returns their number.
    ///
    /// Offsets have the order of the writes even where timestamps do not, as after a replay.
    pub(super) fn evict(&mut self, cutoff: WallMillis) -> usize {
        let idle = self.entries.last_writes().filter(|last| last.time <= cutoff);
        let mut offsets: Vec<Offset> = idle.map(|last| last.offset).collect();
        if offsets.is_empty() {
            self.entries.refresh_idle_since();
            return 0;
        }

        let count = (self.entries.len() / EVICTED_PART).clamp(1, offsets.len());
        let highest = *offsets.select_nth_unstable(count - 1).1;
        self.forget_if(|last| last.time <= cutoff && last.offset <= highest)
    }

    /// Keeps state that cannot reject a batch within its limit: that of a follower, and of a derivation.
    pub(super) fn evict_above_limit(&mut self) {
        while self.entries.bytes() > self.bytes_max && !self.is_leading() {
            // Where nearly all are open transactions, each batch would read all entries to free next to nothing.
            let evictable = self.entries.len() - self.open.len();
            if evictable <= self.entries.len() / EVICTED_PART {
                return;
            }

            let count = self.evict(ANY_TIME);
            match self.entries.account() {
                Some(account) => account.count_early_evictions(count),
                None => self.early_evictions += count,
            }
        }
    }

    /// Whether the log has room for another producer.
    pub(crate) fn has_room(&self) -> bool {
        self.entries.account().is_none_or(|account| account.has_room())
    }

    /// Whether the batch would add an entry.
    pub(crate) fn is_new(&self, header: &BatchHeader) -> bool {
        header.has_producer_id() && !self.entries.contains(header.producer_id)
    }

    /// Notes that a new producer's batch was rejected for lack of room.
    pub(crate) fn record_rejection(&mut self, now: Monotonic) {
        if let Some(account) = self.entries.account_mut() {
            account.record_rejection(now);
        }
    }

    /// Drops an entry that only a marker has created.
    pub(crate) fn forget_marker(&mut self, id: ProducerId) {
        if let Some(entry) = self.entries.set(id, None) {
            assert!(entry.transaction.is_none(), "a marker ends its producer's transaction");
            self.last_expired_marker = self.last_expired_marker.max(entry.ended_at);
        }
    }

    fn is_leading(&self) -> bool {
        self.entries.account().is_some_and(|account| account.is_leading())
    }

    fn forget_if(&mut self, is_chosen: impl Fn(LastWrite) -> bool) -> usize {
        let before = self.entries.len();
        self.entries.remove_if(
            |_, last| is_chosen(last),
            |entry| {
                // The entry's epoch no longer fences a batch that was verified before its marker, so the guard has to.
                self.last_expired_marker = self.last_expired_marker.max(entry.last_marker).max(entry.ended_at);
                self.forgotten_below = self.forgotten_below.max(entry.last_offset().plus(1));
            },
        );
        before - self.entries.len()
    }
}
