//! What follows a committed offset in a local log: how much it is, how old, and how long retention keeps it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_disk::file::without_waiting;
use stream_log::{Kept, ReadError};
use stream_metadata::{MetadataImage, config_def};
use stream_types::lag::GroupOffsets;
use stream_types::limits::OPEN_TRANSACTION_REPORT_MILLIS;
use stream_types::{Monotonic, Offset, PartitionIndex, Uuid, WallMillis};

use super::Lag;
use super::tiered::{self, Oldest};
use super::unread::Unread;
use crate::context::Context;

/// How long one measurement reads from the page cache. The smallest lags of a page, and further pages, then wait for a later one.
const READING_MAX: Duration = Duration::from_secs(1);

/// A committed offset. Sent between nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
}

/// What a replica has after a [`Position`]. Sent between nodes.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Backlog {
    /// Whether the replica leads, with a high watermark that is at least that of earlier leaders (KIP-207).
    pub(crate) is_leader: bool,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    /// Offsets that are left to read, with or without a record.
    pub(crate) lag: u64,
    /// Records that were deleted unread; `None` if unknown.
    pub(crate) lost: Option<u64>,
    /// Those of them that a consumer has asked for since.
    #[serde(default)]
    pub(crate) missed: u64,
    /// Age of the oldest unread record, 0 without one; `None` if unknown.
    pub(crate) age_seconds: Option<f64>,
    /// Time until `retention.ms` may delete that record; `None` without such a limit or record.
    pub(crate) margin_seconds: Option<f64>,
    /// Bytes that may be appended until `retention.bytes` deletes it; `None` likewise.
    pub(crate) margin_bytes: Option<i64>,
    /// The size of the segments from that record on, if the topic's retention waits for groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unread_bytes: Option<u64>,
    /// The transaction at which `read_committed` consumers will stop, if it has been open for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) open_transaction: Option<OpenTransaction>,
    /// The oldest unread record, if there is one and it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_unread: Option<FirstUnread>,
}

/// Where the oldest unread record is. Sent between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FirstUnread {
    pub(crate) offset: Offset,
    /// Whether it is below the last stable offset, so that no open transaction holds it back.
    pub(crate) is_stable: bool,
    /// How long it has been in the replica's log, at most; `None` if it came before the log was opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) since_arrival_ms: Option<i64>,
}

impl FirstUnread {
    fn at(unread: &Unread, offset: Offset, now: WallMillis) -> FirstUnread {
        let since_arrival_ms = unread.reader.arrived_not_before(offset).map(|arrived| now.0.saturating_sub(arrived.0));
        FirstUnread { offset, is_stable: offset < unread.reader.last_stable_offset(), since_arrival_ms }
    }
}

/// The oldest open transaction of a partition. Sent between nodes.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct OpenTransaction {
    pub(crate) producer_id: i64,
    pub(crate) start_offset: Offset,
    pub(crate) age_seconds: f64,
}

impl Backlog {
    /// A group that has read everything can have a lag of transaction markers. Such a backlog has no first record, no
    /// age and no margin.
    pub(crate) fn has_unread_records(self) -> bool {
        self.lag > 0 && (self.first_unread.is_some() || self.age_seconds != Some(0.0) || self.margin_seconds.is_some())
    }

    /// How long the oldest unread record has waited for the group. A record can be old when it arrives.
    pub(crate) fn waited_seconds(self) -> Option<f64> {
        let since_arrival = self.first_unread.and_then(|first| first.since_arrival_ms).map(|ms| ms.max(0) as f64 / 1e3);
        self.age_seconds.map(|age| since_arrival.map_or(age, |since_arrival| age.min(since_arrival)))
    }

    /// Time until retention deletes the oldest unread record, if the partition keeps growing by this many bytes per second.
    pub(crate) fn kept_seconds(self, rate: f64) -> Option<f64> {
        let until_full = self.margin_bytes.filter(|_| rate > 0.0).map(|bytes| bytes as f64 / rate);
        self.margin_seconds.into_iter().chain(until_full).reduce(f64::min)
    }

    /// Without margins if retention waits for this group, and its limit is far.
    pub(super) fn under_hold(self, image: &MetadataImage, topic: &str, group: &str) -> Backlog {
        let is_protected = |bytes| image.hold_settings(topic).is_some_and(|hold| hold.protects(group, bytes));
        if self.unread_bytes.is_some_and(is_protected) {
            Backlog { margin_seconds: None, margin_bytes: None, ..self }
        } else {
            self
        }
    }

    /// Of two partitions together. A sum or maximum is unknown if a part is.
    pub(crate) fn combine(self, other: Backlog) -> Backlog {
        Backlog {
            lag: self.lag.saturating_add(other.lag),
            lost: self.lost.zip(other.lost).map(|(one, other)| one.saturating_add(other)),
            age_seconds: self.age_seconds.zip(other.age_seconds).map(|(one, other)| one.max(other)),
            margin_seconds: self.margin_seconds.into_iter().chain(other.margin_seconds).reduce(f64::min),
            margin_bytes: self.margin_bytes.into_iter().chain(other.margin_bytes).min(),
            ..self
        }
    }
}

