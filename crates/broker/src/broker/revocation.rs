//! Which sessions have ended because their password or delegation token was revoked.

use stream_rpc::ClientId;
use stream_security::acl::Operation;
use stream_security::sasl::server::LoginCredential;

use super::Broker;
use crate::net::Session;

impl Broker {
    /// Whether the credential of the session's login has been deleted, replaced or expired.
    pub(crate) fn is_revoked(&self, session: &Session) -> bool {
        let Some(credential) = &session.credential else { return false };
        self.credentials.is_revoked(&self.image(), session.principal.name(), credential, self.clock.wall())
    }

    /// Whether the connection is another node's, which outlives its password: a node learns a new one only by a restart, so
    /// closing its connections would split the cluster.
    ///
    /// Any client can claim a node's client id. It counts only for a principal that can act as any user anyway.
    pub(crate) fn is_node_connection(&self, session: &Session, client_id: &str) -> bool {
        let Some(LoginCredential::Scram(mechanism, _)) = session.credential.as_deref() else { return false };
        let is_node_listener = session.listener.is_controller || self.is_on_inter_broker_listener(session);
        if !is_node_listener || !ClientId::is_known(client_id) {
            return false;
        }

        let cluster = &self.config.cluster;
        let own_users = [cluster.broker_security.username(), cluster.controller_security.username()];
        if own_users.iter().flatten().any(|user| user == session.principal.name()) {
            return true;
        }

        // Every super user has ClusterAction too, so it must not count outside a rotation, which deletes no user.
        let key = (session.principal.name().to_owned(), mechanism.code());
        if self.controller.is_alone() || self.image().security().scram.get(&key).is_none() {
            return false;
        }

        // Nodes may have different users. Without an authorizer, ClusterAction does not tell them from clients.
        self.authorization.is_on() && self.would_let_on_cluster(session, Operation::ClusterAction)
    }
}
