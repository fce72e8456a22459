//! The requested moves of partitions to another log directory of this broker. They are not stored: the next start removes the copies, and
//! the partitions stay where they are.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_log::CopyProgress;
use stream_types::{PartitionIndex, Uuid};
use tokio::sync::Notify;

use super::partition::Partition;

/// All that are to move.
#[derive(Debug, Default)]
pub(crate) struct Relocations {
    requested: Mutex<BTreeMap<(Uuid, PartitionIndex), Arc<Moving>>>,
    news: Notify,
}

/// One that is to move.
#[derive(Debug)]
pub(crate) struct Moving {
    pub(crate) partition: Arc<Partition>,
    /// The log directory.
    pub(crate) to: PathBuf,
    pub(crate) progress: Arc<CopyProgress>,
    is_cancelled: AtomicBool,
}

impl Moving {
    /// Whether it is to go elsewhere by now, or to stay.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// Whether the partition is in another log directory than the requested one.
    pub(crate) fn is_needed(&self) -> bool {
        self.partition.reader().is_some_and(|reader| reader.dir().parent() != Some(&self.to))
    }
}

impl Relocations {
    /// Has a partition moved to the log directory `to`, and nowhere else. One that is there already stays.
    pub(crate) fn request(&self, partition: Arc<Partition>, to: &Path) {
        let key = (partition.topic_id, partition.id.partition);
        let mut requested = self.requested.lock();
        // A replica that has left this broker and returned is another `Partition`, which the earlier request would not move.
        if requested.get(&key).is_some_and(|moving| moving.to == to && Arc::ptr_eq(&moving.partition, &partition)) {
            return;
        }
        if let Some(before) = requested.remove(&key) {
            before.is_cancelled.store(true, Ordering::Relaxed);
        }

        // Queued even if the partition is there now: the cancelled move may be switching already, and then completes.
        let (progress, is_cancelled) = (Arc::default(), AtomicBool::new(false));
        requested.insert(key, Arc::new(Moving { partition, to: to.to_owned(), progress, is_cancelled }));
        self.news.notify_one();
    }

    /// All that are to move, or are being moved.
    pub(crate) fn all(&self) -> Vec<Arc<Moving>> {
        self.requested.lock().values().filter(|moving| moving.is_needed()).cloned().collect()
    }

    /// Waits for one to move.
    pub(crate) async fn next(&self) -> Arc<Moving> {
        loop {
            let news = self.news.notified();
            if let Some(moving) = self.requested.lock().first_entry() {
                return Arc::clone(moving.get());
            }
            news.await;
        }
    }

    /// It has moved, or cannot.
    pub(crate) fn ended(&self, moving: &Arc<Moving>) {
        let key = (moving.partition.topic_id, moving.partition.id.partition);
        let mut requested = self.requested.lock();
        if requested.get(&key).is_some_and(|other| Arc::ptr_eq(other, moving)) {
            requested.remove(&key);
        }
    }
}
