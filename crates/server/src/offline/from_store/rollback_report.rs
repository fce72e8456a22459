//! What a restore says about its rollback: what it takes back, what it cannot vouch for, and when a person must agree.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_admin::text::escaped;
use stream_admin::time::format_moment;
use stream_broker::offline::{age_text, contents};
use stream_config::ServerConfig;
use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::features::is_durable_by_default;
use stream_store::backup::period;
use stream_store_logic::backup::{CLOCK_MARGIN, Contents};

use super::plan::{PartitionPlan, Plan};
use super::rollback::{RollbackPolicy, RolledBack};
use super::watch::two_intervals;
use crate::offline::stopped_node::{list, print_fact, short_list};

/// A backup is far behind after this many of the periods at which its broker shows that it runs, and at least this time.
const FAR_BEHIND_PERIODS: u32 = 3;
const FAR_BEHIND_MIN: Duration = Duration::from_secs(15);

pub(super) fn print(config: &ServerConfig, plan: &Plan) {
    let RolledBack { transactional_ids, first_offsets, groups, .. } = &plan.rolled_back;
    if let Some(horizon) = plan.horizon {
        let text = if plan.rolled_back.is_empty() {
            "nothing".to_owned()
        } else {
            format!("commits since {} that only some backups have:", format_moment(horizon.certain().0))
        };
        print_fact("rolled back", &text);
    }

    let aborted: Vec<_> = first_offsets.iter().map(|(name, offset)| format!("{name} from offset {offset}")).collect();
    for (label, names) in [
        ("transactional ids", transactional_ids.iter().cloned().collect()),
        ("transactions aborted in", aborted),
        ("groups that read input again", groups.iter().cloned().collect()),
    ] {
        if !names.is_empty() {
            print_fact("", &format!("{label}: {}", escaped(&list(&names))));
        }
    }

    for (index, limit) in limits(config, plan).iter().enumerate() {
        print_fact(if index == 0 { "limits" } else { "" }, limit);
    }
}

/// Why the restore needs `--accept-rollback`, if it does.
pub(super) fn unconfirmed(config: &ServerConfig, plan: &Plan) -> Option<String> {
    let mut causes = Vec::new();

    // A broker that has outlived the others is far ahead of them too, but has committed nothing since.
    let span = plan.horizon.zip(plan.rolled_back.last_time).map(|(horizon, last)| last.0 - horizon.oldest().0);
    if span.is_some_and(|millis| millis > lag_limit_ms(config, plan)) {
        causes.extend(far_behind(config, plan).map(|lag| format!("{lag}, so later commits are rolled back")));
    }
    if !plan.tiered_transactions.is_empty() {
        let names = short_list(&plan.tiered_transactions);
        causes.push(format!(
            "the segments of {names} from long after the backup are left out, because they have transactions"
        ));
    }

    (!causes.is_empty() && plan.policy == RollbackPolicy::Recent).then(|| {
        format!(
            "{}: confirm that with --accept-rollback, or keep them with --no-rollback, which can leave transactions partial",
            causes.join(", and ")
        )
    })
}

/// Names the partitions whose backups are far behind the newest, unless a flag has accepted that.
pub(super) fn far_behind(config: &ServerConfig, plan: &Plan) -> Option<String> {
    let newest = plan.horizon.filter(|_| plan.policy == RollbackPolicy::Recent)?.newest();
    let limit_ms = lag_limit_ms(config, plan);
    let lag_ms = |partition: &PartitionPlan| partition.complete_until.map_or(0, |time| newest.0.saturating_sub(time.0));

    let behind: Vec<_> = plan.partitions.iter().filter(|partition| lag_ms(partition) > limit_ms).collect();
    let longest = behind.iter().map(|partition| lag_ms(partition)).max()?;
    let names: Vec<_> = behind.iter().map(|partition| &partition.name).collect();
    Some(format!("the backups of {} are up to {} behind the others", short_list(&names), age_text(longest)))
}

fn lag_limit_ms(config: &ServerConfig, plan: &Plan) -> i64 {
    let tail_interval = config.backup_tail_interval.filter(|_| plan.is_continuous).unwrap_or_default();
    let period = period(two_intervals(config) / 2, plan.is_continuous).max(tail_interval);
    i64::try_from(FAR_BEHIND_MIN.max(period.saturating_mul(FAR_BEHIND_PERIODS)).as_millis()).unwrap_or(i64::MAX)
}

/// The ways in which this restore can still be inconsistent.
fn limits(config: &ServerConfig, plan: &Plan) -> Vec<String> {
    let config = StaticConfig::new(config.node_id, config.static_config());
    let mut limits = Vec::new();

    if plan.policy == RollbackPolicy::Declined && (plan.horizon.is_some() || !plan.later.is_empty()) {
        limits.push("with --no-rollback, transactions can be partial, and groups can skip input".to_owned());
    } else if plan.backups.len() > 1 {
        let margin = CLOCK_MARGIN.as_secs_f64();
        limits.push(format!("the backups fit together only if the brokers' clocks were within {margin} s"));
        if plan.has_transactions() && !is_durable_by_default(&plan.image) {
            limits.push(
                "before `cluster upgrade`, the old transaction protocol needs clocks that agree to milliseconds"
                    .to_owned(),
            );
        }
    }
    if !plan.rolled_back.is_empty() {
        limits.push("consumers and the archive may already have seen what is rolled back".to_owned());
    }
    if plan.skips_damaged && plan.has_damaged_piece {
        limits.push("with --skip-damaged, a transaction can lack its damaged records".to_owned());
    }

    // The report of a backup that is not continuous has its own list.
    let has_opted_out = |it: &&PartitionPlan| contents(&plan.image, &config, true, &it.name.topic) == Contents::Bounds;
    let opted_out = topics(plan.partitions.iter().filter(has_opted_out));
    if !opted_out.is_empty() && plan.is_continuous {
        limits.push(format!(
            "transactions and groups are restored without their records in {opted_out}, which opted out"
        ));
    }

    let lacks_history = |it: &&PartitionPlan| {
        let is_compacted = effective_topic_config(&plan.image, &config, &it.name.topic).cleanup_policy.compact;
        !it.has_history && (it.remote.is_some() || (is_compacted && it.has_records()))
    };
    let without_history = topics(plan.partitions.iter().filter(lacks_history));
    if !without_history.is_empty() && !plan.rolled_back.is_empty() {
        limits.push(format!(
            "no earlier backup has {without_history}, so what was compacted or tiered there is not rolled back"
        ));
    }
    limits
}

fn topics<'a>(partitions: impl Iterator<Item = &'a PartitionPlan>) -> String {
    let names: BTreeSet<&str> = partitions.map(|partition| partition.name.topic.as_str()).collect();
    short_list(&Vec::from_iter(names))
}
