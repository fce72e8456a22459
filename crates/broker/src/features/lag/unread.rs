//! Finds the oldest record that a group has not read, without waiting for a disk.
//!
//! Results are cached by position, so a group that stands still costs nothing. A new position is read from the page cache, where
//! the group's last fetch left it. Anything else is read by a background thread, and is unknown until then.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::{FirstRecord, LogReader, ReadError};
use stream_types::{Monotonic, Offset, PartitionIndex, Uuid};

/// Positions that the background thread reads in one run.
const COLD_READS_MAX: usize = 256;
/// The cache rotates after this time or at this size; what was not used since the last rotation is dropped.
const ROTATE_AFTER: Duration = Duration::from_secs(120);
const ENTRIES_MAX: usize = 50_000;

/// Topic, partition, generation of the log, and offset.
type Key = (Uuid, PartitionIndex, u64, Offset);

#[derive(Clone, Debug)]
enum Entry {
    Record(FirstRecord),
    /// There is no record between the position and this offset.
    EmptyUntil(Offset),
}

#[derive(Debug, Default)]
struct Cache {
    recent: HashMap<Key, Entry>,
    older: HashMap<Key, Entry>,
    rotated_at: Monotonic,
}

impl Cache {
    fn get(&mut self, key: Key) -> Option<Entry> {
        if let Some(entry) = self.older.remove(&key) {
            self.insert(key, entry);
        }
        self.recent.get(&key).cloned()
    }

    fn insert(&mut self, key: Key, entry: Entry) {
        if self.recent.len() >= ENTRIES_MAX {
            self.rotate();
        }
        self.recent.insert(key, entry);
    }

    fn rotate(&mut self) {
        self.older = std::mem::take(&mut self.recent);
    }
}

/// The offsets of a partition that a group has not committed as read.
#[derive(Debug)]
pub(super) struct Unread {
    pub(super) reader: Arc<LogReader>,
    pub(super) partition: PartitionIndex,
    /// Those below the log start.
    pub(super) deleted: Range<Offset>,
    /// Those from there to the high watermark.
    pub(super) left: Range<Offset>,
}

/// The first record after each position that was requested recently.
#[derive(Debug, Default)]
pub(super) struct UnreadRecords {
    cache: Mutex<Cache>,
    is_reading: AtomicBool,
}

impl UnreadRecords {
    /// The oldest record that is left to read, if any. `None` if that is not cached and `may_read` is false.
    pub(super) fn first(&self, unread: &Unread, may_read: bool) -> Option<Result<Option<FirstRecord>, ReadError>> {
        let Unread { reader, partition, left, .. } = unread;
        let key = (reader.topic_id(), *partition, reader.generation(), left.start);
        let cached = self.cache.lock().get(key);
        let from = match cached {
            Some(Entry::Record(record)) if record.is_current(reader) => return Some(Ok(Some(record))),
            Some(Entry::EmptyUntil(offset)) => offset,
            _ => left.start,
        };
        if from >= left.end {
            return Some(Ok(None));
        }
        may_read.then(|| {
            let found = reader.first_record(from..left.end)?;
            self.cache.lock().insert(key, found.clone().map_or(Entry::EmptyUntil(left.end), Entry::Record));
            Ok(found)
        })
    }

    /// Drops the positions that groups have left.
    pub(super) fn expire(&self, now: Monotonic) {
        let mut cache = self.cache.lock();
        if now >= cache.rotated_at.plus(ROTATE_AFTER) {
            cache.rotated_at = now;
            cache.rotate();
        }
    }

    /// Reads the first of these positions from the disk in the background.
    pub(super) fn read_later(self: &Arc<Self>, mut cold: Vec<Unread>) {
        if cold.is_empty() || self.is_reading.swap(true, Ordering::AcqRel) {
            return;
        }
        cold.truncate(COLD_READS_MAX);
        let records = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            // The log caches these two results itself. Read errors are reported when a consumer fetches.
            for unread in cold {
                let _ = unread.reader.deleted_records(unread.deleted.clone());
                if let Some(Ok(Some(first))) = records.first(&unread, true) {
                    let _ = unread.reader.kept(first.offset);
                }
            }
            records.is_reading.store(false, Ordering::Release);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_keeps_a_group_that_stands_still() {
        let key = |offset| (Uuid::ZERO, PartitionIndex(0), 0, Offset(offset));
        let mut cache = Cache::default();
        for offset in 0..3 * ENTRIES_MAX as i64 {
            cache.insert(key(offset), Entry::EmptyUntil(Offset(offset)));
            assert!(offset % 1000 != 0 || cache.get(key(0)).is_some());
        }
        assert!(cache.get(key(1)).is_none());
        assert!(cache.recent.len() + cache.older.len() <= 2 * ENTRIES_MAX);
    }
}
