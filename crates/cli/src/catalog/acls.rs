//! ACLs: those that the credentials come to, which a broker with the same file makes too, and those of the `acls` part.

use std::collections::BTreeSet;

use stream_catalog::{AccessResource, AclDeclaration, Catalog, CatalogError, DeclaredAcl, DeclaredOperation};
use stream_client::{Acl, AclFilter, Client, PatternFilter};
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};
use stream_types::ErrorCode;

use super::change::{Action, Change, Difference};
use super::kind::{Comparison, Context, Kind, Work};
use super::needed;
use crate::acls::removal::removal_warnings;
use crate::acls::text::{description, operations, removal_command, together};
use crate::acls::warnings::unmatched;
use crate::error::{CliError, Tried};

/// What is done to the ACLs of one principal on one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum AclWork {
    Add(Vec<Acl>),
    Remove(Vec<Acl>),
}

pub(super) async fn compare(context: &Context<'_>) -> Result<Comparison, CliError> {
    let wanted = declared(context.catalog).map_err(|error| context.paths.error(&error))?;
    let found = match context.client.describe_acls(&AclFilter::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) && !context.wishes.is_named => {
            let note = "ACLs are skipped: the brokers have no authorizer, so all requests are allowed; set authorizer.class.name on them";
            return Ok(Comparison { notes: vec![note.to_owned()], ..Comparison::default() });
        }
        found => found.tried(|| "reading ACLs".to_owned())?,
    };
    let found: BTreeSet<Acl> = found.into_iter().collect();

    let mut comparison = differences(&wanted, &found, context.client.username().as_deref());
    comparison.notes.extend(unmatched(context.client, &Vec::from_iter(wanted.clone())).await);

    let removable = if context.wishes.prune {
        pruned(&comparison)
    } else {
        note_extra_rights(context, &wanted, &found, &mut comparison)
    };
    if !removable.is_empty() {
        let all: Vec<Acl> = found.union(&wanted).cloned().collect();
        comparison.notes.extend(removal_warnings(context.client, &removable, &all).await);
    }
    Ok(comparison)
}

fn pruned(comparison: &Comparison) -> BTreeSet<Acl> {
    let mut pruned = BTreeSet::new();
    for change in &comparison.changes {
        if let Work::Acls(AclWork::Remove(acls)) = &change.work {
            pruned.extend(acls.iter().cloned());
        }
    }
    pruned
}

/// Lists and returns what the file's users may do beyond the file. Nothing records which file has granted a right, so
/// none is removed for that reason alone.
fn note_extra_rights(
    context: &Context<'_>,
    wanted: &BTreeSet<Acl>,
    found: &BTreeSet<Acl>,
    comparison: &mut Comparison,
) -> BTreeSet<Acl> {
    let mut named: BTreeSet<String> = wanted.iter().map(|acl| acl.principal.clone()).collect();
    named.extend(context.catalog.credentials.iter().map(|credential| format!("User:{}", credential.username)));
    let is_extra = |acl: &&Acl| acl.permission == Permission::Allow && named.contains(&acl.principal);
    let extra: BTreeSet<Acl> = found.difference(wanted).filter(is_extra).cloned().collect();

    for acls in together(extra.iter()) {
        comparison.notes.push(format!(
            "{} keeps {}, which this file does not grant; to remove it: {}{}",
            description(&acls[0]),
            operations(&acls),
            removal_command(&acls),
            context.connection.flags()
        ));
    }

    comparison.has_extra_rights = !extra.is_empty();
    if comparison.has_extra_rights {
        let warning = "another file may grant these rights: check that before you remove them";
        comparison.notes.push(warning.to_owned());
    }
    extra
}

/// Every ACL that the file comes to.
pub(super) fn declared(catalog: &Catalog) -> Result<BTreeSet<Acl>, CatalogError> {
    let mut acls: BTreeSet<Acl> = catalog.acls().into_iter().map(of_credential).collect();
    for declaration in &catalog.acls {
        acls.extend(of_declaration(declaration)?);
    }
    Ok(acls)
}

fn of_credential(acl: DeclaredAcl) -> Acl {
    Acl {
        resource_type: match acl.resource {
            AccessResource::Topic => ResourceType::Topic,
            AccessResource::Group => ResourceType::Group,
            AccessResource::TransactionalId => ResourceType::TransactionalId,
        },
        name: acl.name,
        pattern_type: PatternType::Literal,
        principal: acl.principal,
        host: "*".to_owned(),
        operation: match acl.operation {
            DeclaredOperation::Read => Operation::Read,
            DeclaredOperation::Write => Operation::Write,
            DeclaredOperation::Describe => Operation::Describe,
        },
        permission: Permission::Allow,
    }
}

fn of_declaration(declaration: &AclDeclaration) -> Result<Vec<Acl>, CatalogError> {
    let refused = |problem: String| CatalogError { at: declaration.at, problem };
    let resource = ResourceType::ALL.iter().copied().find(|resource| resource.name() == declaration.resource);
    let resource_type = resource.ok_or_else(|| refused(format!("{} is not a resource type", declaration.resource)))?;
    let mut acls = Vec::new();
    for name in &declaration.operations {
        let fits = |operation: &Operation| {
            operation.name() == *name
                && (*operation == Operation::All || resource_type.operations().contains(operation))
        };
        let operation = Operation::ALL.iter().copied().find(fits).ok_or_else(|| {
            let known: Vec<&str> = resource_type.operations().iter().map(|operation| operation.name()).collect();
            refused(format!(
                "{name} is not a valid operation for a {}; use {} or ALL",
                declaration.resource,
                known.join(", ")
            ))
        })?;
        acls.push(Acl {
            resource_type,
            name: declaration.name.clone(),
            pattern_type: if declaration.is_prefix { PatternType::Prefixed } else { PatternType::Literal },
            principal: declaration.principal.clone(),
            host: declaration.host.clone(),
            operation,
            permission: if declaration.allows { Permission::Allow } else { Permission::Deny },
        });
    }
    Ok(acls)
}

