//! Segments that the log had already deleted, and that a copy of its directory has brought back.
//!
//! Copying a running broker's files, and again after it has stopped, leaves the segments that compaction or local retention removed in
//! between. They are set aside: a covered one has values that were overwritten or deleted since.
//!
//! A damaged base offset can also make a segment seem to cover its successors. So the rest has to be what the extent recorded, or, without
//! an extent, the cleaner has to have been there.

use std::sync::Arc;

use stream_types::Offset;

use super::Opening;
use crate::delete::Cause;
use crate::error::{Context, LogError};
use crate::files::name;
use crate::segment::Segment;
use crate::set_aside::{SetAsideReason, SetAsideWriter};

impl Opening<'_> {
    /// Runs before anything else reads the segments.
    pub(super) fn set_covered_aside(&mut self) -> Result<(), LogError> {
        let mut stale = self.detached()?;
        stale.extend(self.covered()?);
        let Some(first) = stale.first().copied() else { return Ok(()) };
        let (disk, dir) = (&*self.source.disk, &self.source.dir);
        let mut writer = SetAsideWriter::new(disk, dir, self.topic_id, SetAsideReason::Covered, first)?;
        let deletion = Cause::Copied.permit(first..name::OFFSET_MAX, dir)?;
        for base_offset in &stale {
            writer.move_segment(*base_offset)?;
            deletion.remove_segment(disk, dir, *base_offset)?;
        }
        disk.sync_dir(dir).context("sync", dir)?;
        self.source.segments.retain(|segment| stale.binary_search(&segment.base_offset).is_err());
        self.set_aside = writer.finish();
        Ok(())
    }

    /// The base offsets of the segments that begin inside an earlier one.
    fn covered(&self) -> Result<Vec<Offset>, LogError> {
        let extent = self.recovery.extent;
        let is_recorded = |segments: &[Arc<Segment>]| extent.map(|it| it.crc_of_segments(segments) == it.segments_crc);
        let (start, limit) = extent.map_or((Offset::ZERO, self.compacted_end), |it| (it.start, it.last_segment));
        if is_recorded(&self.source.segments) == Some(true) {
            return Ok(Vec::new());
        }
        let (mut kept, mut covered, mut end) = (Vec::new(), Vec::new(), Offset::ZERO);
        for (index, segment) in self.source.segments.iter().enumerate().filter(|(_, it)| it.base_offset >= start) {
            // Compaction never touches the active segment.
            let is_compactable = segment.base_offset < limit && index + 1 < self.source.segments.len();
            if is_compactable && segment.base_offset < end {
                covered.push(segment.base_offset);
                continue;
            }
            kept.push(Arc::clone(segment));
            if is_compactable {
                end = end_of(segment)?.filter(|end| *end <= limit).unwrap_or(Offset::ZERO);
            }
        }
        Ok(if is_recorded(&kept) == Some(false) { Vec::new() } else { covered })
    }

    /// The base offsets of a tiered log's segments that do not lead up to its recorded local start. A read would skip the gap after them,
    /// instead of going to the object store.
    fn detached(&self) -> Result<Vec<Offset>, LogError> {
        let Some(extent) = self.recovery.extent.filter(|extent| extent.has_remote_part) else { return Ok(Vec::new()) };
        let Ok(first) = self.source.segments.binary_search_by_key(&extent.start, |segment| segment.base_offset) else {
            return Ok(Vec::new());
        };
        for index in (0..first).rev() {
            if end_of(&self.source.segments[index])? != Some(self.source.segments[index + 1].base_offset) {
                return Ok(self.source.segments[..=index].iter().map(|segment| segment.base_offset).collect());
            }
        }
        Ok(Vec::new())
    }
}

/// `None` if the segment is damaged.
fn end_of(segment: &Segment) -> Result<Option<Offset>, LogError> {
    let scanned = segment.scan_end().read_context(&segment.log_path());
    segment.close_files();
    match scanned {
        Ok((end, is_whole)) => Ok(is_whole.then_some(end)),
        Err(error) if error.is_damage() => Ok(None),
        Err(error) => Err(error.into()),
    }
}
