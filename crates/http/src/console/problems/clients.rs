//! Clients that brokers have rejected.

use std::mem::discriminant;

use super::warning;
use crate::console::clients::RefusalKind;
use crate::console::model::{Overview, Problem};
use crate::console::parts::command::{command, quoted};
use crate::console::parts::figure::count;

/// The latest rejection of each kind. The broker's page of clients has the others.
pub(super) fn rejected(overview: &Overview) -> Vec<Problem> {
    let refusals = &overview.symptoms.refusals;
    let (mut kinds, mut problems) = (Vec::new(), Vec::new());
    for (broker, refusal) in refusals {
        let kind = discriminant(&refusal.kind);
        if kinds.contains(&kind) {
            continue;
        }
        kinds.push(kind);
        let others = refusals.iter().filter(|(_, other)| discriminant(&other.kind) == kind).count() - 1;
        let others = if others > 0 { format!(" (and {} more)", count(others as u64)) } else { String::new() };
        let (what, next, words) = match &refusal.kind {
            RefusalKind::Connection => (
                "Connection rejected",
                "Compare the client's settings with the listener's. The broker's listeners and limits:",
                format!("configs describe --broker {broker} --all"),
            ),
            RefusalKind::Login => (
                "Authentication failed",
                "Check the client's user name, password and SASL mechanism. The cluster's users:",
                "users list".to_owned(),
            ),
            RefusalKind::Right { principal, operation, resource, name } => (
                "Authorization denied",
                "If it needs this permission, add an ACL. Without --dry-run this command adds it:",
                add_acl(principal, operation, resource, name),
            ),
        };
        let what = format!("{what} for a client at {} on broker {broker}: {}{others}.", refusal.address, refusal.why);
        problems.push(warning(what, next, command(&overview.address, &words, None), &["clients"]));
    }
    problems
}

fn add_acl(principal: &str, operation: &str, resource: &str, name: &str) -> String {
    let principal = quoted(principal);
    let operation = operation.to_lowercase();
    let resource = match resource {
        "CLUSTER" => "--cluster".to_owned(),
        // As one word: a name could begin as an option does.
        kind => format!("--{}={}", kind.to_lowercase().replace('_', "-"), quoted(name)),
    };
    format!("acls add --dry-run --principal={principal} --operation={operation} {resource}")
}
