//! The backlog of a group, and what a share group is doing. Not an API of Apache Kafka.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_types::InFlight;
use stream_types::lag::{Standstill, StuckRecord};
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;

/// What a group has left to read in one partition. Field names are part of the protocol.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct GroupBacklog {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// As in the metrics.
    pub lag: u64,
    /// Of the oldest unread record, if it is known.
    pub age_seconds: Option<f64>,
    /// How long that record has been in the log, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waited_seconds: Option<f64>,
    /// Of the committed offset, if a record is unread.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standstill: Option<Standstill>,
    /// The oldest unread record, if the group is stuck there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<StuckRecord>,
}

impl Client {
    /// Of the partitions that `leader` leads.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn in_flight(&self, group: &str, leader: i32) -> Result<Vec<InFlight>, ClientError> {
        let content = self.group_report(MessageKind::InFlight, group, leader).await?;
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }

    /// What became of the group's records on one broker, as JSON.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn queue_activity(&self, group: &str, broker: i32) -> Result<Bytes, ClientError> {
        self.group_report(MessageKind::QueueActivity, group, broker).await
    }

    /// For the partitions whose leaders have responded to the group's coordinator.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn group_backlogs(&self, group: &str, coordinator: i32) -> Result<Vec<GroupBacklog>, ClientError> {
        let content = self.group_report(MessageKind::GroupBacklogs, group, coordinator).await?;
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }
}
