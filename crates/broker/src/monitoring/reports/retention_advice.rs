//! Retention settings that do not protect the disk, and the command that makes a topic fit.

use stream_admin::figure::{duration, size};
use stream_admin::problems::Note;
use stream_log::{LogConfig, LogReader};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ProblemKind;

use super::Reporter;
use crate::monitoring::disk_usage::{TopicUsage, local_limits};

/// The smallest `segment.bytes`, and the unit of advised sizes.
const MEBIBYTE: u64 = 1024 * 1024;
/// More local retention is not advised for a tiered topic.
const TIERED_BYTES_MAX: u64 = 256 * MEBIBYTE;
/// A shorter `segment.ms` is not advised.
const SEGMENT_MILLIS_MIN: i64 = 60_000;
/// Only the largest topics are checked, because each can cost a read.
const CHECKED_TOPICS_MAX: usize = 256;
/// A large segment goes only once newer ones hold the limit, and a full disk takes no newer ones.
const FULL_DISK_CAVEAT: &str = " (this may free nothing while the disk is full: see docs/storage.md#disk-full first)";

/// The size limit of one partition on the disk, if it has one.
pub(super) fn disk_limit(config: &LogConfig) -> Option<u64> {
    let limits = local_limits(config);
    if limits.bytes == config.retention_bytes && limits.ms != config.retention_ms {
        // The size is meant for the object store, and local.retention.ms limits the disk.
        return None;
    }
    limits.bytes
}

