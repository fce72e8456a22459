//! ACLs in sentences and in commands.

use std::collections::BTreeMap;

use stream_client::Acl;
use stream_security::acl::{Operation, PatternType, ResourceType};

use crate::output::quoted;

/// ACLs that differ in their operations only, together.
pub(crate) fn together<'a>(acls: impl Iterator<Item = &'a Acl>) -> Vec<Vec<Acl>> {
    let mut groups: BTreeMap<Acl, Vec<Acl>> = BTreeMap::new();
    for acl in acls {
        groups.entry(Acl { operation: Operation::All, ..acl.clone() }).or_default().push(acl.clone());
    }
    groups.into_values().collect()
}

/// `READ DESCRIBE`.
pub(crate) fn operations(acls: &[Acl]) -> String {
    acls.iter().map(|acl| acl.operation.name()).collect::<Vec<_>>().join(" ")
}

/// `User:billing on topic llm_usage`.
pub(crate) fn description(acl: &Acl) -> String {
    let host = if acl.host == "*" { String::new() } else { format!(" from {}", acl.host) };
    format!("{} on {}{host}", acl.principal, resource(acl))
}

/// `topic llm_usage`.
pub(crate) fn resource(acl: &Acl) -> String {
    let kind = acl.resource_type.name().to_ascii_lowercase().replace('_', " ");
    match (acl.resource_type, acl.pattern_type) {
        (ResourceType::Cluster, _) => "the cluster".to_owned(),
        (_, PatternType::Prefixed) => format!("every {kind} that begins with {}", acl.name),
        _ if acl.name == "*" => format!("every {kind}"),
        _ => format!("{kind} {}", acl.name),
    }
}

/// The command that removes exactly one group of [`together`].
pub(crate) fn removal_command(acls: &[Acl]) -> String {
    let acl = &acls[0];
    let flag = |name: &str| format!("--{}", name.to_ascii_lowercase().replace('_', "-"));

    let mut resource = flag(acl.resource_type.name());
    if acl.resource_type != ResourceType::Cluster {
        // With `=`, because a name may begin with a hyphen.
        resource += &format!("={}", quoted(&acl.name));
    }
    if acl.pattern_type == PatternType::Prefixed {
        resource += " --prefixed";
    }

    format!(
        "hanzo-stream acls remove {} --principal={} {resource} --operation={} --host={} --yes",
        flag(acl.permission.name()),
        quoted(&acl.principal),
        operations(acls).to_ascii_lowercase().replace(' ', ","),
        quoted(&acl.host),
    )
}
