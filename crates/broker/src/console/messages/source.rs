//! The partition leaders of one topic. Every method blocks: not for tasks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use stream_admin::error::short_reason;
use stream_client::{Client, ClientError, FoundOffset, OffsetSpec, PartitionRead};
use stream_types::Monotonic;
use tokio::runtime::Handle;

use crate::clock::Clock;

/// Size of one Fetch (bytes). Fetch has no end offset, so the size is estimated from the records read so far.
const FETCH_BYTES_MIN: usize = 16 * 1024;
const FETCH_BYTES_MAX: usize = 1024 * 1024;
/// Partitions that are read at a time, each over a connection of its own.
pub(super) const READERS_MAX: usize = 16;

pub(super) struct Source<'a> {
    client: Client,
    /// For [`Source::concurrently`].
    readers: Vec<Reader<'a>>,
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

/// Reads beside others.
pub(super) struct Reader<'a> {
    client: Client,
    topic: &'a str,
    /// Of its last read; 0 before the first.
    bytes_per_offset: usize,
}

impl Reader<'_> {
    /// The first batches of a range. An error is a reason for [`Source::fail`].
    pub(super) async fn read(&mut self, partition: i32, offsets: Range<i64>) -> Result<PartitionRead, String> {
        let count = usize::try_from(offsets.end - offsets.start).unwrap_or(usize::MAX);
        let bytes = count.saturating_mul(self.bytes_per_offset).saturating_add(FETCH_BYTES_MIN).min(FETCH_BYTES_MAX);
        let read = Box::pin(self.client.read_batches(self.topic, partition, offsets, bytes)).await;
        let read = read.map_err(|error| reason(&error))?;

        let headers = || read.batches.iter().map(|read| read.batch.header());
        let offsets: usize = headers().map(|header| usize::try_from(header.last_offset_delta).unwrap_or(0) + 1).sum();
        if offsets > 0 {
            self.bytes_per_offset = headers().map(|header| header.size()).sum::<usize>().div_ceil(offsets);
        }
        Ok(read)
    }
}

impl Source<'_> {
    pub(super) fn new(client: Client, topic: &str, clock: Clock) -> Source<'_> {
        let (began, failures) = (clock.monotonic(), BTreeMap::new());
        Source {
            client,
            readers: Vec::new(),
            topic,
            clock,
            began,
            waited: Duration::ZERO,
            bytes_per_offset: 0,
            failures,
        }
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
        let client = self.client.clone();
        let listed = self.wait_for(client.list_offsets_online(self.topic, partitions, spec));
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

    /// As [`Reader::read`].
    pub(super) fn read(&mut self, partition: i32, offsets: Range<i64>) -> Result<PartitionRead, String> {
        let mut reader =
            Reader { client: self.client.clone(), topic: self.topic, bytes_per_offset: self.bytes_per_offset };
        let read = self.wait_for(reader.read(partition, offsets));
        self.bytes_per_offset = reader.bytes_per_offset;
        read
    }

    /// Runs `work` for several items at a time, so that their waits for the object store overlap.
    pub(super) fn concurrently<T>(&mut self, items: Vec<T>, work: impl AsyncFn(&mut Reader<'_>, T)) {
        let mut readers = std::mem::take(&mut self.readers);
        readers.resize_with(items.len().clamp(readers.len(), READERS_MAX), || Reader {
            client: self.client.within(Duration::MAX),
            topic: self.topic,
            bytes_per_offset: self.bytes_per_offset,
        });

        let items = RefCell::new(items.into_iter());
        let next = || items.borrow_mut().next();
        self.wait_for(join_all(readers.iter_mut().map(|reader| async {
            while let Some(item) = next() {
                work(reader, item).await;
            }
        })));

        self.bytes_per_offset = readers.first().map_or(self.bytes_per_offset, |reader| reader.bytes_per_offset);
        self.readers = readers;
    }

    /// Says from now on whether `duration` has passed.
    pub(super) fn timer(&self, duration: Duration) -> impl Fn() -> bool + use<> {
        let clock = self.clock;
        let began = clock.monotonic();
        move || clock.monotonic().since(began) >= duration
    }

    fn wait_for<T>(&mut self, work: impl Future<Output = T>) -> T {
        let began = self.elapsed();
        let output = Handle::current().block_on(work);
        self.waited += self.elapsed().saturating_sub(began);
        output
    }
}

/// Without the partition, so that partitions can be grouped by it, and without inter-broker addresses.
fn reason(error: &ClientError) -> String {
    match (error, error.code()) {
        (_, Some(_)) => short_reason(error),
        (ClientError::Records { reason, .. }, _) => format!("a batch is corrupt: {reason}"),
        (ClientError::Connect { reason, .. }, _) => format!("the leader cannot be reached: {reason}"),
        _ => "the leader did not respond".to_owned(),
    }
}
