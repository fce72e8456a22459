//! Validating records before they are appended (`hanzo.validation`).
//!
//! A batch whose records all fit passes as it is. Otherwise it is refused, with each record at fault, or these records are taken out
//! and become dead letters, which are committed before the rest is appended. What its producer sends again after a lost answer makes
//! no further letters, unless the broker's answer was lost before the append: readers know such repeats by their headers.
//! A transactional batch is never divided, and neither is one whose dead letters their topic rejects.

mod dead_letters;
mod event_ids;
mod invalid_records;
mod validate;

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_client::{LetterWriter, TrialResult};
use stream_codec::batch::BatchBuilder;
use stream_log::{BatchIds, CheckedBatch};
use stream_metadata::ConfigResource;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::Named;
use stream_types::{ErrorCode, Monotonic, PartitionIndex, WallMillis};

use crate::context::Context;
use crate::features::dead_letter_stamps;
use crate::features::registry::{Freshness, Replayed, Schemas};
use crate::storage::partitions::{AppendOutcome, Partition, TopicValidation};
use invalid_records::{InvalidRecord, InvalidRecords};
use validate::{Fault, Pace, Unvalidated, validate};

pub(crate) use invalid_records::{REDACTED, Sender};

/// A refusal names at most so many records.
const NAMED_MAX: usize = 1_000;

/// Validates records by this broker's schemas.
#[derive(Debug)]
pub(crate) struct Validation {
    context: Arc<Context>,
    schemas: Arc<Schemas>,
    pub(crate) invalid_records: InvalidRecords,
}

/// What becomes of a batch.
pub(crate) enum Verdict {
    /// It is appended, without the records that the letters hold.
    Append(CheckedBatch, Vec<BatchBuilder>),
    /// Nothing of it is.
    Refuse(AppendOutcome),
}

/// A batch, validated with the schemas that this broker had at the time.
pub(crate) struct Validated {
    pub(crate) batch: CheckedBatch,
    rules: Arc<TopicValidation>,
    faults: Result<Vec<Fault>, Unvalidated>,
    replayed: Replayed,
}

impl Validated {
    pub(crate) fn is_valid(&self) -> bool {
        self.faults.as_ref().is_ok_and(Vec::is_empty)
    }

    pub(crate) fn lacks_schema(&self) -> bool {
        !self.faults.as_ref().is_ok_and(|faults| faults.iter().all(|fault| !fault.is_schema_unknown))
    }
}

impl Validation {
    pub(crate) fn new(context: Arc<Context>, schemas: Arc<Schemas>) -> Validation {
        Validation { context, schemas, invalid_records: InvalidRecords::default() }
    }

    /// Whether the subject's newest schema is compiled, and simple enough for [`Validation::is_valid_by`].
    pub(crate) fn is_quick(&self, rules: &TopicValidation) -> bool {
        let registry = self.schemas.registry();
        let newest = registry.payload_schema(&rules.subject, Named::No);
        let known = newest.and_then(|id| self.schemas.known(&registry, &rules.subject, id));
        known.is_some_and(|(_, validator)| validator.quick_bytes_max() > 0)
    }

    /// Whether simple schemas show before the `deadline` that the batch is valid. Else [`Validation::check`] decides.
    pub(crate) fn is_valid_by(
        &self,
        deadline: Monotonic,
        partition: &Partition,
        rules: &TopicValidation,
        batch: &mut CheckedBatch,
    ) -> bool {
        let pace = Pace::Inline { clock: self.context.clock, deadline };
        self.faults(partition, rules, batch, pace).is_ok_and(|faults| faults.is_empty())
    }

    /// Also attaches the event ids to the batch, if its partition deduplicates.
    fn faults(
        &self,
        partition: &Partition,
        rules: &TopicValidation,
        batch: &mut CheckedBatch,
        pace: Pace,
    ) -> Result<Vec<Fault>, Unvalidated> {
        let mut ids = partition.id_hasher(batch).map(BatchIds::new);
        let faults = validate(&self.schemas, rules, batch, pace, &mut ids);
        batch.drop_decompressed();

        let faults = faults?;
        if let Some(ids) = ids {
            batch.set_ids(ids);
        }
        Ok(faults)
    }

    /// Validates a batch; takes its time. An invalid one goes to [`Validation::conclude`] after the broker has caught up with `_schemas`.
    pub(crate) fn check(
        &self,
        partition: &Partition,
        rules: Arc<TopicValidation>,
        mut batch: CheckedBatch,
    ) -> Validated {
        // Read first: the validation knows at least as much.
        let replayed = self.schemas.replayed();
        let faults = self.faults(partition, &rules, &mut batch, Pace::Blocking);
        Validated { batch, rules, faults, replayed }
    }

