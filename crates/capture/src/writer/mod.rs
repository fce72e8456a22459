//! Commits the records of many HTTP requests with acks=all, and reports the outcome of each record.
//!
//! Every partition that is being written has a task with its own idempotent producer and connections (`partition`). So an offline
//! partition or a rejected record affects no other partition. A request that spans several is sent only if all of them are ready
//! (`readiness`). Topics are never created by writing.

mod partition;
mod readiness;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::clock::random_u64;
use stream_client::{Client, ClientError, ProducerRecord, partition_for_key};
use stream_types::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::memory::Charge;
use partition::{PartitionWriter, Submission};

/// After this, a topic's partition count is refreshed in the background.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);
/// Partitions that one writer writes at a time.
const PARTITIONS_MAX: usize = 1024;
/// Requests that wait for one partition.
const QUEUE_MAX: usize = 32 * 1024;

/// Writes records in the name of one client. Clones share everything.
#[derive(Clone, Debug)]
pub struct Writer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// For metadata.
    client: Mutex<Client>,
    linger: Duration,
    /// Partition counts, and when they were last requested.
    topics: Mutex<HashMap<String, (i32, Instant)>>,
    /// One metadata request at a time for topics that are not cached.
    lookup: tokio::sync::Mutex<()>,
    queues: Mutex<HashMap<(String, i32), Queue>>,
    /// The brokers that did not know the check of `readiness`, and when they said so.
    unsupported: Mutex<HashMap<i32, Instant>>,
}

/// The way to a partition's task.
#[derive(Debug)]
struct Queue {
    sender: mpsc::Sender<Submission>,
    /// The end of the pause that the leader's last response asked for.
    throttled_until: Option<Instant>,
}

/// What became of one record.
pub type Outcome = Result<Written, WriteError>;

/// A committed record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Written {
    /// Its partition.
    pub partition: i32,
    /// Its offset; -1 if the broker recognized a duplicate without naming the offset.
    pub offset: i64,
}

/// Why a record is not known to be committed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// The cluster refused or cannot be reached.
    #[error("{0}")]
    Client(Arc<ClientError>),
    /// It may still be committed.
    #[error("no commit in time")]
    TimedOut,
    /// It was not sent.
    #[error("too many requests or partitions are waiting")]
    Overloaded,
    /// It was not sent.
    #[error("the produce quota is exceeded")]
    Throttled,
    /// It was not sent, because a partition of its request refuses records.
    #[error("no record was sent: {0}")]
    NotSent(Arc<ClientError>),
    /// It was not sent, and a retry cannot help.
    #[error("the records go to more than {} partitions; send fewer in a request", PARTITIONS_MAX)]
    TooManyPartitions,
}

impl From<ClientError> for WriteError {
    fn from(error: ClientError) -> WriteError {
        WriteError::Client(Arc::new(error))
    }
}

impl WriteError {
    /// The nearest of Kafka's errors.
    pub fn code(&self) -> ErrorCode {
        match self {
            WriteError::Client(error) | WriteError::NotSent(error) => {
                error.code().unwrap_or(ErrorCode::NetworkException)
            }
            WriteError::TimedOut | WriteError::Overloaded => ErrorCode::RequestTimedOut,
            WriteError::Throttled => ErrorCode::ThrottlingQuotaExceeded,
            WriteError::TooManyPartitions => ErrorCode::RecordListTooLarge,
        }
    }

    /// Whether the broker rejects the record itself, so that a retry cannot help.
    pub fn is_rejection(&self) -> bool {
        matches!(self.code(), ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
    }
}

impl Writer {
    /// Records wait up to `linger` for those of other requests.
    pub fn new(client: Client, linger: Duration) -> Writer {
        let (topics, lookup, queues, unsupported) = Default::default();
        Writer(Arc::new(Shared { client: Mutex::new(client), linger, topics, lookup, queues, unsupported }))
    }

