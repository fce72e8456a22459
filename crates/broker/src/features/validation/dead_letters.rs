//! Dead letters: the original record, with its origin and its error in headers.

use std::time::Duration;

use bytes::Bytes;
use stream_client::partition_for_key;
use stream_codec::batch::{BatchBuilder, BatchError, RecordHeader, set_stamp};
use stream_codec::compression::Compression;
use stream_log::CheckedBatch;
use stream_rpc::{CallError, Lane, Route};
use stream_types::{ErrorCode, PartitionIndex, TopicPartition, WallMillis};

use super::validate::{Fault, Pace, validate};
use super::{Sender, Validation};
use crate::coordinators::internal_topics::{InternalTopic, Writers, append_on_leader};
use crate::storage::partitions::{AppendOutcome, Partition, TopicValidation};

const ROUTE: Route = Route { lane: Lane::DeadLetters, timeout: Duration::from_secs(30) };
/// The approximate size of one batch of dead letters (bytes).
const BATCH_BYTES: usize = 512 * 1024;

impl Validation {
    /// Stores dead letters, and returns once they are committed. Their topic is created if it is missing.
    ///
    /// # Errors
    /// MESSAGE_TOO_LARGE if the topic cannot take a dead letter, else a retriable error. Nothing of the batch is appended then.
    pub(crate) async fn store_dead_letters(
        &self,
        partition: &Partition,
        rules: &TopicValidation,
        batches: Vec<BatchBuilder>,
    ) -> Result<(), AppendOutcome> {
        let topic = &rules.dead_letter_topic;
        for batch in batches {
            if let Err(error) = self.append(topic, &partition.id.topic, batch).await {
                if self.context.image().is_read_only(topic)
                    && matches!(error, ErrorCode::PolicyViolation | ErrorCode::NotEnoughReplicas)
                {
                    let message =
                        format!("an invalid record cannot be moved to {topic}, which is a mirror or is demoted");
                    return Err(AppendOutcome::refused(error, message));
                }
                if error == ErrorCode::MessageTooLarge {
                    // A retry would fail again, and hold up the producer's later batches.
                    let message =
                        format!("an invalid record is too large for {topic}; raise max.message.bytes of {topic}");
                    tracing::warn!(partition = %partition.id, "batch rejected: {message}");
                    return Err(AppendOutcome::refused(error, message));
                }
                tracing::warn!(partition = %partition.id, "dead letters cannot be written to {topic}, so producers must retry: {error}");
                let message = format!("records that failed schema validation could not be moved to {topic}: {error}");
                return Err(AppendOutcome::refused(ErrorCode::KafkaStorageError, message));
            }
        }
        Ok(())
    }

    /// Whether the dead-letter topic has `hanzo.validation=reject`, and a dead letter is invalid there. Takes its time.
    pub(super) fn is_rejected_by(
        &self,
        target: &str,
        letters: impl FnOnce() -> Result<Vec<BatchBuilder>, BatchError>,
    ) -> bool {
        let Some(rules) = self.rejecting_rules(target) else { return false };
        let is_valid = |builder: BatchBuilder| builder.build().is_ok_and(|batch| self.is_valid(&rules, batch));
        !letters().is_ok_and(|letters| letters.into_iter().all(is_valid))
    }

    /// The same for a batch that is already built.
    pub(crate) fn rejects(&self, target: &str, batch: &Bytes) -> bool {
        self.rejecting_rules(target).is_some_and(|rules| !self.is_valid(&rules, batch.clone()))
    }

    fn rejecting_rules(&self, target: &str) -> Option<TopicValidation> {
        self.rules_of(target).filter(|rules| !rules.moves_away)
    }

    fn is_valid(&self, rules: &TopicValidation, batch: Bytes) -> bool {
        CheckedBatch::trusted(batch).is_ok_and(|batch| {
            validate(&self.schemas, rules, &batch, Pace::Blocking, &mut None).is_ok_and(|faults| faults.is_empty())
        })
    }

    /// The dead letters of one source share a partition, and so keep their order.
    async fn append(&self, name: &str, source: &str, batch: BatchBuilder) -> Result<(), ErrorCode> {
        let context = &self.context;
        // Such a topic must not be created with the settings of a dead-letter topic.
        if InternalTopic::named(context, name).is_some_and(|topic| topic.writers() != Writers::BrokersAndClients) {
            return Err(ErrorCode::InvalidTopicException);
        }
        InternalTopic::DeadLetters { name, source }.ensure(context).await.map_err(|error| error.code)?;
        let count = context.image().topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?.partition_count();
        let index = PartitionIndex(partition_for_key(source.as_bytes(), i32::try_from(count).unwrap_or(1)));
        let target = TopicPartition::new(name, index);
        append_on_leader(context, source, target, ROUTE, batch).await.map_err(|error| match error {
            CallError::Unreachable(_) | CallError::TimedOut => {
                tracing::warn!("the leader of {name}-{index} cannot be reached: {error}");
                ErrorCode::LeaderNotAvailable
            }
            other => other.code(),
        })
    }
}

/// Builds a dead letter for each fault. Its key is the source topic.
pub(super) fn build(
    partition: &Partition,
    batch: &CheckedBatch,
    faults: &[Fault],
    sender: &Sender,
    stamp: Option<&Bytes>,
    now: WallMillis,
) -> Result<Vec<BatchBuilder>, BatchError> {
    let header = *batch.header();
    let topic = &partition.id.topic;
    let (mut batches, mut builder) = (Vec::new(), new_batch());
    let mut faults = faults.iter().peekable();
    batch.each(|record| {
        let Some(fault) = faults.next_if(|fault| fault.place == record.offset_delta) else { return Ok(true) };
        let mut headers = record.headers.clone();
        set_stamp(&mut headers, stamp);
        let mut add = |name: &str, value: Option<Bytes>| {
            headers.push(RecordHeader { key: Bytes::from(format!("dead_letter.{name}")), value });
        };
        let text = |text: String| Some(Bytes::from(text));
        add("topic", text(topic.to_string()));
        add("partition", text(partition.id.partition.to_string()));
        add("key", record.key.clone());
        add("timestamp", text(header.base_timestamp.wrapping_add(record.timestamp_delta).to_string()));
        add("error", text(fault.message.clone()));
        add("path", text(fault.path.clone()));
        add("schema_id", fault.schema_id.map(|id| Bytes::from(id.to_string())));
        add("user", text(sender.user.clone()));
        add("client_id", text(sender.client_id.clone()));
        if header.has_producer_id() {
            add("producer_id", text(header.producer_id.0.to_string()));
            add("producer_epoch", text(header.producer_epoch.0.to_string()));
            add("sequence", text(header.base_sequence.plus(record.offset_delta).0.to_string()));
        }
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers_bytes: usize = headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
        // A large record gets its own batch: together with others it could exceed the topic's max.message.bytes.
        if builder.record_count() > 0 && builder.size() + length(&record.value) + headers_bytes > BATCH_BYTES {
            batches.push(std::mem::replace(&mut builder, new_batch()));
        }
        builder.push(now.0, Some(topic.as_bytes()), record.value.as_deref(), &headers);
        Ok(true)
    })?;
    if builder.record_count() > 0 {
        batches.push(builder);
    }
    Ok(batches)
}

fn new_batch() -> BatchBuilder {
    BatchBuilder::new().compression(Compression::Zstd)
}
