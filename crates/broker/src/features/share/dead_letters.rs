//! Writes the archiving records of a queue to its group's dead-letter topic (KIP-1191).
//!
//! A record is finished only after that topic has committed it. Every failure is retried, and reported meanwhile.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::LetterWriter;
use stream_codec::batch::{BatchBuilder, RecordHeader, RecordView, set_stamp};
use stream_codec::compression::Compression;
use stream_log::LogSlice;
use stream_metadata::ConfigResource;
use stream_metadata::config_def::{DEAD_LETTER_ENABLE_KEY, check_dead_letter_prefix};
use stream_partition::share::{Cause, DeadLetter};
use stream_rpc::{Backoff, CallError, Lane, Route};
use stream_types::{ErrorCode, Offset, PartitionIndex, TopicPartition};

use super::read::{READ_BYTES_MAX, ReadFailure, ReadPlan, each_record, record_bytes};
use super::{Queue, Queues};
use crate::coordinators::internal_topics::{InternalTopic, append_checked};
use crate::features::dead_letter_stamps;

const ROUTE: Route = Route { lane: Lane::DeadLetters, timeout: Duration::from_secs(30) };
const BACKOFF: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Of one batch of dead letters. A larger record gets its own.
const BATCH_BYTES: usize = 512 * 1024;
const BATCH_OFFSETS: usize = 1000;

/// The next batch of dead letters.
struct Draft {
    queue: Arc<Queue>,
    /// Single offsets, ascending. After [`Draft::build`], those that the batch settles.
    due: Vec<DeadLetter>,
    copies_records: bool,
    timestamp: i64,
    stamp: Option<Bytes>,
}

enum Failure {
    /// It concerns these records only.
    Rejected(String),
    Unavailable(String),
}

impl Queues {
    /// Never returns.
    pub(super) async fn write_dead_letters(self: &Arc<Self>, queue: &Arc<Queue>) {
        loop {
            let mut backoff = Backoff::new(BACKOFF).doubling_up_to(BACKOFF_MAX);
            while let Err(reason) = Box::pin(self.write_due(queue)).await {
                if queue.lock().dead_letter_error.replace(reason.clone()).is_none() {
                    let group = &queue.key.group_id;
                    tracing::warn!(partition = %queue.partition.id, "dead letters of share group {group} are kept for a retry: {reason}");
                }
                backoff.wait().await;
            }
            queue.lock().dead_letter_error = None;
            queue.archiving.notified().await;
        }
    }

    /// Tries every due record once. A record that the topic rejects holds up no other.
    async fn write_due(self: &Arc<Self>, queue: &Arc<Queue>) -> Result<(), String> {
        let (mut from, mut offsets_max, mut result) = (Offset::ZERO, BATCH_OFFSETS, Ok(()));
        loop {
            let due =
                queue.update(|machine, _| machine.dead_letters(from).flat_map(singles).take(offsets_max).collect());
            let due: Vec<DeadLetter> = due.unwrap_or_default();
            let Some(first) = due.first().map(|letter| letter.offsets.clone()) else { return result };
            match self.write_batch(queue, due).await {
                Ok(written) => {
                    queue.update(|machine, _| {
                        written.into_iter().for_each(|letter| machine.dead_letters_written(letter.offsets))
                    });
                    self.write([queue]);
                    offsets_max = (offsets_max * 4).min(BATCH_OFFSETS);
                }
                Err(Failure::Rejected(_)) if offsets_max > 1 => offsets_max = 1,
                Err(Failure::Rejected(reason)) => {
                    result = result.and(Err(format!("offset {}: {reason}", first.start)));
                    from = first.end;
                }
                Err(Failure::Unavailable(reason)) => return Err(reason),
            }
        }
    }

