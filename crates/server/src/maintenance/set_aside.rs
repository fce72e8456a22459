//! Keeps set-aside records within their limits, and measures them for the metric.

use std::collections::HashSet;
use std::path::PathBuf;

use stream_log::disk::file::FileDisk;
use stream_log::set_aside::{self, Entry, Limits, SetAsideReason};
use stream_metadata::MetadataImage;

use crate::broker::Broker;

/// Prunes every log directory.
#[derive(Debug, Default)]
pub(super) struct SetAsidePruner {
    /// Directories whose last error is logged already.
    failing: HashSet<PathBuf>,
}

impl SetAsidePruner {
    pub(super) fn run(&mut self, broker: &Broker) {
        let (config, image, offline) = (&broker.config, broker.image(), broker.log_dirs.offline());
        let limits = Limits { bytes_max: config.set_aside_bytes_max, disk_reserve_bytes: config.disk_reserve_bytes };
        let dirs = broker.disk_space.known().map(|(dir, _, _)| dir);
        for dir in dirs.filter(|dir| offline.iter().all(|failed| failed.path != *dir)) {
            match set_aside::prune(&FileDisk, dir, limits, |entry| is_obsolete(broker, &image, entry)) {
                Ok(pruned) => {
                    self.failing.remove(dir);
                    broker.disk_space.record_set_aside(dir, pruned.kept_bytes);
                    if pruned.evicted_bytes > 0 {
                        tracing::error!(
                            "deleted the oldest {} bytes in {} to stay within hanzo.set.aside.max.bytes and hanzo.disk.reserve.bytes",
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
}

/// The topic is deleted, or the entry has only values that were deleted or are replicated again by now.
fn is_obsolete(broker: &Broker, image: &MetadataImage, entry: &Entry) -> bool {
    let Some(topic) = image.topics().by_id(entry.topic_id) else {
        // An image that is merely old must not delete anything.
        return image.deleted_topics().any(|id| id == entry.topic_id);
    };
    entry.reason == SetAsideReason::MissedTombstones
        && topic
            .partition(entry.partition)
            .is_some_and(|partition| partition.isr.len() > 1 && partition.isr.contains(&broker.node_id()))
}
