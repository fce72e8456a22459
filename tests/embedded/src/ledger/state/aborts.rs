//! The aborted transactions in a `read_committed` Fetch response. The markers in the history say which they must be,
//! and rule 3 checks the markers against what producers were told.

use std::collections::BTreeMap;

use stream_wire::fetch::{AbortedTransaction, PartitionData};

use super::history::{History, Kind, ServedBatch, Transaction};
use crate::requests::batches;

/// Returns how many aborted batches the response has. `transactions` are the history's.
pub(super) fn compare(
    history: &History,
    transactions: &BTreeMap<i64, Transaction>,
    data: &PartitionData,
) -> Result<usize, String> {
    let listed = data.aborted_transactions.as_deref().unwrap_or_default();
    for entry in listed {
        check_entry(history, transactions, entry, data.log_start_offset)?;
    }

    let mut aborted_count = 0;
    for batch in data.records.iter().flat_map(batches).map(|batch| ServedBatch::of(&batch)) {
        let is_aborted = transactions.get(&batch.base_offset).is_some_and(|it| it.is_aborted);
        if batch.kind != Kind::Transactional || !is_aborted {
            continue;
        }

        // A consumer applies an entry from its first offset to the producer's next marker.
        let covers = |entry: &AbortedTransaction| {
            entry.producer_id == batch.producer_id
                && entry.first_offset <= batch.base_offset
                && history.marker_in(entry.producer_id, entry.first_offset..batch.base_offset).is_none()
        };
        if !listed.iter().any(covers) {
            return Err(format!("an aborted transaction is not listed: {batch:?} is not among {listed:?}"));
        }
        aborted_count += 1;
    }
    Ok(aborted_count)
}

fn check_entry(
    history: &History,
    transactions: &BTreeMap<i64, Transaction>,
    entry: &AbortedTransaction,
    log_start: i64,
) -> Result<(), String> {
    let Some(batch) = history.batches.get(&entry.first_offset) else { return Ok(()) };
    // Compaction can have left a placeholder.
    let is_of_another = batch.producer_id != entry.producer_id && batch.kind != Kind::WithoutProducer;
    let transaction = transactions.get(&entry.first_offset);
    if is_of_another || batch.is_marker() || transaction.is_some_and(|it| !it.is_aborted) {
        return Err(format!("an aborted transaction is invented: {entry:?} at {batch:?}, of {transaction:?}"));
    }

    // A replica may have begun after its first batches were deleted or compacted.
    if let Some(transaction) = transaction.filter(|it| it.first_offset >= log_start && !history.is_compacted)
        && transaction.first_offset != entry.first_offset
    {
        return Err(format!("an aborted transaction begins late: {entry:?} instead of {transaction:?}"));
    }
    Ok(())
}
