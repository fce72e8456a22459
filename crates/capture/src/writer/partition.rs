//! The task that writes one partition.
//!
//! - One batch is in flight at a time. Requests that arrive meanwhile form the next one.
//! - A producer stays failed after a failed batch, so it is replaced.
//! - A batch that the broker rejects for its content is split until the rejected records are alone.
//! - It pauses when a quota is exceeded: an in-process connection has no socket that the broker could stop reading.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{Client, ClientError, Delivery, Producer, ProducerOptions, ProducerRecord};
use stream_codec::compression::Compression;
use stream_types::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{Outcome, Shared, WriteError, Written};
use crate::memory::Charge;

/// So many records end the linger.
const LINGER_RECORDS: usize = 500;
/// A batch of several records, before compression (bytes).
const BATCH_BYTES_MAX: usize = 512 * 1024;
const BATCH_BYTES_MIN: usize = 16 * 1024;
/// What a record or a header needs in a batch besides its content, about (bytes).
const FRAMING_BYTES: usize = 16;
/// After an outage the oldest requests are about to expire. If their deadlines ended each attempt, none might get as far as a connection.
const ATTEMPT_MIN: Duration = Duration::from_secs(3);
/// The task ends, and closes its connections, after so long without records.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The records of one request for one partition.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) records: Vec<ProducerRecord>,
    pub(super) arrived: Instant,
    pub(super) deadline: Instant,
    /// The request has waited for its quota already, and its other partitions are being written.
    pub(super) is_checked: bool,
    pub(super) reply: oneshot::Sender<Vec<Outcome>>,
    pub(super) _charge: Arc<Charge>,
}

pub(super) struct PartitionWriter {
    shared: Arc<Shared>,
    /// Topic and partition.
    key: (String, i32),
    /// With connections of its own: a broker responds to the requests of one connection in order.
    client: Client,
    producer: Option<(Producer, mpsc::Receiver<Delivery>)>,
    /// Lowered when the topic's `max.message.bytes` turns out to be smaller.
    batch_bytes_max: usize,
    throttled_until: Option<Instant>,
}

