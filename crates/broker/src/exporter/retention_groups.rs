//! What named groups keep from retention. Only a partition's leader counts bytes and records, so sums over brokers are right.

use std::collections::BTreeMap;

use super::families::Kind;
use super::series::Series;
use crate::features::retention_groups::HoldStatus;

/// By topic and group.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct HoldMetrics(pub(super) BTreeMap<(String, String), HoldStatus>);

impl HoldMetrics {
    pub(super) fn write(&self, series: &mut Series<'_>) {
        let mut write = |name, kind, help, value: fn(&HoldStatus) -> u64| {
            series.family((name, kind, help), self.0.iter(), |family, ((topic, group), status)| {
                family.integer(&[("group", group), ("topic", topic)], value(status));
            });
        };
        let help = "Bytes beyond retention that are kept because the group has not read them.";
        write("hanzo_retention_held_bytes", Kind::Gauge, help, |status| status.held_bytes);
        let help = "1 if the group's held records are near their byte limit, or on a disk that is low on space.";
        write("hanzo_retention_hold_at_risk", Kind::Gauge, help, |status| status.risk.is_some().into());
        let help = "Held records that were deleted unread, because of the byte limit or a nearly full disk.";
        write("hanzo_retention_deleted_unread_records_total", Kind::Counter, help, |status| status.deleted_unread);
    }
}
