//! ListOffsets: where a partition begins and ends, and which offset a time has.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use stream_types::ErrorCode;
use stream_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use crate::client::{Client, Target};
use crate::error::ClientError;
use crate::metadata::Topic;
use crate::retry::Retry;

/// What is looked for in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// The first record that is left.
    Earliest,
    /// The end: the offset of the next record.
    Latest,
    /// The end for `read_committed` consumers: the last stable offset.
    LastStable,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record at or after a time (milliseconds since 1970).
    At(i64),
    /// The first record on the leader's disk. Earlier ones are only in tiered storage.
    EarliestLocal,
    /// The last record in tiered storage; -1 if there is none.
    LatestTiered,
    /// The first record that tiered storage lacks; -1 if the topic is not tiered.
    EarliestPendingUpload,
}

impl OffsetSpec {
    fn timestamp(self) -> i64 {
        match self {
            OffsetSpec::Latest | OffsetSpec::LastStable => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::EarliestPendingUpload => -6,
            OffsetSpec::At(time) => time.max(0),
        }
    }
}

/// What was found in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundOffset {
    /// The offset; -1 if no record is that young.
    pub offset: i64,
    /// The record's timestamp (milliseconds), where one was looked for; otherwise -1.
    pub timestamp: i64,
}

/// What was found in partitions of a topic, and why nothing was found in the others.
#[derive(Clone, Debug, Default)]
pub struct FoundOffsets {
    /// Offsets by partition.
    pub found: BTreeMap<i32, FoundOffset>,
    /// Partitions that are offline: without a leader, or with one that cannot read or cannot be reached.
    pub offline: BTreeMap<i32, ClientError>,
}

/// Partitions that one request names where many are asked for.
const PARTITIONS_PER_REQUEST: usize = 10_000;
/// How long a partition may be without a leader before it counts as offline: elections end sooner.
const ELECTION: Duration = Duration::from_secs(1);

impl Client {
    /// Looks for offsets in partitions of a topic, each by its own criterion.
    ///
    /// # Errors
    /// Kafka's error for the first partition that has one, or when a leader does not answer in time.
    pub async fn list_offsets(
        &self,
        topic: &str,
        wanted: &[(i32, OffsetSpec)],
    ) -> Result<BTreeMap<i32, FoundOffset>, ClientError> {
        let offsets = self.list_offsets_within(topic, wanted, self.config().timeout).await?;
        offsets.offline.into_values().next().map_or(Ok(offsets.found), Err)
    }

    /// As [`Client::list_offsets`], with one criterion, but partitions that are offline keep nobody from hearing of the others.
    ///
    /// # Errors
    /// What is wrong with the topic or the request, and not only with some partitions now.
    pub async fn list_offsets_online(
        &self,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> Result<FoundOffsets, ClientError> {
        let wanted: Vec<_> = partitions.iter().map(|partition| (*partition, spec)).collect();
        self.list_offsets_within(topic, &wanted, self.config().timeout.min(ELECTION)).await
    }

    /// Offsets in every partition of many topics, with few requests: `(topic, partition)` to offset. Partitions that cannot tell now are left out.
    ///
    /// # Errors
    /// When a leader does not answer in time.
    pub async fn offsets_of(
        &self,
        topics: &[Topic],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<(String, i32), i64>, ClientError> {
        let mut by_leader: BTreeMap<i32, Vec<(&str, ListOffsetsPartition)>> = BTreeMap::new();
        for topic in topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader >= 0) {
                let asked = ListOffsetsPartition {
                    partition_index: partition.index,
                    current_leader_epoch: partition.leader_epoch,
                    timestamp: spec.timestamp(),
                };
                by_leader.entry(partition.leader).or_default().push((&topic.name, asked));
            }
        }
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader {
            for some in partitions.chunks(PARTITIONS_PER_REQUEST) {
                let topic = |named: &[(&str, ListOffsetsPartition)]| ListOffsetsTopic {
                    name: named.first().map_or("", |(name, _)| name).into(),
                    partitions: named.iter().map(|(_, partition)| partition.clone()).collect(),
                };
                let request = ListOffsetsRequest {
                    replica_id: -1,
                    isolation_level: (spec == OffsetSpec::LastStable).into(),
                    topics: some.chunk_by(|left, right| left.0 == right.0).map(topic).collect(),
                    timeout_ms: self.timeout_ms(),
                };
                for topic in self.call(Target::Node(leader), &request).await?.topics {
                    let found = topic.partitions.iter().filter(|partition| partition.error_code == 0);
                    offsets.extend(found.map(|found| ((topic.name.to_string(), found.partition_index), found.offset)));
                }
            }
        }
        Ok(offsets)
    }

    /// For a Fetch that returned nothing below the last stable offset. That means that the offsets have no batches, unless they are
    /// tiered: then the download was too slow, which is returned as a retriable error.
    pub(crate) async fn check_not_tiered(&self, topic: &str, partition: i32, offset: i64) -> Result<(), ClientError> {
        match self.list_offsets(topic, &[(partition, OffsetSpec::EarliestLocal)]).await {
            Ok(found) if found.get(&partition).is_some_and(|local_start| offset < local_start.offset) => {
                Err(ClientError::of_object_store(topic, partition))
            }
            Err(error) if error.code() != Some(ErrorCode::UnsupportedVersion) => Err(error),
            _ => Ok(()),
        }
    }

