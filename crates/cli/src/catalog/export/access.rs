//! ACLs as a file says them: what a service reads, writes and is in under `credentials`, everything else under `acls`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use stream_client::Acl;
use stream_security::acl::{Operation, PatternType, Permission, ResourceType};

use crate::acls::text::together;

pub(super) struct Access {
    pub(super) credentials: Value,
    pub(super) acls: Value,
}

/// Lists of names by the key that they stand under.
type Lists = BTreeMap<&'static str, BTreeSet<String>>;

pub(super) fn declare(users: &[String], acls: &[Acl]) -> Access {
    let mut credentials: BTreeMap<String, Lists> = users.iter().map(|user| (user.clone(), Lists::new())).collect();
    let mut others = Vec::new();
    for acls in together(acls.iter()) {
        let Some(first) = acls.first() else { continue };
        let operations: BTreeSet<Operation> = acls.iter().map(|acl| acl.operation).collect();
        match (user(first), keys(first, &operations)) {
            (Some(user), Some(keys)) => {
                let lists = credentials.entry(user.to_owned()).or_default();
                keys.iter().for_each(|key| {
                    lists.entry(key).or_default().insert(first.name.clone());
                });
            }
            _ => others.push(acl(first, &operations)),
        }
    }
    let credential = |(user, lists): (String, Lists)| {
        let lists = lists.into_iter().map(|(key, names)| (key.to_owned(), json!(names)));
        Value::Object([("username".to_owned(), user.into())].into_iter().chain(lists).collect())
    };
    Access { credentials: credentials.into_iter().map(credential).collect(), acls: others.into() }
}

/// The name of a principal that can stand under `credentials`.
fn user(acl: &Acl) -> Option<&str> {
    let name = acl.principal.strip_prefix("User:")?;
    let is_odd = name.is_empty() || matches!(name, "*" | "ANONYMOUS") || name.contains(char::is_whitespace);
    (!is_odd).then_some(name)
}

/// The keys of a credential that stand for exactly these operations.
fn keys(acl: &Acl, operations: &BTreeSet<Operation>) -> Option<&'static [&'static str]> {
    let is_plain = acl.permission == Permission::Allow && acl.pattern_type == PatternType::Literal && acl.host == "*";
    if !is_plain || acl.name == "*" {
        return None;
    }
    let operations: Vec<Operation> = operations.iter().copied().collect();
    match (acl.resource_type, operations.as_slice()) {
        (ResourceType::Topic, [Operation::Read, Operation::Describe]) => Some(&["read"]),
        (ResourceType::Topic, [Operation::Write, Operation::Describe]) => Some(&["write"]),
        (ResourceType::Topic, [Operation::Read, Operation::Write, Operation::Describe]) => Some(&["read", "write"]),
        (ResourceType::Group, [Operation::Read]) => Some(&["groups"]),
        _ => None,
    }
}

fn acl(first: &Acl, operations: &BTreeSet<Operation>) -> Value {
    let operations: Vec<&str> = operations.iter().map(|operation| operation.name()).collect();
    let mut object = Map::new();
    object.insert("principal".to_owned(), first.principal.clone().into());
    object.insert(if first.permission == Permission::Allow { "allow" } else { "deny" }.to_owned(), operations.into());
    match first.resource_type {
        ResourceType::Cluster => object.insert("cluster".to_owned(), true.into()),
        kind => object.insert(kind.name().to_ascii_lowercase(), first.name.clone().into()),
    };
    if first.pattern_type == PatternType::Prefixed {
        object.insert("prefixed".to_owned(), true.into());
    }
    if first.host != "*" {
        object.insert("host".to_owned(), first.host.clone().into());
    }
    Value::Object(object)
}

#[cfg(test)]
mod tests {
    use stream_catalog::Catalog;

    use super::*;
    use crate::catalog::acls::declared;

    #[test]
    fn what_is_exported_comes_to_the_same_acls() {
        let text = "dead_letter: {topic: dead_letter, writers: authenticated}\n\
                    credentials:\n- {username: ada, read: [a, b], write: [b, c], groups: [g]}\n- {username: eve}\n\
                    acls:\n- {principal: ada, allow: [ALL], topic: x_, prefixed: true}\n\
                    - {principal: User:*, deny: [WRITE], topic: '*', host: 10.0.0.1}\n\
                    - {principal: ops, allow: [ALTER, DESCRIBE], cluster: true}";
        let acls = declared(&Catalog::parse(text).expect("a catalog")).expect("ACLs");
        let access = declare(&["eve".to_owned()], &acls.iter().cloned().collect::<Vec<_>>());
        let ada = json!({"username": "ada", "read": ["a", "b"], "write": ["b", "c"], "groups": ["g"]});
        assert_eq!(access.credentials, json!([ada, {"username": "eve"}]));
        let again = json!({"credentials": access.credentials, "acls": access.acls}).to_string();
        assert_eq!(declared(&Catalog::parse(&again).expect("JSON is YAML")).expect("ACLs"), acls);
    }
}
