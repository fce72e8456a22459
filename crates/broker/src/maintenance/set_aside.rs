//! Keeps set-aside records within their limits, and measures them for the status and the metric.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use stream_log::delete::Cause;
use stream_log::set_aside::{self, CommittedRecords, Disposal, Entry, Kept, Limits, SetAsideReason};
use stream_metadata::MetadataImage;
use stream_types::Monotonic;

use crate::broker::Broker;

/// A file that the log does not hold is compared again after this time.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(10);
/// Comparisons take at most one part in so many of the time.
const COMPARISON_PART: u32 = 100;

/// Prunes every log directory.
#[derive(Debug, Default)]
pub(super) struct SetAsidePruner {
    /// Directories whose last error is logged already.
    failing: HashSet<PathBuf>,
    /// The files that were not held, and when to compare them again.
    unheld: HashMap<PathBuf, Monotonic>,
    /// Of the entries that are marked as committed.
    committed: HashMap<PathBuf, CommittedRecords>,
}

impl SetAsidePruner {
    pub(super) fn run(&mut self, broker: &Broker) {
        let (config, image, offline) = (&broker.config, broker.image(), broker.log_dirs.offline());
        let limits =
            Limits { bytes_max: config.disk.set_aside_bytes_max, disk_reserve_bytes: config.disk_floor_bytes() };
        let now = broker.clock.monotonic();
        self.unheld.retain(|_, due| *due > now);
        let dirs = broker.disk_space.known().map(|(dir, _, _)| dir);
        for dir in dirs.filter(|dir| offline.iter().all(|failed| failed.path != *dir)) {
            let disposal = |entry: &Entry| disposal(broker, &image, entry);
            let is_held = |entry: &Entry, file: &Path| self.is_held(broker, entry, file);
            match set_aside::prune(&*broker.host.disk(), dir, limits, disposal, is_held) {
                Ok(mut pruned) => {
                    self.clear_committed(broker, dir, &mut pruned.kept);
                    self.failing.remove(dir);
                    broker.disk_space.record_set_aside(dir, pruned.kept);
                    if pruned.evicted_bytes > 0 {
                        tracing::info!(
                            "deleted {} bytes in {} that this broker's logs hold again, to stay within hanzo.set.aside.max.bytes and \
                             hanzo.disk.reserve.bytes",
                            pruned.evicted_bytes,
                            dir.join(set_aside::DIR).display(),
                        );
                    }
                }
                // Too few descriptors are reported where logs are opened.
                Err(error) if error.is_no_space() => {}
                Err(error) => {
                    if self.failing.insert(dir.to_owned()) {
                        tracing::error!("cannot limit the records that are set aside: {error}");
                    }
                }
            }
        }
    }

    /// Removes the marks of the entries whose committed records are in the log again. What fails is retried in the next run.
    fn clear_committed(&mut self, broker: &Broker, log_dir: &Path, kept: &mut [Kept]) {
        let disk = broker.host.disk();
        self.committed.retain(|dir, _| !dir.starts_with(log_dir) || kept.iter().any(|kept| kept.entry.dir == *dir));
        for Kept { entry, committed_end, .. } in kept {
            let Some(end) = *committed_end else { continue };
            let known = self.committed.remove(&entry.dir);
            let Ok(records) = known.map_or_else(|| CommittedRecords::read(&*disk, entry, end), Ok) else { continue };
            let replica = broker.partitions.get(entry.topic_id, entry.partition);
            let is_in_log =
                replica.is_some_and(|replica| replica.reader().is_some_and(|log| records.are_in(&*disk, log)));
            if is_in_log && set_aside::clear_committed(&*disk, entry, end).is_ok() {
                *committed_end = None;
            } else {
                self.committed.insert(entry.dir.clone(), records);
            }
        }
    }

    /// Whether this broker's replica has committed the file's records. That a leader exists is no evidence: its log may lack them too.
    fn is_held(&mut self, broker: &Broker, entry: &Entry, file: &Path) -> bool {
        let reader =
            broker.partitions.get(entry.topic_id, entry.partition).and_then(|replica| replica.reader().cloned());
        let Some(reader) = reader.filter(|_| !self.unheld.contains_key(file)) else { return false };
        let began = broker.clock.monotonic();
        let is_held = match entry.reason {
            SetAsideReason::Committed | SetAsideReason::Diverged => reader.delivers_file(&*broker.host.disk(), file),
            _ => reader.holds_file(&*broker.host.disk(), file),
        };
        if !is_held {
            let now = broker.clock.monotonic();
            let backoff = now.since(began).saturating_mul(COMPARISON_PART).max(COMPARISON_INTERVAL);
            self.unheld.insert(file.to_owned(), now.plus(backoff));
        }
        is_held
    }
}

fn disposal(broker: &Broker, image: &MetadataImage, entry: &Entry) -> Disposal {
    let (node, topic_id) = (broker.node_id(), entry.topic_id);
    let Some(topic) = image.topics().by_id(topic_id) else {
        // An image that is merely old must not delete anything.
        let is_deleted = image.deleted_topics().any(|id| id == topic_id);
        return if is_deleted { Disposal::Obsolete(Cause::TopicDeleted { topic_id }) } else { Disposal::Keep };
    };
    let Some(partition) = topic.partition(entry.partition) else { return Disposal::Keep };
    let is_intact = broker.partitions.get(topic_id, entry.partition).is_some_and(|replica| !replica.is_damaged());
    let is_copied = is_intact && partition.isr.len() > 1 && partition.isr.contains(&node);
    match partition.leader.filter(|_| entry.reason == SetAsideReason::MissedTombstones && is_copied) {
        // The new log has all that compaction kept. The rest are values that were overwritten or deleted.
        Some(leader) => Disposal::Obsolete(Cause::Replicated { topic_id, leader }),
        None => Disposal::Evictable(Cause::Copied),
    }
}
