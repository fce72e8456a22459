//! Producer state where batches are missing, and where a derivation replaces it.

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, ProducerId, Sequence};

use super::{BatchRecord, Entry, Producers};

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
        if let Some(entry) = self.get(id) {
            self.restore(id, Some(Entry { transaction: None, ..entry }));
        }
    }

    /// Lets every producer continue with any sequence. Only those with an open transaction keep their epoch: another
    /// may have taken a new one, whose first batch would have to have the sequence 0.
    pub(crate) fn forget_sequences(&mut self) {
        self.forget_all_but_open();
        for id in self.open.values() {
            self.entries.update(*id, |entry| entry.batch_count = 0);
        }
    }

    pub(super) fn forget_all_but_open(&mut self) {
        self.entries.remove_if(|_, _| true, |_| {});
    }

    /// Whether a snapshot has the open transactions of a replay, and no producer that is behind it. Producers that it
    /// lacks may have expired or been evicted.
    pub(crate) fn agrees_with(&self, replayed: &Producers) -> bool {
        let progress = |entry: Entry| (entry.epoch, entry.last_batch().map(BatchRecord::last_offset));
        let is_behind = |(id, entry)| replayed.get(id).is_some_and(|replayed| progress(entry) < progress(replayed));
        self.open_offsets().eq(replayed.open_offsets()) && !self.entries.iter().any(is_behind)
    }

    /// Takes over the state that was derived for `log_end`. The verification guards that markers have voided stay void.
    pub(crate) fn replace(&mut self, mut derived: Producers, log_end: Offset, is_complete: bool) {
        // A replay brings back the producers that were forgotten since its snapshot, and makes them look recent.
        let forgotten_below = self.forgotten_below.min(log_end);
        derived.entries.remove_if(|id, last| last.offset < forgotten_below && !self.entries.contains(id), |_| {});

        // A marker that was truncated would void new guards too, until the log had passed its offset again.
        let kept = |marker: Offset| marker.min(log_end.plus(-1));
        let mut last_expired_marker = kept(self.last_expired_marker);
        for (id, own) in self.entries.iter().filter(|(_, own)| own.last_marker != Offset::NONE) {
            if derived.entries.contains(id) {
                derived.entries.update(id, |entry| entry.last_marker = kept(own.last_marker));
            } else {
                last_expired_marker = last_expired_marker.max(kept(own.last_marker));
            }
        }

        self.entries.replace(derived.entries);
        self.open = derived.open;
        self.last_expired_marker = last_expired_marker;
        self.promotion_ahead = derived.promotion_ahead;
        self.bytes_max = derived.bytes_max;
        self.early_evictions = derived.early_evictions;

        // Incomplete state also lacks producers that were never forgotten, and the repair has to bring those back.
        self.forgotten_below = if is_complete { forgotten_below.max(derived.forgotten_below) } else { Offset::NONE };
    }
}
