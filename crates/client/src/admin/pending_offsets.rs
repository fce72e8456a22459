//! The open transactions that hold offsets of a group. Not an API of Apache Kafka.

use serde::{Deserialize, Serialize};
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// The offsets of one open transaction. Sent as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingOffsets {
    /// The transaction's producer.
    pub producer_id: i64,
    /// Whose offsets are pending, as `topic-0`.
    pub partitions: Vec<String>,
    /// The group's partition of `__consumer_offsets`.
    pub offsets_partition: i32,
    /// Where the transaction begins there.
    pub start_offset: i64,
    /// When it began there.
    pub since_ms: i64,
}

impl Client {
    /// One entry for each transaction; none from a broker that cannot tell.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn pending_offsets(&self, group: &str, coordinator: i32) -> Result<Vec<PendingOffsets>, ClientError> {
        // Apache Kafka would log an error and close the connection.
        if self.offered_versions(Target::Node(coordinator)).await?.hanzo_version().is_none() {
            return Ok(Vec::new());
        }
        let content = self.group_report(MessageKind::PendingOffsets, group, coordinator).await?;
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }
}
