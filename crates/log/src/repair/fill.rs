//! Fills a hole, or replaces an unreadable segment, with batches from another copy of the partition.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use stream_codec::batch::{Batch, BatchHeader, BatchIter, check_checksum};
use stream_disk::{Disk, DiskFile};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::Hole;
use super::accept::{empty_batch, placed};
use super::isolate::{staged_name, write_indexes};
use super::room::Room;
use crate::delete::Cause;
use crate::error::{Context, DiskError, LogError, ReadError};
use crate::files::held_dir::HeldDir;
use crate::files::leader_epochs::Epochs;
use crate::files::name;
use crate::integrity::torn_write::SegmentFile;
use crate::integrity::verify_reads::check_epoch;
use crate::log::Log;
use crate::read::reader::{LogReader, ReadBound};
use crate::segment::Segment;
use crate::segment::scan::{Step, WALK_CHUNK_BYTES};
use crate::set_aside::{SetAsideReason, SetAsideWriter};

/// Consecutive batches in a temporary file, which goes unless [`Log::install`] makes it a segment.
#[derive(Debug)]
pub struct Fill {
    dir: HeldDir,
    name: String,
    file: Arc<dyn DiskFile>,
    size: u64,
    /// A larger fill of a hole is continued in another segment (bytes).
    size_max: u64,
    /// So is a batch that is this much later than the first (milliseconds).
    span_max_ms: i64,
    /// That of the first batch with records. The empty ones that stand for gaps have no time of their own.
    first_timestamp: Option<i64>,
    /// The hole, or the unreadable segment.
    bounds: Range<Offset>,
    /// No batch begins before this.
    floor: Offset,
    /// Of the batches so far. At first the start is the wanted offset, and the first batch may begin before it.
    offsets: Range<Offset>,
    unreadable: Option<Arc<Segment>>,
    /// The batches are all that a file has which the operator has put back, and whose name they take.
    is_returned: bool,
    /// The log's, as far as they can be believed.
    epochs: Epochs,
    /// Those of the staged batches.
    staged_epochs: Epochs,
    /// See [`Hole::lacks_epochs`].
    lacks_epochs: bool,
    /// That of the first batch behind the hole whose epoch is known.
    next_epoch: Option<LeaderEpoch>,
    room: Room,
}

/// Why batches were not staged.
#[derive(Debug, thiserror::Error)]
pub enum FillError {
    /// They are not this log's.
    #[error("{0}")]
    Mismatch(String),
    /// The disk refused.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl Fill {
    /// The offsets that are staged.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Whether another batch can follow.
    pub fn has_room(&self) -> bool {
        self.offsets.end < self.bounds.end && (self.size < self.size_max || self.unreadable.is_some())
    }

    /// Stages the batches up to the first that does not continue the log, or whose time belongs in the next segment.
    ///
    /// # Errors
    /// When the very first does not continue it, or the disk refuses. Nothing is added then.
    pub fn append(&mut self, records: &Bytes) -> Result<(), FillError> {
        let (mut offsets, mut len) = (self.offsets(), 0);
        while len < records.len() || len == 0 {
            if BatchHeader::parse(&records[len..]).is_ok_and(|header| self.is_too_late(&header)) {
                // The segment is full.
                self.size_max = self.size + len as u64;
                break;
            }

            let is_first = self.size == 0 && len == 0;
            match self.check(&records.slice(len..), &offsets, is_first) {
                Ok(header) => {
                    offsets = if is_first { header.base_offset } else { offsets.start }..header.next_offset();
                    len += header.size();
                    if header.record_count > 0 && header.max_timestamp >= 0 {
                        self.first_timestamp.get_or_insert(header.max_timestamp);
                    }
                }
                Err(reason) if len == 0 => return Err(FillError::Mismatch(reason)),
                Err(_) => break,
            }
        }
        self.room.check(self.size, len as u64)?;
        self.file.write_at(&records[..len], self.size).context("write", &self.dir.path(&self.name))?;
        (self.offsets, self.size) = (offsets, self.size + len as u64);
        Ok(())
    }

