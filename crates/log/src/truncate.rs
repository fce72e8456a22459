//! Truncation: a follower removes the part of its log that differs from the leader's.
//!
//! Records that may be committed are set aside: those below the high watermark, and whole segments from before the log was opened, when
//! only a checkpoint of the high watermark was known. Records below the log start, the leader's or this log's, are not.
//!
//! Everything that needs space comes before the first removal, so a full disk leaves the log as it was.

use std::sync::Arc;

use stream_disk::awaiting_descriptors;
use stream_types::{LeaderEpoch, Offset, WallMillis, planted};

use crate::delete::{Cause, Deletion, remove_auxiliary};
use crate::derive::{Derivation, Listing, Source};
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::files::staged_files::StagedFiles;
use crate::integrity::extent::Continuity;
use crate::integrity::gaps;
use crate::log::{Active, Log};
use crate::read::reader::{Mark, Place};
use crate::repair::Hole;
use crate::segment::Segment;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::set_aside::{SetAsideReason, SetAsideWriter};

/// Where a truncation divides the log.
struct Boundary {
    /// The segment that becomes the last.
    index: usize,
    segment: Arc<Segment>,
    position: u64,
    /// The offset after the last batch that stays, as recovery would find it. In a compacted log a gap may follow.
    end: Offset,
    first_removed: Offset,
}

impl Log {
    /// As [`Log::truncate_diverged`], for a log without checkpoints.
    pub fn truncate_to(&mut self, offset: Offset, now: WallMillis) -> Result<Offset, LogError> {
        self.truncate_diverged(offset, Offset::ZERO, now, |_| Ok(()))?;
        Ok(self.log_end())
    }

    /// As [`Log::reset`], for a log without checkpoints, whose records are given up.
    pub fn truncate_fully(&mut self, offset: Offset, now: WallMillis) -> Result<(), LogError> {
        self.restart_for(Cause::Accepted, offset, None, now, |_| Ok(()))
    }

    /// Removes all batches that reach `offset` or beyond, durably. Before that, `lower_checkpoints` is called with an offset that no
    /// checkpoint of this log may exceed. No sync may be under way.
    pub fn truncate_diverged(
        &mut self,
        offset: Offset,
        leader_start: Offset,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.truncate_after_election(offset, leader_start, LeaderEpoch::NONE, now, lower_checkpoints)
    }

    /// As [`Log::truncate_diverged`], and sets aside records from before `election_epoch`, whose leader was not known to be complete.
    pub fn truncate_after_election(
        &mut self,
        offset: Offset,
        leader_start: Offset,
        election_epoch: LeaderEpoch,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.truncate(offset, leader_start, election_epoch, false, now, lower_checkpoints)
    }

    /// As [`Log::truncate_after_election`], for a former primary that rejoins in `epoch`. It also sets aside the records of the
    /// transactions whose commit markers it removes.
    pub fn truncate_for_rejoin(
        &mut self,
        offset: Offset,
        epoch: LeaderEpoch,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.truncate(offset, Offset::ZERO, epoch, true, now, lower_checkpoints)
    }

    fn truncate(
        &mut self,
        offset: Offset,
        leader_start: Offset,
        election_epoch: LeaderEpoch,
        keeps_torn: bool,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.check_online()?;
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        let mut files = StagedFiles::new(&*disk, &dir);
        if offset >= self.log_end() {
            // An epoch without records can differ from the leader's too.
            if !self.reader.view.read().epochs.clone().truncate_end(offset) {
                return Ok(());
            }
            self.stage_settle(&mut files, self.log_end()).map_err(|error| self.storage_failed(error))?;
            return self.finish_or_fail(|log| log.settle(log.log_end(), None, &mut files));
        }
        self.prepare_truncation()?;
        let boundary = self.boundary(offset).map_err(|error| self.fail_unless_damaged(error))?;
        let reason = self.reason_to_keep(&boundary, leader_start, election_epoch);
        let cause = self.cause_of_truncation(reason, leader_start);
        if let Some(start) = self.restart_offset(&boundary, offset) {
            return self.restart_for(cause, start, reason, now, lower_checkpoints);
        }

        // Before anything changes: damage on the way has to be isolated first.
        let derivation = self.derive_truncated(boundary.end, now).map_err(|error| self.fail_unless_damaged(error))?;
        self.load_aborts(boundary.segment.base_offset..name::OFFSET_MAX)?;
        let deletion = cause.permit(boundary.first_removed..self.log_end(), &dir)?;
        self.stage_settle(&mut files, boundary.end).map_err(|error| self.storage_failed(error))?;
        let begin = |reason| SetAsideWriter::new(&*disk, &dir, self.reader.topic_id, reason, boundary.end)?.reserve();
        let mut writer = reason.map(begin).transpose()?;
        if let Some(writer) = &mut writer {
            if keeps_torn {
                self.set_torn_aside(boundary.end, writer)?;
            }
            // First: after a crash, a lowered checkpoint would no longer say that these records were committed.
            let file = boundary.segment.writable_file().context("open", &boundary.segment.log_path())?;
            let copied = writer.copy_tail(&*file, boundary.position, self.config.disk_reserve_bytes);
            copied.map_err(|error| self.storage_failed(error))?;
        }
        self.forget_synced(boundary.end);
        let result = lower_checkpoints(boundary.end).and_then(|()| {
            self.finish_or_fail(|log| {
                log.cut(deletion, &boundary, &mut writer, now)?;
                log.settle(boundary.end, Some(derivation), &mut files)
            })
        });
        self.set_aside.extend(writer.and_then(SetAsideWriter::finish));
        result
    }

