//! Users, their ACLs, and the reason for an authorization decision.

use std::collections::BTreeMap;

use stream_console::{Access, Acl, DEFAULT_ENTITY, Question, Quota, Rights, User, Verdict};
use stream_metadata::MetadataImage;
use stream_metadata::acl::{self, AclBinding, AclFilter};
use stream_security::Principal;
use stream_security::acl::{AclHost, Operation, PatternType, Permission, ResourceType};
use stream_security::sasl::scram::ScramMechanism;

use super::Pages;
use super::membership::Membership;
use crate::broker::Broker;
use crate::net::Session;

const DEPENDS_ON_GROUPS: &str = "It depends on the groups in the user's token, which the console does not know.";

/// Everybody who is known.
pub(super) fn describe(pages: &Pages) -> Access {
    let broker = &pages.broker;
    let image = broker.image();
    let security = image.security();
    let mut users = BTreeMap::<String, User>::new();
    let mut user = |principal: String, logs_in_by: Option<String>, acls: usize| {
        let known = users.entry(principal.clone()).or_insert_with(|| User { principal, ..User::default() });
        known.acls += acls;
        known.logs_in_by.extend(logs_in_by.filter(|way| !known.logs_in_by.contains(way)));
    };
    for (name, code) in security.scram.keys() {
        let mechanism = ScramMechanism::ALL.iter().find(|mechanism| mechanism.code() == *code);
        user(format!("User:{name}"), mechanism.map(ToString::to_string), 0);
    }
    for mechanism in broker.config.sasl.listeners.values().flat_map(|listener| &listener.mechanisms) {
        for name in mechanism.users.keys() {
            user(format!("User:{name}"), Some(mechanism.mechanism.to_string()), 0);
        }
    }
    for declared in &broker.config.declared.users {
        user(format!("User:{}", declared.name), Some("a declared password".to_owned()), 0);
    }
    security.acls.values().for_each(|acl| user(acl.principal.to_string(), None, 1));
    for principal in super_users(broker) {
        user(principal.to_string(), None, 0);
    }
    let users = users.into_values().map(|user| User { is_super: is_super(broker, &user.principal), ..user });
    // As in DescribeClientQuotas.
    let are_quotas_hidden = !broker.would_let_on_cluster(&pages.session, Operation::DescribeConfigs);
    let quotas = security.quotas.iter().filter(|_| !are_quotas_hidden).map(|((entity, key), value)| Quota {
        entity: entity.iter().map(part).collect::<Vec<_>>().join(", "),
        user: name_in(entity, "user"),
        client_id: name_in(entity, "client-id"),
        ip: name_in(entity, "ip"),
        key: key.clone(),
        value: *value,
    });
    Access { is_on: broker.authorization.is_on(), users: users.collect(), quotas: quotas.collect(), are_quotas_hidden }
}

fn name_in(entity: &[(String, Option<String>)], kind: &str) -> Option<String> {
    let (_, name) = entity.iter().find(|(known, _)| known == kind)?;
    Some(name.as_deref().unwrap_or(DEFAULT_ENTITY).to_owned())
}

fn part((kind, name): &(String, Option<String>)) -> String {
    match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("default {kind}"),
    }
}

fn super_users(broker: &Broker) -> impl Iterator<Item = &Principal> {
    broker.config.authorizer.iter().flat_map(|authorizer| &authorizer.super_users)
}

pub(super) fn is_super(broker: &Broker, principal: &str) -> bool {
    super_users(broker).any(|known| known.to_string() == principal)
}

/// What somebody may do, and the answer to a question.
///
/// # Errors
/// What is wrong with the question.
pub(super) fn rights(pages: &Pages, name: &str, question: Option<&Question>) -> Result<Rights, String> {
    let principal =
        Principal::parse(name).ok_or_else(|| format!("{name} is not a principal; write it as User:alice."))?;
    let (broker, image) = (&pages.broker, pages.broker.image());
    let is_own = name == pages.session.principal.to_string();
    let membership = Membership::of(pages, principal);
    let principal = &membership.principal;
    let all = || image.security().acls.values().map(AclBinding::from);
    let shows_groups = is_own && broker.config.groups_claim().is_some();
    Ok(Rights {
        principal: name.to_owned(),
        has_stored_password: image.security().scram.keys().any(|(user, _)| name.strip_prefix("User:") == Some(user)),
        is_super: super_users(broker).any(|named| principal.is_named_by(named)),
        groups: shows_groups.then(|| principal.groups().unwrap_or_default().to_vec()),
        acls: sorted(all().filter(|acl| membership.is_named_by(acl))),
        group_acls: sorted(all().filter(|acl| membership.could_be_named_by(acl))),
        verdict: question.map(|question| verdict(pages, &image, &membership, question)).transpose()?,
    })
}

fn parse(asked: &Question) -> Result<(Operation, ResourceType, &str), String> {
    let noun = |text: &str| text.trim().to_uppercase().replace([' ', '-'], "_");
    let (operation, kind) = (noun(&asked.operation), noun(&asked.resource_type));
    let operation = Operation::ALL.iter().copied().find(|known| known.name() == operation);
    let operation = operation
        .ok_or_else(|| format!("{} is not an operation, such as read, write or describe.", asked.operation))?;
    let kind = ResourceType::ALL.iter().copied().find(|known| known.name() == kind);
    let kind = kind
        .ok_or_else(|| format!("{} is not a resource type, such as topic, group or cluster.", asked.resource_type))?;
    let name = if kind == ResourceType::Cluster { ResourceType::CLUSTER_NAME } else { &asked.name };
    if name.is_empty() {
        return Err("Enter the name of the topic or group.".to_owned());
    }
    Ok((operation, kind, name))
}

