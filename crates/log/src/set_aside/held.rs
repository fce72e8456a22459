//! Whether a log holds the records of a set-aside file, so that the file may be evicted.

use std::io;
use std::path::Path;

use stream_codec::batch::BatchHeader;
use stream_disk::Disk;

use crate::read::reader::{LogReader, ReadBound};
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

impl LogReader {
    /// Whether this log has committed every batch of the file, and reads it back intact. Whatever cannot be compared is not held: a batch
    /// whose header is damaged, or one that this log has compacted or deleted. Reads all those batches.
    pub fn holds_file(&self, disk: &dyn Disk, path: &Path) -> bool {
        self.compare_file(disk, path, |_| true).unwrap_or(false)
    }

    /// The same, if `read_committed` consumers also get its records. Those of a transaction that a rejoin has torn are aborted here.
    pub fn delivers_file(&self, disk: &dyn Disk, path: &Path) -> bool {
        let is_delivered = |header: &BatchHeader| {
            !header.attributes.is_transactional()
                || header.attributes.is_control()
                || (header.base_offset < self.last_stable_offset()
                    && matches!(self.is_aborted(header.producer_id, header.base_offset), Ok(false)))
        };
        self.compare_file(disk, path, is_delivered).unwrap_or(false)
    }

    fn compare_file(&self, disk: &dyn Disk, path: &Path, counts: impl Fn(&BatchHeader) -> bool) -> io::Result<bool> {
        let file = disk.open(path)?;
        let size = file.len()?;
        let mut scanner = Scanner::new(file, 0, size, WALK_CHUNK_BYTES);
        let mut own = Vec::new().into_iter();
        loop {
            let header = match scanner.step()? {
                Step::Batch(header) => header,
                step => return Ok(matches!(step, Step::End)),
            };
            if own.len() == 0 {
                let read = self.read_intact(header.base_offset, WALK_CHUNK_BYTES, ReadBound::HighWatermark);
                own = read.unwrap_or_default().into_iter();
            }
            // The stored checksum stands for the records, also where those are damaged in the file.
            let is_same = own.next().is_some_and(|batch| {
                let own = batch.header();
                (own.base_offset, own.crc, own.size()) == (header.base_offset, header.crc, header.size())
            });
            if !is_same || !counts(&header) {
                return Ok(false);
            }
            scanner.skip(&header);
        }
    }
}
