//! The part of a lookup that concerns tiered storage (KIP-405).

use std::time::Duration;

use stream_log::{LogReader, ReadBound, TimestampOffset};
use stream_store::StoreError;
use stream_types::panics::isolated;
use stream_types::{ErrorCode, Offset};
use tokio::task::JoinSet;
use tokio::time::timeout_at;

use super::{Lookup, MAX_TIMESTAMP, is_in_memory};
use crate::broker::Broker;

/// Partitions of one request that are searched in the store at a time.
const SEARCHES_MAX: usize = 64;

/// What the metadata says about a partition of a tiered topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tiered {
    /// The offset after the last uploaded record, if there is one.
    pub(super) end: Option<Offset>,
}

impl Tiered {
    /// Timestamp -5.
    pub(super) fn latest(self) -> Option<Offset> {
        self.end.map(|end| end.plus(-1))
    }

    /// Timestamp -6.
    pub(super) fn earliest_pending(self, reader: &LogReader) -> Offset {
        self.end.unwrap_or(Offset::ZERO).max(reader.log_start())
    }
}

/// Replaces local results by those below the local start. This runs after the local search, so a segment that local retention deletes
/// in between is searched twice rather than not at all.
pub(super) async fn search(broker: &Broker, lookups: &mut [Lookup], timeout: Duration) {
    let (mut deadline, mut late) = (broker.clock.deadline(timeout), ErrorCode::RequestTimedOut);
    let mut searches = JoinSet::new();
    let mut next = 0;
    loop {
        while searches.len() < SEARCHES_MAX
            && let Some(lookup) = lookups.get_mut(next)
        {
            match begin(broker, lookup) {
                Ok(Some(search)) => {
                    drop(searches.spawn(isolated(async move { (next, timeout_at(deadline, search).await) })))
                }
                Ok(None) => {}
                Err(error) => lookup.set(Err(error)),
            }
            next += 1;
        }
        let Some(joined) = searches.join_next().await else { return };
        let (index, found) = joined.expect("a search does not panic, and is aborted only with this future");
        match found {
            Ok(Ok(Some(found))) => lookups[index].set(Ok((found.offset.get(), found.timestamp, found.leader_epoch))),
            Ok(Ok(None)) => {}
            Ok(Err(error)) => {
                if let StoreError::Timeout { .. } = error {
                    // The remaining partitions would stall too, one group after the other.
                    (deadline, late) = (broker.clock.deadline(Duration::ZERO), ErrorCode::KafkaStorageError);
                }
                lookups[index].set(Err(ErrorCode::KafkaStorageError));
            }
            Err(_) => lookups[index].set(Err(late)),
        }
    }
}

type Found = Result<Option<TimestampOffset>, StoreError>;

/// `None` if the local result is complete.
fn begin(broker: &Broker, lookup: &Lookup) -> Result<Option<impl Future<Output = Found> + Send + use<>>, ErrorCode> {
    let Ok(partition) = &lookup.partition else { return Ok(None) };
    let (wanted, local_timestamp) = (lookup.wanted.timestamp, lookup.found.timestamp);
    let Some(log) = partition.reader().filter(|_| lookup.found.error_code == 0 && !is_in_memory(wanted)) else {
        return Ok(None);
    };
    let bound = if lookup.bound == ReadBound::LastStable { log.last_stable_offset() } else { log.high_watermark() };
    // In this order, a log start that moves leaves no range in a log without tiered records.
    let end = log.local_start().min(bound);
    let offsets = log.log_start()..end;
    if offsets.is_empty() {
        return Ok(None);
    }
    let source = broker.store.remote_reads.source(&broker.image(), partition);
    let (reader, source) = source.filter(|(_, source)| source.range.end >= end).ok_or(ErrorCode::KafkaStorageError)?;
    let reader = reader.clone();
    Ok(Some(async move {
        match wanted {
            MAX_TIMESTAMP => reader.max_timestamp(&source, offsets, local_timestamp.max(0)).await,
            timestamp => reader.offset_for_time(&source, offsets, timestamp).await,
        }
    }))
}
