//! The users and ACLs that are in the brokers' configuration. Not an API of Apache Kafka.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::acls::Acl;
use crate::client::{Client, Target};
use crate::error::ClientError;
use crate::metadata::Broker;

/// As a broker sends it.
#[derive(Deserialize)]
struct DeclaredAcl {
    principal: String,
    resource_type: i8,
    resource_name: String,
    operation: i8,
}

impl Client {
    /// The users that any reachable broker declares for PLAIN and SCRAM. Apache Kafka reports none.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn declared_users(&self) -> Result<BTreeSet<String>, ClientError> {
        Ok(self.declarations(MessageKind::DeclaredUsers).await?.into_iter().collect())
    }

    /// The same for the PLAIN users of JAAS.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn jaas_users(&self) -> Result<BTreeSet<String>, ClientError> {
        Ok(self.declarations(MessageKind::JaasUsers).await?.into_iter().collect())
    }

    /// The ACLs that the catalog of any reachable broker had when it started.
    ///
    /// # Errors
    /// When no broker responds.
    pub async fn declared_acls(&self) -> Result<BTreeSet<Acl>, ClientError> {
        Ok(self.declarations(MessageKind::DeclaredAcls).await?.into_iter().filter_map(DeclaredAcl::into_acl).collect())
    }

    async fn declarations<T: DeserializeOwned>(&self, kind: MessageKind) -> Result<Vec<T>, ClientError> {
        let mut all = Vec::new();
        // Apache Kafka would log an error and close the connection.
        if self.offered_versions(Target::Any).await?.hanzo_version().is_none() {
            return Ok(all);
        }

        let brokers = self.describe_cluster().await?.brokers;
        let mut unreachable = 0;
        for broker in &brokers {
            match self.declarations_of(broker, kind).await {
                Ok(declared) => all.extend(declared),
                Err(error) if error.is_unreachable() && unreachable + 1 < brokers.len() => unreachable += 1,
                Err(error) if error.code().is_some() && error.is_unknown_node_message() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }

    async fn declarations_of<T: DeserializeOwned>(
        &self,
        broker: &Broker,
        kind: MessageKind,
    ) -> Result<Vec<T>, ClientError> {
        let connection = self.connection_to(&broker.address(), self.config().timeout).await?;
        let content = connection.node_message(kind, Bytes::new(), self.config().request_timeout).await?;
        serde_json::from_slice(&content)
            .map_err(|_| ClientError::refused(format!("broker {}", broker.id), ErrorCode::CorruptMessage))
    }
}

impl DeclaredAcl {
    fn into_acl(self) -> Option<Acl> {
        Some(Acl {
            resource_type: ResourceType::from_code(self.resource_type)?,
            name: self.resource_name,
            pattern_type: PatternType::Literal,
            principal: self.principal,
            host: "*".to_owned(),
            operation: Operation::from_code(self.operation)?,
            permission: Permission::Allow,
        })
    }
}
