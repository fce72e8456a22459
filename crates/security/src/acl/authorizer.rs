//! Who may do what: Kafka's StandardAuthorizer (KIP-801) over an index of the ACLs.
//!
//! - Super users may do everything, whatever is denied.
//! - An ACL is about a resource when its literal name is the resource's, or `*`, or its prefix begins the resource's name.
//! - A DENY for the principal (or one of its groups, or `User:*`) and the host (or its subnet, or `*`) wins over every ALLOW. Allowing Read, Write, Delete or Alter
//!   allows Describe, allowing AlterConfigs allows DescribeConfigs; denying them denies nothing else.
//! - Where no ACL at all is about the resource, `allow.everyone.if.no.acl.found` decides; where one is, nobody else may.
//!
//! A decision allocates nothing: Produce and Fetch ask for each topic.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use stream_metadata::acl::AclBinding;
use stream_types::cow_map::CowMap;

use super::{AclHost, Operation, PatternType, Permission, ResourceType};
use crate::Principal;
use core::net::IpAddr;

/// What the configuration says about authorization.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthorizerSettings {
    /// `super.users`
    pub super_users: HashSet<Principal>,
    /// `allow.everyone.if.no.acl.found`
    pub allow_everyone_if_no_acl_found: bool,
}

/// Decides on one state of the ACLs. A clone shares them, so the next state costs only what changes.
#[derive(Clone, Debug)]
pub struct Authorizer {
    settings: Arc<AuthorizerSettings>,
    types: BTreeMap<ResourceType, TypeIndex>,
}

/// The ACLs on resources of one type.
#[derive(Clone, Debug, Default)]
struct TypeIndex {
    literal: ByName,
    prefixed: ByName,
    /// The number of prefixed ACLs, by the length of their prefix.
    prefix_lengths: CowMap<usize, usize>,
    /// The literal name `*`.
    everything: Entries,
}

type Entries = Arc<Vec<Entry>>;
/// A name without entries is removed.
type ByName = CowMap<Arc<[u8]>, Entries>;

/// An ACL without its resource.
#[derive(Clone, PartialEq, Debug)]
struct Entry {
    /// None: `User:*`.
    principal: Option<Principal>,
    host: AclHost,
    operation: Operation,
    permission: Permission,
}

/// What the ACLs on a resource say, as far as they were looked at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Found {
    NoAcl,
    Nothing,
    Allowed,
    Denied,
}

const WILDCARD: &str = "*";

impl Authorizer {
    /// An authorizer over these ACLs. One with a number that Kafka does not know, or without a principal's type, says nothing.
    pub fn new<'a>(settings: AuthorizerSettings, acls: impl IntoIterator<Item = AclBinding<'a>>) -> Authorizer {
        let mut authorizer = Authorizer { settings: Arc::new(settings), types: BTreeMap::new() };
        for acl in acls {
            authorizer.add(acl);
        }
        authorizer
    }

    /// Whether the principal, coming from this host, may do this to the resource with this name.
    pub fn authorize(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        if self.is_super(principal) {
            return true;
        }
        let asked = Asked { principal, host, operation };
        let found = self.types.get(&resource_type).map_or(Found::NoAcl, |index| index.find(&asked, name));
        match found {
            Found::NoAcl => self.settings.allow_everyone_if_no_acl_found,
            Found::Allowed => true,
            Found::Nothing | Found::Denied => false,
        }
    }

    /// Whether `super.users` names the principal, or one of its groups.
    pub fn is_super(&self, principal: &Principal) -> bool {
        match principal.groups() {
            None => self.settings.super_users.contains(principal),
            Some(_) => self.settings.super_users.iter().any(|named| principal.is_named_by(named)),
        }
    }

    /// Whether the principal may do this to a resource of any name. The result does not depend on which resources exist.
    pub fn authorize_every_resource(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        if self.is_super(principal) {
            return true;
        }
        let is_open = self.settings.allow_everyone_if_no_acl_found;
        let Some(index) = self.types.get(&resource_type) else { return is_open };
        let asked = Asked { principal, host, operation };
        let mut named = index.literal.iter().chain(index.prefixed.iter()).map(|(_, entries)| asked.find(entries));
        match asked.find(&index.everything) {
            Found::Allowed => named.all(|found| found != Found::Denied),
            Found::NoAcl => is_open && named.all(|found| found == Found::Allowed),
            Found::Nothing | Found::Denied => false,
        }
    }

    /// Whether there can be a resource of this type to which the principal may do this (KIP-679).
    pub fn authorize_any_resource(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        // As Kafka does: some name that nobody has ACLs on stands for super users and for what everybody may.
        if self.authorize(principal, host, operation, resource_type, "hardcode") {
            return true;
        }
        let Some(index) = self.types.get(&resource_type) else { return false };
        let asked = Asked { principal, host, operation };
        if asked.is_said_exactly(&index.everything, Permission::Deny) {
            return false;
        }
        if asked.is_said_exactly(&index.everything, Permission::Allow) {
            return true;
        }
        let is_left =
            |name: &[u8]| !index.prefixes_of(name).any(|entries| asked.is_said_exactly(entries, Permission::Deny));
        let literal = index.literal.iter().any(|(name, entries)| {
            asked.is_said_exactly(entries, Permission::Allow)
                && !asked.is_said_exactly(entries, Permission::Deny)
                && is_left(name)
        });
        let prefixed = || {
            index
                .prefixed
                .iter()
                .any(|(name, entries)| asked.is_said_exactly(entries, Permission::Allow) && is_left(name))
        };
        literal || prefixed()
    }

    /// The operations that the principal may do to the resource, as the bits of KIP-430.
    pub fn authorized_operations(
        &self,
        principal: &Principal,
        host: IpAddr,
        resource_type: ResourceType,
        name: &str,
    ) -> i32 {
        let operations = resource_type.operations().iter();
        let allowed = operations.filter(|operation| self.authorize(principal, host, **operation, resource_type, name));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// Adds an ACL.
    pub fn add(&mut self, acl: AclBinding<'_>) {
        let Some((resource_type, pattern_type, entry)) = parse(acl) else { return };
        let index = self.types.entry(resource_type).or_default();
        let name = acl.resource_name.as_bytes();
        let by_name = match pattern_type {
            PatternType::Literal if acl.resource_name == WILDCARD => {
                return Arc::make_mut(&mut index.everything).push(entry);
            }
            PatternType::Literal => &mut index.literal,
            PatternType::Prefixed => {
                let count = index.prefix_lengths.get(&name.len()).map_or(1, |count| count + 1);
                index.prefix_lengths.insert(name.len(), count);
                &mut index.prefixed
            }
        };
        match by_name.get_mut(name) {
            Some(entries) => Arc::make_mut(entries).push(entry),
            None => drop(by_name.insert(name.into(), Arc::new(vec![entry]))),
        }
    }

    /// Removes an ACL that was added. One that was added twice still applies.
    pub fn remove(&mut self, acl: AclBinding<'_>) {
        let Some((resource_type, pattern_type, entry)) = parse(acl) else { return };
        let Some(index) = self.types.get_mut(&resource_type) else { return };
        let name = acl.resource_name.as_bytes();
        let remove_from = |entries: &mut Entries| {
            let position = entries.iter().position(|known| *known == entry);
            position.map(|position| Arc::make_mut(entries).swap_remove(position)).is_some()
        };
        let by_name = match pattern_type {
            PatternType::Literal if acl.resource_name == WILDCARD => {
                remove_from(&mut index.everything);
                return;
            }
            PatternType::Literal => &mut index.literal,
            PatternType::Prefixed => &mut index.prefixed,
        };
        if !by_name.get_mut(name).is_some_and(remove_from) {
            return;
        }
        if by_name[name].is_empty() {
            by_name.remove(name);
        }
        if pattern_type == PatternType::Prefixed
            && let Some(count @ 2..) = index.prefix_lengths.remove(&name.len())
        {
            index.prefix_lengths.insert(name.len(), count - 1);
        }
    }
}