impl PartitionWriter {
    pub(super) fn new(shared: Arc<Shared>, key: (String, i32)) -> PartitionWriter {
        let client = shared.new_client();
        PartitionWriter { shared, key, client, producer: None, batch_bytes_max: BATCH_BYTES_MAX, throttled_until: None }
    }

    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Submission>) {
        loop {
            if let Ok(Some(first)) = timeout(IDLE_MAX, queue.recv()).await {
                if !first.is_checked
                    && let Some(end) = self.throttled_until
                {
                    if first.deadline <= end {
                        // The request may be gone.
                        let _ = first.reply.send(vec![Err(WriteError::Throttled); first.records.len()]);
                        continue;
                    }
                    sleep_until(end).await;
                }
                let submissions = self.gather(first, &mut queue).await;
                self.commit(submissions).await;
                continue;
            }
            let mut queues = self.shared.queues.lock();
            if queue.is_empty() {
                queues.remove(&self.key);
                return;
            }
        }
    }

    /// About one batch of requests, without those whose clients have had their timeout.
    async fn gather(&self, first: Submission, queue: &mut mpsc::Receiver<Submission>) -> Vec<Submission> {
        let linger_end = first.arrived + self.shared.linger;
        let (mut submissions, mut count, mut bytes) = (Vec::new(), 0, 0);
        let mut next = Some(first);
        while let Some(submission) = next.take() {
            if submission.deadline > Instant::now() {
                count += submission.records.len();
                bytes += submission.records.iter().map(size).sum::<usize>();
                submissions.push(submission);
            }
            if bytes >= self.batch_bytes_max {
                break;
            }
            next = queue.try_recv().ok();
            if next.is_none() && count < LINGER_RECORDS && Instant::now() < linger_end {
                next = timeout_at(linger_end, queue.recv()).await.ok().flatten();
            }
        }
        submissions
    }

    async fn commit(&mut self, mut submissions: Vec<Submission>) {
        let deadlines = submissions.iter().map(|submission| submission.deadline);
        let deadline = deadlines.fold(Instant::now() + ATTEMPT_MIN, Instant::max);
        let counts: Vec<usize> = submissions.iter().map(|submission| submission.records.len()).collect();
        let records: Vec<_> = submissions.iter_mut().flat_map(|submission| submission.records.drain(..)).collect();
        let mut outcomes = self.write(&records, deadline).await.into_iter();

        // Before the replies, so that the caller's next request finds the pause.
        self.note_throttle();
        for (submission, count) in submissions.into_iter().zip(counts) {
            // The request may have timed out.
            let _ = submission.reply.send(outcomes.by_ref().take(count).collect());
        }
    }

    fn note_throttle(&mut self) {
        let throttle = self.producer.as_ref().map(|(producer, _)| producer.throttle());
        let end = throttle.filter(|pause| !pause.is_zero()).map(|pause| Instant::now() + pause);
        if end == self.throttled_until {
            return;
        }

        self.throttled_until = end;
        if let Some(queue) = self.shared.queues.lock().get_mut(&self.key) {
            queue.throttled_until = end;
        }
    }

    /// One outcome for each record.
    async fn write(&mut self, records: &[ProducerRecord], deadline: Instant) -> Vec<Outcome> {
        let (mut outcomes, partition) = (Vec::with_capacity(records.len()), self.key.1);
        // The record counts of the parts of a rejected batch.
        let mut parts = VecDeque::new();
        while outcomes.len() < records.len() {
            let rest = &records[outcomes.len()..];
            let batch = &rest[..parts.pop_front().unwrap_or_else(|| self.batch_count(rest))];
            let error = match timeout_at(deadline, Box::pin(self.produce(batch))).await {
                Ok(Ok(base)) => {
                    let offsets = (0..batch.len() as i64).map(|index| if base < 0 { -1 } else { base + index });
                    outcomes.extend(offsets.map(|offset| Ok(Written { partition, offset })));
                    continue;
                }
                Ok(Err(error)) => WriteError::from(error),
                Err(_) => WriteError::TimedOut,
            };
            self.producer = None;
            if !error.is_rejection() {
                // The topic may be gone, or have fewer partitions.
                self.shared.refresh_in_background(&self.key.0);
                // The broker may hang with the connection open.
                self.client = self.shared.new_client();
                outcomes.resize(records.len(), Err(error));
            } else if batch.len() == 1 {
                outcomes.push(Err(error));
            } else {
                if error.code() != ErrorCode::InvalidRecord {
                    let bytes: usize = batch.iter().map(size).sum();
                    self.batch_bytes_max = self.batch_bytes_max.min(bytes / 2).max(BATCH_BYTES_MIN);
                }
                parts.push_front(batch.len() - batch.len() / 2);
                parts.push_front(batch.len() / 2);
            }
        }
        outcomes
    }

    /// How many of `records` go into the next batch; at least one.
    fn batch_count(&self, records: &[ProducerRecord]) -> usize {
        let mut bytes = 0;
        let fitting = records.iter().take_while(|record| {
            bytes += size(record);
            bytes <= self.batch_bytes_max
        });
        fitting.count().max(1)
    }

    /// Commits one batch, and returns its base offset.
    async fn produce(&mut self, batch: &[ProducerRecord]) -> Result<i64, ClientError> {
        let (producer, deliveries) = match &mut self.producer {
            Some(started) => started,
            none => none.insert(start_producer(&self.client).await?),
        };
        for record in batch {
            producer.send(&self.key.0, record.clone()).await?;
        }
        producer.flush().await?;
        deliveries.recv().await.map_or(Ok(-1), |delivery| delivery.result)
    }
}

async fn start_producer(client: &Client) -> Result<(Producer, mpsc::Receiver<Delivery>), ClientError> {
    // Only `flush` closes a batch.
    let options = ProducerOptions {
        compression: Compression::Lz4,
        batch_bytes: usize::MAX,
        buffer_bytes: usize::MAX,
        linger: IDLE_MAX,
        ..ProducerOptions::default()
    };
    let (delivered, deliveries) = mpsc::channel(1);
    let on_delivery = move |delivery| drop(delivered.try_send(delivery));
    Ok((Producer::start(client.clone(), options, on_delivery).await?, deliveries))
}

fn size(record: &ProducerRecord) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| FRAMING_BYTES + header.key.len() + length(&header.value));
    FRAMING_BYTES + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}
