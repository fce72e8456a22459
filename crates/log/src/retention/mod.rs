//! Retention: old segments go, oldest first, never one that reaches above the high watermark.
//!
//! - Segments wholly below the log's first offset (DeleteRecords).
//! - `retention.bytes`: as long as what is left is at least that much.
//! - `retention.ms`: while the largest timestamp of the oldest segment is older. If that is true of the
//!   active segment too, a new one is begun first. The timestamp is that of a batch whose checksum matches, not the time index's.
//!   A segment without one ages from its last modification, as in Apache Kafka. Records that arrive expired get a grace period (`grace.rs`).
//!
//! Only a leader advances the log start ([`RetentionRole`]). A tiered log has local limits instead, keeps its log start, and deletes only closed segments that are uploaded (`tiered/`).
//! There a timestamp in the future counts as none (KAFKA-20609).
//!
//! The wall clock decides, but when it has jumped since the last check, compared with the monotonic
//! one, nothing goes by age this time.

pub(crate) mod empty_offsets;
pub(crate) mod forecast;
pub(crate) mod grace;
pub mod group_holds;
pub mod hard_links;
pub(crate) mod oldest_unread;
pub(crate) mod retained;

use std::io;
use std::sync::Arc;

use stream_types::{Now, Offset, WallMillis};

use crate::delete::{Cause, Deletion};
use crate::error::{Context, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::log::Log;
use crate::read::reader::LogReader;
use crate::retention::empty_offsets::Expiry;
use crate::segment::Segment;

/// Difference between what the two clocks say has passed that counts as a jump (milliseconds).
const CLOCK_JUMP_MILLIS: u64 = 60_000;
/// A closed segment is overdue once it was last modified this much longer ago than its retention. Uploads take minutes.
const OVERDUE_MILLIS: i64 = 60 * 60 * 1000;

/// Why the oldest segment stays although it is overdue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionHold {
    /// It reaches above the limit that the caller gave.
    AboveLimit,
    /// It is not in tiered storage yet.
    NotUploaded,
    /// It has a record with this later timestamp.
    Timestamp {
        /// Milliseconds since 1970.
        timestamp: i64,
        /// The offset after the segment.
        end: Offset,
    },
}

/// What retention may delete on this replica. Every replica deletes below its log start, and what is in tiered storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionRole {
    /// It advances the log start by time and by size.
    Leader,
    /// By size only, because its clock may be ahead.
    LeaderWithoutClock,
    /// Not at all: if it became the leader, it would pass its start on to all replicas.
    Follower,
}

/// What a timestamp from the time index is good for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ageing {
    /// Nothing goes by age.
    Off,
    Planning,
    /// It has to be verified.
    Deleting,
}

/// Files that are no longer part of the log; they have another name and go when this runs, or when the
/// log is opened next.
#[derive(Debug)]
#[must_use = "the files stay until the removal is run"]
pub struct Removal {
    /// Segments that went.
    pub segment_count: usize,
    /// Bytes of batches in them.
    pub bytes: u64,
    /// Open where there are files to remove.
    dir: Option<HeldDir>,
    names: Vec<String>,
}

impl Removal {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Removes the files. May take its time, and belongs on another thread than the log's.
    pub fn run(&self) -> io::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        // As long as not all have their new names for good, those that have them say what was to go.
        dir.sync()?;
        for name in &self.names {
            dir.remove_if_there(name)?;
        }
        Ok(())
    }
}

impl LogReader {
    /// Reads what [`Log::expire`] needs to trust the timestamps of the segments below `end`, so that it need not on the log's own thread.
    pub fn verify_timestamps(&self, end: Offset) {
        let segments = self.view.read().segments.clone();
        for segment in segments.iter().take_while(|segment| segment.base_offset < end) {
            // `expire` meets the same error, and returns it.
            let _ = segment.verify_timestamp();
        }
    }
}

impl Log {
    /// For the following retention checks.
    pub fn set_retention_role(&mut self, role: RetentionRole) {
        self.retention_role = role;
    }