    /// As [`Fill::append`], for all batches that a compacted copy has below `end`. Empty batches take the place of its gaps.
    pub fn append_compacted(&mut self, records: &Bytes, end: Offset) -> Result<(), FillError> {
        let (mut padded, mut next, mut epoch) = (BytesMut::new(), self.offsets.end, None);
        for batch in BatchIter::new(records.clone()).map_while(Result::ok) {
            let header = batch.header();
            // A guess that is too low would keep the batches of an earlier hole out.
            let known = self.epochs.epoch_of(next).filter(|_| !self.lacks_epochs);
            let gap_epoch = epoch.or(known).or(Some(header.partition_leader_epoch));
            // Another compaction has left an empty batch across the edge of the hole.
            if header.record_count == 0 && (header.base_offset < next || header.next_offset() > self.bounds.end) {
                epoch = gap_epoch;
                continue;
            }
            self.pad(&mut padded, next..header.base_offset, gap_epoch);
            padded.extend_from_slice(batch.bytes());
            (next, epoch) = (header.next_offset(), Some(header.partition_leader_epoch));
        }

        let is_only_gap = self.lacks_epochs && self.size == 0 && end >= self.bounds.end;
        self.pad(&mut padded, next..end, epoch.or(self.next_epoch.filter(|_| is_only_gap)));
        self.append(&padded.freeze())
    }

    fn is_too_late(&self, header: &BatchHeader) -> bool {
        self.first_timestamp.is_some_and(|first| header.max_timestamp.saturating_sub(first) > self.span_max_ms)
    }

    fn pad(&self, padded: &mut BytesMut, Range { mut start, end }: Range<Offset>, epoch: Option<LeaderEpoch>) {
        // More would not fit into this segment.
        let end = end.min(self.bounds.end).min(start.plus(i32::MAX.into()));
        while start < end {
            let (known, epoch_end) = self.epochs.span_of(start);
            padded.extend_from_slice(&placed(&empty_batch(start..end.min(epoch_end), 0), start, known.max(epoch)));
            start = end.min(epoch_end);
        }
    }

    fn check(&mut self, records: &Bytes, staged: &Range<Offset>, is_first: bool) -> Result<BatchHeader, String> {
        let batch = Batch::parse(records).map_err(|error| error.to_string())?;
        let header = *batch.header();
        check_checksum(batch.bytes(), &header).map_err(|error| error.to_string())?;
        let (base, epoch) = (header.base_offset, header.partition_leader_epoch);
        let earliest = if is_first { self.floor } else { staged.end };
        let is_next = (earliest..=staged.end).contains(&base) && header.next_offset() > staged.end;
        if !is_next || header.next_offset() > self.bounds.end {
            return Err(format!("the batch at offset {base} does not fit at offset {}", staged.end));
        }
        if !is_first && header.last_offset().0 - staged.start.0 > i64::from(i32::MAX) {
            return Err(format!("the batch at offset {base} belongs in another segment"));
        }
        if !self.may_have_epoch(&header) {
            return Err(format!(
                "the batch at offset {base} has the leader epoch {epoch}, which this log has not there"
            ));
        }
        self.staged_epochs.assign(epoch, base);
        Ok(header)
    }

    fn may_have_epoch(&self, header: &BatchHeader) -> bool {
        let epoch = header.partition_leader_epoch;
        let known = self.epochs.epoch_of(header.last_offset()).max(self.staged_epochs.latest());
        if known.is_some() && check_epoch(header, known).is_ok() {
            return true;
        }

        // Where the log knows no epochs, any between those of its neighbours may have begun. Elsewhere a crash may have
        // left an epoch known only from its later batches. One leader wrote those and this one.
        let is_between = (self.lacks_epochs || known.is_none()) && self.next_epoch.is_none_or(|next| epoch < next);
        let is_later = [self.epochs.epoch_of(self.bounds.end.plus(-1)), self.next_epoch].contains(&Some(epoch));
        known.is_none_or(|known| known < epoch) && (is_between || is_later)
    }

    /// May take long, so it is done before the log is locked for [`Log::install`].
    pub fn sync(&self) -> Result<(), DiskError> {
        self.file.sync_data().context("sync", &self.dir.path(&self.name))
    }
}

impl Drop for Fill {
    fn drop(&mut self) {
        // Opening the log removes it otherwise.
        let _ = self.dir.remove_if_there(&self.name);
    }
}

