//! The indexes of the segments that were read last.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_store_logic::tier::{PartitionKey, SegmentId, SegmentIndex};
use tokio::time::Instant;

use super::Charge;

const IDLE_MAX: Duration = Duration::from_secs(120);
/// An index counts with at least this size, which bounds their number.
const ENTRY_BYTES_MIN: usize = 16 * 1024;

type Key = (PartitionKey, SegmentId);

#[derive(Debug)]
struct Entry {
    index: Arc<SegmentIndex>,
    bytes: usize,
    used: Instant,
    _charge: Charge,
}

#[derive(Debug, Default)]
pub(super) struct IndexCache {
    entries: HashMap<Key, Entry>,
    bytes: usize,
}

/// What an index takes in memory.
pub(super) fn index_bytes(index: &SegmentIndex) -> usize {
    (size_of_val(&index.entries[..]) + size_of_val(&index.aborted[..]) + size_of_val(&index.epochs[..]))
        .max(ENTRY_BYTES_MIN)
}

impl IndexCache {
    pub(super) fn get(&mut self, key: &Key, now: Instant) -> Option<Arc<SegmentIndex>> {
        let entry = self.entries.get_mut(key)?;
        entry.used = now;
        Some(Arc::clone(&entry.index))
    }

    /// Evicts the least recently used. An index above `bytes_max` stays alone.
    pub(super) fn insert(&mut self, key: Key, index: Arc<SegmentIndex>, charge: Charge, bytes_max: usize) {
        let bytes = index_bytes(&index);
        self.remove(&key);
        while self.bytes + bytes > bytes_max
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.used)
        {
            self.remove(&oldest);
        }
        self.bytes += bytes;
        self.entries.insert(key, Entry { index, bytes, used: Instant::now(), _charge: charge });
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, entry| now < entry.used + IDLE_MAX);
        self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn remove(&mut self, key: &Key) {
        self.bytes -= self.entries.remove(key).map_or(0, |entry| entry.bytes);
    }
}
