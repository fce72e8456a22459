//! The overview's problems, the most severe first, each with its next step. A pure function of what the brokers report.

mod clients;
mod groups;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::address::path;
use super::model::{Cause, Certificate, DirState, InvalidTopic, Overview, Problem};
use super::parts::command::{command, quoted};
use super::parts::figure::{count, duration, size};
use super::parts::time::minute;

/// Problems of one kind that are listed; the pages have all.
const NAMED_MAX: usize = 5;
/// A disk is nearly full with less than one part in this many free.
const NEARLY_FULL: u64 = 10;
/// A disk is reported if it will be full within this time (seconds).
const FILLING_SECONDS: f64 = 86_400.0;
/// A certificate is reported if it expires within this time (milliseconds).
const CERTIFICATE_MILLIS: i64 = 30 * 86_400_000;
/// Invalid records of one topic in five minutes that make a problem. Fewer are a note.
const INVALID_RECENT_MIN: usize = 10;

/// Outages, then data loss, then the rest.
pub(crate) fn problems(overview: &Overview) -> Vec<Problem> {
    let causes = overview.symptoms.causes.iter().filter(|cause| cause.kind != groups::ABOUT_TO_LOSE);
    let causes = causes.map(|cause| of_cause(overview, cause));
    let (mut problems, degraded): (Vec<_>, Vec<_>) = causes.partition(|problem| problem.is_outage);
    problems.extend(certificates(overview, true));
    problems.extend(groups::losing(overview));
    problems.extend(degraded);
    problems.extend(disks(overview));
    problems.extend(groups::falling_behind(overview));
    problems.extend(groups::frequent_rebalances(overview));
    problems.extend(invalid_records(overview));
    problems.extend(clients::rejected(overview));
    problems.extend(certificates(overview, false));
    problems
}

/// What is worth knowing, and does not make the cluster unhealthy.
pub(crate) fn notes(overview: &Overview) -> Vec<String> {
    let rare = overview.symptoms.invalid.iter().filter(|topic| topic.recent < INVALID_RECENT_MIN);
    let invalid = rare.take(NAMED_MAX).map(|topic| format!("{} since the brokers started.", failed_validation(topic)));
    overview.notes.iter().map(|note| sentence(note)).chain(invalid).collect()
}

/// This broker is starting or stopping.
pub(crate) fn not_ready(overview: &Overview, reason: &str) -> Problem {
    let what = format!("Broker {} is not ready: {reason}.", overview.node_id);
    let next = "The broker's log shows its progress. To wait for it:";
    Problem {
        is_outage: true,
        ..warning(what, next, command(&overview.address, "cluster status --wait", None), &["cluster"])
    }
}

fn warning(what: String, next: &str, command: String, page: &[&str]) -> Problem {
    Problem { is_outage: false, what, next: next.to_owned(), command, page: path(page) }
}

/// A line of `cluster status` as a sentence. It may end with a command, which gets no period.
fn sentence(line: &str) -> String {
    let mut characters = line.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    let end = if line.contains("hanzo-stream ") { None } else { Some('.') };
    first.into_iter().chain(characters).chain(end).collect()
}

fn of_cause(overview: &Overview, cause: &Cause) -> Problem {
    let run = |what, name| command(&overview.address, what, name);
    let lines: Vec<String> = [&cause.message].into_iter().chain(&cause.effects).map(|line| sentence(line)).collect();
    let what = lines.join(" ");
    let log_dirs = || run("cluster log-dirs --partitions", None);
    let (is_outage, problem) = match cause.kind.as_str() {
        "offline-partition" | "under-min-isr" | "under-replicated-partition" | "offline-replica" => {
            let topic = cause.name.rsplit_once('-').map_or(cause.name.as_str(), |(topic, _)| topic);
            let next = "The leader and ISR of each partition:";
            (false, warning(what, next, run("topics describe", Some(topic)), &["topics", topic]))
        }
        "full-log-directory" => {
            let next = "Free disk space, or shorten the retention of the largest topics. Disk usage by partition:";
            (true, warning(what, next, log_dirs(), &["cluster"]))
        }
        "failed-log-directory" | "hung-log-directory" => {
            (true, warning(what, "Repair the disk, then restart the broker. Its partitions:", log_dirs(), &["cluster"]))
        }
        "broker-down" | "broker-not-reached" => {
            let next = "Start the broker, or check its network. Every affected partition:";
            // Until it is fenced, it remains the leader of its partitions.
            (
                cause.kind == "broker-not-reached",
                warning(what, next, run("cluster status --output json", None), &["cluster"]),
            )
        }
        kind if kind.starts_with("store-") => {
            let next = "The broker retries by itself. Records that wait for an upload stay on its disks:";
            (false, warning(what, next, log_dirs(), &["cluster"]))
        }
        "late-transaction" => {
            (false, warning(what, "All open transactions:", run("cluster transactions list", None), &["transactions"]))
        }
        kind => {
            let is_outage = matches!(kind, "no-quorum-leader" | "no-broker" | "stuck-coordinator");
            (is_outage, warning(what, "The full status:", run("cluster status", None), &["cluster"]))
        }
    };
    Problem { is_outage: is_outage || cause.stops_partitions, ..problem }
}

