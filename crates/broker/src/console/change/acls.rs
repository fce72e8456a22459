//! Adding and removing ACLs. The preview applies the change to a copy of the authorizer, to see who loses access.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;

use stream_client::{Acl, AclFilter, PatternFilter};
use stream_console::{AclFields, Effect, Refused};
use stream_metadata::acl::AclBinding;
use stream_security::Principal;
use stream_security::acl::{AclHost, Authorizer, Operation, PatternType, Permission, ResourceType, java_address};

use super::{CHANGE_WAIT_MAX, Pages, authorize_on_cluster, run};
use crate::console::access::covers;
use crate::console::membership::Membership;

/// Stands for the users that no ACL names.
const OTHER_USER: &str = "User:*";
/// Resources on which a change of permissions is named, and ACLs of groups that are listed.
const NAMED_MAX: usize = 10;

pub(super) fn add(pages: &Pages, fields: &[AclFields], executes: bool) -> Result<Effect, Refused> {
    let before = authorizer(pages)?;
    let (mut acls, mut after, mut effect) = (parse(fields)?, before.clone(), Effect::default());
    for acl in &mut acls {
        normalize(acl)?;
        effect.warnings.extend(wildcard_warning(acl));
        after.add(binding(acl));
        effect.says.push(format!("{}: {}.", if exists(pages, acl) { "Exists already" } else { "New ACL" }, text(acl)));
    }

    compare_all(pages, &acls, [&before, &after], &mut effect);
    if executes {
        run(pages.client_within(CHANGE_WAIT_MAX).create_acls(&acls))?;
    }
    Ok(effect)
}

pub(super) fn remove(pages: &Pages, fields: &[AclFields], executes: bool) -> Result<Effect, Refused> {
    let before = authorizer(pages)?;
    let (acls, mut after, mut effect) = (parse(fields)?, before.clone(), Effect::default());
    for acl in &acls {
        if !exists(pages, acl) {
            return Err(format!("There is no such ACL: {}.", text(acl)).into());
        }
        after.remove(binding(acl));
        effect.says.push(format!("Removes the ACL: {}.", text(acl)));
        if is_declared(pages, acl) {
            effect
                .warnings
                .push(format!("hanzo.catalog.file declares this ACL, so a restart brings it back: {}.", text(acl)));
        }
    }
    compare_all(pages, &acls, [&before, &after], &mut effect);
    if executes {
        let filters: Vec<AclFilter> = acls.into_iter().map(exactly).collect();
        run(pages.client_within(CHANGE_WAIT_MAX).delete_acls(&filters))?;
    }
    Ok(effect)
}

fn authorizer(pages: &Pages) -> Result<Authorizer, Refused> {
    authorize_on_cluster(pages, Operation::Alter)?;
    let disabled = || "ACLs need an authorizer (SECURITY_DISABLED): set authorizer.class.name.".to_owned().into();
    pages.broker.authorization.authorizer().as_deref().cloned().ok_or_else(disabled)
}

fn compare_all(pages: &Pages, acls: &[Acl], authorizers: [&Authorizer; 2], effect: &mut Effect) {
    for acls in acls.chunk_by(|one, next| (one.resource_type, &one.name) == (next.resource_type, &next.name)) {
        compare(pages, acls, authorizers, effect);
    }
    let mut seen = BTreeSet::new();
    effect.warnings.retain(|warning| seen.insert(warning.clone()));
    let reads_groups = pages.broker.config.groups_claim().is_some();
    if let Some(acl) = acls.first().filter(|acl| Principal::group_name(&acl.principal).is_some()) {
        let note = match (reads_groups, acl.permission) {
            (false, _) => "It applies to nobody until hanzo.oauth.groups.claim.name is set.",
            (true, Permission::Deny) => {
                "A DENY for a group overrides its members' other ACLs, when they log in with a token."
            }
            (true, Permission::Allow) => "It applies to the group's members when they log in with a token.",
        };
        effect.says.push(note.to_owned());
    }
}

