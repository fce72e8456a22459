//! Who belongs to the cluster: voters of the metadata quorum (KIP-853), registered nodes, and the feature levels that they share.

use stream_types::Uuid;
use stream_wire::add_raft_voter::AddRaftVoterRequest;
use stream_wire::remove_raft_voter::RemoveRaftVoterRequest;
use stream_wire::unregister_broker::UnregisterBrokerRequest;
use stream_wire::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use crate::client::{Client, Target};
use crate::error::ClientError;

impl Client {
    /// Gives a node a vote in the metadata quorum.
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time.
    pub async fn add_voter(&self, id: i32, directory_id: Uuid) -> Result<(), ClientError> {
        let request = AddRaftVoterRequest {
            cluster_id: None,
            // So that the answer says what was waited for.
            timeout_ms: self.timeout_ms() / 4 * 3,
            voter_id: id,
            voter_directory_id: directory_id,
            ..Default::default()
        };
        let response = self.call(Target::Any, &request).await?;
        ClientError::check(format!("node {id}"), response.error_code, response.error_message.as_deref())
    }

    /// Takes a node's vote away.
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time.
    pub async fn remove_voter(&self, id: i32, directory_id: Uuid) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory_id };
        let response = self.call(Target::Any, &request).await?;
        ClientError::check(format!("node {id}"), response.error_code, response.error_message.as_deref())
    }

    /// Raises the levels of features, all or none (KIP-584).
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time.
    pub async fn raise_features(&self, levels: &[(&str, i16)], validate_only: bool) -> Result<(), ClientError> {
        let update = |(name, level): &(&str, i16)| FeatureUpdateKey {
            feature: (*name).into(),
            max_version_level: *level,
            ..Default::default()
        };
        let feature_updates = levels.iter().map(update).collect();
        let request = UpdateFeaturesRequest { timeout_ms: self.timeout_ms(), feature_updates, validate_only };
        let response = self.call(Target::Any, &request).await?;
        ClientError::check("features", response.error_code, response.error_message.as_deref())
    }

    /// Forgets a broker that is gone for good.
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time.
    pub async fn unregister_broker(&self, id: i32) -> Result<(), ClientError> {
        let response = self.call(Target::Any, &UnregisterBrokerRequest { broker_id: id }).await?;
        ClientError::check(format!("broker {id}"), response.error_code, response.error_message.as_deref())
    }
}