impl Reporter<'_> {
    pub(super) fn sees_config_of(self, topic: &str) -> bool {
        self.sees(ResourceType::Topic, topic)
            && self.broker.would_let(self.session, Operation::DescribeConfigs, ResourceType::Topic, topic)
    }

    /// May read from the disks.
    pub(super) fn retention_notes(self, usages: &[TopicUsage]) -> Vec<Note> {
        let mut notes = Vec::new();
        for usage in usages.iter().take(CHECKED_TOPICS_MAX).filter(|usage| self.sees_config_of(&usage.topic)) {
            let config = usage.log_config(self.broker);
            let dir = &self.broker.config.log_dirs[usage.dir];
            let is_full = self.broker.disk_space.known().any(|(path, _, is_full)| is_full && path == dir.as_path());
            let caveat = if is_full { FULL_DISK_CAVEAT } else { "" };
            let note = |kind: ProblemKind, message: String| Note {
                kind: kind.to_string(),
                topic: usage.topic.clone(),
                message: message + caveat,
                ..Note::default()
            };

            if let Some(message) = self.limit_beyond_disk(usage, &config) {
                notes.push(note(ProblemKind::RetentionExceedsDisk, message));
            }
            if let Some(message) = self.unrolled_segment(usage, &config) {
                notes.push(note(ProblemKind::SegmentsDoNotRoll, message));
            }
        }
        notes
    }

    /// What makes a topic fit into `available` bytes. A remedy that loses nothing is preferred.
    pub(super) fn remedy(self, usage: &TopicUsage, is_within_limit: bool, available: u64) -> String {
        let config = usage.log_config(self.broker);
        let limit = local_limits(&config).bytes;
        if config.compact || !config.delete {
            return "enlarge the volume, or see what else is large: hanzo-stream cluster log-dirs --partitions"
                .to_owned();
        }
        if limit.is_some() && !is_within_limit {
            return "it is above its size limit, as when deletion waits for the object store or a retention group; fix that, or \
                    enlarge the volume; its partitions: hanzo-stream cluster log-dirs --partitions"
                .to_owned();
        }

        let image = self.broker.image();
        let may_tier = self.broker.static_config.has_tiered_storage();
        let (action, key, bytes_max) = if config.local_retention.is_some() {
            ("keep less of it on the disk, which loses nothing", "local.retention.bytes", TIERED_BYTES_MAX)
        } else if may_tier && !image.is_tiered(&usage.topic) {
            let keys = "remote.storage.enable=true --set local.retention.bytes";
            ("move its older records to the object store", keys, TIERED_BYTES_MAX)
        } else {
            ("enlarge the volume, or let retention delete its oldest records", "retention.bytes", u64::MAX)
        };

        // Half, because a partition keeps one segment more, and what arrives between two checks.
        let share = (available / 2 / usage.logs.len() as u64 / MEBIBYTE).max(1) * MEBIBYTE;
        let bytes = share.min(bytes_max).min(limit.unwrap_or(u64::MAX));
        let segment_bytes = (bytes / 2).max(MEBIBYTE).min(config.segment_bytes_max);
        format!("{action}: {}", alter(usage, &format!("{key}={bytes} --set segment.bytes={segment_bytes}")))
    }

    fn limit_beyond_disk(self, usage: &TopicUsage, config: &LogConfig) -> Option<String> {
        let limit = disk_limit(config)?;
        let is_local = Some(limit) != config.retention_bytes;

        let dir = &self.broker.config.log_dirs[usage.dir];
        let (_, space, _) = self.broker.disk_space.known().find(|(path, ..)| *path == dir.as_path())?;
        let floor = self.broker.config.disk_floor_bytes();
        let capacity = space.total_bytes.saturating_sub(floor);
        let allowed = limit.saturating_mul(usage.logs.len() as u64);
        if capacity == 0 || allowed <= capacity {
            return None;
        }

        Some(format!(
            "the {}retention.bytes of topic {} applies to each partition: {} times {} is {}, but log directory {} of broker {} holds {}; {}",
            if is_local { "local." } else { "" },
            usage.topic,
            usage.logs.len(),
            size(limit),
            size(allowed),
            dir.display(),
            self.broker.node_id(),
            size(capacity),
            self.remedy(usage, true, usage.bytes.saturating_add(space.free_bytes.saturating_sub(floor)))
        ))
    }

    /// Retention deletes whole segments. This reports a partition whose only segment has twice what retention is to keep.
    fn unrolled_segment(self, usage: &TopicUsage, config: &LogConfig) -> Option<String> {
        let limits = local_limits(config);
        let log = usage.logs.iter().filter(|log| log.size().segment_count == 1).max_by_key(|log| log.size().bytes)?;
        let bytes = log.size().bytes;
        let message = |kept: String, held: String, setting: String| {
            format!(
                "retention of topic {} frees nothing, because its segments do not roll: it is to keep {kept} on the disk, but an \
                 active segment holds {held}; roll sooner: {}",
                usage.topic,
                alter(usage, &setting)
            )
        };

        if let Some(limit) = limits.bytes
            && bytes.min(config.segment_bytes_max) / 2 > limit.max(MEBIBYTE)
        {
            return Some(message(size(limit), size(bytes), format!("segment.bytes={}", limit.max(MEBIBYTE))));
        }

        let retention_ms = limits.ms?;
        let segment_ms = retention_ms.max(SEGMENT_MILLIS_MIN);
        if config.segment_ms / 2 <= segment_ms {
            return None;
        }
        let (oldest_ms, newest_ms) = self.ages_ms(log)?;
        // Once its newest record has expired too, the next check deletes the segment.
        if oldest_ms / 2 <= retention_ms || newest_ms > retention_ms {
            return None;
        }
        let time = |millis: i64| duration(millis as f64 / 1e3);
        Some(message(time(retention_ms), time(oldest_ms), format!("segment.ms={segment_ms}")))
    }

    /// The ages of the oldest and the newest record in the first local segment.
    fn ages_ms(self, log: &LogReader) -> Option<(i64, i64)> {
        let watch = &self.broker.disk_watch;
        if watch.dirs().any(|(_, is_hung)| is_hung) || watch.slow_dirs().next().is_some() {
            return None;
        }

        let start = log.local_start().max(log.log_start());
        let end = log.high_watermark();
        if start >= end {
            return None;
        }
        let oldest = log.first_record(start..end).ok()??;
        let newest = log.kept(oldest.offset).ok()?.timestamp?;
        let now = self.broker.clock.wall().0;
        Some((now.saturating_sub(oldest.timestamp?), now.saturating_sub(newest)))
    }
}

fn alter(usage: &TopicUsage, settings: &str) -> String {
    // As one word: a name can begin as an option does.
    format!("hanzo-stream configs alter --topic={} --set {settings}", usage.topic)
}
