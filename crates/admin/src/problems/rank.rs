//! The order of problems, and the warnings about disks, certificates, invalid records and rejected clients.

use std::collections::{BTreeMap, BTreeSet};

use stream_types::ProblemKind;

use super::problem::Problem;
use super::symptoms::{Certificate, InvalidTopic, RefusalKind, Symptoms};
use super::{groups, groups_claim};
use crate::figure::{count, duration, minute, size};

/// Warnings of one kind that people are shown. The rest is counted, and JSON has all.
pub const NAMED_MAX: usize = 5;
/// A disk is nearly full with less than one part in this many free.
const NEARLY_FULL: u64 = 10;
/// A disk is reported if it will be full within this time (seconds).
pub const FILLING_SECONDS: f64 = 86_400.0;
/// A certificate is reported if it expires within this time (milliseconds).
pub const CERTIFICATE_MILLIS: i64 = 30 * 86_400_000;
/// Invalid records of one topic in five minutes that make a warning. Fewer are a note.
const INVALID_RECENT_MIN: usize = 10;

/// Causes and warnings in one order: outages, then data loss, then the rest.
pub fn rank(mut causes: Vec<Problem>, symptoms: &Symptoms) -> Vec<Problem> {
    // A damaged log is the cause of an outage of its partition. Its name is `BROKER:PARTITION`.
    let stopped: BTreeSet<String> =
        causes.iter().filter(|cause| cause.is_outage).flat_map(|cause| cause.partitions.clone()).collect();
    for damaged in causes.iter_mut().filter(|cause| cause.kind == ProblemKind::DamagedLog) {
        damaged.is_outage |= damaged.name.split_once(':').is_some_and(|(_, partition)| stopped.contains(partition));
    }
    let about_to_lose: Vec<Problem> =
        causes.extract_if(.., |cause| cause.kind == ProblemKind::GroupAboutToLoseRecords).collect();
    let falling_behind = groups::falling_behind(symptoms, &about_to_lose);
    let (mut problems, degraded): (Vec<_>, Vec<_>) = causes.into_iter().partition(|cause| cause.is_outage);
    problems.extend(certificates(symptoms, true));
    problems.extend(groups::lost_records(symptoms));
    problems.extend(groups::by_deletion(symptoms, about_to_lose));
    problems.extend(degraded);
    problems.extend(disks(symptoms));
    problems.extend(groups::stuck(symptoms));
    problems.extend(falling_behind);
    problems.extend(groups::frequent_rebalances(symptoms));
    problems.extend(invalid_records(symptoms));
    problems.extend(rejections(symptoms));
    problems.extend(certificates(symptoms, false));
    problems
}

/// What is worth knowing, and may need no action.
pub fn notes(symptoms: &Symptoms) -> impl Iterator<Item = Problem> {
    let rare = symptoms.invalid.iter().filter(|topic| topic.recent < INVALID_RECENT_MIN);
    let rare = rare.map(|invalid| invalid_warning(invalid, " since the brokers started"));

    let mut seen = BTreeSet::new();
    let distinct = symptoms.notes.iter().filter(move |note| seen.insert((&note.kind, &note.topic, &note.cause)));
    let of_topics =
        distinct.map(|note| Problem::new(ProblemKind::from_name(&note.kind), &note.topic, note.message.clone()));

    of_topics.chain(groups_claim::notes(&symptoms.tokens)).chain(rare)
}

/// When that will be: `2026-12-24 14:05 UTC, in 3 h`.
pub(super) fn at(now: i64, seconds: f64) -> String {
    format!("{}, in {}", minute(now.saturating_add((seconds * 1000.0) as i64)), duration(seconds))
}

/// Disks that will be full soon, or nearly are.
fn disks(symptoms: &Symptoms) -> impl Iterator<Item = Problem> {
    let soon = symptoms.filling.iter().filter(|(.., seconds)| *seconds < FILLING_SECONDS);
    let filling = soon.map(|(broker, path, seconds)| {
        let at = at(symptoms.now, *seconds);
        let cause = symptoms.filling_causes.iter().find(|cause| cause.broker == *broker && cause.path == *path);
        let period = if cause.is_some_and(|cause| cause.is_recent) { "minutes'" } else { "hour's" };

        let mut message =
            format!("at the last {period} rate, log directory {path} of broker {broker} will be full at {at}");
        if let Some(advice) = cause.and_then(|cause| cause.advice.as_ref()) {
            message = format!("{message}: {advice}");
        }
        Problem::new(ProblemKind::FillingLogDirectory, path, message)
    });
    let nearly_full =
        symptoms.disks.iter().filter(|disk| disk.free_bytes < disk.total_bytes / NEARLY_FULL).map(|disk| {
            let (free, total) = (size(disk.free_bytes), size(disk.total_bytes));
            let message =
                format!("log directory {} of broker {} is nearly full: {free} of {total} free", disk.path, disk.broker);
            Problem::new(ProblemKind::NearlyFullLogDirectory, &disk.path, message)
        });
    filling.chain(nearly_full)
}

