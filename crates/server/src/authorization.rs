//! Authorizes a session's operations by the ACLs of the current metadata.
//!
//! Without `authorizer.class.name` everything is allowed. A change of ACLs applies to the next request of every connection, and to the
//! next Fetch of every session.

use std::sync::Arc;

use arc_swap::{ArcSwapOption, Guard};
use stream_metadata::MetadataImage;
use stream_metadata::acl::AclBinding;
use stream_security::acl::{Authorizer, AuthorizerSettings, Operation, ResourceType};

use crate::audit::AuditTrail;
use crate::net::Session;

#[derive(Debug)]
pub(crate) struct Authorization {
    /// `None`: everything is allowed.
    settings: Option<AuthorizerSettings>,
    authorizer: ArcSwapOption<Authorizer>,
    audit: Arc<AuditTrail>,
}

impl Authorization {
    /// It has no ACLs until [`Authorization::follow`].
    pub(crate) fn new(settings: Option<AuthorizerSettings>, audit: Arc<AuditTrail>) -> Authorization {
        let authorizer = settings.clone().map(|settings| Arc::new(Authorizer::new(settings, [])));
        Authorization { settings, authorizer: ArcSwapOption::new(authorizer), audit }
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
        let authorizer = self.authorizer.load();
        let Some(authorizer) = &*authorizer else { return true };
        authorizer.authorize(&session.principal, session.peer.ip(), operation, resource_type, name)
    }

    /// Applies the ACLs of `image`.
    pub(crate) fn follow(&self, before: &MetadataImage, image: &MetadataImage) {
        let Some(settings) = &self.settings else { return };
        if before.shares_security_with(image) || before.security().acls == image.security().acls {
            return;
        }
        let acls = image.security().acls.values().map(AclBinding::from);
        self.authorizer.store(Some(Arc::new(Authorizer::new(settings.clone(), acls))));
    }
}
