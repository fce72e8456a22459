//! The partition leaders of one topic. Every method blocks: not for tasks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use stream_client::{Client, ClientError, FoundOffset, OffsetSpec, PartitionRead};
use stream_types::Monotonic;
use tokio::runtime::Handle;

use crate::clock::Clock;

/// Size of one Fetch (bytes). Fetch has no end offset, so the size is estimated from the records read so far.
const FETCH_BYTES_MIN: usize = 16 * 1024;
const FETCH_BYTES_MAX: usize = 1024 * 1024;

pub(super) struct Source<'a> {
    client: Client,
    topic: &'a str,
    clock: Clock,
    began: Monotonic,
    /// Time spent waiting for leaders.
    waited: Duration,
    /// Of the last read; 0 before the first.
    pub(super) bytes_per_offset: usize,
    /// Why a partition is missing from the result, wholly or in part.
    failures: BTreeMap<i32, String>,
}

impl Source<'_> {
    pub(super) fn new(client: Client, topic: &str, clock: Clock) -> Source<'_> {
        let (began, failures) = (clock.monotonic(), BTreeMap::new());
        Source { client, topic, clock, began, waited: Duration::ZERO, bytes_per_offset: 0, failures }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.clock.monotonic().since(self.began)
    }

    /// The elapsed time without waiting for leaders.
    pub(super) fn busy(&self) -> Duration {
        self.elapsed().saturating_sub(self.waited)
    }

    pub(super) fn fail(&mut self, partition: i32, reason: String) {
        self.failures.entry(partition).or_insert(reason);
    }

    pub(super) fn into_failures(self) -> BTreeMap<i32, String> {
        self.failures
    }

    /// ListOffsets. Partitions that are not in the result are recorded as failed.
    pub(super) fn offsets(&mut self, partitions: &[i32], spec: OffsetSpec) -> BTreeMap<i32, FoundOffset> {
        if partitions.is_empty() {
            return BTreeMap::new();
        }
        let began = self.elapsed();
        let listed = Handle::current().block_on(self.client.list_offsets_online(self.topic, partitions, spec));
        self.waited += self.elapsed().saturating_sub(began);
        for partition in partitions {
            let error = match &listed {
                Ok(listed) if listed.found.contains_key(partition) => continue,
                Ok(listed) => listed.offline.get(partition),
                Err(error) => Some(error),
            };
            self.fail(*partition, error.map_or_else(|| "the leader returned no offset".to_owned(), reason));
        }
        listed.map(|listed| listed.found).unwrap_or_default()
    }

    /// The first batches of a range. An error is a reason for [`Source::fail`].
    pub(super) fn read(&mut self, partition: i32, offsets: Range<i64>) -> Result<PartitionRead, String> {
        let count = usize::try_from(offsets.end - offsets.start).unwrap_or(usize::MAX);
        let bytes = count.saturating_mul(self.bytes_per_offset).saturating_add(FETCH_BYTES_MIN).min(FETCH_BYTES_MAX);
        let began = self.elapsed();
        let read = Handle::current().block_on(self.client.read_batches(self.topic, partition, offsets, bytes));
        self.waited += self.elapsed().saturating_sub(began);
        let read = read.map_err(|error| reason(&error))?;
        let headers = || read.batches.iter().map(|read| read.batch.header());
        let offsets: usize = headers().map(|header| usize::try_from(header.last_offset_delta).unwrap_or(0) + 1).sum();
        if offsets > 0 {
            self.bytes_per_offset = headers().map(|header| header.size()).sum::<usize>().div_ceil(offsets);
        }
        Ok(read)
    }
}

/// Without the partition, so that partitions can be grouped by it, and without inter-broker addresses.
fn reason(error: &ClientError) -> String {
    match (error, error.code()) {
        (_, Some(code)) => code.name().to_owned(),
        (ClientError::Records { reason, .. }, _) => format!("a batch is corrupt: {reason}"),
        (ClientError::Connect { reason, .. }, _) => format!("the leader cannot be reached: {reason}"),
        _ => "the leader did not respond".to_owned(),
    }
}
