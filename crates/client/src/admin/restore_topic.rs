//! `topics restore`, and whether a deletion could be undone with it. Not APIs of Apache Kafka.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// A broker gives up on a plan after this time, and says what it was waiting for.
pub const PLANNING_MAX: Duration = Duration::from_secs(600);

/// What to restore.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RestoreTopic {
    /// Its name in the backups.
    pub topic: String,
    /// The name of the new topic.
    pub name: String,
    /// Milliseconds since 1970. Without it, just before the last change that deleted records.
    pub at: Option<i64>,
    /// Only plan.
    pub dry_run: bool,
}

/// What is restored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreReport {
    /// The name in the backups.
    pub topic: String,
    /// The name of the new topic.
    pub name: String,
    /// The time that it shows, in milliseconds since 1970.
    pub timestamp: i64,
    /// The change that came right after that.
    pub before: Option<String>,
    /// In the order of their numbers.
    pub partitions: Vec<RestoredPartition>,
    /// About how much is read from the object store.
    pub bytes: u64,
    /// The groups that get their commits back.
    pub groups: Vec<String>,
    /// The command that limits the retention again.
    pub retention_command: Option<String>,
    /// Other changes of a topic with that name that can be undone, the newest first: the time and the kind.
    pub other_changes: Vec<(i64, String)>,
    /// What is missing or different.
    pub warnings: Vec<String>,
}

/// The offsets of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RestoredPartition {
    /// Its number.
    pub partition: i32,
    /// Its log start.
    pub start_offset: i64,
    /// Its log end, before the markers that abort open transactions.
    pub end_offset: i64,
}

/// Why a restore has not begun, or does not advance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RestoreRefusal {
    /// For the operator.
    pub message: String,
    /// Whether waiting can help.
    pub is_retriable: bool,
}

/// How far a restore has come.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreProgress {
    /// Clients can read every partition.
    pub is_complete: bool,
    /// The high watermark of each partition that has a leader.
    pub ends: Vec<(i32, i64)>,
    /// What holds it up.
    pub obstacle: Option<RestoreRefusal>,
}

impl RestoreRefusal {
    /// One that waiting does not end.
    pub fn permanent(message: impl Into<String>) -> RestoreRefusal {
        RestoreRefusal { message: message.into(), is_retriable: false }
    }

    /// One that it may end.
    pub fn retriable(message: impl Into<String>) -> RestoreRefusal {
        RestoreRefusal { message: message.into(), is_retriable: true }
    }
}

impl Client {
    /// Begins a restore. If that one is running already, returns its report.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn restore_topic(
        &self,
        request: &RestoreTopic,
    ) -> Result<Result<RestoreReport, RestoreRefusal>, ClientError> {
        let content = serde_json::to_vec(request).expect("it has only text and numbers");
        self.json_message(MessageKind::RestoreTopic, content, PLANNING_MAX + self.config().request_timeout).await
    }

    /// The progress of the restore into the topic `name`.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn restore_progress(&self, name: &str) -> Result<RestoreProgress, ClientError> {
        self.json_message(MessageKind::RestoreProgress, name.into(), self.config().request_timeout).await
    }

    /// For how many milliseconds a deletion of the topic or of its records could be undone; `None` if it could not.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn undo_window(&self, topic: &str) -> Result<Option<i64>, ClientError> {
        self.json_message(MessageKind::UndoWindow, topic.into(), self.config().request_timeout).await
    }

    pub(super) async fn json_message<T: DeserializeOwned>(
        &self,
        kind: MessageKind,
        content: Vec<u8>,
        wait: Duration,
    ) -> Result<T, ClientError> {
        let connection = self.connection(Target::Any, self.config().timeout).await?;
        let response = connection.node_message(kind, content.into(), wait).await?;
        serde_json::from_slice(&response)
            .map_err(|_| ClientError::refused(connection.address().to_owned(), ErrorCode::CorruptMessage))
    }
}