    /// Empties the log; the next batch gets `offset`. With a `reason` the segments are set aside. Otherwise as
    /// [`Log::truncate_diverged`].
    pub fn reset(
        &mut self,
        offset: Offset,
        reason: Option<SetAsideReason>,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.restart_for(self.cause_of_truncation(reason, offset), offset, reason, now, lower_checkpoints)
    }

    fn cause_of_truncation(&self, set_aside: Option<SetAsideReason>, leader_start: Offset) -> Cause {
        let (high_watermark, log_start) = (self.reader.high_watermark(), self.reader.log_start().max(leader_start));
        set_aside.map_or(Cause::Uncommitted { high_watermark, log_start }, |_| Cause::Copied)
    }

    fn restart_for(
        &mut self,
        cause: Cause,
        offset: Offset,
        reason: Option<SetAsideReason>,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        self.restart_with(&mut StagedFiles::new(&*disk, &dir), cause, offset, reason, now, lower_checkpoints)
    }

    /// `files` may have what the caller needs afterwards.
    pub(crate) fn restart_with(
        &mut self,
        files: &mut StagedFiles<'_>,
        cause: Cause,
        offset: Offset,
        reason: Option<SetAsideReason>,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.check_online()?;
        self.prepare_truncation()?;
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        let deletion = cause.permit(self.first_stored()..self.log_end(), &dir)?;
        let staged = files.stage(&name::file(offset, name::LOG), &[]).and_then(|()| self.stage_settle(files, offset));
        let holes_file = self.holes_during_restart();
        let staged = staged.and_then(|()| holes_file.map_or(Ok(()), |text| files.stage(name::HOLES, text.as_bytes())));
        staged.map_err(|error| self.storage_failed(error))?;
        let begin = |reason| {
            SetAsideWriter::new(&*disk, &dir, self.reader.topic_id, reason, self.reader.local_start())?.reserve()
        };
        let mut writer = reason.map(begin).transpose()?;
        // A crash may leave any prefix of the log.
        self.forget_synced(Offset::ZERO);
        let expiring_end = std::mem::replace(&mut self.reader.view.write().continuity.expiring_end, offset);
        self.reader.view.write().continuity.is_restarting = true;
        let lowered = lower_checkpoints(Offset::ZERO);
        lowered.inspect_err(|_| {
            let continuity = &mut self.reader.view.write().continuity;
            (continuity.expiring_end, continuity.is_restarting) = (expiring_end, false);
        })?;
        let result = self.finish_or_fail(|log| log.restart(deletion, offset, &mut writer, files, now));
        self.set_aside.extend(writer.and_then(SetAsideWriter::finish));
        result
    }

    /// The offset of the first batch. Compaction may have left none at the start of the log.
    fn first_stored(&self) -> Offset {
        let first = Arc::clone(&self.reader.view.read().segments[0]);
        let located = first.locate(first.base_offset, first.size()).ok().flatten();
        located.map_or(first.base_offset, |located| located.header.base_offset)
    }

    fn prepare_truncation(&mut self) -> Result<(), LogError> {
        self.discard_checkpoint()?;
        self.dirty.first_unsynced = None;
        if planted::is("journal-replayed-across-truncation") {
            return Ok(());
        }
        self.release_journal(self.active.segment.base_offset)
    }

