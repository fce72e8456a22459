//! Finds the aborted transactions that overlap some offsets, in memory and in the files of closed segments.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_types::Offset;

use super::{AbortedTransaction, Block, IndexEntry};
use crate::error::DiskError;
use crate::read::reader::{LogReader, View};

/// What a log knew at one moment of the aborts in some offsets. Its files are read afterwards, without the log's lock.
#[derive(Debug)]
pub(crate) struct AbortLookup {
    dir: Arc<Path>,
    removals: u64,
    resident: Vec<IndexEntry>,
    abandoned: Vec<AbortedTransaction>,
    blocks: Vec<Block>,
}

/// The result of a lookup.
#[derive(Debug)]
pub(crate) struct Overlapping {
    /// Sorted by marker.
    pub(crate) entries: Vec<IndexEntry>,
    abandoned: Vec<AbortedTransaction>,
}

impl AbortLookup {
    pub(crate) fn new(view: &View, offsets: &Range<Offset>) -> AbortLookup {
        let transactions = &view.transactions;
        AbortLookup {
            dir: Arc::clone(&view.dir),
            removals: transactions.removals(),
            resident: transactions.aborted.overlapping(offsets),
            abandoned: transactions.abandoned.clone(),
            blocks: transactions.stored.overlapping(offsets),
        }
    }

    /// The aborts that overlap `offsets`, which are among those of [`AbortLookup::new`].
    pub(crate) fn read(&self, reader: &LogReader, offsets: &Range<Offset>) -> Result<Overlapping, DiskError> {
        let overlaps = |it: &AbortedTransaction| it.last_offset >= offsets.start && it.first_offset < offsets.end;
        let mut entries = Vec::new();

        for block in self.blocks.iter().filter(|block| block.may_overlap(offsets)) {
            let stored = block.read(&*reader.disk, &self.dir).inspect_err(|error| {
                // The log's own thread then derives the file again, if it is damaged.
                if error.source.kind() != io::ErrorKind::WouldBlock {
                    reader.view.write().transactions.stored.unreadable = Some(block.segment);
                }
            })?;
            entries.extend(stored.into_iter().filter(|entry| overlaps(&entry.transaction)));
        }

        // librdkafka would take an entry that is listed twice for two transactions.
        entries.extend(self.resident.iter().filter(|entry| overlaps(&entry.transaction)).copied());
        entries.sort_by_key(|entry| entry.transaction.last_offset);
        entries.dedup_by_key(|entry| entry.transaction.last_offset);

        Ok(Overlapping { entries, abandoned: self.abandoned.iter().copied().filter(overlaps).collect() })
    }

    /// Whether retention, compaction or a move may have taken its files.
    fn is_outdated(&self, view: &View) -> bool {
        view.transactions.removals() != self.removals || view.dir != self.dir
    }
}

impl Overlapping {
    /// The aborted and the abandoned transactions, sorted by first offset.
    pub(crate) fn transactions(&self) -> Vec<AbortedTransaction> {
        let mut transactions: Vec<_> = self.entries.iter().map(|entry| entry.transaction).collect();
        transactions.extend_from_slice(&self.abandoned);
        transactions.sort_by_key(|transaction| transaction.first_offset);
        transactions
    }
}

impl LogReader {
    /// The aborts that have a record or their marker in `offsets`, or span them. May read the disk.
    pub(crate) fn find_aborts(&self, offsets: Range<Offset>) -> Result<Overlapping, DiskError> {
        loop {
            let lookup = AbortLookup::new(&self.view.read(), &offsets);
            let found = lookup.read(self, &offsets);
            if found.is_ok() || !lookup.is_outdated(&self.view.read()) {
                return found;
            }
        }
    }
}