    /// Writes `records`, and returns their outcomes in the same order. Those without a partition or a key share a random partition.
    /// `charge` is kept until they have left the queue, even if this future is dropped.
    ///
    /// # Errors
    /// If the topic is missing or denied, its metadata is unavailable, or the records go to too many partitions. Nothing was sent then.
    pub async fn write(
        &self,
        topic: &str,
        records: Vec<ProducerRecord>,
        charge: &Arc<Charge>,
        deadline: Instant,
    ) -> Result<Vec<Outcome>, WriteError> {
        let highest = records.iter().filter_map(|record| record.partition).max().unwrap_or(0);
        let count = self.partition_count(topic, highest, deadline).await?;
        let mut outcomes: Vec<Outcome> = vec![Err(WriteError::TimedOut); records.len()];
        let mut by_partition = BTreeMap::<i32, (Vec<usize>, Vec<ProducerRecord>)>::new();
        let mut keyless = None;
        for (index, mut record) in records.into_iter().enumerate() {
            let partition = match (record.partition, &record.key) {
                (Some(partition), _) => partition,
                (None, Some(key)) => partition_for_key(key, count),
                (None, None) => *keyless.get_or_insert_with(|| (random_u64() % count as u64) as i32),
            };
            if !(0..count).contains(&partition) {
                let what = format!("partition {topic}-{partition}");
                outcomes[index] = Err(ClientError::refused(what, ErrorCode::UnknownTopicOrPartition).into());
                continue;
            }
            record.partition = Some(partition);
            let (indexes, records) = by_partition.entry(partition).or_default();
            indexes.push(index);
            records.push(record);
        }
        if by_partition.len() > PARTITIONS_MAX {
            return Err(WriteError::TooManyPartitions);
        }

        let partitions: Vec<i32> = by_partition.keys().copied().collect();
        let is_checked = partitions.len() > 1;
        let ready = if is_checked { Box::pin(self.await_ready(topic, &partitions)).await } else { Ok(()) };

        let mut pending = Vec::with_capacity(by_partition.len());
        let mut submissions = Vec::with_capacity(by_partition.len());
        for (partition, (indexes, records)) in by_partition {
            let (reply, replied) = oneshot::channel();
            let _charge = Arc::clone(charge);
            let submission = Submission { records, arrived: Instant::now(), deadline, is_checked, reply, _charge };
            submissions.push(((topic.to_owned(), partition), submission));
            pending.push((indexes, replied));
        }
        if let Err(error) = ready.and_then(|()| self.submit(submissions)) {
            for index in pending.into_iter().flat_map(|(indexes, _)| indexes) {
                outcomes[index] = Err(error.clone());
            }
            return Ok(outcomes);
        }

        for (indexes, replied) in pending {
            if let Ok(Ok(results)) = timeout_at(deadline, replied).await {
                indexes.into_iter().zip(results).for_each(|(index, outcome)| outcomes[index] = outcome);
            }
        }
        Ok(outcomes)
    }

    pub(crate) fn client(&self) -> Client {
        self.0.client.lock().clone()
    }

    /// At least 1. A cached count is used if it includes `partition`.
    pub(crate) async fn partition_count(
        &self,
        topic: &str,
        partition: i32,
        deadline: Instant,
    ) -> Result<i32, WriteError> {
        let cached = || self.cached_count(topic).filter(|count| partition < *count);
        if let Some(count) = cached() {
            return Ok(count);
        }
        let look_up = async {
            let _turn = self.0.lookup.lock().await;
            match cached() {
                Some(count) => Ok(count),
                None => self.0.refresh(topic).await,
            }
        };
        let Ok(count) = timeout_at(deadline, Box::pin(look_up)).await else {
            self.0.reconnect();
            return Err(WriteError::TimedOut);
        };
        Ok(count?)
    }

    fn cached_count(&self, topic: &str) -> Option<i32> {
        let mut topics = self.0.topics.lock();
        let (count, requested) = topics.get_mut(topic)?;
        if requested.elapsed() > METADATA_AGE_MAX {
            *requested = Instant::now();
            self.0.refresh_in_background(topic);
        }
        Some(*count)
    }

    /// Queues all submissions, or none.
    fn submit(&self, submissions: Vec<((String, i32), Submission)>) -> Result<(), WriteError> {
        // A task removes its queue under this lock, so it cannot miss a submission. Nor can a queue fill up meanwhile.
        let mut queues = self.0.queues.lock();
        let mut new_queues = 0;
        for (key, _) in &submissions {
            match queues.get(key) {
                Some(queue) if queue.sender.capacity() == 0 => return Err(WriteError::Overloaded),
                Some(_) => {}
                None => new_queues += 1,
            }
        }
        if queues.len() + new_queues > PARTITIONS_MAX {
            return Err(WriteError::Overloaded);
        }

        for (key, submission) in submissions {
            if queues.get(&key).is_none_or(|queue| queue.sender.is_closed()) {
                let (sender, queue) = mpsc::channel(QUEUE_MAX);
                tokio::spawn(PartitionWriter::new(Arc::clone(&self.0), key.clone()).run(queue));
                queues.insert(key.clone(), Queue { sender, throttled_until: None });
            }
            if let Some(queue) = queues.get(&key) {
                // If the task has just ended, the dropped reply fails the records.
                let _ = queue.sender.try_send(submission);
            }
        }
        Ok(())
    }
}

impl Shared {
    /// A client with connections of its own.
    fn new_client(&self) -> Client {
        self.client.lock().within(Duration::MAX)
    }

    /// A connection to a broker that hangs, or whose machine is gone, stays open. A new client moves on to the next broker.
    fn reconnect(&self) {
        let client = self.new_client();
        *self.client.lock() = client;
    }

    fn refresh_in_background(self: &Arc<Self>, topic: &str) {
        let (shared, topic) = (Arc::clone(self), topic.to_owned());
        tokio::spawn(async move { shared.refresh(&topic).await });
    }

    async fn refresh(&self, topic: &str) -> Result<i32, ClientError> {
        let client = self.client.lock().clone();
        let found = client.topic(topic).await;
        let count = found.map(|found| i32::try_from(found.partitions.len()).unwrap_or(i32::MAX).max(1));
        match &count {
            Ok(count) => drop(self.topics.lock().insert(topic.to_owned(), (*count, Instant::now()))),
            Err(error) if error.code().is_some() => drop(self.topics.lock().remove(topic)),
            // An unreachable cluster says nothing about the topic.
            Err(_) => self.reconnect(),
        }
        count
    }
}