    fn boundary(&self, offset: Offset) -> Result<Boundary, LogError> {
        let (index, segment) = {
            let view = self.reader.view.read();
            let index = view.segment_index(offset);
            (index, view.segments.get(index).cloned().expect("a log has at least one segment"))
        };
        let path = segment.log_path();
        let located = segment.locate(offset, segment.size()).read_context(&path)?;
        let (position, first_removed) =
            located.map_or((segment.size(), offset), |located| (located.position, located.header.base_offset));
        let mut scanner = Scanner::new(segment.file().context("open", &path)?, 0, position, WALK_CHUNK_BYTES);
        let mut end = segment.base_offset;
        while let Step::Batch(header) = scanner.step().read_context(&path)? {
            if !(end..=first_removed).contains(&header.base_offset) {
                break;
            }
            end = header.next_offset();
            scanner.skip(&header);
        }
        if scanner.position() < position {
            let reason = "the batches before a truncation cannot be read".to_owned();
            return Err(LogError::Corrupt { segment: path, position: scanner.position(), offset: end, reason });
        }
        Ok(Boundary { index, segment, position, end, first_removed })
    }

    /// Where the log begins again, if a truncation to `offset` leaves nothing of it.
    fn restart_offset(&self, boundary: &Boundary, offset: Offset) -> Option<Offset> {
        let view = self.reader.view.read();
        match boundary.index == 0 && boundary.position == 0 {
            false => None,
            // A log that started behind a lost beginning would no longer know that it lacks those offsets.
            true if view.missing().any(|hole| hole.start < boundary.end) => Some(view.log_start.min(offset)),
            true if !view.has_remote_part() => Some(boundary.end.min(offset)),
            // Its producers are not known at any remote offset. Starting there would also hide the records before it.
            true => (offset < boundary.end).then(|| view.log_start.min(offset)),
        }
    }

    fn reason_to_keep(
        &self,
        boundary: &Boundary,
        leader_start: Offset,
        election_epoch: LeaderEpoch,
    ) -> Option<SetAsideReason> {
        let view = self.reader.view.read();
        let first = boundary.first_removed.max(leader_start).max(view.log_start);
        if first < view.high_watermark.offset() {
            return Some(SetAsideReason::Committed);
        }
        if first < view.end.offset && view.epochs.epoch_of(first).unwrap_or(LeaderEpoch::NONE) < election_epoch {
            return Some(SetAsideReason::Diverged);
        }
        let unknown_end = self.reader.opened_at.min(view.end.offset);
        let first_whole = view.segments.get(boundary.index + usize::from(boundary.position > 0))?;
        (first_whole.base_offset.max(first) < unknown_end).then_some(SetAsideReason::Diverged)
    }

    /// Runs steps that leave the log unusable if they stop halfway. They wait for file descriptors, and any error takes
    /// the log offline.
    pub(crate) fn finish_or_fail(
        &mut self,
        steps: impl FnOnce(&mut Log) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        awaiting_descriptors(|| steps(self)).map_err(|error| self.fail(error))
    }

    fn fail(&mut self, error: LogError) -> LogError {
        self.set_offline(&error.to_string());
        error
    }

    fn fail_unless_damaged(&mut self, error: LogError) -> LogError {
        if error.is_damage() || error.is_no_space() { error } else { self.fail(error) }
    }

    /// The state that the log will have when it ends at `end`.
    pub(crate) fn derive_truncated(&self, end: Offset, now: WallMillis) -> Result<Derivation, LogError> {
        let source = self.reader.source(now)?;
        let source = Source {
            tombstone_horizon: source.tombstone_horizon.min(end),
            log_start: source.log_start.min(end),
            ..source
        };
        self.reader.derive(source, end)
    }

