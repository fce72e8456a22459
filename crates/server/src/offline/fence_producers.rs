//! Transactional producers after a restore: the backup may lack any part of the transaction that a running producer commits next.
//!
//! A producer may be any number of epochs ahead of the backup, so each id gets the epoch that no client has. Its next
//! InitProducerId gives it a new producer id. The coordinator writes the markers of the aborted transactions at the next start.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_codec::stored::transaction::{TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{decode_key, decode_versioned, encode_versioned};
use stream_coordinator::transaction::TxnState;
use stream_disk::Disk;
use stream_log::Log;
use stream_types::WallMillis;

use super::append::append_record;
use super::error::OfflineError;
use crate::adopt::each_record;

/// The first version with tagged fields.
const VALUE_VERSION: i16 = 1;

/// What was done to the transactional ids.
#[derive(Debug, Default)]
pub(super) struct Fenced {
    pub(super) ids: usize,
    pub(super) aborted: usize,
}

impl Fenced {
    /// Fences every id in one partition of `__transaction_state`, and aborts its open transaction.
    pub(super) fn fence(&mut self, disk: &dyn Disk, log: &mut Log, now: WallMillis) -> Result<(), OfflineError> {
        for (key, mut value) in newest_states(disk, log)? {
            if value.transaction_status == TxnState::Ongoing as i8 {
                value.transaction_status = TxnState::PrepareAbort as i8;
                self.aborted += 1;
            }
            // With transaction version 2, a request of the epoch before would count as a retry.
            (value.producer_epoch, value.next_producer_id, value.client_transaction_version) = (i16::MAX, -1, 0);
            append_record(log, &key, &encode_versioned(&value, VALUE_VERSION).map_err(failed)?, now).map_err(failed)?;
            self.ids += 1;
        }
        Ok(())
    }
}

/// The state of each transactional id in one partition of `__transaction_state`, by its encoded key.
pub(super) fn newest_states(disk: &dyn Disk, log: &Log) -> Result<BTreeMap<Bytes, TransactionLogValue>, OfflineError> {
    let mut newest = BTreeMap::<Bytes, Option<Bytes>>::new();
    let replay = |key: Bytes, value: Option<Bytes>| {
        if decode_key::<TransactionLogKey>(key.clone()).is_ok() {
            // Copied, because a slice would keep its whole segment in memory.
            newest.insert(Bytes::copy_from_slice(&key), value.as_deref().map(Bytes::copy_from_slice));
        }
    };
    each_record(disk, &log.reader().dir(), replay).map_err(failed)?;
    let present = newest.into_iter().filter_map(|(key, value)| Some((key, value?)));
    present.map(|(key, value)| Ok((key, decode_versioned(value).map_err(failed)?))).collect()
}

fn failed(error: impl std::fmt::Display) -> OfflineError {
    OfflineError::Transactions(error.to_string())
}