fn verdict(pages: &Pages, image: &MetadataImage, membership: &Membership, asked: &Question) -> Result<Verdict, String> {
    let (operation, kind, name) = parse(asked)?;
    let broker = &pages.broker;
    let principal = &membership.principal;
    let allows = |principal| broker.would_let(&Session { principal, ..pages.session.clone() }, operation, kind, name);
    let may = allows(principal.clone());
    let filter = AclFilter {
        resource_type: kind.code(),
        resource_name: Some(name.to_owned()),
        pattern_type: acl::MATCH,
        principal: None,
        host: None,
        operation: acl::ANY,
        permission_type: acl::ANY,
    };
    let all: Vec<AclBinding<'_>> =
        image.security().acls.values().map(AclBinding::from).filter(|acl| filter.matches(acl)).collect();
    let is_from_here = |acl: &AclBinding<'_>| AclHost::parse(acl.host).matches(pages.session.peer.ip());
    let matching = || all.iter().copied().filter(|acl| covers(acl, operation) && is_from_here(acl));
    let acls = sorted(matching().filter(|acl| membership.is_named_by(acl) && is_allow(acl) == may));
    let group_acls = sorted(matching().filter(|acl| membership.could_be_named_by(acl)));
    let super_groups = membership.possible_super_groups(pages);
    // One ACL or one entry of super.users decides, so if any set of groups changes the result, a single group does.
    let candidates = group_acls.iter().map(|acl| &acl.principal).chain(&super_groups);
    let depends_on_groups = candidates
        .filter_map(|named| Principal::group_name(named))
        .any(|group| allows(Principal::member(principal.name(), Some(vec![group.to_owned()]))) != may);
    let mut why = vec![match (depends_on_groups, may) {
        (true, true) => format!("{DEPENDS_ON_GROUPS} A login without groups, such as by password, is allowed."),
        (true, false) => format!("{DEPENDS_ON_GROUPS} A login without groups, such as by password, is denied."),
        (false, _) => reason(broker, principal, may, &acls, &all).to_owned(),
    }];
    if !may {
        why.extend(super_groups.iter().map(|group| format!("Members of {group} are super users.")));
    }
    if principal.kind() == Principal::GROUP {
        why.push(match broker.config.groups_claim() {
            Some(_) => "A member's own ACLs and other groups count too.".to_owned(),
            None => "The group has no members until hanzo.oauth.groups.claim.name is set.".to_owned(),
        });
    }
    Ok(Verdict { may, depends_on_groups, why: why.join(" "), acls, group_acls })
}

/// `all` are the ACLs of the resource.
fn reason(broker: &Broker, principal: &Principal, may: bool, deciding: &[Acl], all: &[AclBinding<'_>]) -> &'static str {
    if !broker.authorization.is_on() {
        "No authorizer is configured, so every operation is allowed."
    } else if is_super(broker, &principal.to_string()) {
        "The principal is in super.users."
    } else if super_users(broker).any(|named| principal.is_named_by(named)) {
        "One of your groups is in super.users."
    } else if !deciding.is_empty() {
        if may { "An ACL allows it." } else { "An ACL denies it, and DENY overrides ALLOW." }
    } else if all.is_empty() {
        if may {
            "The resource has no ACLs, and allow.everyone.if.no.acl.found is true."
        } else {
            "The resource has no ACLs."
        }
    } else {
        "None of the resource's ACLs allows this operation to this principal."
    }
}

/// Whether an ACL on one operation is about another: who may change something may see it.
pub(super) fn covers(acl: &AclBinding<'_>, asked: Operation) -> bool {
    let is = |operation: Operation| acl.operation == operation.code();
    let seen_by: &[Operation] = match asked {
        Operation::Describe => &[Operation::Read, Operation::Write, Operation::Delete, Operation::Alter],
        Operation::DescribeConfigs => &[Operation::AlterConfigs],
        _ => &[],
    };
    is(asked) || is(Operation::All) || (is_allow(acl) && seen_by.iter().any(|operation| is(*operation)))
}

fn is_allow(acl: &AclBinding<'_>) -> bool {
    acl.permission_type == Permission::Allow.code()
}

fn sorted<'a>(acls: impl Iterator<Item = AclBinding<'a>>) -> Vec<Acl> {
    let mut acls: Vec<Acl> = acls.map(written).collect();
    acls.sort();
    acls
}

fn written(acl: AclBinding<'_>) -> Acl {
    Acl {
        resource_type: ResourceType::from_code(acl.resource_type).map_or_else(String::new, |kind| kind.to_string()),
        name: acl.resource_name.to_owned(),
        is_prefix: acl.pattern_type == PatternType::Prefixed.code(),
        operation: Operation::from_code(acl.operation).map_or_else(String::new, |operation| operation.to_string()),
        is_allowed: is_allow(&acl),
        principal: acl.principal.to_owned(),
        host: acl.host.to_owned(),
    }
}
