//! Reading partitions: one Fetch at a time to each leader, without a session.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_types::{ErrorCode, Uuid};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};
use tokio::task::JoinSet;

use crate::aborted::Aborted;
use crate::admin::list_offsets::OffsetSpec;
use crate::client::{Client, Target};
use crate::error::ClientError;
use crate::read_batches::Uncommitted;
use crate::retry::Retry;

/// The first version that names topics by id.
pub(crate) const BY_ID: i16 = 13;

/// How a consumer reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerOptions {
    /// Longest that a broker waits for records.
    pub wait: Duration,
    /// Bytes a broker waits for.
    pub min_bytes: i32,
    /// Most bytes of one answer.
    pub max_bytes: i32,
    /// Most bytes of one partition in an answer.
    pub partition_max_bytes: i32,
    /// What happens to the records of open and aborted transactions.
    pub isolation: Isolation,
    /// Where to go on when an offset is no longer there; none makes it an error.
    pub reset: Option<StartAt>,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        ConsumerOptions {
            wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            isolation: Isolation::ReadCommitted,
            reset: None,
        }
    }
}

/// How a consumer treats transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// Kafka's `read_committed`: it skips aborted records, and waits at the oldest open transaction.
    ReadCommitted,
    /// Kafka's `read_uncommitted`: it gets every record, and cannot tell which are committed.
    ReadUncommitted,
    /// It gets every record, with [`FetchedBatch::transaction`].
    Marked,
}

impl Isolation {
    /// The end of a partition for such a consumer.
    pub fn end(self) -> OffsetSpec {
        match self {
            Isolation::ReadCommitted => OffsetSpec::LastStable,
            Isolation::ReadUncommitted | Isolation::Marked => OffsetSpec::Latest,
        }
    }
}

/// Where reading starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartAt {
    /// With the first record that is left.
    Earliest,
    /// With what comes next.
    Latest,
    /// At an offset.
    Offset(i64),
    /// With the first record at or after a time (milliseconds since 1970), or what comes next.
    Time(i64),
}

/// A batch that was read.
#[derive(Clone, Debug)]
pub struct FetchedBatch {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// The first offset that was asked for; earlier records of the batch are not wanted.
    pub from_offset: i64,
    /// The batch, its checksum verified.
    pub batch: Batch,
    /// With [`Isolation::Marked`]: why a `read_committed` consumer does not get it.
    pub transaction: Option<Uncommitted>,
}

#[derive(Clone, Copy, Debug)]
struct Position {
    offset: i64,
    high_watermark: i64,
    last_stable_offset: i64,
}

/// Reads partitions from given positions.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    /// Asks for records only.
    fetching: Client,
    options: ConsumerOptions,
    positions: BTreeMap<(String, i32), Position>,
    /// The first offset that is not wanted, for the partitions that have an end.
    ends: BTreeMap<(String, i32), i64>,
    /// Grows with each assignment, so that answers to an earlier one are thrown away.
    assignment: u64,
    in_flight: HashMap<i32, u64>,
    fetches: JoinSet<Fetched>,
    ready: VecDeque<FetchedBatch>,
    trouble: Option<Retry>,
}

#[derive(Debug)]
struct Fetched {
    leader: i32,
    assignment: u64,
    /// Sorted.
    asked: Vec<(String, i32)>,
    names: HashMap<Uuid, String>,
    is_read_committed: bool,
    answer: Result<FetchResponse, ClientError>,
}

impl Consumer {
    /// A consumer of nothing yet.
    pub fn new(client: Client, options: ConsumerOptions) -> Consumer {
        Consumer {
            fetching: client.with_own_connections(),
            client,
            options,
            positions: BTreeMap::new(),
            ends: BTreeMap::new(),
            assignment: 0,
            in_flight: HashMap::new(),
            fetches: JoinSet::new(),
            ready: VecDeque::new(),
            trouble: None,
        }
    }

