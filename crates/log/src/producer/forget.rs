//! Producer state where batches are missing, and where a derivation replaces it.

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, ProducerId, Sequence};

use super::{Entry, Producers};

/// The base sequence of the empty batches and the abort markers that stand for an accepted loss. Clients ignore it.
pub(crate) const LOST_SEQUENCE: Sequence = Sequence(-2);

/// Whether the batch stands for an accepted loss. No client can append an empty batch or a marker.
pub(crate) fn is_placeholder(header: &BatchHeader) -> bool {
    header.base_sequence == LOST_SEQUENCE && (header.record_count == 0 || header.attributes.is_control())
}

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

    /// Lets every producer continue with any sequence. Only those with an open transaction keep their epoch: another
    /// may have taken a new one, whose first batch would have to have the sequence 0.
    pub(crate) fn forget_sequences(&mut self) {
        self.entries.retain(|_, entry| {
            entry.batch_count = 0;
            entry.transaction.is_some()
        });
    }

    /// Whether a snapshot has the open transactions of a replay, and no producer that is behind it. Producers that it
    /// lacks may have expired.
    pub(crate) fn agrees_with(&self, replayed: &Producers) -> bool {
        let progress = |entry: &Entry| (entry.epoch, entry.last_batch().map(|batch| batch.last_offset));
        let is_behind = |(id, entry)| replayed.get(id).is_some_and(|replayed| progress(entry) < progress(replayed));
        self.open_offsets().eq(replayed.open_offsets()) && !self.entries.iter().map(|(id, it)| (*id, it)).any(is_behind)
    }

    /// Takes over the state that was derived for `log_end`. The verification guards that markers have voided stay void.
    pub(crate) fn replace(&mut self, mut derived: Producers, log_end: Offset) {
        // A marker that was truncated would void new guards too, until the log had passed its offset again.
        let kept = |marker: Offset| marker.min(log_end.plus(-1));

        derived.last_expired_marker = kept(self.last_expired_marker);
        for (id, entry) in &self.entries {
            match derived.entries.get_mut(id) {
                Some(derived) => derived.last_marker = kept(entry.last_marker),
                None => derived.last_expired_marker = derived.last_expired_marker.max(kept(entry.last_marker)),
            }
        }
        *self = derived;
    }
}
