//! The users whose passwords are in the brokers' configuration. Not an API of Apache Kafka.

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::error::ClientError;
use crate::metadata::Broker;

impl Client {
    /// The users that any reachable broker declares. Older releases and Apache Kafka report none.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn declared_users(&self) -> Result<BTreeSet<String>, ClientError> {
        let mut users = BTreeSet::new();
        // Apache Kafka would log an error and close the connection.
        if self.offered_versions(Target::Any).await?.features.iter().all(|(name, ..)| name != "hanzo.version") {
            return Ok(users);
        }
        let (brokers, mut unreachable) = (self.describe_cluster().await?.brokers, 0);
        for broker in &brokers {
            match self.users_declared_by(broker).await {
                Ok(declared) => users.extend(declared),
                Err(error) if error.is_unreachable() && unreachable + 1 < brokers.len() => unreachable += 1,
                Err(error) if error.code().is_some() && error.is_unknown_node_message() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(users)
    }

    async fn users_declared_by(&self, broker: &Broker) -> Result<Vec<String>, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let content =
            connection.node_message(MessageKind::DeclaredUsers, Bytes::new(), self.config().request_timeout).await?;
        serde_json::from_slice(&content)
            .map_err(|_| ClientError::refused(format!("broker {}", broker.id), ErrorCode::CorruptMessage))
    }
}
