//! The overview's problems in the order of `stream_admin::problems::rank`, each with its next step.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use stream_admin::problems::{self, RefusalKind, StuckPartition};
use stream_types::ProblemKind;

use super::address::path;
use super::model::{Overview, Problem};
use super::parts::command::{command, quoted};
use super::stuck::next_command;

pub(crate) fn problems(overview: &Overview) -> Vec<Problem> {
    let without_members = overview.symptoms.lagging.iter().filter(|group| group.is_empty);
    let without_members: HashSet<&str> = without_members.map(|group| group.group.as_str()).collect();
    let stuck_groups =
        overview.symptoms.lagging.iter().filter_map(|it| Some((it.group.as_str(), it.stuck.as_deref()?)));
    let stuck_groups: HashMap<&str, &StuckPartition> = stuck_groups.collect();

    let ranked = problems::rank(overview.causes.clone(), &overview.symptoms).into_iter();
    let with_step = |problem: problems::Problem| {
        let lines: Vec<String> =
            [&problem.message].into_iter().chain(&problem.effects).map(|line| sentence(line)).collect();
        let (caption, command, page) = details(overview, &problem);
        let stuck = if problem.kind == ProblemKind::GroupStuck { stuck_groups.get(&*problem.name) } else { None };
        let (caption, command) = match stuck {
            Some(stuck) => next_command(&overview.address, &problem.name, stuck),
            None => (caption.to_owned(), command),
        };
        let next = format!("{} {caption}", next_step(&problem, &without_members));
        Problem {
            kind: problem.kind.to_string(),
            is_outage: problem.is_outage,
            is_warning: problem.is_warning,
            what: lines.join(" "),
            next,
            manual: problem.kind.manual(),
            command,
            page,
            stuck: stuck.map(|stuck| Box::new(StuckPartition::clone(stuck))),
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
        kind: ProblemKind::NotReady.to_string(),
        is_outage: true,
        is_warning: false,
        what: format!("Broker {} is not ready: {reason}.", overview.node_id),
        next: format!("{} To wait for it:", ProblemKind::NotReady.next_step()),
        manual: ProblemKind::NotReady.manual(),
        command: command(&overview.address, "cluster status --wait", None),
        page: path(&["cluster"]),
        stuck: None,
    }
}

/// A line of `cluster status` as a sentence. It may end with a command, which gets no period.
pub(super) fn sentence(line: &str) -> String {
    let mut characters = line.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    let end = if line.contains("hanzo-stream ") { None } else { Some('.') };
    first.into_iter().chain(characters).chain(end).collect()
}

fn next_step(problem: &problems::Problem, without_members: &HashSet<&str>) -> &'static str {
    use ProblemKind::{GroupAboutToLoseRecords, GroupFallingBehind, GroupLostRecords};

    let is_about_lag = matches!(problem.kind, GroupLostRecords | GroupAboutToLoseRecords | GroupFallingBehind);
    if is_about_lag && without_members.contains(problem.name.as_str()) {
        return "It has no members. Start its consumers, or delete the group if it is unused.";
    }
    problem.kind.next_step()
}

/// The caption of a command that shows more, that command, and the page that does.
fn details(overview: &Overview, problem: &problems::Problem) -> (&'static str, String, String) {
    use ProblemKind::*;

    let name = problem.name.as_str();
    let run = |what: &str, name| command(&overview.address, what, name);
    let on_cluster = |caption, what| (caption, run(what, None), path(&["cluster"]));
    let on_disks = |caption| on_cluster(caption, "cluster log-dirs --partitions");
    let on_group = |caption, what| (caption, run(what, Some(name)), path(&["groups", name]));
    let on_topic = |caption, what, topic| (caption, run(what, Some(topic)), path(&["topics", topic]));
    let on_clients = |caption, what: &str| (caption, run(what, None), path(&["clients"]));

    match &problem.kind {
        OfflinePartition | UnderMinIsr | UnderReplicatedPartition | OfflineReplica => {
            let topic = name.rsplit_once('-').map_or(name, |(topic, _)| topic);
            on_topic("The leader and ISR of each partition:", "topics describe", topic)
        }
        FullLogDirectory | FillingLogDirectory | NearlyFullLogDirectory => on_disks("Disk usage by partition:"),
        kind if kind.is_store_access() => on_disks("Disk usage by partition:"),
        FailedLogDirectory | HungLogDirectory => on_disks("Its partitions:"),
        BrokerDown | BrokerNotReached => on_cluster("Every affected partition:", "cluster status --output json"),
        GroupLostRecords | GroupAboutToLoseRecords | GroupFallingBehind | GroupStuck => {
            on_group("Its offsets:", "groups describe")
        }
        GroupRebalancing => on_group("The group's members:", "groups describe --members"),
        InvalidRecords => on_topic("The producers and the validation errors:", "topics problems", name),
        ExpiredCertificate | ExpiringCertificate => {
            let address = quoted(name);
            let command = format!(
                "openssl s_client -connect {address} </dev/null 2>/dev/null | openssl x509 -noout -subject -dates"
            );
            ("The certificate in use:", command, path(&["cluster"]))
        }
        ConnectionRejected => {
            on_clients("The broker's listeners and limits:", &format!("configs describe --broker {name} --all"))
        }
        AuthenticationFailed => on_clients("The cluster's users:", "users list"),
        AuthorizationDenied => {
            let newest = overview.symptoms.rejections.iter().find_map(|rejection| add_acl(&rejection.kind));
            on_clients("Without --dry-run this command adds it:", &newest.unwrap_or_default())
        }
        LateTransaction => ("All open transactions:", run("cluster transactions list", None), path(&["transactions"])),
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