    /// Replaces what is read; offsets are looked up where only a place is named.
    ///
    /// # Errors
    /// When offsets cannot be looked up.
    pub async fn assign(&mut self, starts: &[(String, i32, StartAt)]) -> Result<(), ClientError> {
        self.assignment += 1;
        self.fetches.abort_all();
        self.in_flight.clear();
        self.ready.clear();
        self.positions.clear();
        let mut lookups: BTreeMap<&str, Vec<(i32, OffsetSpec)>> = BTreeMap::new();
        for (topic, partition, start) in starts {
            let spec = match start {
                StartAt::Offset(offset) => {
                    self.set_position(topic, *partition, *offset);
                    continue;
                }
                StartAt::Earliest => OffsetSpec::Earliest,
                StartAt::Latest => self.options.isolation.end(),
                StartAt::Time(time) => OffsetSpec::At(*time),
            };
            lookups.entry(topic).or_default().push((*partition, spec));
        }
        for (topic, wanted) in lookups {
            let mut found = self.client.list_offsets(topic, &wanted).await?;
            let beyond: Vec<_> = wanted
                .iter()
                .filter(|(partition, _)| found.get(partition).is_some_and(|found| found.offset < 0))
                .map(|(partition, _)| (*partition, self.options.isolation.end()))
                .collect();
            if !beyond.is_empty() {
                found.extend(self.client.list_offsets(topic, &beyond).await?);
            }
            for (partition, offset) in found {
                self.set_position(topic, partition, offset.offset);
            }
        }
        Ok(())
    }

    /// Reads these partitions only below these offsets, also after the next assignment. A batch may reach beyond its end.
    pub fn set_ends(&mut self, ends: BTreeMap<(String, i32), i64>) {
        self.ends = ends;
    }

    /// Whether anything is left to fetch of a partition.
    fn is_before_end(&self, partition: &(String, i32), position: &Position) -> bool {
        self.ends.get(partition).is_none_or(|end| position.offset < *end)
    }

    fn set_position(&mut self, topic: &str, partition: i32, offset: i64) {
        let position = Position { offset, high_watermark: -1, last_stable_offset: -1 };
        self.positions.insert((topic.to_owned(), partition), position);
    }

    /// The next offset of each partition, of what was handed over. It walks all fetched batches, so do not call it for each.
    pub fn positions(&self) -> BTreeMap<(String, i32), i64> {
        let mut positions: BTreeMap<_, _> =
            self.positions.iter().map(|(partition, position)| (partition.clone(), position.offset)).collect();
        for batch in self.ready.iter().rev() {
            if let Some(offset) = positions.get_mut(&(batch.topic.clone(), batch.partition)) {
                *offset = batch.from_offset.max(batch.batch.header().base_offset.0);
            }
        }
        positions
    }

    /// Records between the position and the end, as far as it is known.
    pub fn lag(&self) -> i64 {
        self.positions.values().map(|position| (position.high_watermark - position.offset).max(0)).sum()
    }

    /// Stops reading a partition.
    pub fn unassign(&mut self, partition: &(String, i32)) {
        if self.positions.remove(partition).is_some() {
            self.ready.retain(|batch| batch.partition != partition.1 || batch.topic != partition.0);
        }
    }

    /// The next batch, if it has been fetched already.
    pub fn next_ready(&mut self) -> Option<FetchedBatch> {
        self.ready.pop_front()
    }

    /// The next batch; waits for it. May be dropped and called again.
    ///
    /// # Errors
    /// Kafka's error for a partition, or when a leader cannot be reached for the operation's time.
    pub async fn next(&mut self) -> Result<FetchedBatch, ClientError> {
        match self.next_before_end().await? {
            Some(batch) => Ok(batch),
            // Only another assignment can bring more, and that needs this future dropped.
            None => std::future::pending().await,
        }
    }

