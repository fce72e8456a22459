//! The chunks that Fetch reads from, and the downloads in progress.
//!
//! ```text
//! cached + loading <= bytes_max          for a chunk that a Fetch needs now
//! cached + loading <= bytes_max / 2      for read-ahead
//! ```
//! Chunks that their reader has passed are evicted first. Any other yields only to a Fetch that has no other room, or,
//! once it seems abandoned, to the read-ahead of a fast reader. A short protection lets too many readers take turns.
//!
//! The cache is used without a manifest or an index: a chunk is found by offset. The records at an offset change only with a new
//! leader epoch, which is part of the key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_store_logic::tier::PartitionKey;
use stream_types::{LeaderEpoch, Offset};
use tokio::time::Instant;

use super::chunk::Chunk;
use super::speed::Speed;
use crate::StoreError;

/// Concurrent downloads. Read-ahead gets half.
const LOADS_MAX: usize = 32;
/// An entry counts with at least this size, which bounds their number.
const ENTRY_BYTES_MIN: usize = 32 * 1024;
/// How long a chunk is protected after its download or a partial read.
const UNREAD_PROTECTION: Duration = Duration::from_secs(2);
/// And after it was read to its end: a Fetch may read again before it responds.
const READ_PROTECTION: Duration = Duration::from_millis(50);
/// A chunk that was not used for so long yields to the read-ahead of a reader with [`FAST_BYTES`].
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
const FAST_BYTES: usize = 2 * 1024 * 1024;
/// How long a chunk stays after its reader has passed it, for other readers.
const PASSED_IDLE_MAX: Duration = Duration::from_secs(30);
/// And before that. A slow reader of many partitions returns to each only rarely.
const IDLE_MAX: Duration = Duration::from_secs(300);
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

/// A download that is wanted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) key: Key,
    /// A segment may end earlier.
    pub(super) size: usize,
    pub(super) purpose: Purpose,
    pub(super) speed: Speed,
}

