//! Metadata that may be older than what clients have seen: that of a backup, or of the last surviving voter.
//!
//! Clients outlive the disk. They hold producer ids and leader epochs that this metadata would issue again, so both skip ahead.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::stored::metadata::{PartitionRecord, ProducerIdsRecord};
use stream_types::{
    ArchiveProgress, LeaderEpoch, NodeId, Offset, PartitionIndex, TieredRange, TopicPartition, Uuid, WallMillis,
};

use crate::commands::{Controller, UnregisterBroker};
use crate::config_def::StaticConfig;
use crate::error::MetadataError;
use crate::image::{MetadataImage, archive_record, manifest_record};
use crate::record::MetadataRecord;

/// By how much leader and partition epochs are raised.
pub const SKIPPED_EPOCHS: i32 = 1_000;

/// The epochs below the result are from before a restore or a promotion, if the partition is in `leader_epoch` now.
pub fn end_of_earlier_history(leader_epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(leader_epoch.get().saturating_sub(SKIPPED_EPOCHS / 2))
}
/// More restores of one backup than this raise the epochs no further, so that a wrong generation cannot use them up.
const EARLIER_RESTORES_MAX: u64 = 1_000;
/// By how much a restore raises a next producer id that is ahead of the clock.
const SKIPPED_PRODUCER_IDS: i64 = 1_000_000_000;
/// The range of the random distance that separates two restores where the clock does not.
const PRODUCER_ID_SPREAD: u64 = 10_000_000_000;
/// So far ahead of the clock, one second, the next producer id can get by blocks that are issued at about the same time.
const PRODUCER_ID_LEAD_MAX: i64 = 1_000_000;
/// A later clock (the year 2248) is wrong, and must not use up the producer ids.
const CLOCK_MILLIS_MAX: i64 = 1 << 43;

/// The image with producer ids and epochs that no client has seen, and without console sessions or a history.
///
/// # Errors
/// When the image contradicts itself.
pub fn skip_ahead(image: &MetadataImage, now: WallMillis, random: u64) -> Result<MetadataImage, MetadataError> {
    let mut records = image.to_records();
    // Their logouts may be among what was lost.
    records.retain(|record| !matches!(record, MetadataRecord::ConsoleSession(_)));
    // Records and group offsets may have gone back even if no metadata has, so no standby may follow.
    records.retain(|record| !matches!(record, MetadataRecord::ControllerTerm(_)));
    for record in &mut records {
        if let MetadataRecord::Partition(partition) = record {
            partition.leader_epoch = partition.leader_epoch.saturating_add(SKIPPED_EPOCHS);
            partition.partition_epoch = partition.partition_epoch.saturating_add(SKIPPED_EPOCHS);
        }
    }
    let next_producer_id = next_producer_id(image.next_producer_id(), now, random);
    records.push(ProducerIdsRecord { next_producer_id, ..ProducerIdsRecord::default() }.into());
    let mut raised = MetadataImage::empty(image.cluster_id());
    raised.replay_all(&records)?;
    Ok(raised)
}

/// The image in which the brokers whose disks are lost are unregistered. Partitions keep them as replicas, to be filled again.
///
/// # Errors
/// When the image contradicts itself.
pub fn without_brokers(
    image: &MetadataImage,
    survivor: NodeId,
    lost: &[NodeId],
) -> Result<MetadataImage, MetadataError> {
    let config = Arc::new(StaticConfig::new(survivor, BTreeMap::new()));
    let mut image = image.clone();
    for broker_id in lost.iter().copied() {
        let controller = Controller::new(Arc::new(image.clone()), Arc::clone(&config));
        image.replay_all(&controller.unregister_broker(&UnregisterBroker { broker_id }).records)?;
    }
    Ok(image)
}

/// The image of a cluster whose only node is `node`, which has not registered yet and holds every partition in the log directory
/// that `directory` names.
///
/// Epochs rise by [`SKIPPED_EPOCHS`] for each earlier restore of the same backup, because clients may have seen its epochs.
///
/// # Errors
/// When the image contradicts itself.
pub fn as_single_node(
    image: &MetadataImage,
    node: NodeId,
    generation: u64,
    directory: impl Fn(Uuid, PartitionIndex) -> Uuid,
) -> Result<MetadataImage, MetadataError> {
    let earlier_restores = generation.saturating_sub(image.store_generation()).saturating_sub(1);
    let skipped = i32::try_from(earlier_restores.min(EARLIER_RESTORES_MAX)).unwrap_or(0) * SKIPPED_EPOCHS;
    let mut single = MetadataImage::empty(image.cluster_id());
    for record in image.to_records() {
        match record {
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::RegisterController(_)
            | MetadataRecord::FoundingId(_)
            | MetadataRecord::StoreClaim(_)
            | MetadataRecord::PartitionRecovery(_) => {}
            MetadataRecord::Config(config) if config.name.as_str() == "hanzo.drained.brokers" => {}
            MetadataRecord::Partition(old) => {
                let partition = PartitionRecord {
                    topic_id: old.topic_id,
                    partition_id: old.partition_id,
                    replicas: vec![node.get()],
                    isr: vec![node.get()],
                    leader: -1,
                    leader_epoch: old.leader_epoch.saturating_add(skipped),
                    partition_epoch: old.partition_epoch.saturating_add(skipped),
                    directories: vec![directory(old.topic_id, PartitionIndex(old.partition_id))],
                    ..PartitionRecord::default()
                };
                single.replay(&partition.into())?;
            }
            other => single.replay(&other)?,
        }
    }
    single.broker_epoch_highest = image.broker_epoch_highest();
    single.store_generation = generation;
    Ok(single)
}

