//! The checks that run on the connection's thread: authorization, the partition's state, and the validation of
//! small and medium requests. Handing those to another thread and back would cost two wake-ups each.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_log::{AfterCheck, CheckError, CheckedBatch};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_partition::TopicRef;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Monotonic, PartitionIndex, Uuid, limits};
use stream_wire::produce::{PartitionProduceData, ProduceRequest};

use super::peek::{idempotent_header, is_intact, is_zstd};
use super::submission::{Large, Submission};
use crate::broker::Broker;
use crate::coordinators::internal_topics::{InternalTopic, Writers};
use crate::handlers::request::Request;
use crate::security::audit::AccessKind;
use crate::storage::partitions::{AppendOutcome, Partition, TopicValidation, error_map};

/// The first version that may carry zstd.
const ZSTD_VERSION: i16 = 7;
/// The first version that names topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// Ordinary records use up the budget of bytes sooner. This limit is for those that are slow to validate.
const VALIDATION_TIME_MAX: Duration = Duration::from_millis(2);

/// How many bytes of a request's batches may still be decompressed, and validated, on the connection's thread.
struct InlineBudget {
    decompressed: usize,
    validated: usize,
    validation_deadline: Monotonic,
}

impl Submission {
    /// Validates, defers or rejects each batch. The slots follow the order of the request.
    pub(super) fn fill(&mut self, request: &Request, body: ProduceRequest) {
        let image = self.broker.image();
        let now = self.broker.clock.monotonic();
        let uses_topic_ids = self.version >= TOPIC_ID_VERSION;
        let mut budget = InlineBudget {
            decompressed: limits::OPENED_AT_ONCE_BYTES_MAX,
            validated: limits::VALIDATED_AT_ONCE_BYTES_MAX,
            validation_deadline: now.plus(VALIDATION_TIME_MAX),
        };

        let mut slot = 0;
        for topic in body.topic_data {
            let known = if uses_topic_ids { image.topics().by_id(topic.topic_id) } else { image.topic(&topic.name) };
            let name = known.map_or(&*topic.name, |known| &known.name);

            // A name is authorized before it is reported as unknown, so that the error does not reveal which topics exist. An unknown
            // topic id has no name to authorize.
            let has_name = known.is_some() || !uses_topic_ids;
            let is_denied = has_name && !self.broker.may(&request.session, Operation::Write, ResourceType::Topic, name);
            if !is_denied && known.is_some() {
                self.broker.audit.accessed(&request.session, AccessKind::Write, name);
            }

            for data in topic.partition_data {
                let partition = match known {
                    _ if is_denied => Err(ErrorCode::TopicAuthorizationFailed),
                    None if uses_topic_ids => Err(ErrorCode::UnknownTopicId),
                    None => Err(ErrorCode::UnknownTopicOrPartition),
                    Some(known) => self.broker.partition(known, data.index),
                };

                match partition {
                    Ok(partition) => self.add(now, slot, partition, data.records.unwrap_or_default(), &mut budget),
                    Err(error) => {
                        if !is_denied {
                            self.record_early_rejection(now, topic.topic_id, &topic.name, &data);
                        }
                        self.fail_slot(slot, name, data.index, AppendOutcome::refused(error, None));
                    }
                }
                slot += 1;
            }
        }
    }

    /// Remembers a batch whose partition is not here yet. If it appears, the producer's next batch must not overtake this one's retry.
    fn record_early_rejection(&self, now: Monotonic, topic_id: Uuid, name: &str, data: &PartitionProduceData) {
        let Some(header) = data.records.as_ref().and_then(idempotent_header) else { return };

        let topic = if self.version >= TOPIC_ID_VERSION { TopicRef::Id(topic_id) } else { TopicRef::Name(name.into()) };
        let index = PartitionIndex(data.index);
        self.broker.partitions.early_rejections.record(now, self.connection, topic, index, &header);
    }

