//! Metrics of the share partitions that this broker leads.

use super::families::Kind;
use super::series::Series;
use crate::features::share::{QueueMetrics, TopicMetrics};

pub(super) fn write(series: &mut Series<'_>, metrics: &QueueMetrics) {
    series.unlimited().gauge("kafka_share_sessions", "Open share sessions.", metrics.sessions as f64);
    let mut family = |name, kind, help, value: fn(&TopicMetrics) -> u64| {
        series.family((name, kind, help), metrics.topics.iter(), |family, ((group, topic), counts)| {
            family.integer(&[("group", group), ("topic", topic)], value(counts));
        });
    };
    let help = "Records that members of a share group hold, in the partitions that this broker leads.";
    family("hanzo_share_locked_records", Kind::Gauge, help, |counts| counts.locked);
    let help = "Records of a share group in their retry backoff, in the partitions that this broker leads.";
    family("hanzo_share_waiting_records", Kind::Gauge, help, |counts| counts.waiting);
    let help = "Records of a share group whose dead letters this broker has yet to write.";
    family("hanzo_share_archiving_records", Kind::Gauge, help, |counts| counts.archiving);
    let help = "Records that a share group without a dead-letter topic keeps retrying beyond their delivery limit.";
    family("hanzo_share_exhausted_records", Kind::Gauge, help, |counts| counts.exhausted);
    let help = "Dead letters that this broker has written for a share group, by source topic.";
    family("hanzo_share_dead_letters_total", Kind::Counter, help, |counts| counts.totals.dead_letters);
    let help = "Records that members of a share group have accepted.";
    family("hanzo_share_accepted_records_total", Kind::Counter, help, |counts| counts.totals.outcomes.accepted);
    let help = "Deliveries that a member has released, or whose session has closed.";
    family("hanzo_share_released_records_total", Kind::Counter, help, |counts| counts.totals.outcomes.released);
    let help = "Deliveries whose lock has expired.";
    family("hanzo_share_expired_records_total", Kind::Counter, help, |counts| counts.totals.outcomes.expired);
    let help = "Records that a share group has given up without a dead letter.";
    family("hanzo_share_dropped_records_total", Kind::Counter, help, |counts| counts.totals.outcomes.dropped);
    let help = "Records that were deleted before a share group had finished them.";
    family("hanzo_share_deleted_records_total", Kind::Counter, help, |counts| counts.totals.deleted);
    let help = "How often a fetch of a share group has looked for records in a partition.";
    family("hanzo_share_partition_checks_total", Kind::Counter, help, |counts| counts.totals.checks);
}
