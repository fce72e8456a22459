//! Authorizes a session's operations by the ACLs of the current metadata.
//!
//! Without `authorizer.class.name` everything is allowed. A change of ACLs applies to the next request of every connection, and to the
//! next Fetch of every session.

use std::sync::Arc;

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;
use stream_metadata::{Acls, MetadataImage};
use stream_security::acl::{Authorizer, AuthorizerSettings, Operation, ResourceType};
use stream_types::cow_map::Change;

use crate::net::Session;
use crate::security::audit::AuditTrail;

#[derive(Debug)]
pub(crate) struct Authorization {
    is_on: bool,
    /// `None`: everything is allowed.
    authorizer: ArcSwapOption<Authorizer>,
    /// What the authorizer contains.
    applied: Mutex<Acls>,
    audit: Arc<AuditTrail>,
}

impl Authorization {
    /// It has no ACLs until [`Authorization::follow`].
    pub(crate) fn new(settings: Option<AuthorizerSettings>, audit: Arc<AuditTrail>) -> Authorization {
        let authorizer = settings.map(|settings| Arc::new(Authorizer::new(settings, [])));
        Authorization {
            is_on: authorizer.is_some(),
            authorizer: ArcSwapOption::new(authorizer),
            applied: Mutex::default(),
            audit,
        }
    }

    /// Whether there is an authorizer.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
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
        let authorizer = self.authorizer.load();
        let Some(authorizer) = &*authorizer else { return true };
        authorizer.authorize(&session.principal, session.peer.ip(), operation, resource_type, name)
    }

    /// Applies the ACLs of `image`, at the cost of what has changed.
    pub(crate) fn follow(&self, image: &MetadataImage) {
        let (acls, mut applied) = (&image.security().acls, self.applied.lock());
        let Some(current) = self.authorizer.load_full().filter(|_| !acls.is_shared_with(&applied)) else { return };
        let mut next = Authorizer::clone(&current);
        for change in acls.changes_since(&applied) {
            match change {
                Change::Removed(_, acl) => next.remove(acl.into()),
                Change::Added(_, acl) => next.add(acl.into()),
            }
        }
        self.authorizer.store(Some(Arc::new(next)));
        *applied = acls.clone();
    }
}