    /// Decides what becomes of an invalid batch, which is validated again if the registry has changed; takes its time.
    pub(crate) fn conclude(
        &self,
        partition: &Partition,
        mut validated: Validated,
        freshness: Freshness,
        sender: &Sender,
    ) -> Verdict {
        // What was stored before gets the same response, also if the schema has become stricter since.
        let is_retry = partition.is_retry(&validated.batch);
        if matches!(is_retry, Ok(true)) {
            return Verdict::Append(validated.batch.into_retry(), Vec::new());
        }

        let is_replaying = self.may_lack_schemas();
        if validated.replayed != self.schemas.replayed() {
            validated = self.check(partition, validated.rules, validated.batch);
        }
        let must_retry = match freshness {
            Freshness::Current => false,
            Freshness::Behind => true,
            // Validation by known schemas outlives the leader of `_schemas`.
            Freshness::Unknown => is_replaying || validated.lacks_schema(),
        };
        let Validated { batch, rules, faults, replayed } = validated;
        // A dead letter would stay if the transaction aborts, and a commit would lack the record.
        let moves_away = rules.moves_away && !batch.header().attributes.is_transactional();

        // The log would compare only the valid records, so the invalid ones of a false retry could vanish without a dead letter.
        let would_append = faults.as_ref().is_ok_and(|faults| moves_away || faults.is_empty());
        if would_append && let Err(refusal) = is_retry {
            return Verdict::Refuse(partition.outcome_of(&refusal));
        }

        let faults = match faults {
            Ok(faults) if faults.is_empty() => return Verdict::Append(batch, Vec::new()),
            // A replay can start over at any time.
            _ if must_retry || (is_replaying && replayed.topic.is_none()) => {
                let message = "the schemas are still loading; retry".to_owned();
                return Verdict::Refuse(AppendOutcome::refused(ErrorCode::KafkaStorageError, message));
            }
            Ok(faults) => faults,
            Err(Unvalidated(message)) => {
                self.note_unvalidated(partition, sender, &batch, &message);
                return Verdict::Refuse(AppendOutcome::refused(ErrorCode::InvalidRecord, message));
            }
        };

        let now = self.context.clock.wall();
        let stamp = dead_letter_stamps::stamp(&self.context.image(), &LetterWriter::Broker);
        let letters = || dead_letters::build(partition, &batch, &faults, sender, stamp.as_ref(), now);
        let moves_away = moves_away && !self.is_rejected_by(&rules.dead_letter_topic, letters);
        self.note(partition, sender, &faults, moves_away, now);
        if !moves_away {
            return Verdict::Refuse(refusal(&faults));
        }
        let letters = letters();
        let places: BTreeSet<i32> = faults.iter().map(|fault| fault.place).collect();
        match letters.and_then(|letters| Ok((batch.without(&places)?, letters))) {
            Ok((batch, letters)) => Verdict::Append(batch, letters),
            Err(error) => Verdict::Refuse(AppendOutcome::refused(ErrorCode::CorruptMessage, error.to_string())),
        }
    }

    /// What validation would make of a batch, without storing or counting anything; takes its time.
    pub(crate) fn try_out(&self, topic: &str, batch: &CheckedBatch, freshness: Freshness) -> TrialResult {
        let Some(rules) = self.rules_of(topic) else { return TrialResult::NotValidated };
        if freshness != Freshness::Current {
            return TrialResult::Unknown;
        }

        match validate(&self.schemas, &rules, batch, Pace::Blocking, &mut None) {
            Ok(faults) => TrialResult::Faults(
                faults.into_iter().map(|fault| (fault.place, (fault.path, fault.message))).collect(),
            ),
            Err(Unvalidated(message)) => TrialResult::Rejected(message),
        }
    }

    /// From the metadata, for a topic that may have no replica here.
    fn rules_of(&self, topic: &str) -> Option<TopicValidation> {
        let (image, resource) = (self.context.image(), ConfigResource::topic(topic));
        TopicValidation::read(topic, |key| image.configs().value(&resource, key).map(str::to_owned))
    }

    /// Whether there are schemas that this broker has not read yet, as after its start.
    fn may_lack_schemas(&self) -> bool {
        let image = self.context.image();
        let Some(topic) = image.topic(SCHEMAS_TOPIC) else { return false };
        let replayed = self.schemas.replayed();
        let partition = self.context.partitions.get(topic.id, PartitionIndex(0));
        let end = partition.and_then(|partition| partition.reader().map(|reader| reader.high_watermark()));
        replayed.topic != Some(topic.id) || end.is_some_and(|end| replayed.end < end)
    }

    fn note_unvalidated(&self, partition: &Partition, sender: &Sender, batch: &CheckedBatch, message: &str) {
        let problem = InvalidRecord {
            at: self.context.clock.wall().0,
            partition: partition.id.partition.get(),
            path: String::new(),
            message: message.to_owned(),
            schema_id: None,
            sender: sender.clone(),
            is_moved: false,
        };
        let count = usize::try_from(batch.header().record_count).unwrap_or(0);
        self.invalid_records.add((&partition.id.topic, partition.topic_id), count, std::iter::once(problem));
    }

    fn note(&self, partition: &Partition, sender: &Sender, faults: &[Fault], is_moved: bool, now: WallMillis) {
        let problem = |fault: &Fault| InvalidRecord {
            at: now.0,
            partition: partition.id.partition.get(),
            path: fault.path.clone(),
            message: fault.message.clone(),
            schema_id: fault.schema_id,
            sender: sender.clone(),
            is_moved,
        };
        self.invalid_records.add((&partition.id.topic, partition.topic_id), faults.len(), faults.iter().map(problem));
    }
}

fn refusal(faults: &[Fault]) -> AppendOutcome {
    let first = faults.first().map(ToString::to_string).unwrap_or_default();
    let message = format!("{} records failed schema validation; the first: {first}", faults.len());
    AppendOutcome {
        record_errors: faults.iter().take(NAMED_MAX).map(|fault| (fault.place, fault.to_string())).collect(),
        ..AppendOutcome::refused(ErrorCode::InvalidRecord, message)
    }
}
