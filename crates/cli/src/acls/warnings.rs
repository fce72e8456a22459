//! Warns of new ACLs whose principal, host or resource matches nothing. They are still added, as in Kafka: the brokers may be configured for them later.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_client::{Acl, Client, ConfigEntry, ConfigResource, Target};
use stream_security::Principal;
use stream_security::acl::{AclHost, Permission};
use tokio::time::timeout;

use super::plan::{looks_like_pattern, probable_prefix};
use crate::output::escaped;

const GROUPS_CLAIM_KEY: &str = "hanzo.oauth.groups.claim.name";
/// How long a warning may delay the command.
pub(crate) const WARNING_WAIT_MAX: Duration = Duration::from_secs(10);
/// The `hanzo.version` from which an ALLOW for a subnet applies.
pub(crate) const SUBNET_LEVEL: i16 = 5;

/// Prints one line for each resource name such as `app.*`, with the options of `kafka-acls` that were probably meant.
pub(crate) fn warn_of_patterns(acls: &[Acl]) {
    let names: BTreeSet<&str> =
        acls.iter().filter(|acl| looks_like_pattern(acl)).map(|acl| acl.name.as_str()).collect();
    for name in names {
        let advice = match probable_prefix(name) {
            "" | "." => "the only wildcard is '*' alone".to_owned(),
            prefix => format!("to match a prefix, give '{}' with --resource-pattern-type prefixed", escaped(prefix)),
        };
        eprintln!("WARN '{}' is a literal name, not a pattern; {advice}", escaped(name));
    }
}

/// Prints one line for each principal and each host that matches nobody.
pub(crate) async fn warn_of_unmatched(client: &Client, acls: &[Acl]) {
    for warning in unmatched(client, acls).await {
        eprintln!("WARN {}", escaped(&warning));
    }
}

/// One warning for each of them.
pub(crate) async fn unmatched(client: &Client, acls: &[Acl]) -> Vec<String> {
    let mut warnings = unmatched_principals(client, acls.iter().map(|acl| acl.principal.as_str()).collect()).await;

    let is_pending =
        acls.iter().any(allows_subnet) && timeout(WARNING_WAIT_MAX, awaits_upgrade(client)).await == Ok(true);
    let of_host = |acl: &Acl| AclHost::warning(&acl.host, !is_pending || acl.permission == Permission::Deny);
    warnings.extend(acls.iter().filter_map(of_host).collect::<BTreeSet<_>>());
    warnings
}

pub(crate) fn allows_subnet(acl: &Acl) -> bool {
    acl.permission == Permission::Allow && AclHost::parse(&acl.host).is_subnet()
}

/// False for Apache Kafka, which has no such feature.
async fn awaits_upgrade(client: &Client) -> bool {
    let Ok(offered) = client.offered_versions(Target::Any).await else { return false };
    offered.hanzo_version().is_some_and(|level| level < SUBNET_LEVEL)
}

async fn unmatched_principals(client: &Client, principals: BTreeSet<&str>) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut groups = Vec::new();
    for text in principals {
        match mistake(text) {
            Some(advice) => warnings.push(format!("{text} names nobody{advice}")),
            None if Principal::group_name(text).is_some() => groups.push(text),
            None => {}
        }
    }
    if !groups.is_empty() && reads_groups(client).await == Some(false) {
        warnings.extend(
            groups.iter().map(|group| format!("{group} names nobody until {GROUPS_CLAIM_KEY} is set on the brokers")),
        );
    }
    warnings
}

/// Follows "names nobody". A comma is no mistake, because distinguished names have them.
fn mistake(text: &str) -> Option<&'static str> {
    match Principal::parse(text).filter(Principal::can_name_clients).as_ref().map(Principal::name) {
        None if Principal::group_name(text) == Some("*") => Some("; the only wildcard is User:*"),
        None => Some("; write it as User:alice, User:* or Group:sre, with a capital"),
        Some(name) if name != name.trim() => Some(", unless the name really begins or ends with a space"),
        Some(name) if name != "*" && name.ends_with('*') => {
            Some(", unless the name really ends with *; the only wildcard is User:*")
        }
        Some(_) => None,
    }
}

async fn reads_groups(client: &Client) -> Option<bool> {
    Some(broker_key(client, GROUPS_CLAIM_KEY).await?.value.is_some_and(|claim| !claim.trim().is_empty()))
}

/// None if the user may not read the configuration, or the broker has no such key.
pub(super) async fn broker_key(client: &Client, key: &str) -> Option<ConfigEntry> {
    let describe = async {
        let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
        client.describe_configs(&ConfigResource::broker(broker), false).await.ok()
    };
    let entries = timeout(WARNING_WAIT_MAX, describe).await.ok()??;
    entries.into_iter().find(|entry| entry.name == key && !entry.is_sensitive)
}
