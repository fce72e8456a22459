//! The form for ACLs, and its presets.

use maud::{Html, html};

use super::access::AclFields;
use super::{Inputs, optional, required};
use crate::fields::Fields;
use crate::{Action, Asked};

const RESOURCE_TYPES: &[&str] = &["topic", "group", "cluster", "transactional_id", "delegation_token", "user"];
const OPERATIONS: &str = "read write create delete alter describe describe_configs alter_configs idempotent_write cluster_action \
                          create_tokens describe_tokens two_phase_commit all";
const NO_PRESET: &str = "none";

/// Each preset with its operations on topics, on groups and on the cluster. None has Alter on the cluster, which could change ACLs.
const PRESETS: [(&str, [&str; 3]); 4] = [
    ("producer", ["write", "", ""]),
    ("consumer", ["read", "read", ""]),
    ("viewer", ["describe describe_configs", "describe", "describe describe_configs"]),
    ("operator", ["all", "all", "describe describe_configs"]),
];

/// The ACLs of each resource.
pub(super) fn parse(fields: &Fields) -> Result<Vec<AclFields>, String> {
    let or = |name, default: &str| optional(fields, name).unwrap_or_else(|| default.to_owned());
    let typed = AclFields {
        principal: required(fields, "principal")?,
        permission: or("permission", "allow"),
        operations: fields.words("operations").into_iter().map(str::to_owned).collect(),
        resource_type: or("type", "topic"),
        name: or("name", ""),
        pattern: or("pattern", "literal"),
        host: or("host", "*"),
    };
    let group = optional(fields, "group");
    match (optional(fields, "preset").filter(|preset| preset != NO_PRESET), typed.operations.is_empty()) {
        (None, true) => Err("Choose a preset, or the operations, such as read.".to_owned()),
        (None, false) if group.is_some() => Err("The consumer group belongs to a preset. Leave it empty.".to_owned()),
        (None, false) => Ok(vec![typed]),
        (Some(preset), true) if typed.resource_type == "topic" => of_preset(&preset, &typed, group),
        (Some(_), _) => Err("Choose either a preset, or operations and a resource type.".to_owned()),
    }
}

fn of_preset(preset: &str, typed: &AclFields, group: Option<String>) -> Result<Vec<AclFields>, String> {
    let Some((_, operations)) = PRESETS.iter().find(|(name, _)| *name == preset) else {
        return Err(format!("Unknown preset {preset}; choose from producer, consumer, viewer, operator."));
    };
    let group = match group {
        Some(_) if preset == "producer" => return Err("A producer has no consumer group. Leave it empty.".to_owned()),
        None if preset != "producer" => return Err("Enter the consumer group, or * for all.".to_owned()),
        group => group.unwrap_or_default(),
    };
    let resources = [("topic", typed.name.clone()), ("group", group), ("cluster", String::new())];
    let granted = resources.into_iter().zip(operations).filter(|(_, operations)| !operations.is_empty());
    let acls = granted.map(|((kind, name), operations)| AclFields {
        operations: operations.split(' ').map(str::to_owned).collect(),
        resource_type: kind.to_owned(),
        pattern: if kind == "cluster" || name == "*" { "literal".to_owned() } else { typed.pattern.clone() },
        name,
        ..typed.clone()
    });
    Ok(acls.collect())
}

pub(super) fn inputs(asked: &Asked, inputs: Inputs<'_>) -> Html {
    let console = &asked.visit.console;
    // A refused form is shown to anybody.
    let users = if asked.may(Action::DescribeCluster) { console.access().users } else { Vec::new() };
    let principals: Vec<String> = users.into_iter().map(|user| user.principal).collect();
    let presets: Vec<&str> = [NO_PRESET].into_iter().chain(PRESETS.map(|(name, _)| name)).collect();
    html! {
        (inputs.suggesting("principal", "Principal", "such as User:billing, Group:sre, or User:* for all users", &principals))
        (inputs.select("permission", "Permission", &["allow", "deny"]))
        (inputs.select("preset", "Preset", &presets))
        p.note {
            "A producer writes to the topics, and a consumer reads them in the group. A viewer sees the cluster, the topics and the "
            "groups, but no records. An operator also reads and changes those topics and groups."
        }
        (inputs.suggesting("name", "Resource name", "with a preset, the topic; * for all, none for the cluster", &console.topic_names()))
        (inputs.optional("group", "Consumer group", "only with a preset; * for all", ""))
        (inputs.select("pattern", "Pattern type", &["literal", "prefixed"]))
        (inputs.checkboxes("operations", "Operations, without a preset", &OPERATIONS.split_whitespace().collect::<Vec<_>>()))
        (inputs.select("type", "Resource type, without a preset", RESOURCE_TYPES))
        (inputs.optional("host", "Client IP address", "", "any"))
    }
}