    /// Returns the first offsets of `due`, at least one, which are now settled.
    async fn write_batch(
        self: &Arc<Self>,
        queue: &Arc<Queue>,
        mut due: Vec<DeadLetter>,
    ) -> Result<Vec<DeadLetter>, Failure> {
        let config = queue.config();
        // Removing the key is how an operator gives these records up.
        let Some(topic) = config.dead_letter_topic.clone() else {
            queue.totals.lock().outcomes.dropped += due.len() as u64;
            return Ok(due);
        };
        let target = self.target(&queue.partition.id, &topic).await.map_err(Failure::Unavailable)?;
        let records = self.read_due(queue, &mut due).await.map_err(Failure::Unavailable)?;
        let timestamp = self.context.clock.wall().0;
        let stamp = dead_letter_stamps::stamp(&self.context.image(), &LetterWriter::Broker);
        let mut draft =
            Draft { queue: Arc::clone(queue), due, copies_records: config.copies_records, timestamp, stamp };
        let validation = Arc::clone(&self.validation);
        let built = self.decompressing(move || {
            let builder = draft.build(records.as_ref())?;
            let count = builder.record_count().unsigned_abs();
            let batch = (count > 0).then(|| builder.build()).transpose().map_err(|error| error.to_string())?;
            if batch.as_ref().is_some_and(|batch| validation.rejects(&topic, batch)) {
                return Err(format!("the record fails the validation of topic {topic}"));
            }
            Ok((batch, count, draft.due))
        });
        let (batch, count, due) = built.await.map_err(|code| code.to_string()).flatten().map_err(Failure::Rejected)?;
        if let Some(batch) = batch {
            let _room = self.memory.reserve_for_download(batch.len());
            append_checked(&self.context, &queue.partition.id.topic, target.clone(), ROUTE, batch)
                .await
                .map_err(|error| Failure::of(&target, &error))?;
            queue.totals.lock().dead_letters += u64::from(count);
        }
        Ok(due)
    }

    async fn target(&self, source: &TopicPartition, name: &str) -> Result<TopicPartition, String> {
        let (context, image) = (&self.context, self.context.image());
        let is_true = |value: Option<&str>| value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        check_dead_letter_prefix(&image, &context.static_config, name)?;
        if name == source.topic || InternalTopic::named(context, name).is_some() {
            return Err(format!("topic {name} is internal, or is the topic that the records come from"));
        }
        if is_true(
            context.static_config.effective(&image, "errors.deadletterqueue.auto.create.topics.enable").as_deref(),
        ) {
            let created = InternalTopic::ShareDeadLetters { name, source: &source.topic }.ensure(context).await;
            created.map_err(|error| format!("topic {name} cannot be created: {error}"))?;
        }
        let image = context.image();
        let missing = || format!("topic {name} does not exist; create it with {DEAD_LETTER_ENABLE_KEY}=true");
        let count = image.topic(name).ok_or_else(missing)?.partition_count().max(1) as i32;
        if !is_true(image.configs().value(&ConfigResource::topic(name), DEAD_LETTER_ENABLE_KEY)) {
            return Err(format!("topic {name} needs {DEAD_LETTER_ENABLE_KEY}=true"));
        }
        Ok(TopicPartition::new(name, PartitionIndex(source.partition.get() % count)))
    }

    /// Reads the batches of the first offsets, and removes the others from `due`. `None` if the log has deleted them.
    async fn read_due(self: &Arc<Self>, queue: &Queue, due: &mut Vec<DeadLetter>) -> Result<Option<LogSlice>, String> {
        let offset = due[0].offsets.start;
        let unreadable = |error: ErrorCode| format!("offset {offset} cannot be read: {error}");
        let log_start = queue.partition.online_reader().map_err(unreadable)?.log_start();
        if offset < log_start {
            due.retain(|letter| letter.offsets.start < log_start);
            return Ok(None);
        }
        let plan =
            ReadPlan { offset, bytes_max: READ_BYTES_MAX, min_one: true, records: u64::MAX, is_read_committed: false };
        let batches = loop {
            match self.read(&queue.partition, plan).await {
                Ok(batches) => break batches,
                Err(ReadFailure::Remote { generation, has_failed: false }) => self.downloaded(Some(generation)).await,
                Err(ReadFailure::Error(error)) => return Err(unreadable(error)),
                Err(_) => return Err(unreadable(ErrorCode::KafkaStorageError)),
            }
        };
        let end = batches.end().filter(|end| *end > offset).ok_or_else(|| unreadable(ErrorCode::OffsetNotAvailable))?;
        due.retain(|letter| letter.offsets.start < end);
        Ok(Some(batches.select(|offsets| find(due, offsets).is_some())))
    }
}

