//! What retention would delete from a log that is not open. Only reads.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_disk::{Disk, read_exact};
use stream_types::{Offset, WallMillis};

use crate::files::name;
use crate::index::{Entry, TimeEntry};
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step};

/// The limits of a retention check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetentionLimits {
    /// A segment expires if all its records are older than this.
    pub oldest: Option<WallMillis>,
    /// `retention.bytes`
    pub bytes: Option<u64>,
}

/// The offsets of each segment that a retention check would delete, oldest first.
///
/// # Errors
/// When a segment cannot be read.
pub fn forecast_retention(disk: &dyn Disk, dir: &Path, limits: RetentionLimits) -> io::Result<Vec<Range<Offset>>> {
    let bases = name::segments(&disk.list(dir)?);
    let sizes = bases.iter().map(|base| disk.file_len(&name::path(dir, *base, name::LOG)));
    let sizes = sizes.collect::<io::Result<Vec<u64>>>()?;
    let mut excess = limits.bytes.map_or(0, |limit| sizes.iter().sum::<u64>().saturating_sub(limit));
    let mut expired = Vec::new();
    for (position, (base, size)) in bases.iter().zip(sizes).enumerate() {
        let (path, next) = (name::path(dir, *base, name::LOG), bases.get(position + 1).copied());
        let is_excess = excess > 0 && size <= excess;
        let is_kept = |timestamp: i64| !is_excess && limits.oldest.is_none_or(|oldest| timestamp >= oldest.0);
        // After a crash, the time index may lack its last entries. It never names a later time than the records do.
        let indexed = indexed_timestamp(disk, &name::path(dir, *base, name::TIME_INDEX));
        if is_kept(indexed.unwrap_or(i64::MIN)) {
            break;
        }
        let (timestamp, end) = match indexed.zip(next) {
            Some(closed) => closed,
            None => walk(disk, &path, size, *base)?,
        };
        let timestamp = if timestamp < 0 { disk.modified(&path).map_or(timestamp, |time| time.0) } else { timestamp };
        if is_kept(timestamp) {
            break;
        }
        excess = excess.saturating_sub(size);
        expired.push(*base..next.unwrap_or(end));
    }
    Ok(expired)
}

/// The last entry of a time index. Apache Kafka fills the index of an active segment with zeros until it stops.
fn indexed_timestamp(disk: &dyn Disk, path: &Path) -> Option<i64> {
    let file = disk.open_readable(path).ok()?;
    let mut entry = [0; TimeEntry::BYTES];
    read_exact(&*file, &mut entry, file.len().ok()?.checked_sub(TimeEntry::BYTES as u64)?).ok()?;
    Some(TimeEntry::decode(&entry).timestamp).filter(|timestamp| *timestamp > 0)
}

/// The largest timestamp and the end of a segment's whole batches.
fn walk(disk: &dyn Disk, path: &Path, size: u64, base: Offset) -> io::Result<(i64, Offset)> {
    let mut scanner = Scanner::new(disk.open_readable(path)?, 0, size, LOOKUP_CHUNK_BYTES);
    let (mut timestamp, mut end) = (-1, base);
    while let Step::Batch(header) = scanner.step()? {
        (timestamp, end) = (timestamp.max(header.max_timestamp), header.next_offset());
        scanner.skip(&header);
    }
    Ok((timestamp, end))
}