/// How far the reader of a chunk has come, in the order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Progress {
    /// A later read began behind it.
    Passed,
    /// A read has reached its end, but the reader may have used only a part.
    Returned,
    Unread,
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
    end: Option<Offset>,
    bytes: usize,
    progress: Progress,
    /// The bytes before the furthest offset at which a read has begun.
    passed_bytes: usize,
    speed: Speed,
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
        self.progress = if to_end { Progress::Returned } else { Progress::Unread };
        self.protected_until = now + if to_end { READ_PROTECTION } else { UNREAD_PROTECTION };
    }

    pub(super) fn may_retry(&self, now: Instant) -> bool {
        matches!(self.content, Content::Failed(_)) && now >= self.protected_until
    }

    /// Notes that a read begins at `offset`, and returns how many bytes that passes for the first time.
    fn pass(&mut self, offset: Offset) -> usize {
        let passed = self.bytes_below(offset).saturating_sub(self.passed_bytes);
        self.passed_bytes += passed;
        passed
    }

    fn bytes_below(&self, offset: Offset) -> usize {
        if let Content::Loaded(chunk) = &self.content { chunk.bytes_below(offset) } else { 0 }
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

    /// Notes that a read begins at `key`. Returns the speed of its reader, and whether that has advanced.
    pub(super) fn advance_to(&mut self, key: Key, now: Instant) -> (Speed, bool) {
        let neighbours = [Key { offset: key.offset.plus(-1), ..key }, key];
        let known = neighbours.into_iter().filter_map(|key| Some(self.find(key)?.speed));
        let mut speed = known.max_by_key(|speed| speed.at).unwrap_or(Speed::zero(now));

        let mut passed = 0;
        let mut reached = key.offset;
        for (first, entry) in self.entries.range_mut(Key { offset: Offset(i64::MIN), ..key }..key).rev() {
            match entry.end {
                Some(end) if end > key.offset => {}
                // An unread one may be that of another reader, which follows this one.
                Some(end) if end >= reached && entry.progress == Progress::Returned => {
                    entry.progress = Progress::Passed
                }
                _ => break,
            }
            passed += entry.pass(key.offset);
            reached = first.offset;
        }

        speed.advance(passed, now);
        for key in neighbours {
            if let Some(entry) = self.find(key) {
                entry.speed = speed;
            }
        }
        (speed, passed > 0)
    }

    /// Hands `speed` on to the consecutive chunks from `key` on, and keeps them from seeming abandoned. Returns where
    /// they end and their size; `None` if that is not known yet, or if `unread_max` of them are unread.
    pub(super) fn keep_ahead(
        &mut self,
        mut key: Key,
        unread_max: usize,
        speed: Speed,
        now: Instant,
    ) -> Option<(Offset, usize)> {
        let mut bytes = 0;
        let mut unread = 0;
        while unread < unread_max {
            let Some(entry) = self.find(key) else { return Some((key.offset, bytes)) };
            entry.speed = speed;
            entry.used = now;
            unread += usize::from(entry.progress != Progress::Returned);
            bytes += entry.bytes.saturating_sub(entry.bytes_below(key.offset));
            key.offset = entry.end.filter(|end| *end > key.offset)?;
        }
        None
    }

    /// Where the next entry after `key` begins.
    pub(super) fn next_start(&self, key: Key) -> Option<Offset> {
        let later = Key { offset: key.offset.plus(1), ..key }..=Key { offset: Offset(i64::MAX), ..key };
        self.entries.range(later).next().map(|(next, _)| next.offset)
    }

    /// The number of partitions that have a reader.
    pub(super) fn partitions_in_use(&self) -> usize {
        let in_use = self.entries.iter().filter(|(_, entry)| entry.progress == Progress::Unread);
        let mut partitions: Vec<PartitionKey> = in_use.map(|(key, _)| key.partition).collect();
        partitions.dedup();
        partitions.len()
    }

    /// Reserves room for a download, or returns false. The caller drops `evicted` outside its lock.
    pub(super) fn begin_load(&mut self, load: Load, now: Instant, bytes_max: usize, evicted: &mut Vec<Entry>) -> bool {
        let Load { key, size, purpose, speed } = load;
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
        let is_spare = |entry: &Entry| {
            entry.progress == Progress::Passed || (speed.bytes >= FAST_BYTES && now >= entry.used + ABANDONED_AFTER)
        };
        self.evict(now, (bytes_max / 2).saturating_sub(bytes), is_spare, evicted);
        if purpose == Purpose::Fetch {
            self.evict(now, bytes_max.saturating_sub(bytes), |_| true, evicted);
        }
        let is_alone = purpose == Purpose::Fetch && self.bytes == 0;
        if self.bytes + bytes > bytes_max / part && !is_alone {
            self.full_until = (purpose == Purpose::Fetch).then(|| now + FULL_BACKOFF);
            return false;
        }

        self.remove(&key);
        let entry = Entry {
            content: Content::Loading(previous),
            end: None,
            bytes,
            progress: Progress::Unread,
            passed_bytes: 0,
            speed,
            used: now,
            protected_until: now,
        };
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
        // A reader that waits for the store is not slow.
        entry.speed.at = now;
    }

    pub(super) fn expire(&mut self, now: Instant, bytes_max: usize) -> Vec<Entry> {
        let is_idle = |entry: &Entry| {
            let is_awaited = entry.progress != Progress::Passed && matches!(entry.content, Content::Loaded(_));
            entry.is_evictable(now) && now >= entry.used + if is_awaited { IDLE_MAX } else { PASSED_IDLE_MAX }
        };
        let idle: Vec<Key> = self.entries.iter().filter(|(_, entry)| is_idle(entry)).map(|(key, _)| *key).collect();
        let mut evicted = idle.iter().filter_map(|key| self.remove(key)).collect();
        self.evict(now, bytes_max, |_| true, &mut evicted);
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

    /// Evicts down to `bytes_max` as far as it can, by their progress, and then the least recently used.
    fn evict(&mut self, now: Instant, bytes_max: usize, may_evict: impl Fn(&Entry) -> bool, evicted: &mut Vec<Entry>) {
        if self.bytes <= bytes_max {
            return;
        }
        let evictable = self.entries.iter().filter(|(_, entry)| entry.is_evictable(now) && may_evict(entry));
        let mut keys: Vec<_> = evictable.map(|(key, entry)| (entry.progress, entry.used, *key)).collect();
        keys.sort_unstable();
        for (.., key) in keys {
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
        load_at(0, cache, key, purpose, now)
    }

    fn load_at(speed: usize, cache: &mut ChunkCache, key: Key, purpose: Purpose, now: Instant) -> bool {
        let load = Load { key, size: SIZE, purpose, speed: Speed { bytes: speed, at: now } };
        let is_admitted = cache.begin_load(load, now, 4 * SIZE, &mut Vec::new());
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
    fn read_ahead_evicts_only_what_is_passed_or_abandoned() {
        let mut cache = ChunkCache::default();
        let began = Instant::now();
        for offset in [0, 100] {
            assert!(load(&mut cache, key(0, offset), Purpose::Fetch, began));
        }
        cache.find(key(0, 0)).expect("cached").note_read(began, true);

        let soon = began + ABANDONED_AFTER / 2;
        assert!(!load_at(FAST_BYTES, &mut cache, key(1, 0), Purpose::ReadAhead, soon));
        cache.advance_to(key(0, 100), soon);
        assert!(load(&mut cache, key(1, 0), Purpose::ReadAhead, soon));
        assert!(cache.find(key(0, 100)).is_some());

        let late = began + ABANDONED_AFTER;
        assert!(!load(&mut cache, key(2, 0), Purpose::ReadAhead, late), "slow readers would evict each other");
        assert!(load_at(FAST_BYTES, &mut cache, key(2, 0), Purpose::ReadAhead, late));
        assert!(cache.find(key(0, 100)).is_none());
    }

    #[test]
    fn a_retry_waits_for_the_backoff_and_keeps_the_error() {
        let (mut cache, now) = (ChunkCache::default(), Instant::now());
        let begin = |cache: &mut ChunkCache| {
            let load = Load { key: key(0, 0), size: SIZE, purpose: Purpose::Fetch, speed: Speed::zero(now) };
            cache.begin_load(load, now, 4 * SIZE, &mut Vec::new())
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
