//! The age of this broker's last backup: a note, or a problem when it is overdue.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;
use crate::features::store::backup::age_text;

/// A backup is overdue after this many intervals, and at least after [`OVERDUE_MIN`].
const OVERDUE_INTERVALS: u32 = 3;
const OVERDUE_MIN: Duration = Duration::from_secs(600);

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let age_ms = broker.store.backups.age_ms(broker.clock.wall());
    let Some((interval, age_ms)) = broker.config.backup_interval.zip(age_ms) else { return Vec::new() };
    vec![finding(broker.node_id().get(), interval, age_ms, broker.store.backups.completed_at().is_some())]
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