fn invalid_warning(InvalidTopic { topic, total, .. }: &InvalidTopic, when: &str) -> Problem {
    let records = if *total == 1 { "record" } else { "records" };
    let message = format!("{} {records} for {topic} failed schema validation{when}", count(*total));
    Problem::new(ProblemKind::InvalidRecords, topic, message)
}

fn invalid_records(symptoms: &Symptoms) -> impl Iterator<Item = Problem> {
    let frequent = symptoms.invalid.iter().filter(|topic| topic.recent >= INVALID_RECENT_MIN);
    frequent.map(|invalid| {
        invalid_warning(invalid, &format!(", at least {} of them in the last 5 minutes", invalid.recent))
    })
}

/// The latest rejection of each kind, named after its broker.
fn rejections(symptoms: &Symptoms) -> Vec<Problem> {
    let describe = |refusal: &RefusalKind| match refusal {
        RefusalKind::Connection => (ProblemKind::ConnectionRejected, "connection rejected"),
        RefusalKind::Login => (ProblemKind::AuthenticationFailed, "authentication failed"),
        RefusalKind::Right { .. } => (ProblemKind::AuthorizationDenied, "authorization denied"),
    };
    let mut problems: Vec<Problem> = Vec::new();
    for rejection in &symptoms.rejections {
        let (kind, what) = describe(&rejection.kind);
        if problems.iter().any(|problem| problem.kind == kind) {
            continue;
        }
        let others = symptoms.rejections.iter().filter(|other| describe(&other.kind).0 == kind).count() - 1;
        let others = if others > 0 { format!(" (and {} more)", count(others as u64)) } else { String::new() };
        let (address, broker, reason) = (&rejection.address, rejection.broker.to_string(), &rejection.reason);
        let message = format!("{what} for a client at {address} on broker {broker}: {reason}{others}");
        problems.push(Problem::new(kind, &broker, message));
    }
    problems
}

/// Certificates that have expired, or those that will soon, named after their listener's address.
fn certificates(symptoms: &Symptoms, has_expired: bool) -> Vec<Problem> {
    // One certificate often serves every listener of every broker.
    let mut by_expiry = BTreeMap::<i64, (&Certificate, usize)>::new();
    for certificate in &symptoms.certificates {
        by_expiry.entry(certificate.ends).and_modify(|(_, others)| *others += 1).or_insert((certificate, 0));
    }
    let mut problems = Vec::new();
    for (Certificate { broker, listener, address, ends }, others) in by_expiry.into_values() {
        let left = ends.saturating_sub(symptoms.now);
        if left >= CERTIFICATE_MILLIS || has_expired != (left <= 0) {
            continue;
        }
        let others = if others > 0 { format!(" (and {others} more)") } else { String::new() };
        let subject = format!("the certificate of listener {listener} on broker {broker}{others}");
        problems.push(if has_expired {
            let message = format!("{subject} has expired: clients refuse to connect");
            Problem::new(ProblemKind::ExpiredCertificate, address, message)
        } else {
            let message = format!("{subject} expires at {}", at(symptoms.now, left as f64 / 1e3));
            Problem::new(ProblemKind::ExpiringCertificate, address, message)
        });
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forecast_is_a_warning_and_an_expired_certificate_is_not() {
        let certificate = |ends| Certificate { ends, ..Certificate::default() };
        let symptoms = Symptoms {
            filling: vec![(1, "/data".into(), 18_000.0)],
            certificates: vec![certificate(1000), certificate(-1000)],
            ..Symptoms::default()
        };
        let ranked = rank(vec![Problem::new(ProblemKind::BrokerDown, "2", String::new())], &symptoms);
        assert_eq!(
            ranked.iter().map(|problem| (problem.kind.name(), problem.is_warning)).collect::<Vec<_>>(),
            [
                ("expired-certificate", false),
                ("broker-down", false),
                ("filling-log-directory", true),
                ("expiring-certificate", true)
            ]
        );
    }
}