    /// Adds a batch for a partition that this broker holds.
    fn add(
        &mut self,
        now: Monotonic,
        slot: usize,
        partition: Arc<Partition>,
        records: Bytes,
        budget: &mut InlineBudget,
    ) {
        let header = idempotent_header(&records);
        if let Some(header) = &header {
            self.broker.partitions.early_rejections.transfer(now, &partition, header);
            if header.attributes.is_transactional() {
                self.transactional.push((slot, *header));
            }
        }

        // After the transfer, so that the partition also knows of batches that were rejected before it existed.
        if let Err(refusal) = partition.admit(now, self.connection, header.as_ref()) {
            let outcome = partition.outcome_of(&refusal);
            self.fail_slot(slot, &partition.id.topic, partition.id.partition.get(), outcome);
            return;
        }

        match self.check_inline(&partition, &records, budget) {
            Ok(Some(batch)) => self.push(slot, partition, batch),
            Ok(None) => self.large.push(Large { slot, partition, records }),
            Err(outcome) => self.reject(slot, &partition, header, outcome),
        }
    }

    /// Checks that the partition accepts the records, and validates them. Returns `None` if that has to be deferred.
    fn check_inline(
        &self,
        partition: &Partition,
        records: &Bytes,
        budget: &mut InlineBudget,
    ) -> Result<Option<CheckedBatch>, AppendOutcome> {
        may_append(&self.broker, partition, records.len())?;

        // In a corrupt batch the codec bits mean nothing, so that is left to the checksum below.
        if self.version < ZSTD_VERSION && is_zstd(records) && is_intact(records) {
            let message = format!("zstd needs Produce version {ZSTD_VERSION} or above");
            return Err(AppendOutcome::refused(ErrorCode::UnsupportedCompressionType, message));
        }

        // The request goes to another thread anyway. A failed attempt uses up no budget, so there must be only one.
        if !self.large.is_empty() {
            return Ok(None);
        }

        let checked = match partition.validation() {
            Some(rules) => self.check_and_validate(partition, &rules, records, budget),
            None => {
                let (rules, now) = (partition.rules(), self.broker.clock.wall());
                CheckedBatch::check_quickly(records, &rules, now, &mut budget.decompressed, AfterCheck::Append)
            }
        };
        let checked = checked.map_err(|error| error_map::check_error(&error))?;

        // Dead letters need a stamp, and compressing their batch again takes too long for this thread.
        Ok(checked.filter(|batch| !batch.has_dead_letters()))
    }

    fn check_and_validate(
        &self,
        partition: &Partition,
        rules: &TopicValidation,
        records: &Bytes,
        budget: &mut InlineBudget,
    ) -> Result<Option<CheckedBatch>, CheckError> {
        // Decided first, so that a batch which the other thread has to validate is not decompressed here too.
        let allowed = budget.validated.min(budget.decompressed);
        if records.len() > allowed / 2 || !self.broker.validation.is_quick(rules) {
            return Ok(None);
        }

        let now = self.broker.clock.wall();
        let mut remaining = allowed;
        let checked =
            CheckedBatch::check_quickly(records, &partition.rules(), now, &mut remaining, AfterCheck::Validate);
        let Some(mut batch) = checked? else { return Ok(None) };

        let used = (allowed - remaining).max(records.len());
        budget.validated -= used;
        budget.decompressed -= used;

        // A batch that fails here is not rejected yet: this broker may lack its schema, and catching up has to wait.
        let is_valid = self.broker.validation.is_valid_by(budget.validation_deadline, partition, rules, &mut batch);
        Ok(is_valid.then_some(batch))
    }
}

/// Rejects writes to internal topics, to a full registry, and to a full log directory.
fn may_append(broker: &Broker, partition: &Partition, bytes: usize) -> Result<(), AppendOutcome> {
    let topic = &partition.id.topic;
    match InternalTopic::named(broker, topic).map(InternalTopic::writers) {
        Some(Writers::Coordinator) => {
            let message = format!("Cannot append to internal topic {topic}");
            return Err(AppendOutcome::refused(ErrorCode::InvalidTopicException, message));
        }
        Some(Writers::Brokers) => {
            let message = format!("{topic} is the audit log, which only the broker writes");
            return Err(AppendOutcome::refused(ErrorCode::TopicAuthorizationFailed, message));
        }
        Some(Writers::BrokersAndClients) | None => {}
    }

    if topic == SCHEMAS_TOPIC {
        let room = broker.schemas.check_room_for_produce();
        room.map_err(|message| AppendOutcome::refused(ErrorCode::PolicyViolation, message))?;
    }

    // The reserve is for Kafka's own topics and the metadata log.
    if !broker.disk_space.admits(partition, bytes) {
        return Err(AppendOutcome::disk_full());
    }
    Ok(())
}