impl Log {
    /// Prepares to stage batches from `offset` on, which is in a hole or else in a closed segment that cannot be read. One at a time.
    pub fn begin_fill(&self, offset: Offset) -> Result<Fill, LogError> {
        self.check_online()?;
        let (bounds, unreadable, mut epochs) = {
            let view = self.reader.view.read();
            let index = view.segment_index(offset);
            let hole = view.holes().find(|hole| hole.offsets.contains(&offset));
            match (hole, view.segments.get(index..index + 2)) {
                (Some(hole), _) => (hole.offsets.clone(), None, view.epochs.clone()),
                (None, Some([segment, next])) => {
                    (segment.base_offset..next.base_offset, Some(Arc::clone(segment)), view.epochs.clone())
                }
                _ => {
                    let (log_start, log_end) = (view.log_start, view.end.offset);
                    return Err(LogError::OffsetOutOfRange { offset, log_start, log_end });
                }
            }
        };
        // DeleteRecords may have left the log start within a batch. If the first segment is gone or empty, the hole
        // begins there, and no earlier segment can overlap that batch.
        let first = Arc::clone(&self.reader.view.read().segments[0]);
        let is_first = bounds.start < first.base_offset || (bounds.start == first.base_offset && first.size() == 0);
        let floor = if is_first && bounds.start <= self.reader.log_start() { Offset::ZERO } else { bounds.start };
        let holes = self.reader.holes();
        let lacks_epochs = holes.iter().any(|hole| hole.offsets == bounds && hole.lacks_epochs);
        let next_epoch = self.next_known_epoch(bounds.end);
        if lacks_epochs {
            // A wrong entry would keep the hole's batches out.
            epochs.retain(|entry| !bounds.contains(&entry.start_offset));
        }
        let (dir, name) = (HeldDir::open(&**self.disk(), self.dir())?, staged_name(offset));
        let file = dir.create(&name)?;
        Ok(Fill {
            dir,
            name,
            file,
            size: 0,
            // A segment has at most 2 GiB, and a response is far smaller than the rest of that.
            size_max: self.config.segment_bytes_max.min(1 << 30),
            // An unreadable segment is replaced by one file.
            span_max_ms: if unreadable.is_some() { i64::MAX } else { self.config.copied_segment_ms() },
            first_timestamp: None,
            bounds,
            floor,
            offsets: offset..offset,
            unreadable,
            is_returned: false,
            epochs,
            staged_epochs: Epochs::default(),
            lacks_epochs,
            next_epoch,
            room: Room::new(self, offset),
        })
    }

    /// The leader epoch of the first batch from `offset` on, or else of a lost tail's last record.
    pub(crate) fn next_known_epoch(&self, offset: Offset) -> Option<LeaderEpoch> {
        let segments = self.reader.view.read().segments.clone();
        let next = segments.iter().find(|segment| segment.base_offset >= offset && segment.size() > 0);
        let Some(next) = next else {
            let is_unknown = self.reader.holes().last().is_some_and(|last| last.lacks_epochs && !last.is_tail);
            return self.reader.latest_epoch().filter(|_| !is_unknown);
        };

        // Its first batch may follow a gap.
        let first = next.locate(next.base_offset, next.size()).ok().flatten();
        self.reader.epoch_of(first.map_or(next.base_offset, |first| first.header.base_offset))
    }

    /// Takes in a segment's file that has appeared at the start of the hole. Returns its offsets, if it continues the log.
    pub fn install_returned(&mut self, hole: &Hole, now: WallMillis) -> Result<Option<Range<Offset>>, LogError> {
        let (base_offset, path) = (hole.offsets.start, name::path(self.dir(), hole.offsets.start, name::LOG));
        let Some(size) = self.disk().file_len(&path).ok().filter(|size| *size > 0) else { return Ok(None) };
        let returned = SegmentFile { file: self.disk().open(&path).context("open", &path)?, base_offset, size };
        let (mut fill, mut scanner) = (self.begin_fill(base_offset)?, returned.scanner(0, WALK_CHUNK_BYTES));
        // The file stays one segment.
        fill.span_max_ms = i64::MAX;
        while let Step::Batch(header) = scanner.step().read_context(&path)? {
            match fill.append(&Bytes::copy_from_slice(scanner.batch(&header).read_context(&path)?)) {
                Ok(()) => scanner.skip(&header),
                Err(FillError::Disk(error)) => return Err(error.into()),
                Err(FillError::Mismatch(_)) => break,
            }
        }
        // It may still be being copied. One that stays as it is keeps other batches out, until a restart examines it.
        fill.is_returned = fill.size == size && returned.file.len().is_ok_and(|len| len == size);
        Ok((fill.is_returned && self.install(&fill, now)?).then(|| fill.offsets()))
    }

