//! Whether another log holds the records of a directory that is no partition any more.
//!
//! Two logs with the same batch at the same offset and epoch agree up to there, so one batch stands for the whole log. Restored metadata
//! can issue an epoch twice, which the checksum tells.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset};

use crate::error::{Context, DiskError, ReadError};
use crate::files::name;
use crate::integrity::intact_batches::{IntactBatch, IntactBatches};
use crate::read::reader::{LogReader, ReadBound};
use crate::segment::Segment;

/// The last intact batch of a log that may have been committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastBatch {
    /// Its last offset.
    pub offset: Offset,
    /// Its leader epoch.
    pub epoch: LeaderEpoch,
    /// Its checksum, unless compaction may have changed it.
    pub crc: Option<u32>,
}

/// What a leader's log says of a [`LastBatch`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchMatch {
    /// It has committed that batch.
    Committed,
    /// It has the batch above its high watermark.
    Uncommitted,
    /// The offset is below its log start.
    Deleted,
    /// It has other records there, or none.
    Different,
}

impl LastBatch {
    /// Of the segments in `dir`, below `end`. `None` if they have none.
    pub fn of_dir(disk: &Arc<dyn Disk>, dir: &Path, end: Offset) -> Result<Option<LastBatch>, DiskError> {
        let bases = name::segments(&disk.list(dir).context("list", dir)?);
        for base_offset in bases.into_iter().rev().filter(|base_offset| *base_offset < end) {
            let path = name::path(dir, base_offset, name::LOG);
            let size = disk.file_len(&path).context("measure", &path)?;
            let segment = Segment::existing(disk, &dir.into(), base_offset, size);
            if let Some(header) = last_intact(&segment, end).read_context(&path)? {
                let (offset, epoch) = (header.last_offset(), header.partition_leader_epoch);
                return Ok(Some(LastBatch { offset, epoch, crc: original_crc(&header) }));
            }
        }
        Ok(None)
    }

    /// Whether the segments in `dir` that begin below `end` are all empty.
    pub fn has_no_bytes_below(disk: &dyn Disk, dir: &Path, end: Offset) -> Result<bool, DiskError> {
        let bases = name::segments(&disk.list(dir).context("list", dir)?).into_iter().filter(|base| *base < end);
        Ok(bases
            .map(|base| name::path(dir, base, name::LOG))
            .all(|path| disk.file_len(&path).is_ok_and(|bytes| bytes == 0)))
    }
}

impl LogReader {
    /// May wait for the disk.
    pub fn match_batch(&self, batch: LastBatch) -> Result<BatchMatch, ReadError> {
        let LastBatch { offset, epoch, crc } = batch;
        if offset < self.log_start() {
            return Ok(BatchMatch::Deleted);
        }
        if offset >= self.log_end() || self.epoch_of(offset).unwrap_or(LeaderEpoch::NONE) != epoch {
            return Ok(BatchMatch::Different);
        }
        let own = match self.read_batches(offset, 0, ReadBound::LogEnd) {
            Err(ReadError::Tiered { .. }) => None,
            batches => batches?.first().map(|batch| *batch.header()).filter(|own| own.base_offset <= offset),
        };
        let has_other_crc = |own: &BatchHeader| original_crc(own).zip(crc).is_some_and(|(own, other)| own != other);
        Ok(match own {
            Some(own) if own.last_offset() != offset || has_other_crc(&own) => BatchMatch::Different,
            _ if offset >= self.high_watermark() => BatchMatch::Uncommitted,
            _ => BatchMatch::Committed,
        })
    }
}

fn original_crc(header: &BatchHeader) -> Option<u32> {
    let has_all_records = i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1;
    (has_all_records && !header.attributes.has_delete_horizon()).then_some(header.crc)
}

fn last_intact(segment: &Segment, end: Offset) -> std::io::Result<Option<BatchHeader>> {
    let file = crate::integrity::torn_write::SegmentFile {
        file: segment.file()?,
        base_offset: segment.base_offset,
        size: segment.size(),
    };
    for position in [segment.indexed_position(end.plus(-1), segment.size())?, 0] {
        let (mut batches, mut last) = (IntactBatches::from(&file, position), None);
        while let Some(IntactBatch { header, .. }) = batches.next()? {
            last = Some(header).filter(|header| header.base_offset < end).or(last);
        }
        if last.is_some() || position == 0 {
            return Ok(last);
        }
    }
    Ok(None)
}