/// The image of a cluster that never changes its object store.
pub fn as_clone(image: &MetadataImage) -> MetadataImage {
    MetadataImage { is_clone: true, ..image.clone() }
}

/// Makes `range` the committed manifest of a tiered partition.
///
/// # Errors
/// When there is no such partition.
pub fn set_remote_segments(
    image: &mut MetadataImage,
    topic_id: Uuid,
    index: PartitionIndex,
    range: &TieredRange,
) -> Result<(), MetadataError> {
    image.replay(&manifest_record(topic_id, index, range))
}

/// Lets the archive of a partition continue at `offset`, after objects that were written since the backup. The restored log may not
/// give the same objects again: a transaction that they hold as committed is aborted in it.
///
/// # Errors
/// When there is no such partition.
pub fn advance_archive(
    image: &mut MetadataImage,
    topic_id: Uuid,
    index: PartitionIndex,
    offset: Offset,
) -> Result<(), MetadataError> {
    image.replay(&archive_record(topic_id, index, ArchiveProgress { offset, claimed_day: None }))
}

/// The partitions of which no remaining replica is known to have every committed record.
pub fn incomplete_without(image: &MetadataImage, lost: &[NodeId]) -> Vec<TopicPartition> {
    let mut incomplete = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            if !partition.replicas.iter().any(|replica| !lost.contains(replica) && partition.has_all(*replica)) {
                incomplete.push(TopicPartition::new(&*topic.name, *index));
            }
        }
    }
    incomplete
}

/// Where the next block of producer ids begins. Any start may be one from a volume snapshot, which nothing on the disk shows, so
/// running producers may have the `stored` id already. A new producer with the same id would have its batches dropped as duplicates.
pub(crate) fn first_producer_id(stored: i64, now: WallMillis) -> i64 {
    let by_clock = unissued_producer_id(now);
    if stored <= by_clock + PRODUCER_ID_LEAD_MAX {
        return stored.max(by_clock);
    }

    // A wrong clock, or a restore by an earlier release, has put the ids ahead of the time. The time can still separate two starts from one snapshot.
    stored.saturating_add(by_clock % SKIPPED_PRODUCER_IDS)
}

/// A producer id above all that were issued before `now`, whatever a disk remembers: the time in microseconds. No cluster issues a
/// million ids a second.
pub(crate) fn unissued_producer_id(now: WallMillis) -> i64 {
    now.0.clamp(0, CLOCK_MILLIS_MAX) * 1_000
}

/// A fixed distance would issue the same ids after each restore of the same backup.
fn next_producer_id(stored: i64, now: WallMillis, random: u64) -> i64 {
    let by_clock = unissued_producer_id(now);
    if by_clock > stored {
        return by_clock;
    }
    stored.saturating_add(SKIPPED_PRODUCER_IDS).saturating_add((random % PRODUCER_ID_SPREAD) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_starts_from_one_snapshot_issue_different_blocks() {
        let now = WallMillis(1_800_000_000_000);
        let by_clock = unissued_producer_id(now);
        // An old counter, an id from the clock, and one that a wrong clock has put ahead of it.
        for stored in [2_000, by_clock - 5_000, by_clock + 5 * SKIPPED_PRODUCER_IDS] {
            let [first, second] = [now, WallMillis(now.0 + 1)].map(|now| first_producer_id(stored, now));
            assert!(first >= stored);
            assert_eq!(second - first, 1_000);
        }

        assert_eq!(first_producer_id(by_clock + 1_000, now), by_clock + 1_000);
    }

    #[test]
    fn two_restores_of_one_backup_issue_different_producer_ids() {
        let now = WallMillis(1_800_000_000_000);
        let first = next_producer_id(2_000, now, 7);
        assert_eq!(next_producer_id(2_000, WallMillis(now.0 + 1_000), 7), first + 1_000_000);
        // A backup of a second ago must not put the ids ahead of the clock.
        assert_eq!(next_producer_id(first - 1_000_000, now, 7), first);
        // A backup taken just after a restore, and a clock that was reset.
        for (stored, now) in [(first, now), (2_000, WallMillis(-5))] {
            let ids = [7, 5_000_007].map(|random| next_producer_id(stored, now, random));
            assert!(ids[0] >= stored + SKIPPED_PRODUCER_IDS);
            assert_eq!(ids[1] - ids[0], 5_000_000);
        }
        assert!(next_producer_id(0, WallMillis(i64::MAX), 0) < i64::MAX / 1_000);
    }
}
