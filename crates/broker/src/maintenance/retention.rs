//! Old segments go: by age, by size, and below what DeleteRecords has left. Those that are not archived yet stay, and so do
//! those that a group in `hanzo.retention.groups` has not read. An uploaded segment stays until the store has confirmed its objects.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{Expiry, Log, LogError, Removal, RetainedSegment, RetentionHold};
use stream_metadata::MetadataImage;
use stream_replication::ClockCheck;
use stream_store::scrub::Scrub;
use stream_store_logic::tier;
use stream_types::{Now, Offset, WallMillis};

use super::rounds::{on_each_log, on_log};
use crate::broker::Broker;
use crate::features::retention_groups::{PartitionKey, key_of};
use crate::storage::partitions::Partition;

/// What differs by more than this between the two clocks is a jump of the wall clock.
const CLOCK_JUMP: Duration = Duration::from_secs(60);

/// What a check has found.
enum Planned {
    Delete(Expiry),
    /// Nothing goes; with the reason if something is overdue.
    Keep(Option<RetentionHold>),
}

/// Whether the wall clock has jumped between the two moments.
pub(super) fn has_jumped(last: Now, now: Now) -> bool {
    let wall = i128::from(now.wall.0) - i128::from(last.wall.0);
    let monotonic = now.monotonic.since(last.monotonic).as_millis() as i128;
    (wall - monotonic).unsigned_abs() > CLOCK_JUMP.as_millis()
}

/// Rolls aged segments and removes what need not be kept; whether a local log begins later than before. Waits for the logs' own
/// threads and for the disk.
pub(crate) fn expire(broker: &Broker, partitions: &[Arc<Partition>]) -> bool {
    let (clock, image) = (broker.clock, broker.image());
    announce(broker, partitions);
    let mut moved = false;
    let work = move |partition: &Arc<Partition>, log: &mut Log| plan(log, clock.now(), limit(&image, partition, log));
    on_each_log(partitions, work, |partition, planned| {
        let overdue = planned.and_then(|planned| match planned {
            Planned::Delete(expiry) => {
                delete(broker, partition, &expiry).map(|has_moved| moved |= has_moved).map(|()| None)
            }
            Planned::Keep(hold) => Ok(hold.and_then(|hold| explain(partition, hold))),
        });
        let overdue = overdue.unwrap_or_else(|error| report(partition, &error));
        *partition.overdue_retention.lock() = overdue.map(String::into_boxed_str);
    });
    moved
}

/// The local segments as this `retention.ms` would see them; `None` if the log cannot be read. Waits for the log's own thread.
pub(crate) fn retained_segments(
    partition: &Arc<Partition>,
    retention_ms: Option<i64>,
    now: WallMillis,
) -> Option<Vec<RetainedSegment>> {
    on_log(partition, move |log| log.retained_segments(retention_ms, now).ok())?
}

/// The first offset that stays for named groups, in the partitions where that is known.
fn check_holds(broker: &Broker, partitions: &[Arc<Partition>]) -> HashMap<PartitionKey, Offset> {
    let held: Vec<_> = partitions.iter().filter(|it| broker.retention_groups.needs_check(it)).cloned().collect();
    let (image, now) = (broker.image(), (broker.clock_check() == ClockCheck::Agrees).then(|| broker.clock.wall()));
    let work =
        move |partition: &Arc<Partition>, log: &mut Log| log.expired_segments(now, limit(&image, partition, log));
    let mut expired = Vec::new();
    on_each_log(&held, work, |partition, segments| {
        let segments = segments.inspect_err(|error| drop(report(partition, error)));
        expired.push((Arc::clone(partition), segments.unwrap_or_default()));
    });
    broker.retention_groups.check_local(expired)
}

/// Writes a checkpoint that says which segments go next. A segment that is missing without that is damage.
fn announce(broker: &Broker, partitions: &[Arc<Partition>]) {
    let holds = Arc::new(check_holds(broker, partitions));
    let (clock, image, check) = (broker.clock, broker.image(), broker.clock_check());
    let scrub = broker.store.scrub.clone();
    let work = move |partition: &Arc<Partition>, log: &mut Log| {
        partition.request_recovery();
        log.set_retention_role(partition.retention_role(partition.is_damaged(), check));
        // Without space for a new segment, old ones can go all the same.
        log.roll_if_due(clock.wall()).or_else(|error| if error.is_no_space() { Ok(false) } else { Err(error) })?;
        let mut limit = limit(&image, partition, log);
        if image.hold_settings(&partition.id.topic).is_some() {
            limit = limit.min(log.limit_under_hold(holds.get(&key_of(partition)).copied().unwrap_or(Offset::ZERO)));
        }
        let now = clock.now();
        let limit = limit_by_store(&scrub, partition, log, now, limit)?;
        log.announce_expiry(now, limit)
    };
    let mut is_due = false;
    on_each_log(partitions, work, |partition, announced| {
        is_due |= announced.unwrap_or_else(|error| {
            report(partition, &error);
            false
        });
    });
    if is_due {
        // A failure takes the directory offline. On a full disk the checkpoint that would miss the segments is removed.
        let _ = broker.log_dirs.write_checkpoints(&broker.partitions);
    }
}

/// No segment goes that reaches above this offset.
fn limit(image: &MetadataImage, partition: &Partition, log: &Log) -> Offset {
    let reader = log.reader();
    let archived = image.archive_limit(&partition.id.topic, partition.id.partition);
    archived.map_or(reader.high_watermark(), |limit| limit.max(reader.log_start()).min(reader.high_watermark()))
}

