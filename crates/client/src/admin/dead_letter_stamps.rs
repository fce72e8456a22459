//! Who wrote a dead letter, and whether that writer may write its target. Not APIs of Apache Kafka.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use stream_codec::batch::{RecordHeader, STAMP_HEADER};
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;

/// The value of [`STAMP_HEADER`], as JSON. It is stored, so the names of its fields must stay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stamp {
    /// See [`StampRules::id`].
    pub id: String,
    pub writer: LetterWriter,
}

/// Who wrote a dead letter.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LetterWriter {
    /// It has no stamp that counts.
    #[default]
    Unknown,
    /// Schema validation or a share group.
    Broker,
    Client(WriterLogin),
}

/// All that ACLs can ask of a client.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct WriterLogin {
    /// The principal, such as `User:ada`.
    pub user: String,
    /// Those of its token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    pub host: IpAddr,
}

/// Which stamps of a topic count. By default none does, and no writer is presumed to have Write.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StampRules {
    /// There is no authorizer, so every writer may write every topic.
    pub allows_everyone: bool,
    /// What this cluster's stamps contain. No client knows it before `hanzo.version` 7, so no earlier record has it.
    pub id: Option<String>,
    /// By partition, the offset below which records were copied from another cluster.
    pub first_offsets: BTreeMap<i32, i64>,
}

/// Asks whether writers of dead letters have Write on their targets.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuthorizeWriters {
    /// The dead-letter topic.
    pub letters: String,
    /// Writers and targets.
    pub writes: Vec<(WriterLogin, String)>,
}

impl LetterWriter {
    /// The principal, `broker` or `unknown`.
    pub fn name(&self) -> &str {
        match self {
            LetterWriter::Unknown => "unknown",
            LetterWriter::Broker => "broker",
            LetterWriter::Client(login) => &login.user,
        }
    }
}

impl StampRules {
    /// The writer of the record at this position.
    pub fn writer(&self, partition: i32, offset: i64, headers: &[RecordHeader]) -> LetterWriter {
        if self.first_offsets.get(&partition).is_some_and(|first| offset < *first) {
            return LetterWriter::Unknown;
        }

        let header = headers.first().filter(|header| header.key == STAMP_HEADER);
        let value = header.and_then(|header| header.value.as_deref());
        match value.and_then(|value| serde_json::from_slice::<Stamp>(value).ok()) {
            Some(stamp) if self.id.as_ref() == Some(&stamp.id) => stamp.writer,
            _ => LetterWriter::Unknown,
        }
    }
}

impl Client {
    /// The rules for a dead-letter topic. A broker that knows no stamps has the default ones.
    ///
    /// # Errors
    /// If no broker responds, or the user may not describe the topic.
    pub async fn stamp_rules(&self, topic: &str) -> Result<StampRules, ClientError> {
        let wait = self.config().request_timeout;
        let request = || Box::pin(self.json_message::<StampRules>(MessageKind::StampRules, topic.into(), wait));

        // A broker that stops closes the connection too, and must not be taken for Apache Kafka.
        let mut response = request().await;
        if matches!(response, Err(ClientError::Disconnected { .. })) {
            response = request().await;
        }

        match response {
            Err(error) if error.is_unknown_node_message() => Ok(StampRules::default()),
            response => response,
        }
    }

    /// For each of the writes, whether it is allowed. One is not if this client itself lacks Write on its target.
    ///
    /// # Errors
    /// If no broker responds, or the user may not read the dead letters.
    pub async fn authorize_writers(&self, request: &AuthorizeWriters) -> Result<Vec<bool>, ClientError> {
        let content = serde_json::to_vec(request).expect("texts and addresses can be written");
        let wait = self.config().request_timeout;
        Box::pin(self.json_message::<Vec<bool>>(MessageKind::AuthorizeWriters, content, wait)).await
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_stamp_counts_only_with_the_clusters_id_and_above_copied_records() {
        let rules = StampRules { id: Some("own".into()), first_offsets: [(1, 5)].into(), ..StampRules::default() };
        let name = |rules: &StampRules, partition: i32, offset: i64, stamp: &'static str| {
            let header = RecordHeader { key: Bytes::from(STAMP_HEADER), value: Some(Bytes::from(stamp)) };
            rules.writer(partition, offset, &[header]).name().to_owned()
        };
        let of_broker = r#"{"id":"own","writer":"broker"}"#;
        let of_client = r#"{"id":"own","writer":{"client":{"user":"User:ada","host":"10.0.0.1"}}}"#;

        assert_eq!(name(&rules, 0, 0, of_broker), "broker");
        assert_eq!(name(&rules, 1, 5, of_client), "User:ada");

        assert_eq!(name(&rules, 1, 4, of_broker), "unknown");
        assert_eq!(name(&rules, 0, 0, r#"{"id":"other","writer":"broker"}"#), "unknown");
        assert_eq!(name(&rules, 0, 0, "broker"), "unknown");
        assert_eq!(name(&StampRules::default(), 0, 0, of_broker), "unknown");
    }
}
