//! The age of this broker's last backup: a note, or a problem when it is overdue. The same for the lag of a continuous backup.

use std::time::Duration;

use stream_admin::figure::{rate, size};
use stream_admin::time::format_moment;
use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_store_logic::backup::Contents;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::features::store::backup::{age_text, empty_topics};
use crate::features::store::last_restore::LastRestore;

/// A backup is overdue after this many intervals, and at least after [`OVERDUE_MIN`].
const OVERDUE_INTERVALS: u32 = 3;
const OVERDUE_MIN: Duration = Duration::from_secs(600);
/// A continuous backup is behind after this many of its intervals, and at least after [`BEHIND_MIN`].
const BEHIND_INTERVALS: u32 = 10;
const BEHIND_MIN: Duration = Duration::from_secs(60);
/// From this lag on, a link that is too slow is named. Less may be one burst.
const SLOW_LINK_LAG_MIN: Duration = Duration::from_secs(10);
/// Unprotected partitions that a finding names.
const NAMED_MAX: usize = 3;
/// A restore is shown for a week (milliseconds).
const RESTORE_SHOWN_MS: i64 = 7 * 86_400_000;

pub(super) fn last_restore(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let is_recent = |last: &&LastRestore| broker.clock.wall().0.saturating_sub(last.time.0) < RESTORE_SHOWN_MS;
    let Some(LastRestore { time, backup_time }) = broker.store.last_restore.get().filter(is_recent) else {
        return Vec::new();
    };
    let (node, [time, backup_time]) = (broker.node_id(), [time, backup_time].map(|time| format_moment(time.0)));
    let message =
        format!("broker {node} was restored at {time} from the backup of {backup_time}; any later records are lost");
    vec![Finding::new(ProblemKind::Restored, node.to_string(), message)]
}

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let age_ms = broker.store.backups.age_ms(broker.clock.wall());
    let Some((interval, age_ms)) = broker.config.backup_interval.zip(age_ms) else { return Vec::new() };
    let node = broker.node_id().get();
    let checkpoint = finding(node, interval, age_ms, broker.store.backups.completed_at().is_some());
    let continuous = broker.config.backup_tail_interval.map(|interval| lag_finding(broker, image, interval, age_ms));
    // While a continuous backup works, the age of its checkpoint says nothing about what would be lost.
    let checkpoint = Some(checkpoint).filter(|checkpoint| checkpoint.is_problem || continuous.is_none());
    let losses = broker.store.undo_losses().into_iter().enumerate();
    let losses = losses.map(|(number, loss)| {
        Finding::new(ProblemKind::UndoIncomplete, format!("{node}:{number}"), format!("broker {node}: {loss}"))
    });
    continuous.into_iter().chain(checkpoint).chain(losses).collect()
}

