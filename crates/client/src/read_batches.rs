//! Reads a range of one partition from its leader, with the transaction state of each batch.
//!
//! Only a `read_committed` Fetch lists aborted transactions, and it ends at the last stable offset. What follows is fetched
//! `read_uncommitted`.

use std::ops::Range;
use std::time::Duration;

use stream_codec::batch::Batch;
use stream_types::ErrorCode;
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};

use crate::aborted::Aborted;
use crate::client::{Client, Target};
use crate::consumer::{BY_ID, batches};
use crate::error::ClientError;

/// Longest total pause for a quota in one Fetch.
const THROTTLE_MAX: Duration = Duration::from_secs(30);
/// A follower serves this replica id without a replica selector.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// Why `read_committed` consumers do not get a transactional batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Uncommitted {
    /// Its transaction was aborted.
    Aborted,
    /// Its own or an earlier transaction is open.
    Unstable,
}

impl Uncommitted {
    /// The value of the field `transaction` in every format.
    pub fn name(self) -> &'static str {
        match self {
            Uncommitted::Aborted => "aborted",
            Uncommitted::Unstable => "unstable",
        }
    }
}

/// A batch of records.
#[derive(Clone, Debug)]
pub struct ReadBatch {
    /// The batch, its checksum verified. It may begin before the range and end after it.
    pub batch: Batch,
    /// None if it is committed or not transactional.
    pub transaction: Option<Uncommitted>,
}

impl ReadBatch {
    /// `None` above the last stable offset.
    pub fn is_committed(&self) -> Option<bool> {
        (self.transaction != Some(Uncommitted::Unstable)).then_some(self.transaction.is_none())
    }
}

/// The result of one read.
#[derive(Clone, Debug, Default)]
pub struct PartitionRead {
    /// Without control batches.
    pub batches: Vec<ReadBatch>,
    /// The offsets of the control batches.
    pub markers: Vec<i64>,
    /// Where the next read begins: always after the start of the range, and possibly after its end.
    pub next_offset: i64,
}

impl Client {
    /// Reads the first batches of a range below the high watermark: about `bytes_max`, but at least one. Offsets that retention has
    /// deleted are skipped.
    ///
    /// # Errors
    /// Kafka's error for the partition, a corrupt batch, or when the leader does not respond in time.
    pub async fn read_batches(
        &self,
        topic: &str,
        partition: i32,
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Result<PartitionRead, ClientError> {
        let request = fetch_request(topic, partition, offsets.start, bytes_max);
        let what = format!("partition {topic}-{partition}");
        self.on_leader(topic, partition, |leader| self.read_at(leader, (topic, partition), &request, &offsets, &what))
            .await
    }

    /// Reads the first batches of a range from one replica, which may be a follower.
    ///
    /// # Errors
    /// Kafka's error for the partition, a corrupt batch, or when the broker does not respond. Nothing is retried.
    pub async fn read_replica(
        &self,
        broker: i32,
        (topic, partition): (&str, i32),
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Result<PartitionRead, ClientError> {
        let request = FetchRequest {
            replica_id: DEBUGGING_REPLICA_ID,
            ..fetch_request(topic, partition, offsets.start, bytes_max)
        };
        let what = format!("partition {topic}-{partition}");
        self.read_at(broker, (topic, partition), &request, &offsets, &what).await
    }

    async fn read_at(
        &self,
        leader: i32,
        (topic, partition): (&str, i32),
        request: &FetchRequest,
        offsets: &Range<i64>,
        what: &str,
    ) -> Result<PartitionRead, ClientError> {
        let mut high_watermark = 0;
        for read_committed in [true, false] {
            let request = FetchRequest { isolation_level: read_committed.into(), ..request.clone() };
            let data = self.fetch_within_quota(leader, &request, what).await?;
            if data.error_code == ErrorCode::OffsetOutOfRange.code() && data.log_start_offset > offsets.start {
                return Ok(PartitionRead { next_offset: data.log_start_offset, ..PartitionRead::default() });
            }
            if let Err(error) = ClientError::check(what, data.error_code, None) {
                return Err(self.explain_failed_fetch(topic, partition, offsets.start, error).await);
            }
            let read = parse(&data, offsets, read_committed);
            let read = read.map_err(|reason| ClientError::Records { what: what.to_owned(), reason })?;
            if read.next_offset > offsets.start {
                return Ok(read);
            }
            if offsets.start < data.last_stable_offset {
                self.check_not_tiered(topic, partition, offsets.start).await?;
            }
            high_watermark = data.high_watermark;
        }
        // A new leader's high watermark may lag. Otherwise compaction has removed the rest.
        if high_watermark < offsets.end {
            return Err(ClientError::refused(what, ErrorCode::OffsetNotAvailable));
        }
        Ok(PartitionRead { next_offset: offsets.end, ..PartitionRead::default() })
    }

    /// A throttled Fetch has no partitions (KIP-219).
    async fn fetch_within_quota(
        &self,
        leader: i32,
        request: &FetchRequest,
        what: &str,
    ) -> Result<PartitionData, ClientError> {
        let mut throttled = Duration::ZERO;
        loop {
            let response = self.call_versioned(Target::Leader(leader), BY_ID - 1, |_| request.clone()).await?;
            ClientError::check(what, response.error_code, None)?;
            if let Some(data) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
                return Ok(data);
            }
            let pause = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0));
            throttled += pause;
            if pause.is_zero() || throttled > THROTTLE_MAX {
                return Err(ClientError::refused(what, ErrorCode::ThrottlingQuotaExceeded));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

fn fetch_request(topic: &str, partition: i32, fetch_offset: i64, bytes_max: usize) -> FetchRequest {
    let bytes_max = i32::try_from(bytes_max).unwrap_or(i32::MAX);
    let fetch = FetchPartition { partition, fetch_offset, partition_max_bytes: bytes_max, ..FetchPartition::default() };
    FetchRequest {
        max_bytes: bytes_max,
        topics: vec![FetchTopic { topic: topic.into(), partitions: vec![fetch], ..FetchTopic::default() }],
        ..FetchRequest::default()
    }
}

fn parse(data: &PartitionData, offsets: &Range<i64>, read_committed: bool) -> Result<PartitionRead, String> {
    let mut aborted = Aborted::of(data);
    let mut read = PartitionRead { next_offset: offsets.start, ..PartitionRead::default() };
    for batch in batches(data.records.as_ref().and_then(|records| records.to_bytes()).unwrap_or_default()) {
        let batch = batch?;
        let header = batch.header();
        let is_aborted = aborted.pass(&batch);
        read.next_offset = read.next_offset.max(header.next_offset().get());
        if header.attributes.is_control() {
            read.markers.push(header.base_offset.get());
        } else if header.base_offset.get() < offsets.end {
            let transaction = match read_committed {
                true => is_aborted.then_some(Uncommitted::Aborted),
                false => header.attributes.is_transactional().then_some(Uncommitted::Unstable),
            };
            read.batches.push(ReadBatch { batch, transaction });
        }
        if read.next_offset >= offsets.end {
            break;
        }
    }
    Ok(read)
}
