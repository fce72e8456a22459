//! Keeps set-aside records within their limits, and measures them for the metric.

use std::collections::HashSet;
use std::path::PathBuf;

use stream_log::delete::Cause;
use stream_log::set_aside::{self, Disposal, Entry, Limits, SetAsideReason};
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
            match set_aside::prune(&*broker.host.disk(), dir, limits, |entry| disposal(broker, &image, entry)) {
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

fn disposal(broker: &Broker, image: &MetadataImage, entry: &Entry) -> Disposal {
    let (node, topic_id) = (broker.node_id(), entry.topic_id);
    let Some(topic) = image.topics().by_id(topic_id) else {
        // An image that is merely old must not delete anything.
        let is_deleted = image.deleted_topics().any(|id| id == topic_id);
        return if is_deleted { Disposal::Obsolete(Cause::TopicDeleted { topic_id }) } else { Disposal::Keep };
    };
    let Some(partition) = topic.partition(entry.partition) else { return Disposal::Keep };
    // After an election by log comparison the leader may lack what the replica had that the log was to be copied from.
    let has_lost_records = entry.reason == SetAsideReason::Damaged && partition.recovery.loss.is_some();
    match partition.leader.filter(|_| !entry.reason.may_be_last_copy() && !has_lost_records) {
        None => Disposal::Keep,
        Some(leader)
            if entry.reason == SetAsideReason::MissedTombstones
                && partition.isr.len() > 1
                && partition.isr.contains(&node) =>
        {
            Disposal::Obsolete(Cause::Replicated { topic_id, leader })
        }
        Some(leader) => Disposal::Evictable(Cause::Replicated { topic_id, leader }),
    }
}