/// Without any known lag, `age_ms` decides whether it is a problem: the age of the last backup, or of the process.
fn lag_finding(broker: &Broker, image: &MetadataImage, interval: Duration, age_ms: i64) -> Finding {
    let (node, mut lag) = (broker.node_id(), broker.store.backup_lag());
    lag.unprotected.sort_by(|one, other| one.id.cmp(&other.id));
    let mut problems = broker.store.client.iter().flat_map(|store| store.problems());
    let has_damage = problems.any(|problem| problem.error.is_damage());

    let behind = lag.of_others.unwrap_or(Duration::from_millis(age_ms.unsigned_abs()));
    let is_backed_up = |topic: &str| broker.store.contents(image, topic) != Contents::Bounds;
    let cause = if behind >= SLOW_LINK_LAG_MIN { slow_link(broker, is_backed_up) } else { None };

    let exception = match empty_topics(image, &broker.static_config, true).len() {
        0 => String::new(),
        1 => "apart from 1 topic with hanzo.backup.enable=false, ".to_owned(),
        count => format!("apart from {count} topics with hanzo.backup.enable=false, "),
    };
    let message = match lag.known() {
        Some(lag) if lag < BEHIND_MIN && has_damage => format!(
            "broker {node}: objects are missing or damaged, although {exception}it has uploaded every record that is older than {:.1} s",
            lag.as_secs_f64()
        ),
        Some(lag) if lag < BEHIND_MIN && cause.is_none() => {
            let seconds = lag.as_secs_f64();
            format!("broker {node}: {exception}the object store has every record that is older than {seconds:.1} s")
        }
        Some(lag) => format!(
            "broker {node}: the object store may lack the records of the last {}",
            age_text(lag.as_millis() as i64)
        ),
        None if lag.unprotected.iter().all(|partition| partition.reader().is_some_and(|log| log.size().bytes == 0)) => {
            format!("broker {node}: the object store has no complete backup that this broker knows of")
        }
        None => {
            // The user's topics first.
            lag.unprotected.sort_by_key(|partition| partition.id.topic.starts_with('_'));
            let named = lag.unprotected.iter().take(NAMED_MAX).map(|partition| partition.id.to_string());
            let more = lag.unprotected.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
            let names = named.chain(more.map(|more| format!("{more} more"))).collect::<Vec<_>>().join(", ");
            let bytes = lag.unprotected.iter().filter_map(|partition| Some(partition.reader()?.size().bytes)).sum();
            let (stored, bytes) = (size(broker.store.backups.checkpoint_bytes().min(bytes)), size(bytes));
            format!(
                "broker {node}: not known to be in the object store: {names}; {stored} of at most {bytes} are uploaded"
            )
        }
    };
    let message = message + &cause.unwrap_or_default();

    let finding = match behind < interval.saturating_mul(BEHIND_INTERVALS).max(BEHIND_MIN) {
        true => Finding::new(ProblemKind::Backup, node.to_string(), message),
        false => Finding::new(ProblemKind::BackupBehind, node.to_string(), message),
    };
    Finding { lag_ms: lag.known().map(|lag| lag.as_millis() as u64), ..finding }
}

/// The end of a message, if the topics that are uploaded get more than the link to the store carries.
pub(super) fn slow_link(broker: &Broker, is_uploaded: impl Fn(&str) -> bool) -> Option<String> {
    let store = broker.store.client.as_ref()?;
    // In an outage, the last speed explains nothing.
    if store.inaccessible_for().is_some() {
        return None;
    }

    let uploaded = store.upload_bytes_per_second()?;
    let topics = broker.metrics.topics().into_iter().filter(|(name, ..)| is_uploaded(name));
    let produced: f64 = topics.map(|(.., rates)| rates.bytes_in).sum();
    (produced > uploaded).then(|| {
        format!(
            "; the link to the store is slower than the producers: it carries {}, and they write {}",
            rate(uploaded),
            rate(produced)
        )
    })
}

fn finding(node: i32, interval: Duration, age_ms: i64, has_backup: bool) -> Finding {
    let message = match has_backup {
        true => format!("broker {node}: the last backup is {} old", age_text(age_ms)),
        false => format!("broker {node}: no backup has completed since its start {} ago", age_text(age_ms)),
    };
    let lag_ms = has_backup.then_some(age_ms.unsigned_abs());
    if Duration::from_millis(age_ms.unsigned_abs()) < interval.saturating_mul(OVERDUE_INTERVALS).max(OVERDUE_MIN) {
        return Finding { lag_ms, ..Finding::new(ProblemKind::Backup, node.to_string(), message) };
    }
    let message = format!("{message}, and a restore would lose everything since");
    Finding { lag_ms, ..Finding::new(ProblemKind::BackupOverdue, node.to_string(), message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_overdue_after_ten_minutes_or_three_intervals() {
        let is_problem = |interval, age: i64| finding(1, Duration::from_secs(interval), age * 1000, true).is_problem;
        assert_eq!([is_problem(60, 599), is_problem(60, 600)], [false, true]);
        assert_eq!([is_problem(3600, 10_799), is_problem(3600, 10_800)], [false, true]);
    }
}
