//! The chunks that Fetch reads from, and the downloads in progress.
//!
//! ```text
//! cached + loading <= bytes_max          for a chunk that a Fetch needs now
//! cached + loading <= bytes_max / 2      for read-ahead
//! ```
//! A chunk is protected from eviction until it has been read, so many readers take turns instead of evicting each other's downloads.
//! The cache is used without a manifest or an index: a chunk is found by offset. The records at an offset change only with a new
//! leader epoch, which is part of the key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_remote::tier::PartitionKey;
use stream_types::{LeaderEpoch, Offset};
use tokio::time::Instant;

use super::chunk::Chunk;
use crate::StoreError;

/// Concurrent downloads. Read-ahead gets half.
const LOADS_MAX: usize = 32;
/// An entry counts with at least this size, which bounds their number.
const ENTRY_BYTES_MIN: usize = 32 * 1024;
/// How long a chunk is protected after its download or a partial read.
const UNREAD_PROTECTION: Duration = Duration::from_secs(2);
/// And after it was read to its end: a Fetch may read again before it responds.
const READ_PROTECTION: Duration = Duration::from_millis(50);
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The pause between attempts after a failure.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// After a refusal the cache is not searched for room again for this long.
const FULL_BACKOFF: Duration = Duration::from_millis(20);

/// A partition, and an offset in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    pub(super) partition: PartitionKey,
    /// Of the manifest.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// Why a chunk is loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Fetch,
    ReadAhead,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    /// With the error of the previous attempt.
    Loading(Option<StoreError>),
    Loaded(Arc<Chunk>),
    Failed(StoreError),
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) content: Content,
    /// Known once the index is.
    pub(super) end: Option<Offset>,
    /// The size that was requested; a segment may end earlier.
    pub(super) size: usize,
    bytes: usize,
    used: Instant,
    /// Until then it is neither evicted nor retried.
    protected_until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct ChunkCache {
    entries: BTreeMap<Key, Entry>,
    bytes: usize,
    loads: usize,
    full_until: Option<Instant>,
}

impl Entry {
    pub(super) fn note_read(&mut self, now: Instant, to_end: bool) {
        self.used = now;
        self.protected_until = now + if to_end { READ_PROTECTION } else { UNREAD_PROTECTION };
    }

    pub(super) fn may_retry(&self, now: Instant) -> bool {
        matches!(self.content, Content::Failed(_)) && now >= self.protected_until
    }

    fn is_evictable(&self, now: Instant) -> bool {
        !matches!(self.content, Content::Loading(_)) && now >= self.protected_until
    }
}

impl ChunkCache {
    /// The entry that has the offset, or will have it.
    pub(super) fn find(&mut self, key: Key) -> Option<&mut Entry> {
        let (first, entry) = self.entries.range_mut(Key { offset: Offset(i64::MIN), ..key }..=key).next_back()?;
        (first.offset == key.offset || entry.end.is_some_and(|end| key.offset < end)).then_some(entry)
    }

    /// Reserves room for a download, or returns false. The caller drops `evicted` outside its lock.
    pub(super) fn begin_load(
        &mut self,
        key: Key,
        (size, purpose): (usize, Purpose),
        (now, bytes_max): (Instant, usize),
        evicted: &mut Vec<Entry>,
    ) -> bool {
        let part = if purpose == Purpose::Fetch { 1 } else { 2 };
        if self.loads >= LOADS_MAX / part || self.full_until.is_some_and(|until| now < until) {
            return false;
        }
        let previous = match self.entries.get(&key).map(|entry| &entry.content) {
            Some(Content::Failed(error)) => Some(error.clone()),
            Some(_) => return false,
            None => None,
        };
        let bytes = size.max(ENTRY_BYTES_MIN);
        self.evict(now, (bytes_max / 2).saturating_sub(bytes), evicted);
        let is_alone = purpose == Purpose::Fetch && self.bytes == 0;
        if self.bytes + bytes > bytes_max / part && !is_alone {
            self.full_until = (purpose == Purpose::Fetch).then(|| now + FULL_BACKOFF);
            return false;
        }
        self.remove(&key);
        let entry =
            Entry { content: Content::Loading(previous), end: None, size, bytes, used: now, protected_until: now };
        self.entries.insert(key, entry);
        self.bytes += bytes;
        self.loads += 1;
        true
    }

    /// The index has told where the download ends.
    pub(super) fn plan_load(&mut self, key: Key, end: Offset, bytes: usize) {
        self.update(key, Some(end), bytes);
    }

    pub(super) fn finish_load(&mut self, key: Key, result: Result<Chunk, StoreError>, now: Instant) {
        assert!(self.loads > 0, "a load finishes that did not begin");
        self.loads -= 1;
        let planned = self.entries.get(&key).map_or(0, |entry| entry.bytes);
        let (content, end, bytes, protection) = match result {
            Ok(chunk) => {
                let (end, bytes) = (chunk.end, planned + chunk.overhead_bytes());
                (Content::Loaded(Arc::new(chunk)), Some(end), bytes, UNREAD_PROTECTION)
            }
            Err(error) => (Content::Failed(error), None, 0, RETRY_BACKOFF),
        };
        let entry = self.update(key, end, bytes);
        (entry.content, entry.used, entry.protected_until) = (content, now, now + protection);
    }

