//! What a broker reports about its own health and the cluster's. Not an API of Apache Kafka.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stream_types::{ErrorCode, ProblemKind, Severity};
use stream_wire::node_message::{MessageKind, NodeMessageRequest};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::metadata::Broker;

/// One cause of trouble, or a note for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub kind: ProblemKind,
    /// The broker, directory or partition. Findings with the same kind and name are one finding.
    pub name: String,
    /// One line: what is wrong, and what to do.
    pub message: String,
    /// Whether it makes the cluster unhealthy.
    pub is_problem: bool,
    /// The partitions that it affects, as `topic-0`.
    pub partitions: Vec<String>,
    /// Of a backup: the age of the oldest record that it may lack, if that is known (milliseconds).
    /// Of `store`: the time since the store last worked. Of `store-failover`: the time since it began to fail.
    pub lag_ms: Option<u64>,
}

impl Finding {
    /// A problem or a note, as the kind's severity says. A kind whose severity varies begins as a problem.
    pub fn new(kind: ProblemKind, name: impl Into<String>, message: impl Into<String>) -> Finding {
        let is_problem = !matches!(kind.severity(), Severity::Warning | Severity::Note);
        Finding { kind, name: name.into(), message: message.into(), is_problem, partitions: Vec::new(), lag_ms: None }
    }

    /// Decides between a problem and a note, for a kind whose severity varies.
    #[must_use]
    pub fn problem_if(self, is_problem: bool) -> Finding {
        assert_eq!(self.kind.severity(), Severity::Varies, "{} has a fixed severity", self.kind);
        Finding { is_problem, ..self }
    }

    /// Names the partitions that it affects: they are not reported as problems of their own.
    #[must_use]
    pub fn with_partitions(mut self, partitions: impl IntoIterator<Item = String>) -> Finding {
        self.partitions.extend(partitions);
        self
    }

    /// Whether it says what a lost volume of its broker would cost.
    pub fn is_about_backup(&self) -> bool {
        matches!(self.kind, ProblemKind::Backup | ProblemKind::BackupBehind | ProblemKind::BackupOverdue)
    }

    /// The content of a broker's response.
    pub fn encode_all(findings: &[Finding]) -> Bytes {
        let encode = |Finding { kind, name, message, is_problem, partitions, lag_ms }: &Finding| {
            let mut value = json!({
                "kind": kind.name(),
                "name": name,
                "message": message,
                "is_problem": is_problem,
                "partitions": partitions,
            });
            lag_ms.iter().for_each(|lag_ms| value["lag_ms"] = json!(lag_ms));
            value
        };
        let findings: Vec<Value> = findings.iter().map(encode).collect();
        Bytes::from(json!({"findings": findings}).to_string())
    }

    /// `None` if the content is malformed.
    pub fn decode_all(content: &[u8]) -> Option<Vec<Finding>> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let decode = |value: &Value| {
            Some(Finding {
                kind: ProblemKind::from_name(value["kind"].as_str()?),
                name: text(&value["name"])?,
                message: text(&value["message"])?,
                is_problem: value["is_problem"].as_bool()?,
                partitions: value["partitions"].as_array()?.iter().map(text).collect::<Option<_>>()?,
                lag_ms: value["lag_ms"].as_u64(),
            })
        };
        let report: Value = serde_json::from_slice(content).ok()?;
        report["findings"].as_array()?.iter().map(decode).collect()
    }
}

impl Client {
    /// The findings of one broker, which tries for `probe_wait` to connect to the others, and not at all if that is zero.
    ///
    /// # Errors
    /// When it cannot be reached or refuses. Apache Kafka closes the connection.
    pub async fn findings(&self, broker: &Broker, probe_wait: Duration) -> Result<Vec<Finding>, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let content = Bytes::from(probe_wait.as_millis().to_string());
        let content = connection.node_message(MessageKind::Findings, content, self.config().request_timeout).await?;
        Finding::decode_all(&content).ok_or_else(|| ClientError::Refused {
            what: format!("broker {}", broker.id),
            code: ErrorCode::CorruptMessage.code(),
            message: Some("its health report is malformed".to_owned()),
        })
    }

    /// The JSON from which `cluster status` makes its warnings. `sections` names what else is wanted, or is empty.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn symptoms(&self, broker: &Broker, sections: &'static str) -> Result<Bytes, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        connection.node_message(MessageKind::Symptoms, Bytes::from(sections), self.config().request_timeout).await
    }
}

impl ClientError {
    /// Whether this is how an older release, or Apache Kafka, responds to a NodeMessage that it does not know.
    pub fn is_unknown_node_message(&self) -> bool {
        matches!(self, ClientError::Disconnected { .. })
            || matches!(self.code(), Some(ErrorCode::InvalidRequest | ErrorCode::ClusterAuthorizationFailed))
    }
}

impl Connection {
    /// Sends a NodeMessage as a client, and returns the content of the response.
    ///
    /// # Errors
    /// As [`Connection::call`], and the error code of the response.
    pub(crate) async fn node_message(
        &self,
        kind: MessageKind,
        content: Bytes,
        wait: Duration,
    ) -> Result<Bytes, ClientError> {
        let request = NodeMessageRequest { sender_id: -1, kind: kind.code(), content, ..NodeMessageRequest::default() };
        let response = self.call(&request, 0, wait).await?;
        ClientError::check(self.address().to_owned(), response.error_code, None)?;
        Ok(response.content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_decoded_as_they_were_encoded() {
        let findings = vec![
            Finding::new(ProblemKind::DamagedLog, "1", "bad").with_partitions(["t-0".to_owned()]),
            Finding::new(ProblemKind::from_name("of-a-later-release"), "", "fine").problem_if(false),
        ];
        assert_eq!(Finding::decode_all(&Finding::encode_all(&findings)), Some(findings));
        for malformed in ["", "[]", "{}", r#"{"findings": [1]}"#] {
            assert_eq!(Finding::decode_all(malformed.as_bytes()), None);
        }
    }
}