    /// Names the object store in the storage error of a Fetch, if its offset is only there.
    pub(crate) async fn explain_failed_fetch(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        error: ClientError,
    ) -> ClientError {
        if error.code() != Some(ErrorCode::KafkaStorageError) {
            return error;
        }
        let tiered = Box::pin(self.tiered_offsets(topic, &[partition])).await;
        let is_tiered = tiered.get(&partition).is_some_and(|offsets| offsets.contains(&offset));
        if is_tiered { ClientError::of_object_store(topic, partition) } else { error }
    }

    /// The same for lookups by time.
    async fn explain_failed_lookups(&self, topic: &str, errors: &mut BTreeMap<i32, ClientError>) {
        let failed = errors.iter().filter(|(_, error)| error.code() == Some(ErrorCode::KafkaStorageError));
        let failed: Vec<i32> = failed.map(|(partition, _)| *partition).collect();
        if !failed.is_empty() {
            for partition in self.tiered_offsets(topic, &failed).await.into_keys() {
                errors.insert(partition, ClientError::of_object_store(topic, partition));
            }
        }
    }

    /// The offsets that are only in tiered storage, if there are any. A leader whose disk has failed returns none.
    async fn tiered_offsets(&self, topic: &str, partitions: &[i32]) -> BTreeMap<i32, Range<i64>> {
        let all = |spec| partitions.iter().map(|partition| (*partition, spec)).collect::<Vec<_>>();
        let ends = self.list_offsets_once(topic, &all(OffsetSpec::EarliestLocal)).await.unwrap_or_default().found;
        let starts = self.list_offsets_once(topic, &all(OffsetSpec::Earliest)).await.unwrap_or_default().found;

        let ranges = starts.iter().filter_map(|(index, start)| Some((*index, start.offset..ends.get(index)?.offset)));
        ranges.filter(|(_, range)| !range.is_empty()).collect()
    }

    /// Asks for each partition until it answers, or for `patience`.
    async fn list_offsets_within(
        &self,
        topic: &str,
        wanted: &[(i32, OffsetSpec)],
        patience: Duration,
    ) -> Result<FoundOffsets, ClientError> {
        let mut retry = Retry::within(patience);
        let mut offsets = FoundOffsets::default();
        loop {
            let left = wanted.iter().filter(|(partition, _)| !offsets.found.contains_key(partition)).copied();
            let once = self.list_offsets_once(topic, &left.collect::<Vec<_>>()).await;
            let once = once.inspect_err(|error| {
                if error.is_stale_metadata() {
                    self.forget_topic(topic);
                }
            })?;
            offsets.found.extend(once.found);
            offsets.offline = once.offline;
            let Some(error) = offsets.offline.values().next() else { return Ok(offsets) };
            self.forget_topic(topic);
            if retry.after(error.clone()).await.is_err() {
                let is_by_time = |spec| matches!(spec, OffsetSpec::At(_) | OffsetSpec::MaxTimestamp);
                if wanted.iter().any(|(_, spec)| is_by_time(*spec)) {
                    Box::pin(self.explain_failed_lookups(topic, &mut offsets.offline)).await;
                }
                return Ok(offsets);
            }
        }
    }

    async fn list_offsets_once(&self, topic: &str, wanted: &[(i32, OffsetSpec)]) -> Result<FoundOffsets, ClientError> {
        let described = self.known_topic(topic).await?;
        let mut offsets = FoundOffsets::default();
        let mut by_leader: BTreeMap<i32, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (index, spec) in wanted {
            let what = || format!("partition {topic}-{index}");
            let unknown = || ClientError::refused(what(), ErrorCode::UnknownTopicOrPartition);
            let partition = described.partition(*index).ok_or_else(unknown)?;
            if partition.leader < 0 {
                offsets.offline.insert(*index, ClientError::refused(what(), ErrorCode::LeaderNotAvailable));
                continue;
            }
            by_leader.entry(partition.leader).or_default().push(ListOffsetsPartition {
                partition_index: *index,
                current_leader_epoch: partition.leader_epoch,
                timestamp: spec.timestamp(),
            });
        }
        for (leader, partitions) in by_leader {
            let indexes: Vec<i32> = partitions.iter().map(|partition| partition.partition_index).collect();
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: wanted.iter().any(|(_, spec)| *spec == OffsetSpec::LastStable).into(),
                topics: vec![ListOffsetsTopic { name: topic.into(), partitions }],
                timeout_ms: self.timeout_ms(),
            };
            let response = match self.call(Target::Leader(leader), &request).await {
                Err(error) if error.is_unreachable() || error.is_retriable() => {
                    offsets.offline.extend(indexes.into_iter().map(|index| (index, error.clone())));
                    continue;
                }
                response => response?,
            };
            for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                let index = partition.partition_index;
                match ClientError::check(format!("partition {topic}-{index}"), partition.error_code, None) {
                    Err(error) if error.is_retriable() => {
                        offsets.offline.insert(index, error);
                    }
                    checked => {
                        checked?;
                        let found = FoundOffset { offset: partition.offset, timestamp: partition.timestamp };
                        offsets.found.insert(index, found);
                    }
                }
            }
        }
        Ok(offsets)
    }

    /// One criterion for every partition of a topic.
    ///
    /// # Errors
    /// As [`Client::list_offsets`].
    pub async fn list_all_offsets(
        &self,
        topic: &str,
        spec: OffsetSpec,
    ) -> Result<BTreeMap<i32, FoundOffset>, ClientError> {
        let described = self.known_topic(topic).await?;
        let wanted: Vec<_> = described.partitions.iter().map(|partition| (partition.index, spec)).collect();
        self.list_offsets(topic, &wanted).await
    }
}