/// The backlog at each position; `None` where this broker has no online replica. Waits for no disk, and only briefly for the
/// object store.
pub(super) fn measure(lag: &Lag, positions: &[Position], started: Monotonic) -> Vec<Option<Backlog>> {
    let context = &*lag.context;
    let (image, now) = (context.image(), context.clock.now());
    lag.unread.expire(now.monotonic);
    let held = positions.iter().enumerate().filter_map(|(index, position)| Some((index, offsets(context, position)?)));
    let mut held: Vec<(usize, (Backlog, Unread))> = held.collect();
    held.sort_by_key(|(_, (backlog, _))| Reverse(backlog.lag));
    let (mut backlogs, mut cold, mut retentions) = (vec![None; positions.len()], Vec::new(), HashMap::new());
    let oldest = tiered::oldest(
        lag,
        &image,
        now.monotonic.since(started),
        held.iter_mut().map(|(_, (_, unread))| unread).collect(),
    );
    let age = |timestamp: Option<i64>| timestamp.map(|written| seconds_between(written, now.wall.0).max(0.0));
    for ((index, (mut backlog, unread)), oldest) in held.into_iter().zip(oldest) {
        let retention = retentions.entry(unread.reader.topic_id());
        let retention = *retention.or_insert_with_key(|topic_id| Retention::of(context, &image, *topic_id));
        let may_read = context.clock.monotonic().since(started) < READING_MAX;
        if let Oldest::Remote { offset, timestamp, kept } = oldest {
            backlog.first_unread = Some(FirstUnread::at(&unread, offset, now.wall));
            backlog.age_seconds = age(timestamp);
            retention.set_margins(&mut backlog, kept, now.wall);
            backlog.unread_bytes = retention.is_held.then_some(kept.bytes_after);
        }
        let read = without_waiting(|| {
            if may_read || unread.deleted.is_empty() {
                let lost = unread.reader.deleted_records(unread.deleted.clone())?;
                if lost > 0 {
                    for missed in lag.missed.after(&positions[index]) {
                        backlog.missed +=
                            unread.reader.deleted_records(missed.start..missed.end.min(unread.deleted.end))?;
                    }
                }
                backlog.lost = Some(lost);
            }
            if !matches!(oldest, Oldest::Local) {
                return Ok(());
            }
            match lag.unread.first(&unread, may_read).transpose()? {
                Some(Some(first)) => {
                    backlog.first_unread = Some(FirstUnread::at(&unread, first.offset, now.wall));
                    backlog.age_seconds = age(first.timestamp);
                    retention.set_margins(&mut backlog, unread.reader.kept(first.offset)?, now.wall);
                    backlog.unread_bytes = retention.is_held.then(|| unread.reader.bytes_from(first.offset));
                }
                Some(None) => {
                    backlog.age_seconds = Some(0.0);
                    // The offsets of repeats hold no record, so most clients never commit past the last of them.
                    if unread.reader.dedup_stats().is_some() {
                        backlog.lag = 0;
                    }
                }
                None => {}
            }
            Ok::<(), ReadError>(())
        });
        if read.is_err_and(|error| error.would_wait()) {
            cold.push(unread);
        }
        backlogs[index] = Some(backlog);
    }
    lag.unread.read_later(cold);
    backlogs
}

/// The part of a backlog that is in memory, and where to read the rest.
fn offsets(context: &Context, position: &Position) -> Option<(Backlog, Unread)> {
    let partition = context.partitions.get(position.topic_id, position.partition)?;
    let reader = Arc::clone(partition.online_reader().ok()?);
    let is_leader = partition.is_settled();
    let (log_start, high_watermark) = (reader.log_start(), reader.high_watermark());
    let offsets =
        GroupOffsets { committed: position.offset.get(), log_start: log_start.get(), end: high_watermark.get() };
    let [left, deleted] = [offsets.left(), offsets.deleted()].map(|range| Offset(range.start)..Offset(range.end));
    let lag = offsets.lag();
    let now = context.clock.wall().0;
    let open_transaction = reader
        .oldest_open_transaction()
        .filter(|open| left.start <= open.first_offset.max(log_start))
        .filter(|open| now.saturating_sub(open.started.0) >= OPEN_TRANSACTION_REPORT_MILLIS)
        .map(|open| OpenTransaction {
            producer_id: open.producer_id.0,
            start_offset: open.first_offset,
            age_seconds: seconds_between(open.started.0, now),
        });
    let backlog = Backlog { is_leader, log_start, high_watermark, lag, open_transaction, ..Backlog::default() };
    Some((backlog, Unread { reader, partition: position.partition, deleted, left }))
}

/// What retention keeps of a topic; `None` for all.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) millis: Option<i64>,
    pub(crate) bytes: Option<i64>,
    /// Whether it waits for groups.
    is_held: bool,
}

impl Retention {
    pub(crate) fn of(context: &Context, image: &MetadataImage, topic_id: Uuid) -> Retention {
        let Some(topic) = image.topics().by_id(topic_id) else { return Retention::default() };
        let config = config_def::effective_topic_config(image, &context.static_config, &topic.name);
        let limit = |value: i64| (config.cleanup_policy.delete && value >= 0).then_some(value);
        let is_held = image.hold_settings(&topic.name).is_some();
        Retention { millis: limit(config.retention_ms), bytes: limit(config.retention_bytes), is_held }
    }

    fn set_margins(self, backlog: &mut Backlog, kept: Kept, now: WallMillis) {
        let since = kept.timestamp.and(kept.timestamp.max(kept.grace_timestamp));
        let due = self.millis.zip(since).map(|(millis, timestamp)| timestamp.saturating_add(millis));
        backlog.margin_seconds = due.map(|due| seconds_between(now.0, due));
        backlog.margin_bytes = self.bytes.map(|bytes| bytes.saturating_sub_unsigned(kept.bytes_after));
    }
}

fn seconds_between(from_ms: i64, to_ms: i64) -> f64 {
    to_ms.saturating_sub(from_ms) as f64 / 1e3
}
