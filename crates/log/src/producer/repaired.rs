//! Producer state around a hole in the log.

use std::ops::Range;

use stream_types::{Offset, ProducerId};

use super::{BatchRecord, Entry, Producers};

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
                Some(own) if progress(own) >= progress(entry) => own.with_batches_of(entry, &filled),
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

impl Entry {
    /// Adds the batches that were in a hole while later ones were replicated. The producer may still retry them.
    fn with_batches_of(mut self, replayed: &Entry, filled: &Range<Offset>) -> Entry {
        let mut batches = self.batches().to_vec();
        let is_filled = |batch: &&BatchRecord| replayed.epoch == self.epoch && filled.contains(&batch.last_offset);
        batches.extend(replayed.batches().iter().filter(is_filled));
        batches.sort_by_key(|batch| batch.last_offset);
        batches.dedup_by_key(|batch| batch.last_offset);
        self.batch_count = 0;
        batches.into_iter().for_each(|batch| self.push(batch));
        self
    }
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::{BatchBuilder, BatchHeader};
    use stream_types::{ProducerEpoch, Sequence, WallMillis};

    use super::*;
    use crate::producer::Verdict;

    fn header(number: i32) -> BatchHeader {
        let mut batch = BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), Sequence(number));
        batch.push(0, None, None, &[]);
        BatchHeader { base_offset: Offset(number.into()), ..BatchHeader::parse(&batch.build().unwrap()).unwrap() }
    }

    #[test]
    fn the_retry_of_a_batch_that_filled_a_hole_is_a_duplicate() {
        let [mut own, replayed] = [[0, 2], [0, 1]].map(|numbers| {
            let mut producers = Producers::default();
            for number in numbers {
                producers.apply(&header(number), None, WallMillis(0));
            }
            producers
        });
        assert!(own.check(&header(1), None).is_err());
        assert!(own.adopt(&replayed, Offset(1)..Offset(2), false));
        assert!((0..3).all(|number| matches!(own.check(&header(number), None), Ok(Verdict::Duplicate(_)))));
        assert!(!own.adopt(&replayed, Offset(1)..Offset(2), false));
    }
}