    /// As [`Consumer::next`], but `None` once every partition has reached [its end](Consumer::set_ends).
    ///
    /// # Errors
    /// As [`Consumer::next`].
    pub async fn next_before_end(&mut self) -> Result<Option<FetchedBatch>, ClientError> {
        loop {
            if let Some(batch) = self.ready.pop_front() {
                return Ok(Some(batch));
            }
            // By the positions, because the last offsets may have only markers or aborted records.
            if !self.positions.iter().any(|(partition, position)| self.is_before_end(partition, position)) {
                return Ok(None);
            }

            self.send_fetches().await?;
            let Some(done) = self.fetches.join_next().await else {
                tokio::time::sleep(self.options.wait).await;
                continue;
            };
            // A fetch that was aborted belongs to an earlier assignment.
            let Ok(fetched) = done else { continue };
            if fetched.assignment != self.assignment {
                continue;
            }

            self.in_flight.remove(&fetched.leader);
            match self.take_answer(fetched).await {
                Ok(()) => self.trouble = None,
                Err(error) => {
                    // The deadline has to survive if this future is dropped during the pause.
                    let mut retry = *self.trouble.get_or_insert_with(|| self.client.retry());
                    self.forget_topics(&error);
                    retry.after(error).await.inspect_err(|_| self.trouble = None)?;
                    self.trouble = Some(retry);
                }
            }
        }
    }

    fn forget_topics(&mut self, error: &ClientError) {
        if error.is_stale_metadata() {
            // Brokers may have other addresses now.
            self.fetching = self.client.with_own_connections();
            self.positions.keys().for_each(|(topic, _)| self.client.forget_topic(topic));
        }
    }

    async fn send_fetches(&mut self) -> Result<(), ClientError> {
        let mut by_leader: BTreeMap<i32, Vec<(String, i32)>> = BTreeMap::new();
        let mut topics = HashMap::new();
        for (key @ (topic, partition), position) in &self.positions {
            if !self.is_before_end(key, position) {
                continue;
            }
            if !topics.contains_key(topic) {
                topics.insert(topic.clone(), self.client.known_topic(topic).await?);
            }
            let leader =
                topics.get(topic).and_then(|topic| topic.partition(*partition)).map_or(-1, |found| found.leader);
            if leader < 0 {
                self.client.forget_topic(topic);
            } else if !self.in_flight.contains_key(&leader) {
                by_leader.entry(leader).or_default().push((topic.clone(), *partition));
            }
        }
        for (leader, asked) in by_leader {
            let is_read_committed = self.fetches_committed(&asked);
            let (request, names) = self.request(&asked, &topics, is_read_committed);
            self.in_flight.insert(leader, self.assignment);
            let (client, assignment) = (self.fetching.clone(), self.assignment);
            self.fetches.spawn(async move {
                let max = if names.contains_key(&Uuid::ZERO) { BY_ID - 1 } else { i16::MAX };
                let answer = client.call_versioned(Target::Leader(leader), max, |_| request.clone()).await;
                Fetched { leader, assignment, asked, names, is_read_committed, answer }
            });
        }
        Ok(())
    }

    /// Only a `read_committed` Fetch lists aborted transactions, and only the other kind passes the last stable offset. To
    /// mark batches, the consumer therefore needs both in turn.
    fn fetches_committed(&self, asked: &[(String, i32)]) -> bool {
        match self.options.isolation {
            Isolation::ReadCommitted => true,
            Isolation::ReadUncommitted => false,
            Isolation::Marked => {
                let mut positions = asked.iter().filter_map(|partition| self.positions.get(partition));
                positions.any(|position| position.offset < position.last_stable_offset)
            }
        }
    }

