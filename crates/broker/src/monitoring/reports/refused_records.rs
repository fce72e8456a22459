//! Notes about producers whose records this broker refuses. They quote no error message, because that can quote a record.

use stream_admin::figure::duration;
use stream_admin::problems::Note;
use stream_security::acl::ResourceType;
use stream_types::{ErrorCode, ProblemKind};

use super::Reporter;
use crate::telemetry::clients::Identity;
use crate::telemetry::produce_refusals::ProduceRefusal;

impl Reporter<'_> {
    /// For a user with Describe on the cluster, which also shows the clients.
    pub(super) fn refused_records(self) -> Vec<Note> {
        let now = self.broker.clock.monotonic();
        let mut notes = Vec::new();
        for ProduceRefusal { topic, client, error, last, .. } in self.broker.metrics.produce_refusals.reported(now) {
            if !self.sees(ResourceType::Topic, &topic) {
                continue;
            }

            let client = name_client(client.as_ref());
            let message = format!(
                "broker {} refused records for topic {topic} from {client} with {}, last {} ago{}",
                self.broker.node_id(),
                error.name(),
                duration(now.since(last).as_secs_f64()),
                explain(error).map(|reason| format!(": {reason}")).unwrap_or_default()
            );
            let cause = format!("{client} {}", error.name());
            notes.push(Note { kind: ProblemKind::RecordsRefused.to_string(), topic, cause, message });
        }
        notes
    }
}

pub(super) fn name_client(client: Option<&Identity>) -> String {
    match client {
        Some(client) => format!("client '{}' ({} at {})", client.client_id, client.user, client.ip),
        None => "an HTTP or unlisted client".to_owned(),
    }
}

fn explain(error: ErrorCode) -> Option<&'static str> {
    Some(match error {
        ErrorCode::InvalidTimestamp => {
            "their timestamps are beyond message.timestamp.after.max.ms or message.timestamp.before.max.ms; check the clocks"
        }
        ErrorCode::InvalidRecord => "they fail validation, lack the key that a compacted topic needs, or are malformed",
        ErrorCode::MessageTooLarge => "a batch exceeds max.message.bytes",
        ErrorCode::RecordListTooLarge => "a batch exceeds segment.bytes",
        ErrorCode::CorruptMessage => "a batch has a wrong checksum",
        ErrorCode::TopicAuthorizationFailed => "the user may not write to the topic",
        ErrorCode::TransactionalIdAuthorizationFailed => "the user may not use its transactional id",
        ErrorCode::UnknownTopicOrPartition => "the topic or partition does not exist",
        ErrorCode::KafkaStorageError => "a log directory is full or has failed",
        ErrorCode::OutOfOrderSequenceNumber => {
            "an earlier batch of the producer is missing, or it reuses a sequence, after which KafkaJS needs a new producer"
        }
        _ => return None,
    })
}
