//! What brokers know beyond Kafka's APIs: trends, certificates, invalid records and rejected clients. It travels to `cluster status` as JSON,
//! so every new field needs a default.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_client::{Broker, Client, ClientError};
use stream_types::ErrorCode;

use super::{StuckPartition, TokensSeen};
use crate::checklist::Checklist;

/// The facts from which warnings are made, of the whole cluster and as far as one user may see them.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Symptoms {
    /// When they were collected (milliseconds since 1970).
    pub now: i64,
    /// Groups that have a lag or have lost records, sorted by name.
    pub lagging: Vec<LaggingGroup>,
    /// Groups that rebalance too often, with the number of rebalances in the last five minutes.
    pub frequent_rebalances: Vec<(String, u32)>,
    /// Topics with records that failed schema validation, the most first.
    pub invalid: Vec<InvalidTopic>,
    /// The log directories that accept records.
    pub disks: Vec<Disk>,
    /// Broker and path of log directories whose free space shrinks, with the seconds until they are full.
    pub filling: Vec<(i32, String, f64)>,
    /// What fills them.
    pub filling_causes: Vec<FillingCause>,
    /// Notes about topics. Several brokers may have the same.
    pub notes: Vec<Note>,
    /// The certificates of all listeners.
    pub certificates: Vec<Certificate>,
    /// Clients rejected in the last ten minutes, the newest first.
    pub rejections: Vec<Rejection>,
    /// One for each broker. Empty unless `Group:` ACLs exist and every broker has reported its tokens.
    pub tokens: Vec<TokensSeen>,
    /// Only for `cluster check`: the verdicts of each registered broker, or why they are missing.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub checklists: BTreeMap<i32, Result<Checklist, String>>,
}

/// The totals of a group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LaggingGroup {
    pub group: String,
    /// Whether it has no members.
    pub is_empty: bool,
    pub lag: u64,
    /// Partitions that are missing from `lag`.
    pub unknown_partitions: usize,
    /// Records that were deleted before it had read them.
    pub lost: u64,
    /// The age of its oldest unread record.
    pub age_seconds: Option<f64>,
    /// The time until retention may delete an unread record.
    pub kept_seconds: Option<f64>,
    /// Records per second by which its lag grows.
    pub growth: Option<f64>,
    /// The number of partitions in which it is stuck.
    pub stuck_partitions: usize,
    /// The one of them that has stood still for the longest time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<Box<StuckPartition>>,
}

/// A log directory and its file system.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Disk {
    pub broker: i32,
    pub path: String,
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// Why a log directory fills.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FillingCause {
    pub broker: i32,
    pub path: String,
    /// Whether the forecast is from the last minutes instead of the last hour.
    pub is_recent: bool,
    /// The topic that grows most and the remedy, if the user may see them.
    pub advice: Option<String>,
}

/// A note that, unlike a broker's findings, depends on the topics that the user may see.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Note {
    pub kind: String,
    pub topic: String,
    /// Notes with the same kind, topic and cause are shown once.
    pub cause: String,
    pub message: String,
}

/// How many records for a topic failed schema validation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InvalidTopic {
    /// The topic.
    pub topic: String,
    /// Since the brokers started.
    pub total: u64,
    /// In the last five minutes, at least.
    pub recent: usize,
}

/// A listener's certificate.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Certificate {
    /// The broker.
    pub broker: i32,
    /// The listener's name.
    pub listener: String,
    /// The listener's `HOST:PORT`.
    pub address: String,
    /// When it expires (milliseconds since 1970).
    pub ends: i64,
}

/// A rejected connection, login or request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rejection {
    pub broker: i32,
    /// The client's.
    pub address: String,
    pub kind: RefusalKind,
    pub reason: String,
}

/// What was refused.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    /// A connection.
    #[default]
    Connection,
    /// A login.
    Login,
    /// An operation that ACLs deny.
    Right {
        /// The client's principal.
        principal: String,
        /// The operation.
        operation: String,
        /// The resource type.
        resource: String,
        /// Its name.
        name: String,
    },
}

impl Symptoms {
    /// Requests them from one broker, which collects them from all. Apache Kafka has none.
    ///
    /// # Errors
    /// When the broker is unreachable, or its response is malformed.
    pub async fn request(client: &Client, broker: &Broker, sections: &'static str) -> Result<Symptoms, ClientError> {
        match client.symptoms(broker, sections).await {
            Ok(content) => serde_json::from_slice(&content)
                .map_err(|_| ClientError::refused(format!("broker {}", broker.id), ErrorCode::CorruptMessage)),
            Err(error) if error.is_unknown_node_message() => Ok(Symptoms::default()),
            Err(error) => Err(error),
        }
    }
}