    /// Lets the next checkpoint say which segments are about to go, so that a start does not miss them. Whether there are any.
    /// [`Log::announced_end`] is the limit for the expiry that follows that checkpoint.
    pub fn announce_expiry(&mut self, now: Now, high_watermark: Offset) -> Result<bool, LogError> {
        self.check_online()?;
        let count = if self.is_compacting { 0 } else { self.count_expired(now, high_watermark, Ageing::Planning)? };
        let mut view = self.reader.view.write();
        let end = view.segments.get(count).map_or(view.end.offset, |kept| kept.base_offset);
        view.continuity.expiring_end = if count > 0 { end } else { Offset::ZERO };
        Ok(count > 0)
    }

    /// See [`Log::announce_expiry`].
    pub fn announced_end(&self) -> Offset {
        self.reader.view.read().continuity.expiring_end
    }

    /// What [`Log::expire`] would delete, if anything. Given [`Expiry::end`] as the high watermark, it deletes no more than that.
    pub fn plan_expiry(&self, now: Now, high_watermark: Offset) -> Result<Option<Expiry>, LogError> {
        self.check_online()?;
        let count = if self.is_compacting { 0 } else { self.count_expired(now, high_watermark, Ageing::Planning)? };
        if count == 0 {
            return Ok(None);
        }
        let kept = self.reader.view.read().segments.get(count).map(|segment| segment.base_offset);
        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        Ok(Some(Expiry { end: kept.unwrap_or(self.log_end()), reader: self.reader(), dir }))
    }

    /// Forgets silent producers and takes segments out of the log that need not be kept any longer. While a
    /// compaction is under way no segment goes.
    pub fn expire(&mut self, now: Now, high_watermark: Offset) -> Result<Removal, LogError> {
        self.check_online()?;
        self.dirty.save_epochs();
        let may_age = !self.clock_has_jumped(now);
        if may_age {
            let expiration = self.config.producer_id_expiration_ms;
            self.reader.producers.lock().expire(now.wall, expiration);
        }
        if self.is_compacting {
            return self.take_out(0, high_watermark);
        }
        let ageing = if may_age { Ageing::Deleting } else { Ageing::Off };
        let mut count = self.count_expired(now, high_watermark, ageing)?;
        let segment_count = self.reader.view.read().segments.len();
        if count == segment_count && self.active.segment.size() > 0 {
            self.roll_now(now.wall)?;
        } else {
            count = count.min(segment_count - 1);
        }
        self.take_out(count, high_watermark)
    }

    fn clock_has_jumped(&mut self, now: Now) -> bool {
        let last = self.last_expiry.replace(now);
        last.is_some_and(|last| {
            let wall = i128::from(now.wall.0) - i128::from(last.wall.0);
            let monotonic = now.monotonic.since(last.monotonic).as_millis() as i128;
            (wall - monotonic).unsigned_abs() > u128::from(CLOCK_JUMP_MILLIS)
        })
    }

    /// How many of the oldest segments may go.
    fn count_expired(&self, now: Now, high_watermark: Offset, ageing: Ageing) -> Result<usize, LogError> {
        let view = self.reader.view.read();
        let (segments, log_start, log_end) = (view.segments.clone(), view.log_start, view.end.offset);
        drop(view);
        let ends = segments.iter().skip(1).map(|segment| segment.base_offset).chain([log_end]);
        let (limits, tiered_limit) = (self.local_limits(), self.tiered_limit());
        let mut excess = match limits.bytes {
            Some(limit) => segments.iter().map(|segment| segment.size()).sum::<u64>().saturating_sub(limit),
            None => 0,
        };
        let mut count = 0;
        for (segment, end) in segments.iter().zip(ends) {
            let is_active = count + 1 == segments.len();
            if end > high_watermark || (is_active && segment.size() == 0) {
                break;
            }
            let is_below_start = !is_active && end <= log_start;
            let keeps_start = tiered_limit.is_some() || end <= log_start;
            let may_advance = keeps_start || self.retention_role != RetentionRole::Follower;
            let is_excess = may_advance && excess > 0 && segment.size() <= excess;
            if !is_below_start && tiered_limit.is_some_and(|limit| is_active || end > limit) {
                break;
            }
            if !(is_below_start || is_excess) {
                let may_age = ageing != Ageing::Off && (keeps_start || self.retention_role == RetentionRole::Leader);
                if may_age && ageing == Ageing::Deleting && self.is_expired(segment, limits.ms, now.wall)? {
                    segment.verify_timestamp().read_context(&segment.log_path())?;
                }
                if !may_age || !self.is_expired(segment, limits.ms, now.wall)? {
                    break;
                }
            }
            excess = excess.saturating_sub(segment.size());
            count += 1;
        }
        Ok(count)
    }

