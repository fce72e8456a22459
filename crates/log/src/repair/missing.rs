//! Makes holes that a repair then fills from the backup: behind the log's end, and in place of its compacted part.

use std::sync::Arc;

use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::Hole;
use super::room::check_room;
use crate::append::Undo;
use crate::delete::{Cause, remove_auxiliary};
use crate::derive::Source;
use crate::error::{Context, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::log::Log;
use crate::segment::Segment;
use crate::set_aside::{SetAsideReason, SetAsideWriter};

impl Log {
    /// Moves the log's end to `end`, up to which it once had committed records, the last of `last_epoch`. They become a hole, so no
    /// crash lets their offsets be used again. `false`, and no change, while a sync is under way.
    pub fn extend_to(
        &mut self,
        end: Offset,
        last_epoch: Option<LeaderEpoch>,
        now: WallMillis,
    ) -> Result<bool, LogError> {
        self.check_online()?;
        let start = self.log_end();
        assert!(start < end, "a log is extended beyond its end");
        if self.is_syncing() {
            return Ok(false);
        }
        self.sync_now()?;
        self.discard_checkpoint()?;
        self.load_aborts(Offset::ZERO..name::OFFSET_MAX)?;
        let (mut file, mut epochs) = {
            let view = self.reader.view.read();
            (view.holes_file(), view.epochs.clone())
        };
        file.holes.iter_mut().for_each(|earlier| earlier.is_tail = false);
        let hole = Hole { is_tail: true, lacks_epochs: true, ..Hole::at(start..end) };
        file.insert(hole.clone());
        if let Some(epoch) = last_epoch {
            epochs.truncate_end(start);
            epochs.assign(epoch, end.plus(-1));
        }

        // The log's own state is from before the hole, so it says nothing of the transactions that outlast it.
        let source = Source { still_open: Vec::new(), ..self.reader.source(now)? };
        let mut derivation = self.reader.derive(source, start)?;
        derivation.cross(&hole)?;

        // Neither file counts until the new segment is there: recovery drops what is beyond the log's end. That segment
        // gets no snapshot.
        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        let known = self.reader.view.write().unknown.sequences.replace(start..end);
        let rolled = file
            .save(&**self.disk(), self.dir())
            .and_then(|()| dir.replace(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes()))
            .and_then(|()| self.roll(end, &Undo::new(), now));
        self.reader.view.write().unknown.sequences = known;
        rolled.map_err(|error| self.storage_failed(error))?;

        self.adopt(derivation);
        {
            let mut view = self.reader.view.write();
            (view.epochs, view.continuity.missing) = (epochs, file.holes);
            view.forget_places();
        }
        self.sync_now()?;
        self.reader.set_high_watermark(end);
        Ok(true)
    }

    /// The first offset from `offset` on at which a segment begins. Rolls the log if there is none.
    pub fn boundary_from(&mut self, offset: Offset, now: WallMillis) -> Result<Offset, LogError> {
        if offset > self.active.segment.base_offset {
            self.roll_now(now)?;
        }
        let view = self.reader.view.read();
        Ok(view
            .segments
            .iter()
            .map(|segment| segment.base_offset)
            .find(|base| *base >= offset)
            .unwrap_or(view.end.offset))
    }

    /// Sets the segments below `end` aside, where one begins, and makes their offsets one hole. The caller has verified that another
    /// copy has them all, in so many `bytes`. `false`, and no change, if the log is busy.
    pub fn set_aside_below(&mut self, end: Offset, bytes: u64) -> Result<bool, LogError> {
        self.check_online()?;
        let (disk, start) = (Arc::clone(self.disk()), self.reader.log_start());
        let mut old: Vec<Arc<Segment>> = self.reader.view.read().segments.clone();
        let Some(count) = old.iter().position(|segment| segment.base_offset == end) else { return Ok(false) };
        old.truncate(count);
        let Some(last) = old.last() else { return Ok(true) };
        if start >= end || self.is_compacting || !self.release_closed(last.base_offset)? {
            return Ok(false);
        }
        check_room(&*disk, self.dir(), self.config.disk_reserve_bytes, 0, bytes)?;
        self.discard_checkpoint()?;
        self.load_aborts(Offset::ZERO..name::OFFSET_MAX)?;
        let (dir, mut file) = (Arc::clone(self.dir()), self.reader.view.read().holes_file());
        file.insert(Hole::at(start..end));
        let mut writer =
            SetAsideWriter::new(&*disk, &dir, self.reader.topic_id, SetAsideReason::Damaged, start)?.reserve()?;
        // First, so that whatever a crash leaves of the segments lies in a listed hole.
        file.save(&*disk, &dir)?;
        let deletion = Cause::Copied.permit(start..end, &dir)?;
        self.replace_segments(0..count, Vec::new(), file.holes);
        let moved = self.finish_or_fail(|_| {
            for segment in &old {
                writer.move_segment(segment.base_offset)?;
                deletion.remove_segment(&*disk, &dir, segment.base_offset)?;
                // Its open transactions may have no marker in the other copy.
                remove_auxiliary(&*disk, &name::path(&dir, segment.base_offset, name::SNAPSHOT))?;
            }
            Ok(disk.sync_dir(&dir).context("sync", &dir)?)
        });
        self.set_aside.extend(writer.finish());
        self.update_unknown_outcomes();
        moved?;
        Ok(true)
    }

    /// Comes before batches are installed from a copy that lacks the tombstones below `horizon`.
    pub fn raise_tombstone_horizon(&mut self, horizon: Offset) -> Result<(), LogError> {
        let raised = HeldDir::open(&**self.disk(), self.dir())
            .and_then(|dir| self.reader.tombstone_horizon.raise_to(&dir, horizon));
        raised.map_err(|error| self.storage_failed(error))
    }
}
