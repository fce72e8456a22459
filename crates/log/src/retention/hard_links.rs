//! Hard links to a log's segments, which keep its records for an upload after the log has deleted them.
//!
//! ```text
//! LOG_DIR/hanzo-undo/<change>/3-00000000000000000300.log      partition 3
//! ```
//! A link costs no space while the log has the segment too, and needs nothing of retention, compaction or the removal of topics.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_codec::batch::Batch;
use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

use crate::error::{Context, DiskError};
use crate::files::leader_epochs::EpochStart;
use crate::files::name;
use crate::read::reader::LogReader;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

/// The directory of all links in each log directory.
pub const DIR: &str = "hanzo-undo";

/// Read at once while batches are skipped. A batch that is larger costs one read.
const SKIP_CHUNK_BYTES: usize = 64 * 1024;

/// A batch's base offset, the base offset of its segment, and its position there.
pub type BatchPosition = (Offset, Offset, u64);

/// A log at the moment when its segments were linked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Linked {
    /// Its log start.
    pub log_start: Offset,
    /// Its high watermark.
    pub end: Offset,
    /// Its tombstone horizon.
    pub tombstone_horizon: Offset,
    /// Its leader epochs.
    pub epochs: Vec<EpochStart>,
    /// The first batch that is kept. Reads begin there, because nothing repairs the deleted batches before it.
    pub first_batch: Option<BatchPosition>,
}

/// Reads the links of one partition.
#[derive(Debug)]
pub struct LinkedLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    index: PartitionIndex,
    epochs: Vec<EpochStart>,
    first_batch: Option<BatchPosition>,
    /// Where the last read ended.
    cursor: Mutex<Option<BatchPosition>>,
}

impl LogReader {
    /// Links the segments that have committed records from `from` on into `dir`. A read of the links fails where one could not be made.
    pub fn link_segments(&self, dir: &Path, index: PartitionIndex, from: Offset) -> (Linked, Result<(), DiskError>) {
        let (segments, log_start, end, epochs) = {
            let view = self.view.read();
            let first = view.segment_index(from.max(view.log_start));
            (
                view.segments[first..].to_vec(),
                view.log_start,
                view.high_watermark.offset(),
                view.epochs.entries().to_vec(),
            )
        };
        let wanted = segments.iter().filter(|segment| segment.base_offset < end && from.max(log_start) < end);
        let first_batch = wanted.clone().next().filter(|first| first.base_offset < log_start).and_then(|first| {
            let located = first.locate(log_start, first.size()).ok()??;
            Some((located.header.base_offset.min(log_start), first.base_offset, located.position))
        });

        // The newest first: a read that finds the first segment then knows that none is missing.
        let linked = wanted.rev().try_for_each(|segment| {
            let link = link_path(dir, index, segment.base_offset);
            self.disk.link(&segment.log_path(), &link).context("link", &link)
        });
        (Linked { log_start, end, tombstone_horizon: self.tombstone_horizon(), epochs, first_batch }, linked)
    }
}

impl LinkedLog {
    /// Does no I/O.
    pub fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        index: PartitionIndex,
        epochs: Vec<EpochStart>,
        first_batch: Option<BatchPosition>,
    ) -> LinkedLog {
        LinkedLog { disk, dir: dir.to_owned(), index, epochs, first_batch, cursor: Mutex::new(None) }
    }

    /// The leader epoch that wrote `offset`.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|start| start.start_offset <= offset).map(|start| start.epoch)
    }

    /// As [`LogReader::read_intact`].
    pub fn read_intact(&self, offset: Offset, max_bytes: usize) -> Result<Vec<Batch>, DiskError> {
        let prefix = format!("{}-", self.index);
        let names = self.disk.list(&self.dir).context("list", &self.dir)?;
        let mut bases: Vec<Offset> =
            names.iter().filter_map(|entry| Some(name::parse(entry.name.strip_prefix(&prefix)?)?.0)).collect();
        bases.sort_unstable();
        let Some(first) = bases.iter().rposition(|base| *base <= offset) else {
            return Err(DiskError::of_read(&self.dir, ErrorKind::NotFound.into()));
        };
        for base in &bases[first..] {
            let path = link_path(&self.dir, self.index, *base);
            let batches = self.read_segment(&path, *base, offset, max_bytes).read_context(&path)?;
            if !batches.is_empty() {
                return Ok(batches);
            }
        }
        Ok(Vec::new())
    }

    fn read_segment(&self, path: &Path, base: Offset, offset: Offset, max_bytes: usize) -> io::Result<Vec<Batch>> {
        let mut cursor = self.cursor.lock();
        let is_before = |(next, segment, _): &BatchPosition| *next <= offset && *segment == base;
        let known = cursor.filter(is_before).or(self.first_batch.filter(is_before));
        let file = self.disk.open_readable(path)?;
        let size = file.len()?;
        let mut scanner = Scanner::new(Arc::clone(&file), known.map_or(0, |(.., at)| at), size, SKIP_CHUNK_BYTES);
        while let Step::Batch(header) = scanner.step()?
            && header.next_offset() <= offset
        {
            scanner.skip(&header);
        }
        let mut scanner = Scanner::new(file, scanner.position(), size, WALK_CHUNK_BYTES);
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while bytes < max_bytes.max(1) {
            match scanner.step_checked()? {
                Step::Batch(header) => {
                    let copy = Bytes::copy_from_slice(scanner.batch(&header)?);
                    batches.push(Batch::parse(&copy).map_err(io::Error::other)?);
                    bytes += header.size();
                    scanner.skip(&header);
                    *cursor = Some((header.next_offset(), base, scanner.position()));
                }
                // Behind committed batches, the active segment may end in one that is being written.
                Step::Bad(error) if batches.is_empty() => return Err(io::Error::other(error)),
                Step::Bad(_) | Step::End => break,
            }
        }
        Ok(batches)
    }
}

fn link_path(dir: &Path, index: PartitionIndex, base: Offset) -> PathBuf {
    dir.join(format!("{index}-{}", name::file(base, name::LOG)))
}
