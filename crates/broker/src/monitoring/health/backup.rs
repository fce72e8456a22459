//! The age of this broker's last backup: a note, or a problem when it is overdue. The same for the lag of a continuous backup.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;
use crate::features::store::backup::age_text;

/// A backup is overdue after this many intervals, and at least after [`OVERDUE_MIN`].
const OVERDUE_INTERVALS: u32 = 3;
const OVERDUE_MIN: Duration = Duration::from_secs(600);
/// A continuous backup is behind after this many of its intervals, and at least after [`BEHIND_MIN`].
const BEHIND_INTERVALS: u32 = 10;
const BEHIND_MIN: Duration = Duration::from_secs(60);

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let age_ms = broker.store.backups.age_ms(broker.clock.wall());
    let Some((interval, age_ms)) = broker.config.backup_interval.zip(age_ms) else { return Vec::new() };
    let node = broker.node_id().get();
    let checkpoint = finding(node, interval, age_ms, broker.store.backups.completed_at().is_some());
    let lag = broker.store.backup_lag();
    let continuous = broker.config.backup_tail_interval.map(|interval| lag_finding(node, interval, lag, age_ms));
    // While a continuous backup works, the age of its checkpoint says nothing about what would be lost.
    let checkpoint = Some(checkpoint).filter(|checkpoint| checkpoint.is_problem || continuous.is_none());
    let losses = broker.store.undo_losses().into_iter().enumerate();
    let losses = losses.map(|(number, loss)| {
        Finding::note("undo-incomplete", format!("{node}:{number}"), format!("broker {node}: {loss}"))
    });
    continuous.into_iter().chain(checkpoint).chain(losses).collect()
}

/// Without a known lag, `age_ms` counts: the age of the last backup, or of the process.
fn lag_finding(node: i32, interval: Duration, lag: Option<Duration>, age_ms: i64) -> Finding {
    let message = match lag {
        Some(lag) if lag < BEHIND_MIN => {
            format!("broker {node}: the object store has every record that is older than {:.1} s", lag.as_secs_f64())
        }
        Some(lag) => format!(
            "broker {node}: the object store may lack the records of the last {}",
            age_text(lag.as_millis() as i64)
        ),
        None => format!("broker {node}: the object store has no complete backup that this broker knows of"),
    };
    match lag.unwrap_or(Duration::from_millis(age_ms.unsigned_abs()))
        < interval.saturating_mul(BEHIND_INTERVALS).max(BEHIND_MIN)
    {
        true => Finding::note("backup", node.to_string(), message),
        false => Finding::problem("backup-behind", node.to_string(), message),
    }
}

fn finding(node: i32, interval: Duration, age_ms: i64, has_backup: bool) -> Finding {
    let message = match has_backup {
        true => format!("broker {node}: the last backup is {} old", age_text(age_ms)),
        false => format!("broker {node}: no backup has completed since its start {} ago", age_text(age_ms)),
    };
    if Duration::from_millis(age_ms.unsigned_abs()) < interval.saturating_mul(OVERDUE_INTERVALS).max(OVERDUE_MIN) {
        return Finding::note("backup", node.to_string(), message);
    }
    Finding::problem(
        "backup-overdue",
        node.to_string(),
        format!("{message}, and a restore would lose everything since"),
    )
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
