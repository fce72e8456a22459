//! Invalid events and bodies as dead letters, in the format of the broker's validation (docs/validation.md).

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use stream_client::{NewTopic, ProducerRecord};
use stream_codec::batch::RecordHeader;
use stream_types::ErrorCode;
use tokio::time::{Instant, timeout_at};

use super::Service;
use super::rejections::Refusal;
use crate::memory::Charge;
use crate::writer::{Outcome, WriteError};

/// A longer value is cut to the first size, and to the second if the topic rejects that (bytes).
const VALUE_BYTES_MAX: [usize; 2] = [900_000, 1024];
/// The headers of one dead letter in memory, about (bytes).
const HEADERS_BYTES: usize = 1024;

pub(super) struct DeadLetter {
    pub(super) value: Bytes,
    pub(super) path: &'static str,
    pub(super) error: Cow<'static, str>,
}

/// Where the events of a request go.
pub(super) struct Origin {
    pub(super) key: Bytes,
    pub(super) partition: i32,
    pub(super) arrival_ms: i64,
}

impl Service {
    pub(super) async fn commit_dead_letters(
        &self,
        mut letters: Vec<DeadLetter>,
        origin: &Origin,
        charge: &Arc<Charge>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        if letters.is_empty() {
            return Ok(());
        }
        let mut headers_charge = self.memory.charge();
        headers_charge.grow(letters.len() * HEADERS_BYTES).map_err(|error| self.no_memory(error))?;
        let (key, headers) = (Bytes::from(self.config.topic.clone()), self.headers(origin));
        let mut failure = None;
        for bytes_max in VALUE_BYTES_MAX {
            let records = letters.iter().map(|letter| ProducerRecord {
                partition: None,
                key: Some(key.clone()),
                value: Some(letter.value.slice(..letter.value.len().min(bytes_max))),
                headers: letter.headers(&headers, bytes_max),
                timestamp: Some(origin.arrival_ms),
            });
            let outcomes = Box::pin(self.write_dead_letters(records.collect(), charge, deadline)).await;
            let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); letters.len()]);
            self.dead_letters.commit(outcomes.iter().filter(|outcome| outcome.is_ok()).count());
            let mut failed = outcomes.iter().map(Result::is_err);
            letters.retain(|_| failed.next() == Some(true));
            failure = outcomes.into_iter().find_map(Result::err);
            if !failure.as_ref().is_some_and(WriteError::is_rejection) {
                break;
            }
        }
        failure.map_or(Ok(()), |error| Err(self.dead_letters_failed(&error)))
    }

    fn dead_letters_failed(&self, error: &WriteError) -> Refusal {
        let topic = &self.config.dead_letter_topic;
        let message = format!("{} cannot write dead letters to topic {topic}: {error}", self.principal);
        self.dead_letters.failure.report(message);
        Refusal::unavailable()
    }

    /// Creates the topic if it is missing and the user may.
    async fn write_dead_letters(
        &self,
        records: Vec<ProducerRecord>,
        charge: &Arc<Charge>,
        deadline: Instant,
    ) -> Result<Vec<Outcome>, WriteError> {
        let topic = &self.config.dead_letter_topic;
        if let Err(error) = self.writer.partition_count(topic, 0, deadline).await {
            if error.code() != ErrorCode::UnknownTopicOrPartition {
                return Err(error);
            }
            timeout_at(deadline, self.create_dead_letter_topic()).await.map_err(|_| WriteError::TimedOut)??;
        }
        self.writer.write(topic, records, charge, deadline).await
    }

    /// A dead letter is the only copy of an acknowledged event, so its topic gets as many replicas as that of the events.
    async fn create_dead_letter_topic(&self) -> Result<(), WriteError> {
        let client = self.writer.client();
        let source = client.known_topic(&self.config.topic).await?;
        let replicas = source.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(1);
        let topic = NewTopic {
            name: self.config.dead_letter_topic.clone(),
            partitions: 1,
            replication_factor: i16::try_from(replicas).unwrap_or(-1),
            assignments: Vec::new(),
            configs: vec![("retention.ms".to_owned(), self.config.dead_letter_retention_ms.to_string())],
        };
        match client.create_topic(&topic, false).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Those that the dead letters of a request share.
    fn headers(&self, origin: &Origin) -> [RecordHeader; 6] {
        [
            header("dead_letter.topic", self.config.topic.clone()),
            header("dead_letter.partition", origin.partition.to_string()),
            header("dead_letter.key", origin.key.clone()),
            header("dead_letter.timestamp", origin.arrival_ms.to_string()),
            header("dead_letter.user", self.principal.clone()),
            header("dead_letter.client_id", self.writer.client().config().client_id.clone()),
        ]
    }
}

impl DeadLetter {
    fn headers(&self, shared: &[RecordHeader], bytes_max: usize) -> Vec<RecordHeader> {
        let own = [header("dead_letter.error", self.error.to_string()), header("dead_letter.path", self.path)];
        let is_shortened = self.value.len() > bytes_max;
        let original = is_shortened.then(|| header("dead_letter.original_bytes", self.value.len().to_string()));
        shared.iter().cloned().chain(own).chain(original).collect()
    }
}

fn header(key: &'static str, value: impl Into<Bytes>) -> RecordHeader {
    RecordHeader { key: key.into(), value: Some(value.into()) }
}
