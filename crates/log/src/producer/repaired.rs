//! Producer state around a hole in the log.

use std::ops::Range;

use stream_types::{Offset, ProducerId};

use super::{Entry, Producers};

impl Producers {
    /// The first offset and the producer of each open transaction, oldest first.
    pub(crate) fn open_offsets(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open.iter().map(|(offset, id)| (*offset, *id))
    }

    /// Ends the producer's open transaction without an outcome.
    pub(crate) fn forget_transaction(&mut self, id: ProducerId) {
        if let Some(entry) = self.get(id).copied() {
            self.restore(id, Some(Entry { transaction: None, ..entry }));
        }
    }

    /// Takes over what a replay across the `filled` offsets knows better. Its transactions count only if it `is_at_end` of the log.
    /// Whether there was anything.
    pub(crate) fn adopt(&mut self, replayed: &Producers, filled: Range<Offset>, is_at_end: bool) -> bool {
        let mut has_changed = false;
        let progress = |entry: &Entry| (entry.epoch, entry.last_batch().map(|batch| batch.last_offset));
        let first_offset = |entry: &Entry| entry.transaction.map(|transaction| transaction.first_offset);
        for (id, entry) in &replayed.entries {
            let is_open = is_at_end && entry.transaction.is_some();
            let mut adopted = match self.get(*id) {
                // If a loss was accepted, the producer still continues after the batches that it has sent.
                Some(own) if progress(own) >= progress(entry) => *own,
                Some(own) => Entry { transaction: own.transaction, last_marker: own.last_marker, ..*entry },
                None if is_open || entry.last_batch().is_some_and(|batch| filled.contains(&batch.last_offset)) => {
                    Entry { transaction: None, ..*entry }
                }
                // It has expired.
                None => continue,
            };
            if is_at_end && first_offset(&adopted) != first_offset(entry) {
                adopted.transaction = entry.transaction;
            }
            has_changed |= self.get(*id) != Some(&adopted);
            self.restore(*id, Some(adopted));
        }
        has_changed
    }
}
