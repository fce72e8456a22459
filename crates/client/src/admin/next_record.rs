//! The next record that a consumer would get. Markers, aborted records and compaction leave offsets without one.

use stream_codec::batch::BatchIter;
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};

use crate::aborted::Aborted;
use crate::client::{Client, Target};
use crate::consumer::BY_ID;
use crate::error::ClientError;

const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 64 * 1024;
/// After so many fetches without a record, the search reports where it stands.
const FETCHES_MAX: usize = 16;

impl Client {
    /// The offset at which a `read_committed` consumer at `from` gets its next batch of records; `None` if it has to wait.
    ///
    /// # Errors
    /// Kafka's error for the partition, or when its leader does not respond in time.
    pub async fn next_record(&self, topic: &str, partition: i32, from: i64) -> Result<Option<i64>, ClientError> {
        self.search_record(topic, partition, from, false).await
    }

    /// As [`Client::next_record`], but an open transaction counts as a record: it may still commit.
    ///
    /// # Errors
    /// As [`Client::next_record`].
    pub async fn next_unaborted(&self, topic: &str, partition: i32, from: i64) -> Result<Option<i64>, ClientError> {
        self.search_record(topic, partition, from, true).await
    }

    async fn search_record(
        &self,
        topic: &str,
        partition: i32,
        mut from: i64,
        counts_open: bool,
    ) -> Result<Option<i64>, ClientError> {
        for _ in 0..FETCHES_MAX {
            let fetch = FetchPartition {
                partition,
                fetch_offset: from,
                partition_max_bytes: FETCH_BYTES,
                ..FetchPartition::default()
            };
            let request = FetchRequest {
                max_bytes: FETCH_BYTES,
                isolation_level: READ_COMMITTED,
                topics: vec![FetchTopic { topic: topic.into(), partitions: vec![fetch], ..FetchTopic::default() }],
                ..FetchRequest::default()
            };
            let fetch_one = |leader| self.fetch_one(leader, (topic, partition, from), &request);
            let data = self.on_leader(topic, partition, fetch_one).await?;
            let mut aborted = Aborted::of(&data);
            let started = from;
            let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
            for batch in BatchIter::new(records).map_while(Result::ok) {
                let header = batch.header();
                let is_aborted = aborted.pass(&batch);
                if header.record_count > 0 && !header.attributes.is_control() && !is_aborted {
                    return Ok(Some(from.max(header.base_offset.get())));
                }
                from = header.next_offset().get();
            }
            if from == started {
                let is_open = from.max(data.last_stable_offset) < data.high_watermark;
                return Ok((counts_open && is_open).then_some(from));
            }
        }
        Ok(Some(from))
    }

    async fn fetch_one(
        &self,
        leader: i32,
        (topic, partition, offset): (&str, i32, i64),
        request: &FetchRequest,
    ) -> Result<PartitionData, ClientError> {
        let what = &format!("partition {topic}-{partition}");
        let response = self.call_versioned(Target::Leader(leader), BY_ID - 1, |_| request.clone()).await?;
        ClientError::check(what, response.error_code, None)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        if let Err(error) = ClientError::check(what, data.error_code, None) {
            return Err(self.explain_failed_fetch(topic, partition, offset, error).await);
        }
        if offset < data.last_stable_offset && data.records.as_ref().is_none_or(|records| records.is_empty()) {
            self.check_not_tiered(topic, partition, offset).await?;
        }
        Ok(data)
    }
}
