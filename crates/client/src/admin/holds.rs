//! What named groups keep from retention. Not an API of Apache Kafka.

use bytes::Bytes;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

impl Client {
    /// The holds on a topic, as JSON.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn topic_holds(&self, topic: &str) -> Result<Bytes, ClientError> {
        let connection = self.connection(Target::Any, self.config().timeout).await?;
        connection.node_message(MessageKind::TopicHolds, topic.to_owned().into(), self.config().request_timeout).await
    }

    /// The holds of a group, as JSON.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn group_holds(&self, group: &str, coordinator: i32) -> Result<Bytes, ClientError> {
        self.group_report(MessageKind::GroupHolds, group, coordinator).await
    }
}
