//! Repair of a log that is the only copy of its partition: the damaged bytes are set aside, and every intact batch keeps its offset.
//!
//! No offset is used twice: where the end of the log is lost, an empty batch takes its last offset, so that consumers get there too. Each
//! step is durable before the next, and a segment is replaced by one rename, so an interrupted repair can be repeated.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::{BatchBuilder, BatchHeader, EPOCH_AT};
use stream_types::{LeaderEpoch, Offset, Uuid, WallMillis};

use crate::damage::SegmentFile;
use crate::delete::Cause;
use crate::disk::{Disk, DiskFile, copy_range};
use crate::epoch::Epochs;
use crate::error::{Context, DiskError, LogError};
use crate::extent::Extent;
use crate::held_dir::HeldDir;
use crate::log::{Active, Recovery};
use crate::name;
use crate::offset_file::OffsetFile;
use crate::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::Segment;
use crate::set_aside::{SetAsideReason, SetAsideWriter};
use crate::verify::{RangeError, check_epoch};

/// Kafka's default of `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: u32 = 4096;
/// A segment that is being written without its damage.
const REPAIRED: &str = ".repaired";

/// Consecutive offsets without an intact batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// Empty if only stray bytes go, or if nothing says how many records they held.
    pub offsets: Range<Offset>,
    /// The segment's file, unless that is missing.
    pub segment: Option<PathBuf>,
    /// The damaged part of that file; empty if the bytes are missing.
    pub bytes: Range<u64>,
}

/// A batch whose leader epoch contradicts the log's epochs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WrongEpoch {
    /// Its base offset.
    pub offset: Offset,
    segment: Offset,
    position: u64,
    expected: LeaderEpoch,
}

/// What a repair does, found by reading the whole log.
#[derive(Debug)]
pub struct RepairPlan {
    /// In the order of their offsets.
    pub losses: Vec<Loss>,
    /// The records of the intact batches.
    pub kept_records: u64,
    /// The offset of the next record.
    pub log_end: Offset,
    /// Whether `leader-epoch-checkpoint` is damaged, and is written from the batches.
    pub rebuilds_epochs: bool,
    /// Batches that are intact but for their leader epoch, which no checksum covers. They get the one of the checkpoint.
    pub wrong_epochs: Vec<WrongEpoch>,
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    segments: Vec<Offset>,
    /// The offset after the last intact batch.
    intact_end: Offset,
    /// As the batches have them.
    epochs: Epochs,
    do_epochs_ascend: bool,
    /// As the next start will have them.
    stored_epochs: Epochs,
    extent: Option<Extent>,
}

