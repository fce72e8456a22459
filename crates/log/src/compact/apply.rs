//! Putting new segments in the place of old ones.

use std::sync::Arc;

use stream_types::Offset;

use super::run::{Group, Replacement};
use crate::delete::{Cause, remove_auxiliary};
use crate::error::{Context, LogError};
use crate::files::name;
use crate::log::Log;
use crate::segment::Segment;

/// What a compaction has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Compacted {
    /// What was not compacted begins here: for cleaner-offset-checkpoint.
    pub first_dirty: Offset,
    /// Bytes of the segments that were read.
    pub bytes_before: u64,
    /// Bytes of those that took their place.
    pub bytes_after: u64,
    /// Segments that were read.
    pub segments_before: usize,
    /// Segments that took their place.
    pub segments_after: usize,
}

impl Log {
    /// Puts the segments of a finished compaction in place. `None` if the log was truncated meanwhile, or the old
    /// segments are no longer there: then all stays as it is.
    pub fn apply_compaction(&mut self, replacement: Replacement) -> Result<Option<Compacted>, LogError> {
        self.check_online()?;
        self.is_compacting = false;
        let Replacement { groups, first_dirty, bytes_before, bytes_after } = replacement;
        let last_replaced = groups.last().and_then(|group| group.old.last());
        let released = last_replaced.map_or(Ok(()), |segment| self.release_journal(segment.base_offset));
        if released.is_err() || self.is_compaction_cancelled || !groups.iter().all(|group| self.has_segments(group)) {
            for group in &groups {
                group.files.remove()?;
            }
            self.dirty.name_changed();
            return released.map(|()| None);
        }
        let compacted = Compacted {
            first_dirty,
            bytes_before,
            bytes_after,
            segments_before: groups.iter().map(|group| group.old.len()).sum(),
            segments_after: groups.len(),
        };
        self.publish_groups(&groups);
        let swapped = self.swap_files(&groups);
        if let Err(error) = swapped {
            // Half done: opening the log again will finish it.
            match error.is_no_space() {
                true => self.set_alone_offline(&error.to_string()),
                false => self.set_offline(&error.to_string()),
            }
            return Err(error);
        }
        let view = self.reader.view.read();
        view.segments.iter().for_each(|segment| segment.has_names());
        drop(view);
        self.is_changed = true;
        self.dirty.name_changed();
        Ok(Some(compacted))
    }

    fn has_segments(&self, group: &Group) -> bool {
        let view = self.reader.view.read();
        group.old.iter().all(|old| view.segments.iter().any(|segment| Arc::ptr_eq(segment, old)))
    }

    /// Lets readers see the new segments, whose files are open, before any name changes.
    fn publish_groups(&self, groups: &[Group]) {
        // Before the lock, because it may read the files' times.
        let last_arrival = |group: &Group| group.old.iter().filter_map(|old| old.expired_arrival()).max();
        let expired_arrivals: Vec<_> = groups.iter().map(last_arrival).collect();

        let mut view = self.reader.view.write();
        for (group, expired_arrival) in groups.iter().zip(expired_arrivals) {
            let Some(first) = group.old.first() else { continue };
            let index = view.segment_index(first.base_offset);
            let new = Arc::new(Segment::swapped_in(self.disk(), self.dir(), &group.files));
            new.set_expired_arrival(expired_arrival);
            let end = view.segments.get(index + group.old.len()).map_or(view.end.offset, |next| next.base_offset);
            view.transactions.aborted.replace(first.base_offset..end, &group.aborted);
            view.transactions.stored.remove(first.base_offset..end);
            view.segments.splice(index..index + group.old.len(), [new]);
        }
        view.forget_places();
        view.compactions += 1;
        drop(view);
        groups.iter().flat_map(|group| &group.old).for_each(|segment| segment.retire());
        self.reader.forget_hints();
    }

    fn end_of_segment(&self, base_offset: Offset) -> Offset {
        let view = self.reader.view.read();
        view.segments.get(view.segment_index(base_offset) + 1).map_or(view.end.offset, |next| next.base_offset)
    }

    fn swap_files(&self, groups: &[Group]) -> Result<(), LogError> {
        let (disk, dir) = (&**self.disk(), self.dir());
        let has_aborts = |group: &&Group| !group.aborted.is_empty();
        if groups.iter().any(|group| has_aborts(&group)) {
            // These cannot be rebuilt from their segment alone, so they are in place before the old ones go.
            groups.iter().filter(has_aborts).try_for_each(|group| group.files.install_txn_index())?;
            disk.sync_dir(dir).context("sync", dir)?;
        }
        for group in groups {
            let (start, end) = (group.files.base_offset, self.end_of_segment(group.files.base_offset));
            for old in &group.old {
                let deletion =
                    Cause::Compaction { start, end }.permit(old.base_offset..old.base_offset.plus(1), dir)?;
                let is_first = old.base_offset == group.files.base_offset;
                for suffix in name::SEGMENT_SUFFIXES {
                    if !(is_first && suffix == name::TXN_INDEX && has_aborts(&group)) {
                        deletion.remove(disk, &name::path(dir, old.base_offset, suffix))?;
                    }
                }
                if !is_first {
                    remove_auxiliary(disk, &name::path(dir, old.base_offset, name::SNAPSHOT))?;
                }
            }
        }
        disk.sync_dir(dir).context("sync", dir)?;
        for group in groups {
            group.files.rename_to_final()?;
        }
        Ok(())
    }
}
