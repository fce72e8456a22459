//! Asks a leader whether its partitions would take records now. Not an API of Apache Kafka.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// Partitions that the receiver is expected to lead.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckPartitions {
    pub topic: String,
    pub partitions: Vec<i32>,
}

/// The error that a Produce with acks=all would get.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionRefusal {
    pub partition: i32,
    pub code: i16,
    pub message: Option<String>,
}

impl Client {
    /// The errors of the partitions that would refuse records; `None` if the broker does not know this request.
    ///
    /// # Errors
    /// If the leader does not respond, or the user may not write the topic.
    pub async fn check_partitions(
        &self,
        leader: i32,
        request: &CheckPartitions,
    ) -> Result<Option<Vec<ClientError>>, ClientError> {
        let content = Bytes::from(serde_json::to_vec(request).expect("texts and numbers can be written"));

        // A broker that stops closes the connection too, and must not be taken for Apache Kafka.
        let mut response = Box::pin(self.ask_leader(leader, content.clone())).await;
        if matches!(response, Err(ClientError::Disconnected { .. })) {
            response = Box::pin(self.ask_leader(leader, content)).await;
        }
        let response = match response {
            Err(error) if error.is_unknown_node_message() => return Ok(None),
            response => response?,
        };

        let refusals: Vec<PartitionRefusal> = serde_json::from_slice(&response)
            .map_err(|_| ClientError::refused(format!("broker {leader}"), ErrorCode::CorruptMessage))?;
        let error = |PartitionRefusal { partition, code, message }: PartitionRefusal| ClientError::Refused {
            what: format!("partition {}-{partition}", request.topic),
            code,
            message,
        };
        Ok(Some(refusals.into_iter().map(error).collect()))
    }

    async fn ask_leader(&self, leader: i32, content: Bytes) -> Result<Bytes, ClientError> {
        let connection = self.connection(Target::Node(leader), self.config().timeout).await?;
        connection.node_message(MessageKind::CheckPartitions, content, self.config().request_timeout).await
    }
}