impl RepairPlan {
    /// Changes nothing. The journal has to be replayed before.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn of(disk: Arc<dyn Disk>, dir: &Path, recovery: Recovery) -> Result<RepairPlan, LogError> {
        let segments = name::segments(&disk.list(dir).context("list", dir)?);
        let compacted_end = OffsetFile::new(name::COMPACTED_END);
        compacted_end.load(&*disk, dir)?;
        let known_gaps_end = recovery.extent.map_or(recovery.first_dirty, |extent| extent.gaps_end);
        let gaps_end = compacted_end.get().max(known_gaps_end).max(recovery.log_start);
        let start = segments.first().copied().unwrap_or(recovery.log_start);
        let missing = recovery.extent.and_then(|extent| extent.missing_before(start, recovery.log_start));
        let missing = missing.filter(|missing| missing.end > compacted_end.get());
        let stored_epochs = Epochs::load(&*disk, dir);
        let mut plan = RepairPlan {
            losses: Vec::from_iter(missing.map(|offsets| Loss { offsets, segment: None, bytes: 0..0 })),
            kept_records: 0,
            log_end: start,
            rebuilds_epochs: stored_epochs.as_ref().is_err_and(LogError::is_damage),
            wrong_epochs: Vec::new(),
            disk,
            dir: dir.into(),
            segments: segments.clone(),
            intact_end: start,
            epochs: Epochs::default(),
            stored_epochs: stored_epochs.unwrap_or_default(),
            do_epochs_ascend: true,
            extent: recovery.extent,
        };
        let known_end = recovery.recovery_point.max(recovery.high_watermark);
        for (index, base) in segments.iter().enumerate() {
            let next_base = segments.get(index + 1).copied();
            let path = name::path(dir, *base, name::LOG);
            plan.survey(*base, next_base, known_end).context("read", &path)?;
            if let Some(next_base) = next_base.filter(|next_base| *next_base > plan.log_end.max(gaps_end)) {
                plan.lose(next_base, None, 0..0);
            }
        }
        // Batches that agree with each other outweigh the checkpoint.
        if plan.wrong_epochs.len() > 1 && plan.do_epochs_ascend {
            (plan.rebuilds_epochs, plan.wrong_epochs, plan.stored_epochs) = (true, Vec::new(), plan.epochs.clone());
        }
        if recovery.recovery_point > plan.log_end.max(gaps_end) {
            plan.lose(known_end, None, 0..0);
        }
        Ok(plan)
    }

    /// Whether there is nothing to repair.
    pub fn is_empty(&self) -> bool {
        self.losses.is_empty() && self.wrong_epochs.is_empty() && !self.rebuilds_epochs
    }

    fn open(&self, base_offset: Offset) -> io::Result<SegmentFile> {
        let file = self.disk.open(&name::path(&self.dir, base_offset, name::LOG))?;
        Ok(SegmentFile { size: file.len()?, file, base_offset })
    }

    fn lose(&mut self, end: Offset, segment: Option<PathBuf>, bytes: Range<u64>) {
        let offsets = self.log_end..end.max(self.log_end);
        self.log_end = offsets.end;
        self.losses.push(Loss { offsets, segment, bytes });
    }

    fn survey(&mut self, base: Offset, next_base: Option<Offset>, known_end: Offset) -> io::Result<()> {
        let (segment, path) = (self.open(base)?, name::path(&self.dir, base, name::LOG));
        self.log_end = self.log_end.max(base);
        let (mut position, mut damaged_from) = (0, None);
        let mut batches = IntactBatches::from(&segment, 0);
        let mut current = batches.next()?;
        while let Some((at, header)) = current {
            current = batches.next()?;
            if at > position {
                damaged_from.get_or_insert(position);
            }
            position = at + header.size() as u64;
            // The checksum does not cover the base offset. One that is too high runs into the next batch or segment.
            let limit = current.map(|(_, next)| next.base_offset).or(next_base).or(Some(known_end));
            let limit = limit.filter(|limit| *limit > self.log_end);
            let has_jumped =
                header.base_offset > self.log_end && limit.is_some_and(|limit| limit < header.next_offset());
            if header.base_offset < self.log_end || has_jumped {
                damaged_from.get_or_insert(at);
                continue;
            }
            if let Some(from) = damaged_from.take() {
                self.lose(header.base_offset, Some(path.clone()), from..at);
            }
            self.compare_epoch(base, at, &header);
            self.epochs.assign(header.partition_leader_epoch, header.base_offset);
            self.kept_records += u64::try_from(header.record_count).unwrap_or(0);
            (self.log_end, self.intact_end) = (header.next_offset(), header.next_offset());
        }
        if let Some(from) = damaged_from.or((position < segment.size).then_some(position)) {
            self.lose(next_base.unwrap_or(known_end), Some(path), from..segment.size);
        }
        Ok(())
    }

    fn compare_epoch(&mut self, segment: Offset, position: u64, header: &BatchHeader) {
        self.do_epochs_ascend &= self.epochs.latest() <= Some(header.partition_leader_epoch);
        // The checkpoint may lack the latest epochs.
        let is_latest = self.stored_epochs.entries().last().is_none_or(|last| last.start_offset <= header.base_offset);
        if is_latest && !self.extent.is_some_and(|extent| extent.contradicts_epoch(header)) {
            self.stored_epochs.assign(header.partition_leader_epoch, header.base_offset);
        }
        if let Err(RangeError::WrongEpoch { offset, expected, .. }) =
            check_epoch(header, self.stored_epochs.epoch_of(header.last_offset()))
        {
            self.wrong_epochs.push(WrongEpoch { offset, segment, position, expected });
        }
    }

    /// Repairs the log, whose directory must not count as shut down cleanly. Returns where the damaged bytes are.
    ///
    /// # Errors
    /// When the disk refuses, or lacks the space for a copy of one segment.
    pub fn run(&self, topic_id: Uuid) -> Result<Vec<PathBuf>, LogError> {
        let (disk, dir) = (&*self.disk, HeldDir::open(&*self.disk, &self.dir)?);
        if self.rebuilds_epochs {
            dir.replace(name::EPOCH_CHECKPOINT, self.epochs.to_text().as_bytes())?;
        }
        self.wrong_epochs.iter().try_for_each(|batch| self.correct_epoch(batch))?;
        let Some(last) = self.losses.last() else { return Ok(Vec::new()) };
        // Recovery accepts the gaps from now on, as it does those of compaction.
        let compacted_end = OffsetFile::new(name::COMPACTED_END);
        compacted_end.load(disk, &self.dir)?;
        compacted_end.raise_to(&dir, last.offsets.end)?;
        let mut entries = Vec::new();
        for loss in &self.losses {
            let Some(path) = &loss.segment else { continue };
            entries.push(self.set_aside(&*disk.open(path).context("open", path)?, loss, topic_id)?);
        }
        let last_offset = (self.log_end > self.intact_end).then(|| self.log_end.plus(-1));
        if let Some(offset) = last_offset {
            self.write_empty_batch(&dir, offset)?;
        }
        for base in self.segments.iter().filter(|base| Some(**base) != last_offset) {
            let path = name::path(&self.dir, *base, name::LOG);
            let losses: Vec<&Loss> = self.losses.iter().filter(|loss| loss.segment.as_ref() == Some(&path)).collect();
            if losses.is_empty() {
                continue;
            }
            self.rewrite(&dir, &self.open(*base).context("open", &path)?, &losses)?;
            self.rebuild_indexes(*base).context("index", &path)?;
            dir.sync()?;
        }
        Ok(entries)
    }

    fn correct_epoch(&self, batch: &WrongEpoch) -> Result<(), DiskError> {
        let path = name::path(&self.dir, batch.segment, name::LOG);
        let file = self.disk.open(&path).context("open", &path)?;
        let deletion = Cause::Accepted.permit(batch.offset..batch.offset, &self.dir)?;
        let written = deletion.overwrite(&*file, &batch.expected.get().to_be_bytes(), batch.position + EPOCH_AT as u64);
        written.and_then(|()| file.sync_data()).context("write", &path)
    }

    /// In a segment of its own. If there is one at `offset` already, it has no intact batch.
    fn write_empty_batch(&self, dir: &HeldDir, offset: Offset) -> Result<(), LogError> {
        let epoch = self.stored_epochs.epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
        let batch = BatchBuilder::new().base_offset(offset).leader_epoch(epoch).last_offset_delta(0).build();
        self.remove_indexes(dir, offset)?;
        Ok(dir.replace(&name::file(offset, name::LOG), &batch.expect("an empty batch is not too large"))?)
    }

    fn set_aside(&self, segment: &dyn DiskFile, loss: &Loss, topic_id: Uuid) -> Result<PathBuf, DiskError> {
        let mut writer =
            SetAsideWriter::new(&*self.disk, &self.dir, topic_id, SetAsideReason::Unreadable, loss.offsets.start)?;
        writer.copy(segment, loss.bytes.clone(), 0)?;
        Ok(writer.finish().expect("a loss in a segment has bytes").dir)
    }

    fn rewrite(&self, dir: &HeldDir, segment: &SegmentFile, losses: &[&Loss]) -> Result<(), LogError> {
        let log = name::file(segment.base_offset, name::LOG);
        let temporary = format!("{log}{REPAIRED}");
        let target = dir.create(&temporary)?;
        let starts = [0].into_iter().chain(losses.iter().map(|loss| loss.bytes.end));
        let ends = losses.iter().map(|loss| loss.bytes.start).chain([segment.size]);
        let copied = starts.zip(ends).try_fold(0, |written, (start, end)| {
            copy_range(&*segment.file, start..end, &*target, written).map(|()| written + end - start)
        });
        if let Err(error) = copied.and_then(|_| target.sync_data()) {
            dir.remove_if_there(&temporary)?;
            return Err(DiskError::new("write", &dir.path(&temporary), error).into());
        }
        self.remove_indexes(dir, segment.base_offset)?;
        Ok(Cause::Accepted.permit(segment.base_offset..self.log_end, &self.dir)?.replace(dir, &temporary, &log)?)
    }

    /// They have the old positions. A segment without any is only slower.
    fn remove_indexes(&self, dir: &HeldDir, base: Offset) -> Result<(), DiskError> {
        for suffix in [name::INDEX, name::TIME_INDEX] {
            dir.remove_if_there(&name::file(base, suffix))?;
        }
        dir.sync()
    }

    fn rebuild_indexes(&self, base: Offset) -> io::Result<()> {
        let file = self.open(base)?;
        let segment = Arc::new(Segment::without_indexes(&self.disk, &self.dir, base, file.size));
        let mut active = Active::new(Arc::clone(&segment), WallMillis(0));
        let mut batches = IntactBatches::from(&file, 0);
        while let Some((position, header)) = batches.next()? {
            active.index(&header, position, INDEX_INTERVAL_BYTES);
        }
        active.index_time();
        segment.offset_index.finish()?.sync_data()?;
        segment.time_index.finish()?.sync_data()
    }
}

/// The batches of a segment whose checksums match, with their positions.
pub(crate) struct IntactBatches<'a> {
    segment: &'a SegmentFile,
    scanner: Scanner,
}

impl<'a> IntactBatches<'a> {
    pub(crate) fn from(segment: &'a SegmentFile, position: u64) -> Self {
        IntactBatches { segment, scanner: segment.scanner(position, WALK_CHUNK_BYTES) }
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, BatchHeader)>> {
        loop {
            let position = self.scanner.position();
            match self.scanner.step_checked()? {
                Step::Batch(header) if header.base_offset <= name::OFFSET_MAX => {
                    self.scanner.skip(&header);
                    return Ok(Some((position, header)));
                }
                Step::End => return Ok(None),
                Step::Batch(_) | Step::Bad(_) => {}
            }
            let Some(next) = self.segment.next_intact_batch(position + 1)? else { return Ok(None) };
            self.scanner = self.segment.scanner(next, WALK_CHUNK_BYTES);
        }
    }
}