/// When that will be: `2026-12-24 14:05 UTC, in 3 h`.
fn at(now: i64, seconds: f64) -> String {
    format!("{}, in {}", minute(now.saturating_add((seconds * 1000.0) as i64)), duration(seconds))
}

/// Disks that will be full soon, or nearly are.
fn disks(overview: &Overview) -> Vec<Problem> {
    let soon = overview.symptoms.filling.iter().filter(|(.., seconds)| *seconds < FILLING_SECONDS);
    let filling = soon.map(|(broker, path, seconds)| {
        let at = at(overview.symptoms.now, *seconds);
        format!("At the last hour's rate, log directory {path} of broker {broker} will be full at {at}.")
    });
    let online = overview.log_dirs.iter().filter(|dir| dir.state == DirState::Online);
    let nearly_full = online.filter(|dir| dir.free_bytes < dir.total_bytes / NEARLY_FULL).map(|dir| {
        let (free, total) = (size(dir.free_bytes), size(dir.total_bytes));
        format!("Log directory {} of broker {} is nearly full: {free} of {total} free.", dir.path, dir.broker)
    });
    let next = "A full disk rejects records. Free disk space, or shorten the retention of the largest topics. Disk usage by partition:";
    let command = command(&overview.address, "cluster log-dirs --partitions", None);
    filling.chain(nearly_full).map(|what| warning(what, next, command.clone(), &["cluster"])).collect()
}

fn failed_validation(InvalidTopic { topic, total, .. }: &InvalidTopic) -> String {
    format!("{} {} for {topic} failed schema validation", count(*total), if *total == 1 { "record" } else { "records" })
}

fn invalid_records(overview: &Overview) -> Vec<Problem> {
    let frequent = overview.symptoms.invalid.iter().filter(|topic| topic.recent >= INVALID_RECENT_MIN);
    let problems = frequent.take(NAMED_MAX).map(|invalid| {
        let what =
            format!("{}, at least {} of them in the last 5 minutes.", failed_validation(invalid), invalid.recent);
        let command = command(&overview.address, "topics problems", Some(&invalid.topic));
        warning(what, "The producers and the validation errors:", command, &["topics", &invalid.topic])
    });
    problems.collect()
}

/// Certificates that have expired, or those that will soon.
fn certificates(overview: &Overview, has_expired: bool) -> Vec<Problem> {
    let symptoms = &overview.symptoms;
    // One certificate often serves every listener of every broker.
    let mut by_expiry = BTreeMap::<i64, (&Certificate, usize)>::new();
    for certificate in &symptoms.certificates {
        by_expiry.entry(certificate.ends).and_modify(|(_, others)| *others += 1).or_insert((certificate, 0));
    }
    let mut problems = Vec::new();
    for (certificate, others) in by_expiry.into_values() {
        let left = certificate.ends.saturating_sub(symptoms.now);
        if left >= CERTIFICATE_MILLIS || has_expired != (left <= 0) {
            continue;
        }
        let others = if others > 0 { format!(" (and {others} more)") } else { String::new() };
        let subject =
            format!("The certificate of listener {} on broker {}{others}", certificate.listener, certificate.broker);
        let what = match has_expired {
            true => format!("{subject} has expired: clients refuse to connect."),
            false => format!("{subject} expires at {}.", at(symptoms.now, left as f64 / 1e3)),
        };
        let next = "Replace its file; the broker reloads it. The certificate in use:";
        let address = quoted(&certificate.address);
        let command =
            format!("openssl s_client -connect {address} </dev/null 2>/dev/null | openssl x509 -noout -subject -dates");
        problems.push(Problem { is_outage: has_expired, ..warning(what, next, command, &["cluster"]) });
    }
    problems
}
