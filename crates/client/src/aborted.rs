//! Which batches of a `read_committed` Fetch belong to aborted transactions.

use std::cmp::Reverse;
use std::collections::HashSet;

use stream_codec::batch::Batch;
use stream_wire::fetch::PartitionData;

/// Follows the batches of one partition's response, in their order.
pub(crate) struct Aborted {
    /// The first offset and the producer of the transactions that have not begun yet, the next one last.
    ahead: Vec<(i64, i64)>,
    /// The producers whose current transaction will be aborted.
    current: HashSet<i64>,
}

impl Aborted {
    pub(crate) fn of(data: &PartitionData) -> Aborted {
        let listed = data.aborted_transactions.iter().flatten();
        let mut ahead: Vec<(i64, i64)> = listed.map(|aborted| (aborted.first_offset, aborted.producer_id)).collect();
        ahead.sort_unstable_by_key(|transaction| Reverse(*transaction));
        Aborted { ahead, current: HashSet::new() }
    }

    /// Returns whether the next batch has aborted records. It has to see every batch, because markers end transactions.
    pub(crate) fn pass(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        while let Some((_, producer)) = self.ahead.pop_if(|(first_offset, _)| *first_offset <= header.base_offset.0) {
            self.current.insert(producer);
        }

        if header.attributes.is_control() {
            self.current.remove(&header.producer_id.0);
            return false;
        }
        header.attributes.is_transactional() && self.current.contains(&header.producer_id.0)
    }
}