    fn restart(
        &mut self,
        deletion: Deletion,
        offset: Offset,
        writer: &mut Option<SetAsideWriter<'_>>,
        files: &mut StagedFiles<'_>,
        now: WallMillis,
    ) -> Result<(), LogError> {
        if let Some(dedup) = &mut self.dedup {
            dedup.truncate(Offset::ZERO);
        }
        let holes_file = self.holes_during_restart();
        if let Some(text) = &holes_file {
            files.replace(name::HOLES, text.as_bytes())?;
            self.remove_oldest_first(deletion, writer)?;
        }
        // The first segment goes last, or a crash could leave a log that looks complete and lacks its beginning.
        self.remove_segments(deletion, 1, writer)?;
        self.remove_segments(deletion, 0, writer)?;
        self.remove_start_file()?;
        self.dirty.files.clear();
        self.dirty.closed = None;
        files.replace(&name::file(offset, name::LOG), &[])?;
        let segment = Arc::new(Segment::without_indexes(self.disk(), self.dir(), offset, 0));
        self.active = Active::new(Arc::clone(&segment), now);
        self.reader.view.write().segments.push(segment);
        let lost = self.reader.unacknowledged_losses();
        self.reader.view.write().continuity = Continuity { lost, is_restarting: true, ..Continuity::default() };
        self.reader.view.write().log_start = offset;
        if holes_file.is_some() {
            // An outdated line does no harm once the log start is in the checkpoint.
            let file = self.reader.view.read().holes_file();
            let _ = file.save(&**self.disk(), self.dir());
        }
        self.reader.view.write().transactions.remove_aborts_below(name::OFFSET_MAX);
        self.reader.view.write().unknown.stop_awaiting_tier();
        self.remove_snapshots_after(Offset::NONE)?;
        let derivation = self.derive_truncated(offset, now)?;
        self.settle(offset, Some(derivation), files)
    }

    /// The snapshots of removed batches would bring back transactions whose markers this log never gets.
    pub(crate) fn remove_snapshots_after(&self, end: Offset) -> Result<(), LogError> {
        for snapshot in Listing::read(&**self.disk(), self.dir())?.snapshots.into_iter().rev().filter(|it| *it > end) {
            let path = name::path(self.dir(), snapshot, name::SNAPSHOT);
            remove_auxiliary(&**self.disk(), &path)?;
        }
        Ok(())
    }

    fn cut(
        &mut self,
        deletion: Deletion,
        boundary: &Boundary,
        writer: &mut Option<SetAsideWriter<'_>>,
        now: WallMillis,
    ) -> Result<(), LogError> {
        let (segment, position) = (&boundary.segment, boundary.position);
        let path = segment.log_path();

        // Other batches get the offsets of its entries, and would be taken for those markers if they were damaged.
        // Recovery and the next roll derive the file again.
        remove_auxiliary(&**self.disk(), &segment.path(name::TXN_INDEX))?;
        self.remove_segments(deletion, boundary.index + 1, writer)?;

        let expired_arrival = segment.expired_arrival();
        let file = segment.writable_file().context("open", &path)?;
        deletion.truncate(&*file, position).context("cut", &path)?;
        file.sync_data().context("sync", &path)?;
        segment.set_size(position);
        self.active = self.walk_again(segment, now)?;
        self.active.segment.set_expired_arrival(expired_arrival);
        let mut view = self.reader.view.write();
        view.segments.pop();
        view.segments.push(Arc::clone(&self.active.segment));
        drop(view);
        segment.retire();
        Ok(())
    }

    /// A prefix of a compacted log lacks the values that the rest had replaced, and would pass for complete. So such a
    /// log loses its oldest segments first, and this `hanzo-holes` names what a crash leaves missing.
    fn holes_during_restart(&self) -> Option<String> {
        let closed = self.reader.log_start()..self.active.segment.base_offset;
        if self.reader.last_gap.get() != gaps::ANYWHERE || closed.is_empty() {
            return None;
        }
        let mut file = self.reader.view.read().holes_file();
        file.insert(Hole::at(closed));
        Some(file.to_text())
    }

    /// Removes all closed segments, each durably before the next.
    fn remove_oldest_first(
        &mut self,
        deletion: Deletion,
        writer: &mut Option<SetAsideWriter<'_>>,
    ) -> Result<(), LogError> {
        let closed: Vec<_> = {
            let mut view = self.reader.view.write();
            let count = view.segments.len() - 1;
            view.segments.drain(..count).collect()
        };
        for segment in closed {
            self.remove_segment(deletion, &segment, writer)?;
            self.disk().sync_dir(self.dir()).context("sync", self.dir())?;
        }
        Ok(())
    }

    fn remove_segment(
        &self,
        deletion: Deletion,
        segment: &Segment,
        writer: &mut Option<SetAsideWriter<'_>>,
    ) -> Result<(), LogError> {
        segment.retire();
        if let Some(writer) = writer {
            writer.move_segment(segment.base_offset)?;
        }
        Ok(deletion.remove_segment(&**self.disk(), self.dir(), segment.base_offset)?)
    }

