//! Warns of new ACLs that match nothing, or shut out more users than they name. They are still added, as in Kafka: the
//! brokers may be configured for them later.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_client::{Acl, AclFilter, Client, ConfigEntry, ConfigResource};
use stream_security::Principal;
use stream_security::acl::{AclHost, PatternType};
use tokio::time::timeout;

use super::plan::{looks_like_pattern, probable_prefix};
use super::text::resource;
use crate::output::escaped;

pub(crate) const ALLOW_EVERYONE_KEY: &str = "allow.everyone.if.no.acl.found";
const GROUPS_CLAIM_KEY: &str = "hanzo.oauth.groups.claim.name";
/// How long a warning may delay the command.
pub(crate) const WARNING_WAIT_MAX: Duration = Duration::from_secs(10);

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
    warnings.extend(acls.iter().filter_map(|acl| AclHost::warning(&acl.host)).collect::<BTreeSet<_>>());
    warnings
}

/// Prints one line for each open resource that a DENY closes, because it is the resource's first ACL.
pub(super) async fn warn_of_first_deny(client: &Client, denials: &[Acl]) {
    if allows_everyone(client).await != Some(true) {
        return;
    }

    let Ok(Ok(all)) = timeout(WARNING_WAIT_MAX, client.describe_acls(&AclFilter::ALL)).await else { return };
    let first = denials.iter().filter(|acl| !all.iter().any(|other| covers(other, acl)));
    for resource in first.map(resource).collect::<BTreeSet<_>>() {
        eprintln!(
            "WARN a first ACL on {} also locks out all other users who rely on {ALLOW_EVERYONE_KEY}: give them an ACL",
            escaped(&resource)
        );
    }
}

/// Whether resources without ACLs are open. None if the user may not read the configuration.
pub(crate) async fn allows_everyone(client: &Client) -> Option<bool> {
    Some(broker_key(client, ALLOW_EVERYONE_KEY).await?.value?.trim().eq_ignore_ascii_case("true"))
}

/// Whether `other` applies to every resource that `acl` does.
pub(super) fn covers(other: &Acl, acl: &Acl) -> bool {
    let covers_name = match other.pattern_type {
        PatternType::Prefixed => acl.name.starts_with(&other.name),
        PatternType::Literal => {
            other.name == "*" || (acl.pattern_type == PatternType::Literal && other.name == acl.name)
        }
    };
    covers_name && other.resource_type == acl.resource_type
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
async fn broker_key(client: &Client, key: &str) -> Option<ConfigEntry> {
    let describe = async {
        let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
        client.describe_configs(&ConfigResource::broker(broker), false).await.ok()
    };
    let entries = timeout(WARNING_WAIT_MAX, describe).await.ok()??;
    entries.into_iter().find(|entry| entry.name == key && !entry.is_sensitive)
}
