//! Rebuilding `.txnindex` files. Followers of release 2ddb31d copied abort markers without writing them.

use std::sync::Arc;

use stream_types::Offset;

use super::{AbortedIndex, encode, read_index};
use crate::disk::Disk;
use crate::error::{Context, LogError};
use crate::name;
use crate::producer::Replay;
use crate::segment::Segment;

/// Walks all segments from `replay`, the state before the first, and durably adds the entries that their files lack. Returns the base
/// offsets of the segments whose files it wrote.
pub(crate) fn rebuild_indexes(
    disk: &dyn Disk,
    segments: &[Arc<Segment>],
    mut replay: Replay,
) -> Result<Vec<Offset>, LogError> {
    let mut written = Vec::new();
    for segment in segments {
        replay.walk(segment, segment.base_offset..Offset(i64::MAX))?;
        segment.close_files();
        let found = std::mem::take(&mut replay.transactions.aborted);
        if found.all().is_empty() {
            continue;
        }
        let path = segment.path(name::TXN_INDEX);
        let stored = read_index(disk, &path)?;
        let merged = AbortedIndex::new([&stored, found.all()].concat());
        if merged.all() != stored {
            disk.replace(&path, &encode(merged.all())).context("replace", &path)?;
            written.push(segment.base_offset);
        }
    }
    Ok(written)
}