fn differences(wanted: &BTreeSet<Acl>, found: &BTreeSet<Acl>, own_user: Option<&str>) -> Comparison {
    let mut comparison = Comparison::default();
    for acls in together(wanted.difference(found)) {
        let mut change = change(Action::Create, &acls, AclWork::Add(acls.clone()));
        if acls.first().is_some_and(|acl| acl.permission == Permission::Deny) {
            change.dangers.push("denied requests fail from now on, even if another ACL allows them".to_owned());
        }
        comparison.changes.push(change);
    }
    // What forbids comes first: in between nobody may more than is meant.
    comparison.changes.sort_by_key(|change| change.dangers.is_empty());

    let (for_nodes, undeclared): (Vec<&Acl>, Vec<&Acl>) =
        found.difference(wanted).partition(|acl| needed::is_for_nodes(acl));
    for acl in for_nodes {
        let note = format!("ClusterAction of {} is not declared, and is kept because nodes need it", description(acl));
        comparison.notes.push(note);
    }

    for acls in together(undeclared.into_iter()) {
        let Some(first) = acls.first() else { continue };
        if own_user.is_some_and(|user| first.principal == format!("User:{user}")) {
            let note = format!(
                "{} is not declared, and is kept because this command authenticates with it",
                description(first)
            );
            comparison.notes.push(note);
            continue;
        }
        let mut change = change(Action::Delete, &acls, AclWork::Remove(acls.clone()));
        change.dangers.push(match first.permission {
            Permission::Allow => format!("{} loses this permission, unless another ACL allows it", first.principal),
            Permission::Deny => format!("{} is no longer denied this", first.principal),
        });
        change.is_undeclared = true;
        comparison.changes.push(change);
    }
    comparison
}

fn change(action: Action, acls: &[Acl], work: AclWork) -> Change {
    let name = acls.first().map(description).unwrap_or_default();
    let verb = if acls.iter().any(|acl| acl.permission == Permission::Deny) { "deny" } else { "allow" };
    let mut change = Change::new(Kind::Acls, action, name, Work::Acls(work));
    change.differences.push(Difference::new(verb, None::<&str>, Some(operations(acls))));
    change
}

impl AclWork {
    pub(super) async fn apply(&self, client: &Client, name: &str) -> Result<(), CliError> {
        match self {
            AclWork::Add(acls) => client.create_acls(acls).await.tried(|| format!("adding the ACL of {name}")),
            AclWork::Remove(acls) => {
                let filters: Vec<AclFilter> = acls.iter().map(exactly).collect();
                client.delete_acls(&filters).await.map(|_| ()).tried(|| format!("removing the ACL of {name}"))
            }
        }
    }
}

fn exactly(acl: &Acl) -> AclFilter {
    AclFilter {
        resource_type: Some(acl.resource_type),
        name: Some(acl.name.clone()),
        pattern: PatternFilter::Only(acl.pattern_type),
        principal: Some(acl.principal.clone()),
        host: Some(acl.host.clone()),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acls(text: &str) -> BTreeSet<Acl> {
        declared(&Catalog::parse(text).expect("a catalog")).expect("ACLs")
    }

    fn texts(wanted: &str, found: &str, own_user: Option<&str>) -> Vec<String> {
        let comparison = differences(&acls(wanted), &acls(found), own_user);
        let first = |change: &Change| change.text().lines().next().unwrap_or_default().to_owned();
        comparison.changes.iter().map(first).chain(comparison.notes).collect()
    }

    #[test]
    fn what_is_missing_is_added_and_what_is_not_declared_is_named() {
        let ada = "credentials: [{username: ada, read: [t], groups: [g]}]";
        assert_eq!(
            texts(ada, "", None),
            ["+ acl User:ada on topic t: allow READ DESCRIBE", "+ acl User:ada on group g: allow READ"]
        );
        assert_eq!(texts(ada, ada, None), Vec::<String>::new());
        let more = "acls:\n- {principal: ada, deny: [write], topic: audit_, prefixed: true, host: 10.0.0.1}\n\
                    - {principal: User:ops, allow: [ALTER], cluster: true}";
        assert_eq!(
            texts("", more, None),
            [
                "- acl User:ada on every topic that begins with audit_ from 10.0.0.1: deny WRITE",
                "- acl User:ops on the cluster: allow ALTER"
            ]
        );
        let kept = "User:ops on the cluster is not declared, and is kept because this command authenticates with it";
        assert!(texts("", more, Some("ops")).contains(&kept.to_owned()));
    }

    #[test]
    fn every_word_of_the_file_is_one_of_kafkas() {
        for (resource, kind) in [
            ("topic: t", "TOPIC"),
            ("group: g", "GROUP"),
            ("cluster: true", "CLUSTER"),
            ("transactional_id: x", "TRANSACTIONAL_ID"),
            ("delegation_token: x", "DELEGATION_TOKEN"),
            ("user: x", "USER"),
        ] {
            let found = acls(&format!("acls: [{{principal: a, allow: [all], {resource}}}]"));
            assert!(found.iter().all(|acl| acl.resource_type.name() == kind) && found.len() == 1, "{resource}");
        }
        let odd = Catalog::parse("acls: [{principal: a, allow: [write], group: g}]").expect("a catalog");
        let refused = declared(&odd).expect_err("refused").to_string();
        assert!(refused.starts_with("line 1 column 8: WRITE is not a valid operation for a GROUP; use "), "{refused}");
    }
}