    pub(crate) fn is_expired(
        &self,
        segment: &Segment,
        retention_ms: Option<i64>,
        now: WallMillis,
    ) -> Result<bool, LogError> {
        let Some(retention_ms) = retention_ms else { return Ok(false) };
        let is_old = |timestamp: i64| now.0.saturating_sub(timestamp) > retention_ms;
        if !is_old(self.ages_from(segment, now)?) {
            return Ok(false);
        }

        // A tiered log deletes only its local copy of a segment.
        Ok(self.is_tiered() || self.reader.grace.plausible_timestamp(segment, now).is_none_or(is_old))
    }

    /// The time from which `retention.ms` counts for a segment, apart from a grace period.
    fn ages_from(&self, segment: &Segment, now: WallMillis) -> Result<i64, LogError> {
        let timestamp = segment.known_timestamp().read_context(&segment.log_path())?;
        let is_usable =
            |timestamp: &i64| *timestamp >= 0 && (*timestamp <= now.0 || self.config.local_retention.is_none());
        let since = timestamp.filter(is_usable).or_else(|| segment.modified().map(|time| time.0)).or(timestamp);
        Ok(since.unwrap_or(self.active.created.0))
    }

    /// Why retention by time is overdue, if it is. `limit` is as for [`Log::plan_expiry`], which has found nothing.
    pub fn retention_hold(&self, now: WallMillis, limit: Offset) -> Result<Option<RetentionHold>, LogError> {
        let Some(retention_ms) = self.local_limits().ms.filter(|_| !self.is_compacting) else { return Ok(None) };
        let (oldest, end) = match &self.reader.view.read().segments[..] {
            [oldest, next, ..] => (Arc::clone(oldest), next.base_offset),
            _ => return Ok(None),
        };
        let age = oldest.modified().map_or(0, |modified| now.0.saturating_sub(modified.0));
        if age <= retention_ms.saturating_add(OVERDUE_MILLIS) {
            return Ok(None);
        }
        if end > limit {
            return Ok(Some(RetentionHold::AboveLimit));
        }
        if self.tiered_limit().is_some_and(|uploaded| end > uploaded) {
            return Ok(Some(RetentionHold::NotUploaded));
        }
        let timestamp = oldest.known_timestamp().read_context(&oldest.log_path())?;
        // An expired one stays for a reason that is reported elsewhere, or only until the next check.
        let timestamp = timestamp.filter(|timestamp| now.0.saturating_sub(*timestamp) <= retention_ms);
        let timestamp = timestamp.filter(|_| self.retention_role != RetentionRole::LeaderWithoutClock);
        Ok(timestamp.map(|timestamp| RetentionHold::Timestamp { timestamp, end }))
    }