    pub(super) fn expire(&mut self, now: Instant, bytes_max: usize) -> Vec<Entry> {
        let is_idle = |entry: &Entry| entry.is_evictable(now) && now >= entry.used + IDLE_MAX;
        let idle: Vec<Key> = self.entries.iter().filter(|(_, entry)| is_idle(entry)).map(|(key, _)| *key).collect();
        let mut evicted = idle.iter().filter_map(|key| self.remove(key)).collect();
        self.evict(now, bytes_max, &mut evicted);
        evicted
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn update(&mut self, key: Key, end: Option<Offset>, bytes: usize) -> &mut Entry {
        let entry = self.entries.get_mut(&key).expect("an entry is not evicted while it loads");
        let bytes = bytes.max(ENTRY_BYTES_MIN);
        self.bytes = self.bytes - entry.bytes + bytes;
        (entry.end, entry.bytes) = (end, bytes);
        entry
    }

    /// Evicts down to `bytes_max` as far as it can, the longest unprotected first.
    fn evict(&mut self, now: Instant, bytes_max: usize, evicted: &mut Vec<Entry>) {
        if self.bytes <= bytes_max {
            return;
        }
        let evictable = self.entries.iter().filter(|(_, entry)| entry.is_evictable(now));
        let mut keys: Vec<(Instant, Key)> = evictable.map(|(key, entry)| (entry.protected_until, *key)).collect();
        keys.sort_unstable();
        for (_, key) in keys {
            if self.bytes > bytes_max {
                evicted.extend(self.remove(&key));
            }
        }
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.bytes -= entry.bytes;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{PartitionIndex, Uuid};

    use super::*;

    const SIZE: usize = 1024 * 1024;

    fn key(partition: i32, offset: i64) -> Key {
        let partition = PartitionKey { topic_id: Uuid::ZERO, partition: PartitionIndex(partition) };
        Key { partition, leader_epoch: LeaderEpoch(0), offset: Offset(offset) }
    }

    /// Loads 100 offsets into a cache for four chunks.
    fn load(cache: &mut ChunkCache, key: Key, purpose: Purpose, now: Instant) -> bool {
        let is_admitted = cache.begin_load(key, (SIZE, purpose), (now, 4 * SIZE), &mut Vec::new());
        if is_admitted {
            cache.finish_load(key, Ok(Chunk::empty(key.offset.plus(100))), now);
        }
        is_admitted
    }

    #[test]
    fn a_chunk_is_found_by_any_of_its_offsets_in_its_partition_and_epoch() {
        let mut cache = ChunkCache::default();
        assert!(load(&mut cache, key(1, 100), Purpose::Fetch, Instant::now()));
        let found =
            [key(1, 99), key(1, 100), key(1, 199), key(1, 200), key(2, 150)].map(|key| cache.find(key).is_some());
        assert_eq!(found, [false, true, true, false, false]);
        assert!(cache.find(Key { leader_epoch: LeaderEpoch(1), ..key(1, 150) }).is_none());
    }

    #[test]
    fn unread_chunks_are_not_evicted_and_read_ahead_leaves_half_to_fetches() {
        let (mut cache, now) = (ChunkCache::default(), Instant::now());
        assert_eq!([0, 100, 200].map(|at| load(&mut cache, key(0, at), Purpose::ReadAhead, now)), [true, true, false]);
        assert_eq!([1, 2, 3].map(|index| load(&mut cache, key(index, 0), Purpose::Fetch, now)), [true, true, false]);
        cache.find(key(1, 0)).expect("cached").note_read(now, true);
        assert!(load(&mut cache, key(3, 0), Purpose::Fetch, now + READ_PROTECTION));
        assert!(cache.find(key(1, 0)).is_none());
        assert_eq!(cache.bytes(), 4 * SIZE);
        assert!(load(&mut cache, key(4, 0), Purpose::Fetch, now + UNREAD_PROTECTION), "abandoned chunks give way");
        cache.expire(now + UNREAD_PROTECTION + IDLE_MAX, 4 * SIZE);
        assert_eq!((cache.is_empty(), cache.bytes()), (true, 0));
    }

    #[test]
    fn a_retry_waits_for_the_backoff_and_keeps_the_error() {
        let (mut cache, now) = (ChunkCache::default(), Instant::now());
        let begin = |cache: &mut ChunkCache| {
            cache.begin_load(key(0, 0), (SIZE, Purpose::Fetch), (now, 4 * SIZE), &mut Vec::new())
        };
        assert!(begin(&mut cache));
        assert!(!begin(&mut cache));
        cache.finish_load(key(0, 0), Err(StoreError::Other("down".into())), now);
        let failed = cache.find(key(0, 0)).expect("kept");
        assert_eq!([now, now + RETRY_BACKOFF].map(|now| failed.may_retry(now)), [false, true]);
        assert!(begin(&mut cache));
        assert!(matches!(cache.find(key(0, 0)).expect("loading").content, Content::Loading(Some(_))));
    }
}
