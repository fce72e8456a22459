//! What a broker reports about its own health and the cluster's. Not an API of Apache Kafka.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stream_types::ErrorCode;
use stream_wire::node_message::{MessageKind, NodeMessageRequest};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::metadata::Broker;

/// One cause of trouble, or a note for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// For scripts, such as `stuck-coordinator`.
    pub kind: String,
    /// The broker, directory or partition. Findings with the same kind and name are one finding.
    pub name: String,
    /// One line: what is wrong, and what to do.
    pub message: String,
    /// Whether it makes the cluster unhealthy.
    pub is_problem: bool,
    /// The partitions that it affects, as `topic-0`.
    pub partitions: Vec<String>,
    /// Of a backup: the age of the oldest record that it may lack, if that is known (milliseconds).
    pub lag_ms: Option<u64>,
}

impl Finding {
    /// Partitions that refuse acks=all. This is an effect: `cluster status` looks for its cause.
    pub const UNDER_MIN_ISR: &str = "under-min-isr";
    /// The reporting broker cannot use the inter-broker listener of the broker in `name`.
    pub const INTER_BROKER_CONNECTION: &str = "inter-broker-connection";

    /// A finding that fails `cluster status --check`.
    pub fn problem(kind: &str, name: impl Into<String>, message: impl Into<String>) -> Finding {
        let (kind, name, message) = (kind.to_owned(), name.into(), message.into());
        Finding { kind, name, message, is_problem: true, partitions: Vec::new(), lag_ms: None }
    }

    /// A finding that is only shown.
    pub fn note(kind: &str, name: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding { is_problem: false, ..Finding::problem(kind, name, message) }
    }

    /// Names the partitions that it affects: they are not reported as problems of their own.
    #[must_use]
    pub fn with_partitions(mut self, partitions: impl IntoIterator<Item = String>) -> Finding {
        self.partitions.extend(partitions);
        self
    }

    /// Whether it says what a lost volume of its broker would cost.
    pub fn is_about_backup(&self) -> bool {
        matches!(self.kind.as_str(), "backup" | "backup-behind" | "backup-overdue")
    }

    /// The content of a broker's response.
    pub fn encode_all(findings: &[Finding]) -> Bytes {
        let encode = |Finding { kind, name, message, is_problem, partitions, lag_ms }: &Finding| {
            let mut value = json!({"kind": kind, "name": name, "message": message, "is_problem": is_problem, "partitions": partitions});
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
                kind: text(&value["kind"])?,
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
    /// When it cannot be reached or refuses. Older releases refuse with INVALID_REQUEST or CLUSTER_AUTHORIZATION_FAILED, and Apache Kafka
    /// closes the connection.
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

    /// The JSON from which `cluster status` makes its warnings.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn symptoms(&self, broker: &Broker) -> Result<Bytes, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        connection.node_message(MessageKind::Symptoms, Bytes::new(), self.config().request_timeout).await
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
        let findings =
            vec![Finding::problem("a", "1", "bad").with_partitions(["t-0".to_owned()]), Finding::note("b", "", "fine")];
        assert_eq!(Finding::decode_all(&Finding::encode_all(&findings)), Some(findings));
        for malformed in ["", "[]", "{}", r#"{"findings": [1]}"#] {
            assert_eq!(Finding::decode_all(malformed.as_bytes()), None);
        }
    }
}
