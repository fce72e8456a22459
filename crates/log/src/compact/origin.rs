//! Whether a segment that is to take the place of others was made from them.
//!
//! Until f9cd4f0 a compaction could write into the directory of a topic that was created meanwhile under the name of its own. What
//! it left there would bring the records of the deleted topic back.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_disk::{Disk, DiskFile};
use stream_types::Offset;

use crate::error::{Context, LogError};
use crate::files::name;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

/// Compares a new segment, whose batches have the offsets `range`, with the segments that it is to replace. Those that are gone
/// were removed for its sake; each that is still there must have every batch that the new one has of its range.
pub(super) fn is_made_from_what_is_here(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    new: &Arc<dyn DiskFile>,
    range: Range<Offset>,
) -> Result<bool, LogError> {
    let segments = names.iter().filter_map(|name| name::parse(name)).filter(|(_, suffix)| *suffix == name::LOG);
    let (mut old, later): (Vec<Offset>, Vec<Offset>) = segments
        .map(|(offset, _)| offset)
        .filter(|offset| *offset >= range.start)
        .partition(|offset| *offset < range.end);
    if old.is_empty() {
        return Ok(true);
    }
    if later.is_empty() {
        // The segment that is written to is never compacted, and comes after all that are.
        return Ok(false);
    }
    old.sort();
    let path = name::path(dir, range.start, name::LOG);
    let len = new.len().context("measure", &path)?;
    let mut new = Scanner::new(Arc::clone(new), 0, len, WALK_CHUNK_BYTES);
    for base_offset in old {
        let path = name::path(dir, base_offset, name::LOG);
        let file = disk.open_readable(&path).context("open", &path)?;
        let len = file.len().context("measure", &path)?;
        let mut old = Scanner::new(file, 0, len, WALK_CHUNK_BYTES);
        // A damaged batch proves nothing, and the segments that are gone have no other copy on this disk.
        while let Step::Batch(old_header) = old.step_checked().read_context(&path)? {
            while let Step::Batch(header) = new.step().read_context(&path)? {
                if header.base_offset > old_header.base_offset {
                    break;
                }
                if header.base_offset >= base_offset && !is_left_of(&header, &old_header) {
                    return Ok(false);
                }
                new.skip(&header);
            }
            old.skip(&old_header);
        }
    }
    Ok(true)
}

/// Whether `new` may be what a compaction has left of `old`: what it never changes is the same.
fn is_left_of(new: &BatchHeader, old: &BatchHeader) -> bool {
    let identity = |header: &BatchHeader| {
        let offsets = (header.base_offset, header.last_offset_delta);
        (offsets, header.producer_id, header.producer_epoch, header.base_sequence)
    };
    // The time that tombstones may go takes the place of the first timestamp.
    let has_times = !new.attributes.has_delete_horizon() && new.record_count > 0;
    identity(new) == identity(old) && (!has_times || new.base_timestamp == old.base_timestamp)
}
