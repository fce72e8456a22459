//! The gate for changes of the quorum's members, which are no commands of the controller. Each needs Alter on the cluster.

use std::time::Duration;

use stream_metadata::ApiError;
use stream_security::acl::Operation;
use stream_types::{NodeId, Uuid};

use crate::broker::Broker;
use crate::net::Session;

impl Broker {
    /// Gives a node a vote.
    pub(crate) async fn add_voter(
        &self,
        session: &Session,
        node: NodeId,
        directory: Uuid,
        wait: Duration,
    ) -> Result<(), ApiError> {
        self.authorize_quorum_change(session)?;
        self.controller.add_voter(node, directory, wait).await?;
        self.audit.changed(session, "AddRaftVoter", format_args!("node {node}"));
        Ok(())
    }

    /// Takes a node's vote away.
    pub(crate) async fn remove_voter(
        &self,
        session: &Session,
        node: NodeId,
        directory: Uuid,
        wait: Duration,
    ) -> Result<(), ApiError> {
        self.authorize_quorum_change(session)?;
        self.controller.remove_voter(node, directory, wait).await?;
        self.audit.changed(session, "RemoveRaftVoter", format_args!("node {node}"));
        Ok(())
    }

    /// Returns whether the node was an observer. It is a step of unregistering the node, which is audited as a whole.
    pub(crate) async fn remove_observer(
        &self,
        session: &Session,
        node: NodeId,
        wait: Duration,
    ) -> Result<bool, ApiError> {
        self.authorize_quorum_change(session)?;
        self.controller.forget_observer(node, wait).await
    }

    fn authorize_quorum_change(&self, session: &Session) -> Result<(), ApiError> {
        self.require_on_cluster(session, Operation::Alter).map(drop).map_err(|code| ApiError::new(code, ""))
    }
}
