//! Two ways in which removing an ACL fails to end access: a restart adds it again, or its resource becomes open to all.

use std::collections::BTreeSet;

use stream_client::{Acl, AclFilter, Client};
use tokio::time::timeout;

use super::text::{description, operations, resource, together};
use super::warnings::{ALLOW_EVERYONE_KEY, WARNING_WAIT_MAX, allows_everyone, covers};
use crate::output::escaped;

/// Prints the warnings for ACLs that were removed, or would be.
pub(crate) async fn warn_of_removal(client: &Client, removed: &[Acl]) {
    if removed.is_empty() {
        return;
    }

    // The user may just have removed its own permission to look.
    let Ok(Ok(all)) = timeout(WARNING_WAIT_MAX, client.describe_acls(&AclFilter::ALL)).await else { return };
    for warning in removal_warnings(client, &removed.iter().cloned().collect(), &all).await {
        eprintln!("WARN {}", escaped(&warning));
    }
}

/// `all` are the cluster's ACLs, with or without the removed ones.
pub(crate) async fn removal_warnings(client: &Client, removed: &BTreeSet<Acl>, all: &[Acl]) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Ok(Ok(declared)) = timeout(WARNING_WAIT_MAX, client.declared_acls()).await {
        for acls in together(removed.intersection(&declared)) {
            warnings.push(format!(
                "the brokers' catalog grants {} to {}, and the next restart of a broker grants it again unless you \
                 have removed it from hanzo.catalog.file on every broker",
                operations(&acls),
                description(&acls[0])
            ));
        }
    }

    let remaining: Vec<&Acl> = all.iter().filter(|acl| !removed.contains(acl)).collect();
    let uncovered = removed.iter().filter(|acl| !remaining.iter().any(|other| covers(other, acl)));
    let resources: BTreeSet<String> = uncovered.map(resource).collect();
    if resources.is_empty() {
        return warnings;
    }

    let condition = match allows_everyone(client).await {
        Some(true) => "because",
        Some(false) => return warnings,
        None => "if",
    };
    for resource in resources {
        warnings.push(format!(
            "without its last ACL, {resource} is open to every user, {condition} {ALLOW_EVERYONE_KEY} is true: to keep \
             it closed, allow an administrator on it"
        ));
    }
    warnings
}
