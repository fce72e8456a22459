//! Moves the aborted transactions of closed segments out of memory, and back.
//!
//! ```text
//! the active segment's entries are resident, and so are all entries of a log with holes
//! ```
//! So whatever truncates or repairs a log calls [`Log::load_aborts`] first, and then works in memory.

use std::ops::Range;

use stream_types::{Offset, WallMillis};

use super::{Block, IndexEntry, encode};
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::log::Log;

/// The active segment rolls when it has this many entries: 256 KiB.
pub(crate) const ACTIVE_ENTRIES_MAX: usize = 8192;

impl Log {
    /// Frees the entries of closed segments, and replaces a file that a lookup has found damaged. What fails is retried by the next
    /// call, and the entries stay where they are meanwhile.
    pub(crate) fn unload_aborts(&mut self) {
        if self.check_online().is_err() {
            return;
        }

        let unreadable = self.reader.view.write().transactions.stored.unreadable.take();
        if let Some(base) = unreadable
            && self.load_aborts(base..base.plus(1)).is_err()
        {
            return;
        }

        for offsets in self.segments_to_unload() {
            let _ = self.unload_segment(offsets);
        }
    }

    /// Makes the entries of the segments with these base offsets resident.
    pub(crate) fn load_aborts(&mut self, segments: Range<Offset>) -> Result<(), LogError> {
        let blocks = self.reader.view.read().transactions.stored.get(segments.clone()).to_vec();
        if blocks.is_empty() {
            return Ok(());
        }

        let mut entries = Vec::new();
        for blocks in blocks.chunk_by(|one, next| one.segment == next.segment) {
            let read = blocks.iter().map(|block| block.read(&**self.disk(), self.dir()));
            match read.collect::<Result<Vec<_>, _>>() {
                Ok(stored) => entries.extend(stored.into_iter().flatten()),
                Err(error) if error.is_no_space() => return Err(error.into()),
                Err(error) => entries.extend(self.replay_aborts(blocks[0].segment, &error)?),
            }
        }

        let mut view = self.reader.view.write();
        view.transactions.aborted.complete(&entries);
        view.transactions.stored.remove(segments);
        Ok(())
    }

    /// The offsets of each segment whose entries can leave memory.
    fn segments_to_unload(&self) -> Vec<Range<Offset>> {
        let view = self.reader.view.read();
        let (resident, stored) = (&view.transactions.aborted, &view.transactions.stored);

        // The extent's checksum ends at the synced offset, and can take a block only as a whole.
        let limit = view.synced.min(view.high_watermark.offset()).min(self.active.segment.base_offset);
        if !view.continuity.missing.is_empty()
            || resident.get(Offset::ZERO..limit).len() <= self.config.closed_aborts_max
        {
            return Vec::new();
        }

        let closed = view.segments.windows(2).map(|pair| pair[0].base_offset..pair[1].base_offset);
        closed
            .filter(|offsets| offsets.end <= limit)
            .filter(|offsets| !resident.get(offsets.clone()).is_empty() && stored.get(offsets.clone()).is_empty())
            .collect()
    }

    fn unload_segment(&self, offsets: Range<Offset>) -> Result<(), DiskError> {
        let entries = self.reader.view.read().transactions.aborted.get(offsets.clone()).to_vec();
        let blocks = Block::all_of(offsets.start, &entries);

        // Until now nothing has depended on the file.
        let found = Block::scan(&**self.disk(), self.dir(), offsets.clone()).ok().flatten();
        if found.as_ref() != Some(&blocks) {
            let path = name::path(self.dir(), offsets.start, name::TXN_INDEX);
            self.disk().replace(&path, &encode(&entries)).context("replace", &path)?;
        }

        let mut view = self.reader.view.write();
        view.transactions.aborted.remove(offsets);
        view.transactions.stored.insert(blocks);
        Ok(())
    }

    /// Derives a segment's entries from its batches, because its file has failed with `cause`.
    fn replay_aborts(&mut self, base: Offset, cause: &DiskError) -> Result<Vec<IndexEntry>, LogError> {
        let source = self.reader.source(WallMillis(0))?;
        let mut later = source.segments.iter().map(|segment| segment.base_offset);
        let end = later.find(|next| *next > base).unwrap_or(source.log_end);

        let replayed = self.reader.derive(source, base).and_then(|mut derivation| {
            derivation.replay_to(end)?;
            Ok(derivation)
        });
        match replayed {
            Ok(derivation) if derivation.is_complete() => {
                return Ok(derivation.transactions.aborted.get(base..end).to_vec());
            }
            Err(error) if error.is_no_space() => return Err(error),
            _ => {}
        }

        // To go on without the entries would deliver aborted records. A start finds out which outcomes are unknown.
        let reason = format!("{cause}, and its segment cannot replace it; restart the broker to repair the log");
        self.set_alone_offline(&reason);
        Err(LogError::Offline { reason })
    }
}