    /// Makes the staged batches a segment. `false`, and no change, if the log no longer lacks just them, or is busy.
    pub fn install(&mut self, fill: &Fill, now: WallMillis) -> Result<bool, LogError> {
        self.check_online()?;
        let (disk, offsets) = (Arc::clone(self.disk()), fill.offsets());
        let mut file = self.reader.view.read().holes_file();
        let is_wanted = match &fill.unreadable {
            // It stays until all of it that is not deleted can be replaced.
            Some(segment) => {
                let is_complete =
                    offsets.start <= fill.bounds.start.max(self.reader.log_start()) && offsets.end == fill.bounds.end;
                is_complete && !segment.is_retired() && self.release_closed(segment.base_offset)?
            }
            None => file.holes.iter().any(|hole| hole.offsets == fill.bounds),
        };
        if !is_wanted || fill.size == 0 || self.is_compacting || fill.dir.path("") != self.dir().join("") {
            return Ok(false);
        }
        // `Fill::append` has refused every batch that would overlap a neighbouring segment.
        assert!(offsets.start >= fill.floor, "a fill begins behind the segment before it");
        assert!(offsets.end <= fill.bounds.end, "a fill ends within the offsets that it replaces");
        let path = name::path(self.dir(), offsets.start, name::LOG);
        if fill.unreadable.is_none() && !fill.is_returned {
            check_still_empty(&*disk, &path)?;
        }
        fill.sync()?;
        // A full disk may have kept the hole out of the file. Recovery would take the rest of it for a lost tail.
        file.save(&*disk, self.dir())?;
        self.release_journal(offsets.start)?;
        self.discard_checkpoint()?;
        self.remove_empty_segment_within(&offsets, &file.holes)?;
        let segment = SegmentFile { file: Arc::clone(&fill.file), base_offset: offsets.start, size: fill.size };
        write_indexes(&disk, self.dir(), &segment).context("index", &path)?;
        // Everything that derives from the batches is durable before they are in the log. After a crash in between the hole is filled
        // again, and nothing else would make a start look at the segments behind it.
        let holes: Vec<Hole> = file.holes.iter().cloned().flat_map(|hole| without(hole, &offsets)).collect();
        let installed = Arc::new(Segment::existing(&disk, self.dir(), offsets.start, fill.size));
        let mut source = self.reader.source(now)?;
        source.holes.clone_from(&holes);
        source.segments.retain(|it| !(fill.bounds.start.min(offsets.start)..offsets.end).contains(&it.base_offset));
        let index = source.segments.partition_point(|it| it.base_offset < offsets.start);
        source.segments.insert(index, Arc::clone(&installed));
        self.derive_again(source, offsets.clone(), Some(&segment))?;
        let mut epochs = self.reader.view.read().epochs.clone();
        if epochs.replace(offsets.clone(), &fill.staged_epochs, self.reader.log_start()..self.log_end()) {
            self.change_epochs(|own| *own = epochs)?;
        }
        if let Some(unreadable) = &fill.unreadable {
            let base = unreadable.base_offset;
            let mut writer =
                SetAsideWriter::new(&*disk, &self.dir, self.reader.topic_id, SetAsideReason::Damaged, base)?;
            writer.move_segment(base)?;
            self.set_aside.extend(writer.finish());
            if base < offsets.start {
                // Only deleted records were there.
                Segment::create(&disk, self.dir(), base).context("create a segment in", self.dir())?;
                self.publish_segments(
                    vec![Arc::new(Segment::existing(&disk, self.dir(), base, 0))],
                    file.holes.clone(),
                );
            }
        }
        let deletion = Cause::Copied.permit(offsets.clone(), self.dir())?;
        let renamed = deletion.replace(&fill.dir, &fill.name, &name::file(offsets.start, name::LOG));
        renamed.and_then(|()| fill.dir.sync()).map_err(|error| self.storage_failed(error))?;
        file.holes = holes;
        assert!(!file.holes.iter().any(|hole| hole.overlaps(&offsets)), "installed offsets are in no hole");
        self.publish_segments(vec![installed], file.holes.clone());
        self.update_unknown_outcomes();
        // An outdated file does no harm.
        let _ = file.save(&*disk, self.dir());
        Ok(true)
    }

