//! How many records were deleted before a group had read them. Not an API of Apache Kafka.

use bytes::Bytes;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// Topic, partition and the number of lost records. Sent as a JSON array.
pub type LostRecords = (String, i32, i64);

impl Client {
    /// The lost records of each partition, where the coordinator knows them. Offsets that had no record do not count.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn lost_records(&self, group: &str, coordinator: i32) -> Result<Vec<LostRecords>, ClientError> {
        let content = self.group_report(MessageKind::LostRecords, group, coordinator).await?;
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }

    /// Sends the coordinator a NodeMessage with the group's id.
    pub(super) async fn group_report(
        &self,
        kind: MessageKind,
        group: &str,
        coordinator: i32,
    ) -> Result<Bytes, ClientError> {
        let connection = self.connection(Target::Node(coordinator), self.config().timeout).await?;
        let (group, wait) = (Bytes::from(group.to_owned()), self.config().request_timeout);
        connection.node_message(kind, group, wait).await
    }
}
