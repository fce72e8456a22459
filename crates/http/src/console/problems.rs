//! The overview's problems in the order of `stream_admin::problems::rank`, each with its next step.

#[cfg(test)]
mod tests;

use std::collections::HashSet;

use stream_admin::problems::{self, RefusalKind, kind};

use super::address::path;
use super::model::{Overview, Problem};
use super::parts::command::{command, quoted};

pub(crate) fn problems(overview: &Overview) -> Vec<Problem> {
    let without_members = overview.symptoms.lagging.iter().filter(|group| group.is_empty);
    let without_members: HashSet<&str> = without_members.map(|group| group.group.as_str()).collect();
    let ranked = problems::rank(overview.causes.clone(), &overview.symptoms).into_iter();
    let with_step = |problem: problems::Problem| {
        let lines: Vec<String> =
            [&problem.message].into_iter().chain(&problem.effects).map(|line| sentence(line)).collect();
        let (next, command, page) = next_step(overview, &problem, &without_members);
        Problem {
            kind: problem.kind,
            is_outage: problem.is_outage,
            is_warning: problem.is_warning,
            what: lines.join(" "),
            next: next.to_owned(),
            command,
            page,
        }
    };
    ranked.map(with_step).collect()
}

/// What is worth knowing, and does not make the cluster unhealthy.
pub(crate) fn notes(overview: &Overview) -> Vec<String> {
    let more = problems::notes(&overview.symptoms).map(|note| sentence(&note.message));
    overview.notes.iter().map(|note| sentence(note)).chain(more).collect()
}

/// This broker is starting or stopping.
pub(crate) fn not_ready(overview: &Overview, reason: &str) -> Problem {
    Problem {
        kind: "not-ready".to_owned(),
        is_outage: true,
        is_warning: false,
        what: format!("Broker {} is not ready: {reason}.", overview.node_id),
        next: "The broker's log shows its progress. To wait for it:".to_owned(),
        command: command(&overview.address, "cluster status --wait", None),
        page: path(&["cluster"]),
    }
}

/// A line of `cluster status` as a sentence. It may end with a command, which gets no period.
pub(super) fn sentence(line: &str) -> String {
    let mut characters = line.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    let end = if line.contains("hanzo-stream ") { None } else { Some('.') };
    first.into_iter().chain(characters).chain(end).collect()
}

/// What to do, a command, and the page that has more.
fn next_step(
    overview: &Overview,
    problem: &problems::Problem,
    without_members: &HashSet<&str>,
) -> (&'static str, String, String) {
    let name = problem.name.as_str();
    let run = |what: &str, name| command(&overview.address, what, name);
    let on_cluster = |next, what| (next, run(what, None), path(&["cluster"]));
    let on_disks = |next| on_cluster(next, "cluster log-dirs --partitions");
    let on_group = |next, what| (next, run(what, Some(name)), path(&["groups", name]));
    let on_topic = |next, what, topic| (next, run(what, Some(topic)), path(&["topics", topic]));
    let on_clients = |next, what: &str| (next, run(what, None), path(&["clients"]));
    match problem.kind.as_str() {
        kind::OFFLINE_PARTITION | "under-min-isr" | "under-replicated-partition" | "offline-replica" => {
            let topic = name.rsplit_once('-').map_or(name, |(topic, _)| topic);
            on_topic("The leader and ISR of each partition:", "topics describe", topic)
        }
        kind::FULL_LOG_DIRECTORY => {
            on_disks("Free disk space, or shorten the retention of the largest topics. Disk usage by partition:")
        }
        kind::FILLING_LOG_DIRECTORY | kind::NEARLY_FULL_LOG_DIRECTORY => on_disks(
            "A full disk rejects records. Free disk space, or shorten the retention of the largest topics. Disk usage by partition:",
        ),
        kind::FAILED_LOG_DIRECTORY | kind::HUNG_LOG_DIRECTORY => {
            on_disks("Repair the disk, then restart the broker. Its partitions:")
        }
        kind::BROKER_DOWN | kind::BROKER_UNREACHABLE => on_cluster(
            "Start the broker, or check its network. Every affected partition:",
            "cluster status --output json",
        ),
        kind::GROUP_LOST_RECORDS | kind::GROUP_ABOUT_TO_LOSE_RECORDS | kind::GROUP_FALLING_BEHIND => {
            let next = match without_members.contains(name) {
                true => "It has no members. Start its consumers, or delete the group if it is unused. Its offsets:",
                false => "Add consumers, or increase the topic's retention. Its offsets:",
            };
            on_group(next, "groups describe")
        }
        kind::GROUP_REBALANCING => on_group(
            "Usually a consumer exceeds max.poll.interval.ms, or keeps restarting. The group's members:",
            "groups describe --members",
        ),
        kind::INVALID_RECORDS => on_topic("The producers and the validation errors:", "topics problems", name),
        kind::EXPIRED_CERTIFICATE | kind::EXPIRING_CERTIFICATE => {
            let address = quoted(name);
            let command = format!(
                "openssl s_client -connect {address} </dev/null 2>/dev/null | openssl x509 -noout -subject -dates"
            );
            ("Replace its file; the broker reloads it. The certificate in use:", command, path(&["cluster"]))
        }
        kind::CONNECTION_REJECTED => on_clients(
            "Compare the client's settings with the listener's. The broker's listeners and limits:",
            &format!("configs describe --broker {name} --all"),
        ),
        kind::AUTHENTICATION_FAILED => {
            on_clients("Check the client's user name, password and SASL mechanism. The cluster's users:", "users list")
        }
        kind::AUTHORIZATION_DENIED => {
            let next = "If it needs this permission, add an ACL. Without --dry-run this command adds it:";
            let newest = overview.symptoms.rejections.iter().find_map(|rejection| add_acl(&rejection.kind));
            on_clients(next, &newest.unwrap_or_default())
        }
        "late-transaction" => {
            ("All open transactions:", run("cluster transactions list", None), path(&["transactions"]))
        }
        kind if kind.starts_with("store-") => {
            on_disks("The broker retries by itself. Records that wait for an upload stay on its disks:")
        }
        _ => on_cluster("The full status:", "cluster status"),
    }
}

fn add_acl(refusal: &RefusalKind) -> Option<String> {
    let RefusalKind::Right { principal, operation, resource, name } = refusal else { return None };
    let principal = quoted(principal);
    let operation = operation.to_lowercase();
    let resource = match resource.as_str() {
        "CLUSTER" => "--cluster".to_owned(),
        // As one word: a name could begin as an option does.
        kind => format!("--{}={}", kind.to_lowercase().replace('_', "-"), quoted(name)),
    };
    Some(format!("acls add --dry-run --principal={principal} --operation={operation} {resource}"))
}