    /// Takes the `count` oldest segments out of the log; at least one stays.
    fn take_out(&mut self, count: usize, high_watermark: Offset) -> Result<Removal, LogError> {
        // Before anything changes, because there may be too many open files.
        let dir = (count > 0).then(|| HeldDir::open(&**self.disk(), self.dir())).transpose()?;
        let first = self.reader.view.read().segments.get(count).expect("the active segment stays").base_offset;
        let cause = match (self.reader.log_start(), self.tiered_limit()) {
            (start, _) if first <= start => Cause::LogStart { start },
            (_, Some(end)) => Cause::Uploaded { end },
            (start, None) if self.retention_role == RetentionRole::Follower => Cause::LogStart { start },
            (_, None) => Cause::Retention { end: high_watermark },
        };
        let deletion = cause
            .permit(self.reader.local_start().min(first)..if count > 0 { first } else { Offset::ZERO }, self.dir())?;
        let start = if count > 0 { self.prepare_local_deletion(first)? } else { Offset::ZERO };
        if count > 0 && start < first {
            self.save_ids_below(first)?;
        }
        let taken: Vec<_> = {
            let mut view = self.reader.view.write();
            let taken: Vec<_> = view.segments.drain(..count).collect();
            view.log_start = view.log_start.max(start);
            view.follow_remote_start();
            if count > 0 {
                view.forget_holes_below(first);
            }
            view.transactions.remove_aborts_below(first);
            let (log_start, local_start) = (view.log_start, view.local_start());
            view.set_high_watermark_at_least(local_start);
            self.dirty.epochs_changed |= view.epochs.truncate_start(log_start);
            taken
        };
        let mut removal = Removal { segment_count: taken.len(), bytes: 0, dir, names: Vec::new() };
        for segment in taken {
            removal.bytes += segment.size();
            self.put_aside(deletion, &segment, &mut removal.names)?;
        }
        Ok(removal)
    }

    /// Renames a segment's files so that they no longer look like a segment.
    fn put_aside(&mut self, deletion: Deletion, segment: &Segment, names: &mut Vec<String>) -> Result<(), LogError> {
        segment.retire();
        for suffix in name::SEGMENT_SUFFIXES.into_iter().chain([name::SNAPSHOT]) {
            let path = name::path(self.dir(), segment.base_offset, suffix);
            let aside = name::file(segment.base_offset, &format!("{suffix}{}", name::EXPIRED));
            match deletion.rename(&**self.disk(), &path, &self.dir().join(&aside)) {
                Ok(()) => names.push(aside),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // A segment that stayed behind would later precede a gap.
                Err(error) if stream_disk::is_no_space(&error) => {
                    deletion.remove(&**self.disk(), &path).map_err(|error| self.storage_failed(error))?;
                }
                Err(error) => {
                    let error = crate::error::DiskError::new("rename", &path, error);
                    return Err(self.storage_failed(error));
                }
            }
        }
        self.dirty.name_changed();
        self.is_changed = true;
        Ok(())
    }

    /// Where the log would start if DeleteRecords took all below `offset`.
    pub fn start_without(&self, offset: Offset) -> Result<Offset, LogError> {
        self.check_online()?;
        let view = self.reader.view.read();
        let high_watermark = view.high_watermark.offset();
        if offset > high_watermark {
            return Err(LogError::OffsetOutOfRange { offset, log_start: view.log_start, log_end: high_watermark });
        }
        Ok(offset.max(view.log_start))
    }

    /// Where the segment begins that `offset` is in: what is before can be removed without another note.
    pub fn segment_start(&self, offset: Offset) -> Offset {
        let view = self.reader.view.read();
        let segments = view.segments.iter().rev();
        let holding = segments.map(|segment| segment.base_offset).find(|base_offset| *base_offset <= offset);
        holding.map_or(view.log_start, |base_offset| base_offset.max(view.log_start))
    }

    /// DeleteRecords: nothing below `offset` is readable any more; its segments go at the next
    /// [`Log::expire`]. The offset has to be in log-start-offset-checkpoint before, or a crash brings back what readers no longer saw.
    pub fn advance_log_start(&mut self, offset: Offset) -> Result<Offset, LogError> {
        let start = self.start_without(offset)?;
        let mut view = self.reader.view.write();
        if start > view.log_start {
            view.log_start = start;
            view.keep_deleted_epochs(start);
            self.dirty.epochs_changed |= view.epochs.truncate_start(start);
        }
        Ok(start)
    }
}
