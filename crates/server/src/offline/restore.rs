//! `hanzo-stream restore --in-place`: prepares the backup of a single node for clients that have seen a later state.

use std::collections::{BTreeMap, BTreeSet};

use stream_broker::offline::data_dir;
use stream_broker::offline::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use stream_client::clock;
use stream_config::ServerConfig;
use stream_log::{Log, log_dir};
use stream_metadata::restore::{SKIPPED_EPOCHS, skip_ahead};
use stream_partition::dirs::recover_with;
use stream_types::{NodeId, TopicPartition, WallMillis};

use super::error::OfflineError;
use super::fence_producers::Fenced;
use super::migrate::migrate;
use super::stopped_node::{StoppedNode, list, print_line, short_list};
use super::{committed_offsets, evict_members, share_state};

/// Raises the next producer id and the leader epochs, lets producers skip sequences, fences transactional producers, evicts the members
/// of groups, and lowers committed offsets to the log ends.
///
/// # Errors
/// When the directories are not all those of a stopped single node, or the storage fails. A dry run also fails if a log is missing.
pub fn restore_in_place(config: &ServerConfig, dry_run: bool) -> Result<(), OfflineError> {
    let node = StoppedNode::open(config)?;
    check_alone(&node)?;
    if let Some(dir) = data_dir::missing(&*stream_broker::linux_host(), config).first() {
        let reason = format!("log directory {} is missing: restore and name every one of log.dirs", dir.display());
        return Err(OfflineError::Refused(reason));
    }
    let now = WallMillis(clock::wall_millis());
    let mut image = skip_ahead(&node.image, now, clock::random_u64())?;
    migrate(config, &mut image)?;

    let (lowered, fenced) = if dry_run {
        ("lowered to the log end where they are beyond it".to_owned(), "fenced, open transactions aborted".to_owned())
    } else {
        let (count, Fenced { ids, aborted }) = restore_logs(&node, now)?;
        node.replace_metadata(&image)?;
        (format!("{count} lowered to the log end"), format!("{ids} fenced, {aborted} open transactions aborted"))
    };
    let partitions: usize = image.topics().iter().map(|topic| topic.partition_count()).sum();
    node.report(&[
        ("next producer id", format!("{} (was {})", image.next_producer_id(), node.image.next_producer_id())),
        ("partitions", format!("{partitions}: producers may skip sequences, leader epochs raised by {SKIPPED_EPOCHS}")),
        ("committed offsets", lowered),
        ("transactional ids", fenced),
    ]);
    let missing = missing_logs(&node);
    if !missing.is_empty() {
        print_line(&format!(
            "warning: the backup has no log of {}; check that the copy is complete",
            short_list(&missing)
        ));
    }
    if image.store_claim().sequence > 0 {
        print_line(
            "if the object store has changed since this copy, the node leaves it alone until `hanzo-stream backup takeover`",
        );
    }
    print_line(if dry_run { "this was a dry run; nothing was changed" } else { "restored; start the broker" });
    if dry_run && !missing.is_empty() { Err(OfflineError::FailedDryRun) } else { Ok(()) }
}

/// No reason to refuse: a snapshot also lacks the logs of a topic that was just being created.
fn missing_logs(node: &StoppedNode) -> Vec<TopicPartition> {
    let topics = node.image.topics().iter();
    let all = topics.flat_map(|topic| topic.partitions.keys().map(|index| TopicPartition::new(&*topic.name, *index)));
    all.filter(|partition| !node.dirs.iter().any(|dir| log_dir::partition_dir(dir, partition).is_dir())).collect()
}

fn check_alone(node: &StoppedNode) -> Result<(), OfflineError> {
    let brokers = node.image.brokers().map(|broker| broker.id);
    let partitions = node.image.topics().iter().flat_map(|topic| topic.partitions.values());
    let replicas = partitions.flat_map(|partition| partition.replicas.iter().copied());
    let named: BTreeSet<NodeId> =
        brokers.chain(replicas).chain(node.log.other_voters()).chain(node.log.observers()).collect();
    let others: Vec<NodeId> = named.into_iter().filter(|id| *id != node.id()).collect();
    if others.is_empty() {
        return Ok(());
    }
    Err(OfflineError::Refused(format!(
        "the metadata of node {} names other nodes ({}), and --in-place is for a single node: start a restored node of a cluster as it \
         is, and it catches up from the others",
        node.id(),
        list(&others)
    )))
}

/// Returns how many committed offsets were lowered, and what was fenced.
pub(super) fn restore_logs(node: &StoppedNode, now: WallMillis) -> Result<(usize, Fenced), OfflineError> {
    let mut log_ends = BTreeMap::new();
    visit_logs(node, None, now, |partition, log| {
        log_ends.insert(partition.clone(), log.reader().log_end());
        Ok(log.mark_restored()?)
    })?;
    let mut lowered = 0;
    visit_logs(node, Some(OFFSETS_TOPIC), now, |_, log| {
        lowered += committed_offsets::lower(&*node.disk, log, &log_ends, now)?;
        evict_members::evict(&*node.disk, log, now)
    })?;
    visit_logs(node, Some(SHARE_STATE_TOPIC), now, |_, log| {
        lowered += share_state::truncate(node, log, &log_ends, now)?;
        Ok(())
    })?;
    let mut fenced = Fenced::default();
    visit_logs(node, Some(TRANSACTIONS_TOPIC), now, |_, log| fenced.fence(&*node.disk, log, now))?;
    Ok((lowered, fenced))
}

/// Recovers and visits the logs of one topic, or of all.
fn visit_logs(
    node: &StoppedNode,
    only: Option<&str>,
    now: WallMillis,
    mut visit: impl FnMut(&TopicPartition, &mut Log) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    let topic_id = |place: &TopicPartition| {
        let topic = node.image.topic(&place.topic).filter(|topic| only.is_none_or(|name| *name == *topic.name))?;
        topic.partition(place.partition).map(|_| topic.id)
    };
    let broker_epoch = node.image.broker(node.id()).map_or(-1, |broker| broker.epoch);
    for dir in &node.dirs {
        // After a crash from here on, the logs have to be recovered.
        log_dir::take_clean_shutdown(&*node.disk, dir)?;
        // A snapshot may hold the directory of a deleted topic of the same name, which the next start removes.
        let is_stray = |place: &TopicPartition, id| {
            let stored = stream_log::read_topic_id(&*node.disk, &log_dir::partition_dir(dir, place));
            matches!(stored, Ok(Some(stored)) if stored != id)
        };
        let held = |place: &TopicPartition| topic_id(place).filter(|id| !is_stray(place, *id));
        if let Some(damage) = recover_with(&node.disk, dir, held, broker_epoch, now, &mut visit)?.damage_message(dir) {
            print_line(&format!("warning: {damage}"));
        }
    }
    Ok(())
}