/// The ACL's resource, and the narrower ones that have ACLs of their own: permissions differ only between those.
fn covered(pages: &Pages, acl: &Acl) -> Vec<Acl> {
    let prefix = match (acl.pattern_type, acl.name.as_str()) {
        (PatternType::Prefixed, prefix) => prefix,
        (PatternType::Literal, "*") => "",
        (PatternType::Literal, _) => return vec![acl.clone()],
    };
    let image = pages.broker.image();
    let others = image.security().acls.values().map(AclBinding::from).filter(|other| {
        other.resource_type == acl.resource_type.code()
            && other.resource_name != acl.name
            && other.resource_name.starts_with(prefix)
    });
    let others: BTreeSet<(&str, i8)> = others.map(|other| (other.resource_name, other.pattern_type)).collect();
    let narrower = |(name, code): (&str, i8)| {
        Some(Acl { name: name.to_owned(), pattern_type: PatternType::from_code(code)?, ..acl.clone() })
    };
    [acl.clone()].into_iter().chain(others.into_iter().filter_map(narrower)).collect()
}

/// `READ on topic a; READ, DESCRIBE on topic b`: what only the first authorizer allows.
fn only_in([one, other]: [&Authorizer; 2], principal: &Principal, host: IpAddr, resources: &[Acl]) -> Option<String> {
    let operations = |acl: &Acl| {
        let may = |by: &Authorizer, operation| by.authorize(principal, host, operation, acl.resource_type, &acl.name);
        let operations = acl.resource_type.operations().iter().filter(|it| may(one, **it) && !may(other, **it));
        operations.map(|it| it.name()).collect::<Vec<_>>().join(", ")
    };
    let widest = operations(resources.first()?);
    let differing = resources.iter().enumerate().map(|(index, acl)| (index, operations(acl), acl));
    let differing = differing.filter(|(index, names, _)| !names.is_empty() && (*index == 0 || *names != widest));
    let mut parts: Vec<String> = differing.map(|(_, names, acl)| format!("{names} on {}", resource(acl))).collect();
    if parts.len() > NAMED_MAX {
        let more = parts.split_off(NAMED_MAX).len();
        parts.push(format!("permissions on {more} more"));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Says what the principal loses, and warns if the caller or users that the ACLs do not name are affected. The ACLs have one resource.
fn compare(pages: &Pages, acls: &[Acl], [before, after]: [&Authorizer; 2], effect: &mut Effect) {
    let Some(acl) = acls.first() else { return };
    let (own, own_host, on) = (&pages.session.principal, pages.session.peer.ip(), resource(acl));
    let resources = covered(pages, acl);
    let only_in = |authorizers, principal: &Principal, host| only_in(authorizers, principal, host, &resources);
    if !after.authorize(own, own_host, Operation::Alter, ResourceType::Cluster, ResourceType::CLUSTER_NAME) {
        effect
            .warnings
            .push(format!("This locks you out: {own} loses ALTER on the cluster, and cannot undo the change."));
    } else if let Some(lost) = only_in([before, after], own, own_host) {
        effect.warnings.push(format!("You ({own}) lose {lost}."));
    }
    let host = match AclHost::parse(&acl.host) {
        AclHost::Address(address) => address,
        AclHost::Subnet(addresses) => *addresses.start(),
        AclHost::Any | AclHost::Nobody => own_host,
    };
    let of = |name: &str, authorizers| only_in(authorizers, &Principal::parse(name)?, host);
    if let Some(lost) = of(OTHER_USER, [before, after]) {
        let or_groups = if pages.broker.config.groups_claim().is_some() { " or of their groups" } else { "" };
        effect.warnings.push(format!("Users without an ACL of their own{or_groups} lose {lost}."));
    }
    let mut losses = [acl.principal.as_str(), OTHER_USER].into_iter().filter_map(|name| of(name, [before, after]));
    if losses.any(|lost| lost.contains(Operation::ClusterAction.name())) {
        effect.warnings.push("If the brokers' own user loses CLUSTER_ACTION, replication stops.".to_owned());
    }
    if acl.principal == OTHER_USER {
        if acl.permission == Permission::Deny && acls.iter().any(|acl| !exists(pages, acl)) {
            effect.warnings.push("DENY overrides ALLOW, so this locks out every user except super users.".to_owned());
        }
        return;
    }
    if let Some(gained) = of(OTHER_USER, [after, before]) {
        effect.warnings.push(format!("No ACL is left, so allow.everyone.if.no.acl.found gives every user {gained}."));
    }
    // A group's members have ACLs of their own and of other groups, so nothing is predicted for them.
    let Some(named) = Principal::parse(&acl.principal).filter(|named| named.kind() != Principal::GROUP) else { return };
    let membership = Membership::of(pages, named);
    let through_groups = through_groups(pages, &membership, acls, &resources);
    let principal = &membership.principal;
    if !through_groups.is_empty() {
        effect.says.push(format!(
            "What {principal} may do on {on} also depends on the groups in its token. These could apply: {}.",
            through_groups.join("; ")
        ));
        return;
    }
    let changes =
        [("loses", only_in([before, after], principal, host)), ("gains", only_in([after, before], principal, host))];
    if changes.iter().all(|(_, operations)| operations.is_none()) {
        effect.says.push(format!("The permissions of {} on {on} stay the same.", acl.principal));
    }
    for (verb, operations) in changes {
        effect.says.extend(operations.map(|operations| format!("{} {verb} {operations}.", acl.principal)));
    }
}

/// What unknown groups could allow or deny the principal, of the operations that `changed` are about.
fn through_groups(pages: &Pages, membership: &Membership, changed: &[Acl], resources: &[Acl]) -> Vec<String> {
    let is_changed = |operation| changed.iter().any(|acl| covers(&binding(acl), operation));
    let image = pages.broker.image();
    let stored = image.security().acls.values().map(AclBinding::from);
    let acls = stored.filter(|acl| membership.could_be_named_by(acl)).filter_map(from_binding).filter(|acl| {
        acl.resource_type.operations().iter().any(|it| covers(&binding(acl), *it) && is_changed(*it))
            && resources.iter().any(|resource| applies_to(acl, resource))
    });
    let acls: BTreeSet<String> = acls.map(|acl| text(&acl)).collect();
    let super_groups = membership.possible_super_groups(pages).into_iter().map(|it| format!("{it} in super.users"));
    // In reverse order, DENY comes before ALLOW and is the last to be left out.
    let mut parts: Vec<String> = super_groups.chain(acls.into_iter().rev()).collect();
    if parts.len() > NAMED_MAX {
        let more = parts.split_off(NAMED_MAX).len();
        parts.push(format!("{more} more"));
    }
    parts
}

fn applies_to(acl: &Acl, resource: &Acl) -> bool {
    acl.resource_type == resource.resource_type
        && match acl.pattern_type {
            PatternType::Literal => acl.name == "*" || acl.name == resource.name,
            PatternType::Prefixed => resource.name.starts_with(&acl.name),
        }
}

fn parse(grants: &[AclFields]) -> Result<Vec<Acl>, String> {
    Ok(grants.iter().map(parse_one).collect::<Result<Vec<_>, _>>()?.concat())
}

fn parse_one(fields: &AclFields) -> Result<Vec<Acl>, String> {
    let resource_type = choice("resource type", ResourceType::ALL, &fields.resource_type)?;
    let pattern_type = choice("pattern type", PatternType::ALL, &fields.pattern)?;
    let permission = choice("permission", Permission::ALL, &fields.permission)?;
    let name = match (resource_type, fields.name.as_str()) {
        (ResourceType::Cluster, "" | ResourceType::CLUSTER_NAME) => ResourceType::CLUSTER_NAME,
        (ResourceType::Cluster, _) => return Err("Leave the resource name empty for the cluster.".to_owned()),
        (_, "") => return Err("Enter the resource name, or * for all.".to_owned()),
        (_, name) => name,
    };
    let operations: Result<BTreeSet<Operation>, String> =
        fields.operations.iter().map(|text| choice("operation", Operation::ALL, text)).collect();
    let acl = |operation| {
        let (name, principal, host) = (name.to_owned(), fields.principal.clone(), fields.host.clone());
        Acl { resource_type, name, pattern_type, principal, host, operation, permission }
    };
    Ok(operations?.into_iter().map(acl).collect())
}

fn choice<T: Copy + Display>(what: &str, all: &[T], text: &str) -> Result<T, String> {
    let plain = |text: &str| text.to_lowercase().replace(['_', '-'], "");
    all.iter().copied().find(|known| plain(&known.to_string()) == plain(text)).ok_or_else(|| {
        let names: Vec<String> = all.iter().map(|known| known.to_string().to_lowercase()).collect();
        format!("Unknown {what} {text}; choose from {}.", names.join(", "))
    })
}

/// Refuses a new ACL that could never match, and writes its host as the authorizer compares it.
fn normalize(acl: &mut Acl) -> Result<(), String> {
    if !Principal::parse(&acl.principal).is_some_and(|principal| principal.can_name_clients()) {
        return Err(format!(
            "{} is not a principal; write it as User:alice or Group:sre, with a capital.",
            acl.principal
        ));
    }
    if acl.operation != Operation::All && !acl.resource_type.operations().contains(&acl.operation) {
        return Err(format!("{} does not apply to the resource type {}.", acl.operation, acl.resource_type));
    }
    if acl.name.ends_with('*')
        && acl.resource_type == ResourceType::Topic
        && (acl.name != "*" || acl.pattern_type == PatternType::Prefixed)
    {
        return Err("Only the literal name * is a wildcard. Write a prefix without *, and choose prefixed.".to_owned());
    }
    if AclHost::parse(&acl.host) == AclHost::Nobody {
        let address = acl.host.parse().map_err(|_| format!("{} is not an IP address or a subnet.", acl.host))?;
        acl.host = java_address(address);
    }
    Ok(())
}

/// Groups, transactional ids and users can have a `*` in their names, so such an ACL is not refused.
fn wildcard_warning(acl: &Acl) -> Option<String> {
    let (prefix, _) = acl.name.split_once('*')?;
    if acl.name == "*" && acl.pattern_type == PatternType::Literal {
        return None;
    }
    let advice = match prefix {
        "" => "Only the literal name * matches every name.".to_owned(),
        prefix => format!("For the names that begin with {prefix}, enter that and choose prefixed."),
    };
    Some(format!("The * in {} is no wildcard, and matches only a * in a name. {advice}", acl.name))
}

fn exists(pages: &Pages, acl: &Acl) -> bool {
    pages.broker.image().security().acls.contains(binding(acl))
}

fn is_declared(pages: &Pages, acl: &Acl) -> bool {
    let image = pages.broker.image();
    let mut declared = image.security().declared_acls.iter().filter_map(|id| image.security().acls.get(id));
    declared.any(|stored| AclBinding::from(stored) == binding(acl))
}

fn binding(acl: &Acl) -> AclBinding<'_> {
    AclBinding {
        resource_type: acl.resource_type.code(),
        resource_name: &acl.name,
        pattern_type: acl.pattern_type.code(),
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

fn from_binding(acl: AclBinding<'_>) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_code(acl.resource_type)?,
        name: acl.resource_name.to_owned(),
        pattern_type: PatternType::from_code(acl.pattern_type)?,
        principal: acl.principal.to_owned(),
        host: acl.host.to_owned(),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission_type)?,
    })
}

fn exactly(acl: Acl) -> AclFilter {
    AclFilter {
        resource_type: Some(acl.resource_type),
        name: Some(acl.name),
        pattern: PatternFilter::Only(acl.pattern_type),
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}

fn text(acl: &Acl) -> String {
    let from = if acl.host == "*" { String::new() } else { format!(" from {}", acl.host) };
    format!("{} {} on {} for {}{from}", acl.permission, acl.operation, resource(acl), acl.principal)
}

fn resource(acl: &Acl) -> String {
    let kind = acl.resource_type.name().to_lowercase().replace('_', " ");
    match (acl.name.as_str(), acl.pattern_type) {
        _ if acl.resource_type == ResourceType::Cluster => "the cluster".to_owned(),
        (prefix, PatternType::Prefixed) => format!("every {kind} with the prefix {prefix}"),
        ("*", PatternType::Literal) => format!("every {kind}"),
        (name, PatternType::Literal) => format!("{kind} {name}"),
    }
}
