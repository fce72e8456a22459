//! Authorizes a session's operations by the ACLs of the current metadata.
//!
//! Without `authorizer.class.name` everything is allowed. A change of ACLs applies to the next request of every connection, and to the
//! next Fetch of every session.
//!
//! A starting node has no ACLs, or old ones, and a missing ACL can open a resource. So until it has caught up, only super
//! users are allowed anything, and the other nodes ClusterAction. Listeners make everybody else wait, or retry.

use std::sync::Arc;

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;
use stream_admin::text::escaped;
use stream_metadata::acl::AclBinding;
use stream_metadata::{Acls, MetadataImage};
use stream_security::Principal;
use stream_security::acl::{AclHost, Authorizer, AuthorizerSettings, Operation, ResourceType};
use stream_types::cow_map::Change;
use tokio::sync::SetOnce;

use crate::net::Session;
use crate::security::audit::{AuditTrail, acl_text};

/// What a client is told that has to wait for the ACLs.
pub(crate) const NOT_LOADED: &str =
    "This node is starting, and admits only super users until it has loaded the ACLs. Retry, or use another node.";
/// The ACLs of one change whose hosts are logged.
const LOGGED_HOSTS_MAX: usize = 100;

#[derive(Debug)]
pub(crate) struct Authorization {
    settings: Option<AuthorizerSettings>,
    node_login: Option<NodeLogin>,
    /// `None`: everything is allowed.
    authorizer: ArcSwapOption<Authorizer>,
    /// The newest metadata. Once the ACLs are loaded, this is what the authorizer contains.
    followed: Mutex<Acls>,
    loaded: SetOnce<()>,
    /// The first principal that has acted as a node and was made to wait.
    pub(crate) waiting_node: SetOnce<Principal>,
    audit: Arc<AuditTrail>,
}

/// Where this node logs in at the controllers, and as whom. Nodes with the same configuration do the same here.
#[derive(Debug)]
pub(crate) struct NodeLogin {
    pub(crate) listener: String,
    pub(crate) principal: Principal,
}

impl Authorization {
    /// It denies everything to ordinary users until [`Authorization::load`].
    pub(crate) fn new(
        settings: Option<AuthorizerSettings>,
        node_login: Option<NodeLogin>,
        audit: Arc<AuditTrail>,
    ) -> Authorization {
        let closed = settings.clone().map(|it| AuthorizerSettings { allow_everyone_if_no_acl_found: false, ..it });
        Authorization {
            authorizer: ArcSwapOption::new(closed.map(|closed| Arc::new(Authorizer::new(closed, [])))),
            loaded: SetOnce::new_with(settings.is_none().then_some(())),
            settings,
            node_login,
            followed: Mutex::default(),
            waiting_node: SetOnce::new(),
            audit,
        }
    }

    /// Puts the ACLs into force. The caller has seen this node apply all metadata that was committed before its start.
    pub(crate) fn load(&self) {
        let Some(settings) = &self.settings else { return };

        // Locked to the end, so that `follow` misses no change between these ACLs and the flag.
        let followed = self.followed.lock();
        self.install(Authorizer::new(settings.clone(), []), &Acls::default(), &followed);
        assert!(self.loaded.set(()).is_ok(), "the ACLs are loaded once");
    }

    /// Waits for [`Authorization::load`].
    pub(crate) async fn loaded(&self) {
        self.loaded.wait().await;
    }

    /// Whether this client's permissions are not known yet.
    pub(crate) fn must_wait(&self, session: &Session) -> bool {
        !self.loaded.initialized() && self.authorizer().as_ref().is_some_and(|it| !it.is_super(&session.principal))
    }

    /// Whether the client is trusted as another node, because the quorum must form before any ACL can be read.
    pub(crate) fn is_node_at_start(&self, session: &Session) -> bool {
        let is_login =
            |login: &NodeLogin| login.listener == session.listener.name && login.principal == session.principal;
        !self.loaded.initialized() && self.node_login.as_ref().is_some_and(is_login)
    }

    /// Whether there is an authorizer.
    pub(crate) fn is_on(&self) -> bool {
        self.settings.is_some()
    }

    pub(crate) fn authorizer(&self) -> Guard<Option<Arc<Authorizer>>> {
        self.authorizer.load()
    }

    /// Whether the operation is allowed. A denial is audited.
    pub(crate) fn may(&self, session: &Session, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        let is_allowed = self.would_let(session, operation, resource_type, name);
        if !is_allowed {
            self.audit.denied(session, operation, resource_type, name);
        }
        is_allowed
    }

    /// The same without an audit event, to filter a listing or to choose between two permissions.
    pub(crate) fn would_let(
        &self,
        session: &Session,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        if session.is_denied {
            return false;
        }

        // Before the authorizer is read: in the other order, a load between the two steps would deny a node.
        if operation == Operation::ClusterAction && self.is_node_at_start(session) {
            return true;
        }

        let authorizer = self.authorizer.load();
        let Some(authorizer) = &*authorizer else { return true };
        authorizer.authorize(&session.principal, session.peer.ip(), operation, resource_type, name)
    }

    /// Applies the ACLs of `image`, at the cost of what has changed.
    pub(crate) fn follow(&self, image: &MetadataImage) {
        let acls = &image.security().acls;
        let mut followed = self.followed.lock();
        if acls.is_shared_with(&followed) {
            return;
        }

        let before = std::mem::replace(&mut *followed, acls.clone());
        if self.loaded.initialized()
            && let Some(current) = self.authorizer.load_full()
        {
            self.install(Authorizer::clone(&current), &before, &followed);
        }
    }

    /// Brings `authorizer`, which contains the ACLs `before`, up to date, and makes it the current one.
    fn install(&self, mut authorizer: Authorizer, before: &Acls, followed: &Acls) {
        let mut to_log = Vec::new();
        for change in followed.changes_since(before) {
            match change {
                Change::Removed(_, acl) => authorizer.remove(acl.into()),
                Change::Added(_, acl) => {
                    authorizer.add(acl.into());
                    if matches!(AclHost::parse(&acl.host), AclHost::Subnet(_) | AclHost::Nobody) {
                        to_log.push(acl.into());
                    }
                }
            }
        }

        self.authorizer.store(Some(Arc::new(authorizer)));
        log_hosts(&to_log);
    }
}

/// Only the broker sees every ACL: any client can add one, and so can an adoption or a mirror.
fn log_hosts(acls: &[AclBinding<'_>]) {
    for acl in acls.iter().take(LOGGED_HOSTS_MAX) {
        let text = escaped(&acl_text(acl));
        match AclHost::warning(acl.host) {
            Some(warning) => tracing::warn!("{text}: {}", escaped(&warning)),
            None => tracing::info!("{text} applies to the whole subnet"),
        }
    }

    if acls.len() > LOGGED_HOSTS_MAX {
        let count = acls.len() - LOGGED_HOSTS_MAX;
        tracing::warn!("{count} more ACLs name a subnet or no address; 'hanzo-stream acls list' shows their hosts");
    }
}
