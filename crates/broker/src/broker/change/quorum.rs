//! The gate for changes of the quorum's members, which are no commands of the controller. Each needs Alter on the cluster.

use std::time::Duration;

use stream_metadata::ApiError;
use stream_security::acl::Operation;
use stream_types::{NodeId, Uuid};

use crate::broker::Broker;
use crate::net::Session;
use crate::quorum_driver::MemberOutcome;

impl Broker {
    /// Gives a node a vote.
    pub(crate) async fn add_voter(
        &self,
        session: &Session,
        node: NodeId,
        directory: Uuid,
        wait: Duration,
    ) -> Result<(), ApiError> {
        let controller = self.controller.clone();
        let add = async move { controller.add_voter(node, directory, wait).await };
        self.change_members(session, "AddRaftVoter", node, add).await.map(drop)
    }

    /// Takes a node's vote away.
    pub(crate) async fn remove_voter(
        &self,
        session: &Session,
        node: NodeId,
        directory: Uuid,
        wait: Duration,
    ) -> Result<(), ApiError> {
        let controller = self.controller.clone();
        let remove = async move { controller.remove_voter(node, directory, wait).await };
        self.change_members(session, "RemoveRaftVoter", node, remove).await.map(drop)
    }

    /// Unregisters a node that only follows the quorum. Returns whether it was an observer.
    pub(crate) async fn remove_observer(
        &self,
        session: &Session,
        node: NodeId,
        wait: Duration,
    ) -> Result<bool, ApiError> {
        let controller = self.controller.clone();
        let forget = async move { controller.forget_observer(node, wait).await };
        self.change_members(session, "UnregisterController", node, forget).await
    }

    /// The last step of unregistering a broker, which has its audit event already.
    pub(crate) async fn remove_unregistered_observer(
        &self,
        session: &Session,
        node: NodeId,
        wait: Duration,
    ) -> Result<(), ApiError> {
        self.authorize_quorum_change(session)?;
        self.controller.forget_observer(node, wait).await.result
    }

    /// Authorizes, runs and audits `work`. Returns whether there was anything to change.
    async fn change_members(
        &self,
        session: &Session,
        action: &'static str,
        node: NodeId,
        work: impl Future<Output = MemberOutcome> + Send + 'static,
    ) -> Result<bool, ApiError> {
        self.authorize_quorum_change(session)?;

        let changed = self.audit.run(session, 0, |change| async move {
            let attempt = change.attempt(action, format_args!("node {node}"));
            let MemberOutcome { result, is_proposed } = work.await;

            if !is_proposed {
                attempt.dismiss();
            } else if result.is_ok() {
                attempt.succeeded();
            }
            result.map(|()| is_proposed)
        });
        changed.await.map_err(|error| ApiError::new(error.code(), error.to_string()))?
    }

    fn authorize_quorum_change(&self, session: &Session) -> Result<(), ApiError> {
        self.require_on_cluster(session, Operation::Alter).map(drop).map_err(|code| ApiError::new(code, ""))
    }
}