    fn request(
        &self,
        asked: &[(String, i32)],
        topics: &HashMap<String, crate::metadata::Topic>,
        is_read_committed: bool,
    ) -> (FetchRequest, HashMap<Uuid, String>) {
        let mut names = HashMap::new();
        let mut wanted: Vec<FetchTopic> = Vec::new();
        for (name, partition) in asked {
            let id = topics.get(name).map_or(Uuid::ZERO, |topic| topic.id);
            names.insert(id, name.clone());
            let Some(position) = self.positions.get(&(name.clone(), *partition)) else { continue };
            let fetch = FetchPartition {
                partition: *partition,
                fetch_offset: position.offset,
                partition_max_bytes: self.options.partition_max_bytes,
                ..FetchPartition::default()
            };
            match wanted.last_mut().filter(|topic| topic.topic.as_str() == name) {
                Some(topic) => topic.partitions.push(fetch),
                None => wanted.push(FetchTopic { topic: name.as_str().into(), topic_id: id, partitions: vec![fetch] }),
            }
        }
        let request = FetchRequest {
            max_wait_ms: i32::try_from(self.options.wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.min_bytes,
            max_bytes: self.options.max_bytes,
            isolation_level: is_read_committed.into(),
            topics: wanted,
            ..FetchRequest::default()
        };
        (request, names)
    }

    async fn take_answer(&mut self, fetched: Fetched) -> Result<(), ClientError> {
        let answer = fetched.answer?;
        ClientError::check("fetch", answer.error_code, None)?;
        let mut gone = Vec::new();
        let mut first_error = None;
        for topic in answer.responses {
            let name = match fetched.names.get(&topic.topic_id) {
                Some(name) if topic.topic.is_empty() => name.clone(),
                _ => topic.topic.to_string(),
            };
            for data in topic.partitions {
                let partition = (name.clone(), data.partition_index);
                if fetched.asked.binary_search(&partition).is_err() || !self.positions.contains_key(&partition) {
                    continue;
                }
                if data.error_code == ErrorCode::OffsetOutOfRange.code()
                    && let Some(reset) = self.options.reset
                {
                    gone.push((partition, reset));
                } else if let Err(error) = self.take_partition(&partition, data, fetched.is_read_committed) {
                    first_error.get_or_insert((partition, error));
                }
            }
        }
        for ((topic, partition), reset) in gone {
            let spec = if reset == StartAt::Latest { self.options.isolation.end() } else { OffsetSpec::Earliest };
            for (partition, found) in self.client.list_offsets(&topic, &[(partition, spec)]).await? {
                self.set_position(&topic, partition, found.offset);
            }
        }

        let Some((partition, error)) = first_error else { return Ok(()) };
        let offset = self.positions.get(&partition).map_or(-1, |position| position.offset);
        Err(self.client.explain_failed_fetch(&partition.0, partition.1, offset, error).await)
    }

    fn take_partition(
        &mut self,
        partition: &(String, i32),
        data: PartitionData,
        is_read_committed: bool,
    ) -> Result<(), ClientError> {
        let what = || format!("partition {}-{}", partition.0, partition.1);
        ClientError::check(what(), data.error_code, None)?;
        let Some(position) = self.positions.get_mut(partition) else { return Ok(()) };
        position.high_watermark = data.high_watermark;
        position.last_stable_offset = data.last_stable_offset;

        let end = self.ends.get(partition).copied().unwrap_or(i64::MAX);
        let mut aborted = Aborted::of(&data);
        let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        for batch in batches(records) {
            let batch = batch.map_err(|reason| ClientError::Records { what: what(), reason })?;
            let header = batch.header();
            let is_aborted = aborted.pass(&batch);
            if header.next_offset().0 <= position.offset {
                continue;
            }
            if header.base_offset.0 >= end {
                // Compaction may have removed the offsets before the end.
                position.offset = position.offset.max(end);
                break;
            }

            let mut transaction = is_aborted.then_some(Uncommitted::Aborted);
            if self.options.isolation == Isolation::Marked && !is_read_committed && header.attributes.is_transactional()
            {
                // Its transaction has ended, and this response does not say how. The next Fetch will.
                if header.base_offset.0 < position.last_stable_offset {
                    break;
                }
                transaction = Some(Uncommitted::Unstable);
            }

            let from_offset = position.offset;
            position.offset = header.next_offset().0;
            if header.attributes.is_control() || (self.options.isolation == Isolation::ReadCommitted && is_aborted) {
                continue;
            }
            let (topic, partition) = partition.clone();
            self.ready.push_back(FetchedBatch { topic, partition, from_offset, batch, transaction });
        }
        Ok(())
    }
}

pub(crate) fn batches(records: Bytes) -> impl Iterator<Item = Result<Batch, String>> {
    BatchIter::new(records).map(|batch| {
        let batch = batch.map_err(|error| error.to_string())?;
        Batch::parse_checked(batch.bytes()).map_err(|error| format!("offset {}: {error}", batch.header().base_offset))
    })
}