    /// Removes the empty first segment that stands at the log start, if the batch with that offset begins earlier.
    fn remove_empty_segment_within(&mut self, offsets: &Range<Offset>, holes: &[Hole]) -> Result<(), LogError> {
        let first = Arc::clone(&self.reader.view.read().segments[0]);
        let base = first.base_offset;
        if base <= offsets.start || base >= offsets.end {
            return Ok(());
        }
        assert_eq!(first.size(), 0, "a fill overlaps no stored batch");
        check_still_empty(&**self.disk(), &first.log_path())?;

        // Durable first, or a crash could leave two segments that overlap.
        let deletion = Cause::LogStart { start: self.reader.log_start() }.permit(base..base, self.dir())?;
        deletion.remove_segment(&**self.disk(), self.dir(), base)?;
        self.disk().sync_dir(self.dir()).context("sync", self.dir())?;
        self.replace_segments(0..1, Vec::new(), holes.to_vec());
        self.update_unknown_outcomes();
        Ok(())
    }

    /// Changes the leader epochs of batches that are written already.
    pub(crate) fn change_epochs(&mut self, change: impl FnOnce(&mut Epochs)) -> Result<(), DiskError> {
        let text = {
            let mut view = self.reader.view.write();
            change(&mut view.epochs);
            view.epochs.to_text()
        };
        // A sync under way may write the file too, with the old epochs. The next one corrects that.
        self.dirty.epochs = true;
        if self.is_syncing() {
            return Ok(());
        }
        HeldDir::open(&**self.disk(), self.dir())?.replace(name::EPOCH_CHECKPOINT, text.as_bytes())
    }
}

/// Refuses to replace a segment file that has content by now, as after an operator has put it back.
fn check_still_empty(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    if disk.file_len(path).is_ok_and(|bytes| bytes > 0) {
        let error = io::Error::other("the file has appeared since the log was opened: restart the broker");
        return Err(DiskError::new("replace", path, error));
    }
    Ok(())
}

/// What is left of a hole when `filled` has its batches.
fn without(hole: Hole, filled: &Range<Offset>) -> Vec<Hole> {
    if !hole.overlaps(filled) {
        return vec![hole];
    }
    let before = Hole { offsets: hole.offsets.start..filled.start, is_tail: false, ..hole.clone() };
    let after = Hole { offsets: filled.end..hole.offsets.end, ..hole };
    [before, after].into_iter().filter(|rest| !rest.offsets.is_empty()).collect()
}

impl LogReader {
    /// The intact batches from `offsets.start` on that begin below `offsets.end`, about `max_bytes` of them, for another replica.
    ///
    /// # Errors
    /// As a read, and when the first batch is damaged.
    pub fn read_for_repair(&self, offsets: Range<Offset>, max_bytes: usize) -> Result<Bytes, ReadError> {
        let mut records = BytesMut::new();
        for batch in self.read_batches(offsets.start, max_bytes, ReadBound::LogEnd)? {
            let header = batch.header();
            let checked = check_checksum(batch.bytes(), header).map_err(|error| error.to_string()).and_then(|()| {
                check_epoch(header, self.epoch_of(header.last_offset())).map_err(|error| error.to_string())
            });
            match checked {
                _ if header.base_offset >= offsets.end => break,
                Ok(()) => records.extend_from_slice(batch.bytes()),
                Err(_) if !records.is_empty() => break,
                Err(error) => {
                    self.suspect(offsets.start);
                    let reason = format!("the batch at offset {} is damaged: {error}", header.base_offset);
                    return Err(ReadError::Unverified { reason });
                }
            }
        }
        Ok(records.freeze())
    }
}
