//! The records that a broker has set aside. Not an API of Apache Kafka.

use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::Broker;

/// A directory in `hanzo-set-aside`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetAsideCopy {
    /// Its name, such as `orders-0.kD3m1QfTSlWc0b7xH2pZ9g.1.committed`.
    pub name: String,
    /// Its path on the broker.
    pub path: String,
    /// The size of its files.
    pub size_bytes: u64,
}

impl Client {
    /// What a broker has set aside, oldest first.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn list_set_aside(&self, broker: &Broker) -> Result<Vec<SetAsideCopy>, ClientError> {
        self.set_aside_request(broker, MessageKind::ListSetAside, &[]).await
    }

    /// Deletes the copies with these paths, and returns those that were there.
    ///
    /// # Errors
    /// As [`Client::findings`].
    pub async fn delete_set_aside(&self, broker: &Broker, paths: &[&str]) -> Result<Vec<SetAsideCopy>, ClientError> {
        self.set_aside_request(broker, MessageKind::DeleteSetAside, paths).await
    }

    async fn set_aside_request(
        &self,
        broker: &Broker,
        kind: MessageKind,
        paths: &[&str],
    ) -> Result<Vec<SetAsideCopy>, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let request = serde_json::json!(paths).to_string().into();
        let content = connection.node_message(kind, request, self.config().request_timeout).await?;
        serde_json::from_slice(&content).map_err(|_| ClientError::Refused {
            what: format!("broker {}", broker.id),
            code: ErrorCode::CorruptMessage.code(),
            message: Some("its list of set-aside records is malformed".to_owned()),
        })
    }
}
