//! What the console knows of a principal's groups. They arrive in a token, so it knows only those of the visitor's own session.

use std::collections::BTreeSet;

use stream_metadata::acl::AclBinding;
use stream_security::Principal;

use super::Pages;

/// A principal whose permissions a page explains.
pub(super) struct Membership {
    /// With the session's groups, if it is the visitor.
    pub(super) principal: Principal,
    /// Whether it is another user, whose token could name any group.
    pub(super) is_unknown: bool,
}

impl Membership {
    pub(super) fn of(pages: &Pages, named: Principal) -> Membership {
        let own = &pages.session.principal;
        let is_user = named.kind() == Principal::USER;
        if is_user && named.name() == own.name() {
            return Membership { principal: own.clone(), is_unknown: false };
        }
        let can_log_in = is_user && named.name() != Principal::ANONYMOUS;
        Membership { principal: named, is_unknown: can_log_in && pages.broker.config.groups_claim().is_some() }
    }

    /// Whether the ACL certainly names the principal.
    pub(super) fn is_named_by(&self, acl: &AclBinding<'_>) -> bool {
        acl.principal == "User:*" || Principal::parse(acl.principal).is_some_and(|it| self.principal.is_named_by(&it))
    }

    /// Whether the ACL names a group that the principal could be in.
    pub(super) fn could_be_named_by(&self, acl: &AclBinding<'_>) -> bool {
        self.is_unknown && Principal::group_name(acl.principal).is_some()
    }

    /// The groups in `super.users` that the principal could be in, each as `Group:NAME`.
    pub(super) fn possible_super_groups(&self, pages: &Pages) -> BTreeSet<String> {
        let all = pages.broker.config.authorizer.iter().flat_map(|authorizer| &authorizer.super_users);
        all.filter(|named| self.is_unknown && named.kind() == Principal::GROUP).map(ToString::to_string).collect()
    }
}
