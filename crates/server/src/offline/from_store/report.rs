//! What `restore` prints: the age of the backup, what came back, and what did not.

use std::collections::BTreeSet;

use stream_admin::time::format_moment;
use stream_broker::offline::{age_text, contents};
use stream_client::clock;
use stream_config::ServerConfig;
use stream_metadata::config_def::StaticConfig;
use stream_store_logic::backup::Contents;
use stream_types::WallMillis;

use super::plan::{PartitionPlan, Plan};
use super::{inconsistent, rollback_report};
use crate::offline::stopped_node::{list, print_fact, print_line, short_list};

/// `facts` are those that only a real run knows.
pub(super) fn print(config: &ServerConfig, plan: &Plan, facts: &[(&str, String)]) {
    let (image, security) = (&plan.image, plan.image.security());
    print_fact("cluster", &format!("{}, generation {}", image.cluster_id(), plan.generation));
    print_fact("node", &config.node_id.to_string());
    for (node, time) in &plan.backups {
        print_fact("backup", &format!("{} by broker {node}", moment(*time)));
    }
    let (topics, partitions) = (image.topics().iter().count(), plan.partitions.len());
    print_fact("topics", &format!("{topics} with {partitions} partitions, each with one replica"));
    let users: BTreeSet<&str> = security.scram.keys().map(|(user, _)| user.as_str()).collect();
    print_fact("security", &format!("{} SCRAM users, {} ACLs", users.len(), security.acls.len()));
    let downloaded: u64 = plan.partitions.iter().map(|one| one.local_bytes()).sum();
    let tiered: u64 = image.tiered_partitions().map(|(.., range)| range.bytes).sum();
    print_fact("records", &format!("{downloaded} bytes on disk; {tiered} tiered bytes stay in the object store"));
    for (name, segments) in [("tiered later", &plan.later), ("tiered, not used", &plan.unused)] {
        if !segments.is_empty() {
            print_fact(name, &short_list(segments));
        }
    }
    let empty = empty_topics(config, plan);
    let text = if empty.is_empty() { "none".to_owned() } else { format!("{} (at their last offsets)", list(&empty)) };
    print_fact("empty topics", &text);
    inconsistent::print(plan, &empty);
    let advanced = names(plan, |partition| partition.archived_end > partition.records.end);
    if let Some(advanced) = advanced {
        print_fact("archive", &format!("ahead of the backup, so offsets are skipped in {advanced}"));
    }
    let gaps = archive_gaps(plan);
    if !gaps.is_empty() {
        print_fact("lost, not archived", &short_list(&gaps));
    }
    rollback_report::print(config, plan);
    facts.iter().for_each(|(name, value)| print_fact(name, value));
    if partitions > config.cluster.replicas_max as usize {
        print_line(&format!(
            "warning: {partitions} replicas are more than this node's limit of {} (hanzo.replicas.max), so it may run \
             out of memory: give it more before you start it",
            config.cluster.replicas_max
        ));
    }
    for warning in plan.warnings.iter().chain(&plan.shortfall).cloned().chain(warnings(plan)) {
        print_line(&format!("warning: {warning}"));
    }
}

/// The topics whose records no backup has.
fn empty_topics<'a>(config: &ServerConfig, plan: &'a Plan) -> Vec<&'a str> {
    let static_config = StaticConfig::new(config.node_id, config.static_config());
    let filled: BTreeSet<&str> =
        plan.partitions.iter().filter(|one| one.has_records()).map(|one| &*one.name.topic).collect();
    let names = plan.image.topics().iter().map(|topic| &*topic.name);
    names
        .filter(|name| {
            contents(&plan.image, &static_config, plan.is_continuous, name) == Contents::Bounds
                && !filled.contains(name)
        })
        .collect()
}

/// The offsets of archived topics that are in neither the archive nor the backup.
fn archive_gaps(plan: &Plan) -> Vec<String> {
    let is_archived = |one: &&PartitionPlan| plan.image.archive_settings(&one.name.topic).is_some();
    let empty = plan.partitions.iter().filter(is_archived).filter(|one| !one.has_records());
    let behind = empty.filter(|one| one.archived_end < one.records.end);
    behind.map(|one| format!("{} offsets {} to {}", one.name, one.archived_end, one.records.end.plus(-1))).collect()
}

fn warnings(plan: &Plan) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(missing) = names(plan, |partition| !partition.has_backup) {
        warnings.push(format!("no backup has {missing}: only tiered records are restored there"));
    }
    let oldest = plan.partitions.iter().filter_map(|partition| partition.as_of).min();
    if let Some((oldest, older)) = oldest.zip(names(plan, |partition| partition.as_of.is_some())) {
        warnings.push(format!("the backups of {older} are older, back to {}", moment(oldest)));
    }
    warnings
}

fn names(plan: &Plan, is_meant: impl Fn(&PartitionPlan) -> bool) -> Option<String> {
    let names: Vec<_> = plan.partitions.iter().filter(|partition| is_meant(partition)).map(|one| &one.name).collect();
    (!names.is_empty()).then(|| short_list(&names))
}

fn moment(time: WallMillis) -> String {
    format!("{} ({} ago)", format_moment(time.0), age_text(clock::wall_millis().saturating_sub(time.0)))
}
