//! Warns of new ACLs whose principal names nobody. They are still added, as in Kafka: the brokers may be configured for them later.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_client::{Client, ConfigResource};
use stream_security::Principal;
use tokio::time::timeout;

const GROUPS_CLAIM_KEY: &str = "hanzo.oauth.groups.claim.name";
/// How long a warning may delay the command.
const CONFIG_WAIT_MAX: Duration = Duration::from_secs(10);

/// Prints one line for each such principal.
pub(crate) async fn warn_of_unmatched(client: &Client, principals: BTreeSet<&str>) {
    let mut groups = Vec::new();
    for text in principals {
        match Principal::parse(text).filter(Principal::can_name_clients) {
            None => eprintln!("WARN {text} names nobody; write it as User:alice, User:* or Group:sre, with a capital"),
            Some(principal) if principal.kind() == Principal::GROUP => groups.push(text),
            Some(_) => {}
        }
    }
    if !groups.is_empty() && timeout(CONFIG_WAIT_MAX, reads_groups(client)).await == Ok(Some(false)) {
        for group in groups {
            eprintln!("WARN {group} names nobody until {GROUPS_CLAIM_KEY} is set on the brokers");
        }
    }
}

/// None if the user may not read the configuration, or the broker has no such key.
async fn reads_groups(client: &Client) -> Option<bool> {
    let broker = client.describe_cluster().await.ok()?.brokers.first()?.id;
    let entries = client.describe_configs(&ConfigResource::broker(broker), false).await.ok()?;
    let entry = entries.into_iter().find(|entry| entry.name == GROUPS_CLAIM_KEY && !entry.is_sensitive)?;
    Some(entry.value.is_some_and(|claim| !claim.trim().is_empty()))
}
