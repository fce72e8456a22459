//! The backups of the whole cluster: each broker's lag, and what the store has.

use std::time::Duration;

use stream_client::Finding;
use stream_console::{BackupCheckpoint, Backups, BrokerBackup, Missing, UndoableChange};

use super::Pages;
use super::remote::block_on;
use crate::monitoring::reports::Query;
use crate::monitoring::reports::gather::gather;

const STORE_WAIT: Duration = Duration::from_secs(10);
/// The leaders of a topic see one change within this time (milliseconds).
const SAME_CHANGE_MS: u64 = 10_000;

pub(super) fn describe(pages: &Pages) -> Backups {
    let reports = gather(pages, &Query { findings: true, ..Query::default() });
    let store = pages.broker.store.client.as_ref().map(|store| store.url().to_string());
    let mut backups = Backups { store, ..Backups::default() };
    for node in reports.image.brokers().map(|broker| broker.id) {
        // A fenced broker has no report. Its backup is the one that matters most then, so it keeps its row.
        let Some(report) = reports.reports.get(&node) else {
            backups.missing.push(reports.missing_section("The backup figures", node));
            let state = Some("unknown".to_owned());
            backups.brokers.push(BrokerBackup { broker: node.get(), state, ..BrokerBackup::default() });
            continue;
        };
        let findings = Finding::decode_all(report.findings.as_bytes()).unwrap_or_default();
        let finding = findings.into_iter().filter(Finding::is_about_backup).min_by_key(|finding| !finding.is_problem);
        backups.brokers.push(BrokerBackup {
            broker: node.get(),
            has_responded: true,
            lag_ms: finding.as_ref().and_then(|finding| finding.lag_ms),
            is_problem: finding.as_ref().is_some_and(|finding| finding.is_problem),
            state: finding.map(|finding| finding.message),
        });
    }
    if backups.store.is_none() {
        return backups;
    }
    let catalog = match block_on(STORE_WAIT, pages.broker.store.recent_catalog()) {
        Ok(catalog) => catalog,
        Err(error) => {
            backups.missing.push(Missing { broker: None, what: format!("The kept backups are missing: {error}") });
            return backups;
        }
    };
    backups.checkpoints.extend(catalog.moments().into_iter().rev().map(|moment| BackupCheckpoint {
        timestamp: moment.time.0,
        generation: moment.generation,
        brokers: moment.brokers.iter().map(|node| node.get()).collect(),
    }));
    // Brokers begin their checkpoints in another order than they cut them.
    backups.checkpoints.sort_by_key(|checkpoint| std::cmp::Reverse(checkpoint.timestamp));
    let kept = catalog.summaries().iter().filter(|backup| backup.writer.generation <= reports.image.store_generation());
    let mut changes: Vec<_> =
        kept.flat_map(|backup| &backup.changes).filter(|it| pages.sees_topic(&it.topic)).collect();
    changes.sort_by_key(|change| (change.topic_id, change.cause, change.time));
    changes.dedup_by(|one, first| {
        (one.topic_id, one.cause) == (first.topic_id, first.cause) && one.time.0.abs_diff(first.time.0) < SAME_CHANGE_MS
    });
    changes.sort_by_key(|change| std::cmp::Reverse(change.time));
    backups.undoable.extend(changes.into_iter().map(|change| UndoableChange {
        topic: change.topic.clone(),
        cause: change.cause.name().to_owned(),
        timestamp: change.time.0,
        is_name_taken: reports.image.topic(&change.topic).is_some(),
    }));
    backups
}