    /// Removes segments from the last down to the one at `index`.
    fn remove_segments(
        &mut self,
        deletion: Deletion,
        index: usize,
        writer: &mut Option<SetAsideWriter<'_>>,
    ) -> Result<(), LogError> {
        loop {
            let segment = {
                let mut view = self.reader.view.write();
                if view.segments.len() <= index {
                    break;
                }
                view.tail.clear();
                view.segments.pop()
            };
            let Some(segment) = segment else { break };
            self.remove_segment(deletion, &segment, writer)?;
        }
        self.disk().sync_dir(self.dir()).context("sync", self.dir())?;
        Ok(())
    }

    /// Indexes a segment that was cut anew.
    fn walk_again(&self, segment: &Segment, now: WallMillis) -> Result<Active, LogError> {
        let path = segment.log_path();
        let anew = Segment::without_indexes(self.disk(), self.dir(), segment.base_offset, segment.size());
        let file = anew.writable_file().context("open", &path)?;
        let mut active = Active::new(Arc::new(anew), now);
        let mut scanner = Scanner::new(Arc::clone(&file), 0, segment.size(), WALK_CHUNK_BYTES);
        while let Step::Batch(header) = scanner.step().read_context(&path)? {
            active.index(&header, scanner.position(), self.config.index_interval_bytes);
            scanner.skip(&header);
        }
        active.segment.set_max_timestamp(active.max_timestamp);
        active.file = Some(Arc::downgrade(&file));
        Ok(active)
    }

    /// Removes what a compaction has written of batches that may be gone.
    fn remove_swaps(&mut self) -> Result<(), LogError> {
        self.is_compaction_cancelled = true;
        let dir = self.dir();
        for entry in self.disk().list(dir).context("list", dir)? {
            if entry.name.ends_with(name::SWAP) {
                let path = dir.join(entry.name);
                remove_auxiliary(&**self.disk(), &path)?;
            }
        }
        Ok(())
    }

    /// Stages what [`Log::settle`] writes.
    fn stage_settle(&self, files: &mut StagedFiles<'_>, end: Offset) -> Result<(), DiskError> {
        self.reader.tombstone_horizon.stage(files, end)?;
        self.reader.compacted_end.stage(files, end)?;
        let mut epochs = self.reader.view.read().epochs.clone();
        epochs.truncate_end(end);
        files.stage(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())
    }

    /// Makes all else agree with the log's new end. `derivation` is the state there, if batches were removed.
    pub(crate) fn settle(
        &mut self,
        end: Offset,
        derivation: Option<Derivation>,
        files: &mut StagedFiles<'_>,
    ) -> Result<(), LogError> {
        if let Some(dedup) = &mut self.dedup {
            dedup.truncate(end);
        }
        let dir = Arc::clone(self.dir());
        self.remove_swaps()?;
        self.reader.tombstone_horizon.lower_with(files, end)?;
        self.reader.compacted_end.lower_with(files, end)?;
        self.reader.empty_offsets.truncate(&**self.disk(), &dir, end)?;
        self.remove_snapshots_after(end)?;
        if let Some(derivation) = derivation {
            self.adopt(derivation);
        }

        let cuts_hole = self.reader.view.read().missing().any(|hole| hole.end > end);
        let epochs = {
            let mut view = self.reader.view.write();
            view.tail.clear();
            view.ends.clear();
            let Continuity { missing, gaps_end, expiring_end, is_restarting, .. } = &mut view.continuity;
            *is_restarting = false;
            missing.retain(|hole| hole.offsets.end <= end);
            (*gaps_end, *expiring_end) = (end.min(*gaps_end), end.min(*expiring_end));
            view.end =
                Place { offset: end, segment: self.active.segment.base_offset, position: self.active.segment.size() };
            view.log_start = view.log_start.min(end);
            view.lower_synced(end);
            view.generation += u64::from(end < view.high_watermark.offset());
            let high_watermark = view.high_watermark.offset().clamp(view.local_start(), end);
            view.high_watermark = Mark::Offset(high_watermark);
            view.transactions.aborted.remove(end..name::OFFSET_MAX);
            view.transactions.advance_high_watermark(high_watermark);
            view.epochs.truncate_end(end);
            view.epochs.to_text()
        };
        self.reader.forget_hints();
        self.update_unknown_outcomes();
        if cuts_hole {
            // Its line would describe other batches if the same offsets were lost again. A start removes it too.
            let file = self.reader.view.read().holes_file();
            let _ = file.save(&**self.disk(), self.dir());
        }
        files.replace(name::EPOCH_CHECKPOINT, epochs.as_bytes())?;
        self.is_changed = true;
        // Segments that were closed before the cut may still have to be synced.
        (self.dirty.active, self.dirty.first_unsynced) = (true, None);
        Ok(())
    }
}
