//! What only brokers can tell about a change before it is made. Not an API of Apache Kafka.

use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// A partition, and the retention that it would get. Field names are part of the protocol.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RetentionQuery {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// `retention.ms`, if it limits.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`, if it limits.
    pub retention_bytes: Option<i64>,
    /// Whether the topic would be tiered.
    pub is_tiered: bool,
    /// Named groups keep the records from this offset on.
    pub held_from: Option<i64>,
    /// The records below this offset are beyond the new limits.
    pub expired_to: i64,
}

/// When the records of a [`RetentionQuery`] would go. Field names are part of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionForecast {
    /// The log start offset after the next retention check.
    pub deleted_to: i64,
    /// When the segments of the rest have expired (ms since 1970); `None` without a rest, or without `retention.ms`.
    pub rest_at: Option<i64>,
    /// Whether producers still append to the last of those segments, which postpones that.
    pub may_grow: bool,
    /// Whether they have to be archived or tiered first.
    pub waits_for_store: bool,
    /// Whether named groups have to read them first.
    pub waits_for_groups: bool,
}

impl Client {
    /// A forecast for each query; `None` where `leader` does not lead, cannot read the log, or the user may not describe the topic.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn forecast_retention(
        &self,
        leader: i32,
        queries: &[RetentionQuery],
    ) -> Result<Vec<Option<RetentionForecast>>, ClientError> {
        let content = serde_json::to_vec(queries).expect("texts and numbers can be written");
        let connection = self.connection(Target::Node(leader), self.config().timeout).await?;
        let wait = self.config().request_timeout;
        let response = connection.node_message(MessageKind::ForecastRetention, content.into(), wait).await?;
        serde_json::from_slice(&response)
            .map_err(|_| ClientError::refused(connection.address().to_owned(), ErrorCode::CorruptMessage))
    }

    /// For each subject, whether validation finds a schema in it; `None` where that is unknown, or the user may not describe its topic.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn have_schemas(&self, subjects: &[&str]) -> Result<Vec<Option<bool>>, ClientError> {
        let content = serde_json::to_vec(subjects).expect("texts can be written");
        let wait = self.config().request_timeout;
        Box::pin(self.json_message::<Vec<Option<bool>>>(MessageKind::HaveSchemas, content, wait)).await
    }
}