fn parse(acl: AclBinding<'_>) -> Option<(ResourceType, PatternType, Entry)> {
    let entry = Entry {
        principal: if acl.principal == "User:*" { None } else { Some(Principal::parse(acl.principal)?) },
        host: AclHost::parse(acl.host),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission_type)?,
    };
    Some((ResourceType::from_code(acl.resource_type)?, PatternType::from_code(acl.pattern_type)?, entry))
}

impl TypeIndex {
    fn find(&self, asked: &Asked<'_>, name: &str) -> Found {
        let mut found = Found::NoAcl;
        // A group may be called `*`: its own ACLs are those of everything.
        let literal = self.literal.get(name.as_bytes());
        for entries in literal.into_iter().chain(self.prefixes_of(name.as_bytes())).chain([&self.everything]) {
            match asked.find(entries) {
                Found::Denied => return Found::Denied,
                Found::Allowed => found = Found::Allowed,
                Found::Nothing if found == Found::NoAcl => found = Found::Nothing,
                Found::Nothing | Found::NoAcl => {}
            }
        }
        found
    }

    /// The ACLs on each prefix of the name.
    fn prefixes_of<'a>(&'a self, name: &'a [u8]) -> impl Iterator<Item = &'a Entries> {
        let lengths = self.prefix_lengths.keys().take_while(|length| **length <= name.len());
        lengths.filter_map(move |length| self.prefixed.get(name.get(..*length)?))
    }
}

/// Who wants to do what.
struct Asked<'a> {
    principal: &'a Principal,
    host: IpAddr,
    operation: Operation,
}

impl Asked<'_> {
    fn find(&self, entries: &[Entry]) -> Found {
        let mut found = if entries.is_empty() { Found::NoAcl } else { Found::Nothing };
        for entry in entries.iter().filter(|entry| self.is_meant_by(entry)) {
            match entry.permission {
                Permission::Deny if self.is_named_by(entry.operation) => return Found::Denied,
                Permission::Allow if self.is_named_by(entry.operation) || self.is_implied_by(entry.operation) => {
                    found = Found::Allowed;
                }
                Permission::Deny | Permission::Allow => {}
            }
        }
        found
    }

    /// Whether one of the ACLs says this of the very operation, and not of one that implies it.
    fn is_said_exactly(&self, entries: &[Entry], permission: Permission) -> bool {
        let mut said = entries.iter().filter(|entry| entry.permission == permission && self.is_meant_by(entry));
        said.any(|entry| self.is_named_by(entry.operation))
    }

    fn is_meant_by(&self, entry: &Entry) -> bool {
        let is_host = entry.host.matches(self.host);
        is_host && entry.principal.as_ref().is_none_or(|named| self.principal.is_named_by(named))
    }

    fn is_named_by(&self, operation: Operation) -> bool {
        operation == self.operation || operation == Operation::All
    }

    fn is_implied_by(&self, operation: Operation) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match self.operation {
            Describe => matches!(operation, Read | Write | Delete | Alter),
            DescribeConfigs => operation == AlterConfigs,
            _ => false,
        }
    }
}