/// Lowers `limit` to the segments whose objects were found in the store just now. The others go in a later check.
fn limit_by_store(
    scrub: &Scrub,
    partition: &Partition,
    log: &Log,
    now: Now,
    limit: Offset,
) -> Result<Offset, LogError> {
    if !log.is_tiered() {
        return Ok(limit);
    }
    let reader = log.reader();
    let end = log.plan_expiry(now, limit)?.map_or(Offset::ZERO, |expiry| expiry.end);
    // Every replica asks, because none knows whether its copy is the last. Segments below the log start need no object.
    let key = tier::PartitionKey { topic_id: partition.topic_id, partition: partition.id.partition };
    Ok(scrub.confirmed_end(key, reader.local_start()..end).min(limit))
}

/// The reason for a note, unless the failure is reported elsewhere.
fn report(partition: &Partition, error: &LogError) -> Option<String> {
    match error {
        LogError::Offline { .. } => None,
        LogError::Disk(error) if error.is_damage() => {
            partition.found_damaged(&error.to_string());
            None
        }
        _ => {
            tracing::error!(partition = %partition.id, "retention failed: {error}");
            Some(format!("retention failed: {error}"))
        }
    }
}

/// What to tell the operator. A follower waits for its leader, which reports its own reason.
fn explain(partition: &Partition, hold: RetentionHold) -> Option<String> {
    if let (RetentionHold::Timestamp { end, .. }, Some(reader)) = (hold, partition.reader()) {
        // If the time index is wrong, the next check deletes the segment.
        reader.verify_timestamps(end);
    }
    partition.is_leading().then(|| match hold {
        RetentionHold::AboveLimit => "its oldest segment is not archived or not committed yet".to_owned(),
        RetentionHold::NotUploaded => "its oldest segment is not in tiered storage yet".to_owned(),
        RetentionHold::Timestamp { timestamp, end } => format!(
            "a record before offset {end} has the timestamp {}; fix that producer's clock, and set retention.bytes or delete the \
             records if the disk cannot wait",
            stream_admin::time::format_moment(timestamp)
        ),
    })
}

fn plan(log: &mut Log, now: Now, limit: Offset) -> Result<Planned, LogError> {
    if let Some(expiry) = log.plan_expiry(now, limit.min(log.announced_end()))? {
        return Ok(Planned::Delete(expiry));
    }
    // Only producer state expires: an upload that is committed just now must not take out segments whose files would stay.
    let _empty = log.expire(now, Offset::ZERO)?;
    log.retention_hold(now.wall, limit).map(Planned::Keep)
}

/// Deletes the planned segments; whether the local start has moved.
fn delete(broker: &Broker, partition: &Arc<Partition>, expiry: &Expiry) -> Result<bool, LogError> {
    expiry.verify_timestamps();
    let saved = expiry.save_empty_offsets();
    // That has taken time, in which a group may have gone back.
    let held_from = broker.retention_groups.check_again(partition);
    let (clock, end, replica) = (broker.clock, expiry.end, Arc::clone(partition));
    let expired = on_log(partition, move |log| {
        let reader = log.reader();
        let before = reader.local_start();
        let held_from = held_from.or(replica.is_held().then_some(Offset::ZERO));
        let end = held_from.map_or(end, |offset| end.min(log.limit_under_hold(offset)));
        let removal = log.expire(clock.now(), end.min(reader.high_watermark()));
        (removal, reader.local_start() > before)
    });
    let Some((removal, has_moved)) = expired else { return Ok(false) };
    if has_moved {
        // Fetches that wait below the new start are out of range.
        partition.fetch_waiters.wake_all();
        broker.retention_groups.count_deleted(partition);
    }
    remove(partition, &removal?);
    // A full disk has room now.
    if let Err(error) =
        saved.or_else(|error| if error.is_no_space() { expiry.save_empty_offsets() } else { Err(error) })
    {
        tracing::warn!(partition = %partition.id, "lost records may be overstated after a restart: {error}");
    }
    Ok(has_moved)
}

fn remove(partition: &Partition, removal: &Removal) {
    if removal.segment_count > 0 {
        let (log_start, local_start) =
            partition.reader().map(|reader| (reader.log_start(), reader.local_start())).unwrap_or_default();
        let local = if local_start > log_start { format!(", on this disk at {local_start}") } else { String::new() };
        tracing::info!(
            partition = %partition.id,
            "deleted {} segments, {} bytes; the log starts at {log_start}{local}",
            removal.segment_count,
            removal.bytes,
        );
    }
    if let Err(error) = removal.run() {
        tracing::error!(partition = %partition.id, "cannot remove the files of deleted segments: {error}");
    }
}

#[cfg(test)]
mod tests {
    use stream_types::Monotonic;

    use super::*;

    #[test]
    fn a_jump_is_told_from_time_that_passes() {
        let at = |monotonic: u64, wall: i64| Now {
            monotonic: Monotonic(Duration::from_secs(monotonic)),
            wall: WallMillis(wall * 1000),
        };
        assert!(!has_jumped(at(0, 1_000), at(300, 1_300)));
        assert!(!has_jumped(at(0, 1_000), at(300, 1_359)));
        assert!(has_jumped(at(0, 1_000), at(300, 1_361)));
        assert!(has_jumped(at(0, 1_000), at(300, 900)));
        assert!(has_jumped(at(0, 0), at(1, i64::MAX / 1000)));
    }
}
