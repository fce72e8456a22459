//! Changes of all share partitions of a shard: after lost records, and to keep the log short.

use std::collections::BTreeSet;

use stream_types::share::{StoredState, Truncation};
use stream_types::{LeaderEpoch, Offset, Uuid, WallMillis, planted};

use super::{Entry, ShareStates, Truncations, ranges, record};
use crate::CoordinatorRecord;

impl<Token> ShareStates<Token> {
    /// The snapshots that drop the state of lost records. The new records at their offsets would count as finished.
    pub fn truncate(&self, now: WallMillis, truncations: &Truncations) -> Vec<CoordinatorRecord> {
        let snapshots = self.entries.iter().filter_map(|(key, entry)| {
            let state = entry.truncated(*truncations.get(&(key.topic_id, key.partition))?)?;
            Some(entry.snapshot(now, key, &state))
        });
        snapshots.collect()
    }

    /// Returns the first offset that a load needs once `records` are committed. An idle shard writes nothing.
    pub(super) fn snapshot_all(
        &self,
        now: WallMillis,
        deleted_topics: &BTreeSet<Uuid>,
        records: &mut Vec<CoordinatorRecord>,
    ) -> Offset {
        let oldest = self.entries.values().map(|entry| entry.snapshot_offset).min().unwrap_or(self.log_end);
        let is_mostly_redundant = (self.log_end.get() - oldest.get()).unsigned_abs() > 2 * self.entries.len() as u64;
        for (key, entry) in &self.entries {
            if deleted_topics.contains(&key.topic_id) {
                records.push(record::tombstone(key));
            } else if is_mostly_redundant && (entry.update_count > 0 || !planted::is("idle-share-state-is-pruned")) {
                records.push(entry.snapshot(now, key, &entry.state));
            }
        }
        if is_mostly_redundant { self.log_end } else { oldest }
    }
}

impl Entry {
    /// The state after a loss, if that changes it. A loss may be reported late and repeatedly: state that is newer stays.
    pub(super) fn truncated(&self, truncation: Truncation) -> Option<StoredState> {
        let is_older = match self.state.leader_epoch {
            LeaderEpoch::NONE => self.created <= truncation.timestamp,
            leader_epoch => leader_epoch < truncation.leader_epoch,
        };
        let mut state = is_older.then(|| self.state.clone())?;
        ranges::truncate(&mut state, truncation.end_offset);
        (state != self.state).then_some(state)
    }
}