impl Draft {
    /// An offset in a compaction gap gets no dead letter. One that the log has deleted gets the headers alone. Blocks.
    fn build(&mut self, records: Option<&LogSlice>) -> Result<BatchBuilder, String> {
        let (mut builder, mut settled) = (BatchBuilder::new().compression(Compression::Zstd), self.due.len());
        let mut push = |index: usize, record: Option<RecordView>| {
            if builder.record_count() > 0 && builder.size() + record.as_ref().map_or(0, record_bytes) > BATCH_BYTES {
                settled = index;
                return false;
            }
            let (key, value, mut headers) =
                record.map(|record| (record.key, record.value, record.headers)).unwrap_or_default();
            set_stamp(&mut headers, self.stamp.as_ref());
            headers.extend(self.headers(&self.due[index], records.is_none()));
            builder.push(self.timestamp, key.as_deref(), value.as_deref(), &headers);
            true
        };
        match records {
            Some(records) => each_record(records, |offset, _, record| {
                let index = find(&self.due, &(offset..offset.plus(1)));
                index.is_none_or(|index| push(index, self.copies_records.then_some(record)))
            })?,
            None => _ = (0..self.due.len()).all(|index| push(index, None)),
        }
        self.due.truncate(settled);
        Ok(builder)
    }

    fn headers(&self, letter: &DeadLetter, is_deleted: bool) -> [RecordHeader; 6] {
        let source = &self.queue.partition.id;
        let reason =
            self.queue.lock().machine.as_ref().and_then(|machine| machine.reason(letter.offsets.start).cloned());
        let message = match letter.cause {
            Cause::Rejected => reason.as_deref().unwrap_or("rejected by a consumer"),
            Cause::DeliveryLimit => "the delivery count limit was reached",
        };
        [
            ("topic", source.topic.clone()),
            ("partition", source.partition.to_string()),
            ("offset", letter.offsets.start.to_string()),
            ("group", self.queue.key.group_id.clone()),
            ("delivery.count", letter.delivery_count.to_string()),
            (
                "message",
                if is_deleted { format!("{message}; the log has deleted the record") } else { message.to_owned() },
            ),
        ]
        .map(|(name, value)| RecordHeader {
            key: format!("__dlq.errors.{name}").into(),
            value: Some(Bytes::from(value)),
        })
    }
}

impl Failure {
    fn of(target: &TopicPartition, error: &CallError) -> Failure {
        let topic = &target.topic;
        match error.code() {
            ErrorCode::MessageTooLarge => {
                Failure::Rejected(format!("the record is too large; raise max.message.bytes of topic {topic}"))
            }
            code @ (ErrorCode::InvalidRecord | ErrorCode::RecordListTooLarge) => {
                Failure::Rejected(format!("topic {topic} rejects the record with {code}"))
            }
            _ => Failure::Unavailable(format!("{target} cannot be written: {error}")),
        }
    }
}

fn singles(letter: DeadLetter) -> impl Iterator<Item = DeadLetter> {
    (letter.offsets.start.0..letter.offsets.end.0)
        .map(move |offset| DeadLetter { offsets: Offset(offset)..Offset(offset + 1), ..letter })
}

/// The index of the first one within `offsets`.
fn find(due: &[DeadLetter], offsets: &Range<Offset>) -> Option<usize> {
    let index = due.partition_point(|letter| letter.offsets.start < offsets.start);
    offsets.contains(&due.get(index)?.offsets.start).then_some(index)
}
