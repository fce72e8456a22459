//! The locked and waiting records of a share group. Not an API of Apache Kafka.

use stream_types::InFlight;
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;

impl Client {
    /// Of the partitions that `leader` leads.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn in_flight(&self, group: &str, leader: i32) -> Result<Vec<InFlight>, ClientError> {
        let content = self.group_report(MessageKind::InFlight, group, leader).await?;
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }
}
