//! The requests of `topics erase`, for one broker's replicas of a topic. Not an API of Apache Kafka.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::{ErrorCode, Uuid};
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::Broker;

/// One step of an erasure. Each can be repeated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EraseRequest {
    /// The topic's name.
    pub topic: String,
    /// A topic that was created again is refused.
    pub topic_id: Uuid,
    /// What the broker does.
    pub step: EraseStep,
}

/// What a broker does for an erasure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EraseStep {
    /// Searches its replicas for values, each from an offset on. It leaves out those for which it has no time. Needs Read.
    Find {
        /// The forms in which the key is stored.
        keys: Vec<Vec<u8>>,
        /// By partition.
        from: BTreeMap<i32, i64>,
    },
    /// Audits the erasure, before anything is written. Needs Write and Delete.
    Begin {
        /// How many the client is about to write.
        tombstones: usize,
    },
    /// Compacts its replicas in the background, and reports those that are not done. Needs Write and Delete.
    Compact {
        /// By partition, the offset after the tombstones.
        ends: BTreeMap<i32, i64>,
    },
}

/// A broker's response to any step.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EraseResponse {
    /// By partition.
    pub replicas: BTreeMap<i32, ReplicaErasure>,
    /// `hanzo.backup.retention.ms`, if the backups have the topic's records.
    pub backup_retention_ms: Option<i64>,
    /// Whether the topic is a mirror, is demoted or is being restored, and so takes no tombstone.
    pub is_read_only: bool,
}

/// The result of a step for one replica.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaErasure {
    /// The records with one of the keys and a value, aborted ones included.
    pub values: u64,
    /// The offset of the last of them, by the key's position in the request.
    pub last_offsets: BTreeMap<usize, i64>,
    /// Where the search continues; none at the log's end.
    pub next_offset: Option<i64>,
    /// Why the replica is not searched, or not compacted yet.
    pub obstacle: Option<EraseObstacle>,
}

/// What keeps a replica from completing a step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EraseObstacle {
    /// Only time: the compaction is due or running.
    Compacting,
    /// It has not committed the tombstones, or the rest of their segment.
    Behind,
    /// Compaction ends at the last stable offset.
    OpenTransaction {
        /// The transaction's first offset.
        start_offset: i64,
    },
    /// Compaction waits for the archive.
    Archive,
    /// The records are younger than `min.compaction.lag.ms`.
    MinCompactionLag,
    /// Any other cause, as a clause for the operator.
    Other(String),
}

impl Client {
    /// Sends one step of an erasure to a broker.
    ///
    /// # Errors
    /// When it cannot be reached or refuses. Apache Kafka closes the connection.
    pub async fn erase_step(&self, broker: &Broker, request: &EraseRequest) -> Result<EraseResponse, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let content = serde_json::to_vec(request).expect("it has only text and numbers");
        let wait = self.config().request_timeout;
        let response = connection.node_message(MessageKind::EraseKey, content.into(), wait).await?;
        serde_json::from_slice(&response).map_err(|_| ClientError::refused(broker.address(), ErrorCode::CorruptMessage))
    }
}
