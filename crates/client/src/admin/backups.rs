//! Backups in the object store. Not an API of Apache Kafka.

use std::time::Duration;

use serde_json::Value;
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::Broker;

/// What a broker is to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupRequest {
    /// List the backups of all brokers.
    List,
    /// Take a backup.
    Now,
    /// Make its cluster the writer of the store.
    TakeOverStore,
    /// Make its cluster the writer of the archive.
    TakeOverArchive,
}

impl Client {
    /// The result, or the broker's reason for having none after `wait`.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn backup_request(
        &self,
        broker: &Broker,
        request: BackupRequest,
        wait: Duration,
    ) -> Result<Result<Value, String>, ClientError> {
        let kind = match request {
            BackupRequest::List => MessageKind::ListBackups,
            BackupRequest::Now => MessageKind::BackUpNow,
            BackupRequest::TakeOverStore => MessageKind::TakeOverStore,
            BackupRequest::TakeOverArchive => MessageKind::TakeOverArchive,
        };
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let timeout = wait.saturating_add(self.config().request_timeout);
        let content = connection.node_message(kind, wait.as_millis().to_string().into(), timeout).await?;
        let result = serde_json::from_slice::<Value>(&content).map_err(|_| "its response is malformed".to_owned());
        Ok(result.and_then(|value| value["error"].as_str().map(str::to_owned).map_or(Ok(value), Err)))
    }
}
