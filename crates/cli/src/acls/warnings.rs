//! Warns of new ACLs whose principal or resource matches nothing. They are still added, as in Kafka: the brokers may be configured for them later.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_client::{Acl, Client, ConfigResource};
use stream_security::Principal;
use tokio::time::timeout;

use super::plan::{looks_like_pattern, probable_prefix};
use crate::output::escaped;

const GROUPS_CLAIM_KEY: &str = "hanzo.oauth.groups.claim.name";
/// How long a warning may delay the command.
const CONFIG_WAIT_MAX: Duration = Duration::from_secs(10);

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

/// Prints one line for each principal that names nobody.
pub(crate) async fn warn_of_unmatched(client: &Client, principals: BTreeSet<&str>) {
    for warning in unmatched(client, principals).await {
        eprintln!("WARN {}", escaped(&warning));
    }
}

/// One warning for each such principal.
pub(crate) async fn unmatched(client: &Client, principals: BTreeSet<&str>) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut groups = Vec::new();
    for text in principals {
        match mistake(text) {
            Some(advice) => warnings.push(format!("{text} names nobody{advice}")),
            None if Principal::group_name(text).is_some() => groups.push(text),
            None => {}
        }
    }
    if !groups.is_empty() && timeout(CONFIG_WAIT_MAX, reads_groups(client)).await == Ok(Some(false)) {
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

/// None if the user may not read the configuration, or the broker has no such key.
async fn reads_groups(client: &Client) -> Option<bool> {
    let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
    let entries = client.describe_configs(&ConfigResource::broker(broker), false).await.ok()?;
    let entry = entries.into_iter().find(|entry| entry.name == GROUPS_CLAIM_KEY && !entry.is_sensitive)?;
    Some(entry.value.is_some_and(|claim| !claim.trim().is_empty()))
}
