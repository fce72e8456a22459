//! Gives the backup task this broker's metadata image and logs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_admin::time::format_moment;
use stream_metadata::config_def::{BACKUP_KEY, StaticConfig, effective_topic_config};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{ConfigResource, MetadataImage, MetadataRecord, PartitionImage, encode_entry};
use stream_store::backup::{Host, Schedule, Scope, read_blob, run};
use stream_store::{Store, StoreError};
use stream_store_logic::backup::{
    AmbiguousTime, Contents, Cut, Leader, LogDamage, Manifest, Metadata, PartitionId, Source, Writer, decompress_image,
};
use stream_types::{Offset, TopicPartition, WallMillis};

use super::StoreState;
use crate::clock;
use crate::context::Context;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::storage::partitions::Partition;
use crate::tasks;

/// Two rounds of the tail (milliseconds).
const SHORTFALL_MIN_MS: i64 = 2_000;

struct BrokerHost {
    state: Arc<StoreState>,
    encoded_image: EncodedImage,
}

/// The last image, and its records. The tail takes a cut every second, and the metadata rarely changes.
#[derive(Default)]
struct EncodedImage(Mutex<Option<(Arc<MetadataImage>, bytes::Bytes)>>);

pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    let config = &state.context.config;
    let Some(interval) = config.backup_interval else { return };
    let schedule = Schedule {
        interval,
        tail_interval: config.backup_tail_interval,
        retention: config.backup_retention,
        tail_object_bytes: config.backup_overrides.tail_object_bytes,
        rewrite_after: config.backup_overrides.rewrite_after,
    };

    let host = BrokerHost { state: Arc::clone(state), encoded_image: EncodedImage::default() };
    let task = run(store.clone(), state.backups.clone(), host, schedule, clock::random_u64());

    // Not stopped with the other tasks, so that a shutdown can still take a last backup.
    store.spawn(tasks::until_stopped(&state.backups_end, task));
}

/// Reads the metadata of a backup.
pub async fn read_image(store: &Store, manifest: &Manifest) -> Result<MetadataImage, StoreError> {
    let blob = read_blob(store, manifest.writer, &manifest.image).await?;
    decode_image(&manifest.cluster_id, &blob)
        .map_err(|reason| StoreError::damaged(manifest.image.key(manifest.writer), reason))
}

fn decode_image(cluster_id: &str, blob: &[u8]) -> Result<MetadataImage, String> {
    let mut image = MetadataImage::empty(cluster_id);
    let records = decompress_image(blob).map_err(|error| error.to_string())?;
    image.replay_entry(records).map_err(|error| error.to_string())?;
    image.check()?;
    Ok(image)
}

/// What is backed up of a topic, if none of it is tiered yet.
pub fn contents(image: &MetadataImage, config: &StaticConfig, is_continuous: bool, topic: &str) -> Contents {
    let opt_in = image.configs().value(&ConfigResource::topic(topic), BACKUP_KEY);
    match topic {
        TRANSACTIONS_TOPIC => Contents::Transactions,
        OFFSETS_TOPIC | SHARE_STATE_TOPIC => Contents::Offsets,
        SCHEMAS_TOPIC => Contents::Schemas,
        _ if opt_in.is_some_and(|value| value.trim().eq_ignore_ascii_case("false")) => Contents::Bounds,
        _ if is_continuous
            || image.is_tiered(topic)
            || effective_topic_config(image, config, topic).cleanup_policy.compact =>
        {
            Contents::Records(Offset::ZERO)
        }
        _ => Contents::Bounds,
    }
}

/// Whether the partition has no other replica, and its records are backed up. The backup is then its second replica.
pub(crate) fn is_only_backed_up(context: &Context, image: &MetadataImage, partition: &Partition) -> bool {
    let config = &context.config;
    let assigned = || image.topics().by_id(partition.topic_id)?.partition(partition.id.partition);
    let is_continuous = config.backup_tail_interval.is_some();

    config.store.is_some()
        && config.backup_interval.is_some()
        && !image.is_clone()
        && assigned().is_some_and(|assigned| assigned.replicas == [context.node_id()])
        && contents(image, &context.static_config, is_continuous, &partition.id.topic) != Contents::Bounds
}

/// The topics that a restore would return without their records, apart from what is tiered.
pub(crate) fn empty_topics(image: &MetadataImage, config: &StaticConfig, is_continuous: bool) -> Vec<String> {
    let topics = image.topics().iter().filter(|topic| !topic.is_internal()).map(|topic| &*topic.name);
    topics.filter(|name| contents(image, config, is_continuous, name) == Contents::Bounds).map(str::to_owned).collect()
}

/// Why `--at` is refused.
pub fn ambiguity(at: WallMillis, AmbiguousTime(first, second): AmbiguousTime) -> String {
    let [at, first, second] = [at, first, second].map(|time| format_moment(time.0));
    format!(
        "--at {at} is ambiguous, because a broker's clock was set back: give {first} for the backup before that, or \
         {second} for the one after it"
    )
}

/// Why a restore has less than `--at` asked for, if it has. It cannot tell an idle broker from one whose uploads
/// failed.
pub fn shortfall(at: WallMillis, reached: WallMillis, next: Option<WallMillis>) -> Option<String> {
    let missing_ms = at.0.saturating_sub(reached.0);
    if missing_ms < SHORTFALL_MIN_MS {
        return None;
    }

    let next = next.map_or("the store has no later point".to_owned(), |next| {
        format!("the next point is {}", format_moment(next.0))
    });
    Some(format!(
        "this is the state of {}, {} before the time that --at names, so any records of that period are missing; \
         {next}",
        format_moment(reached.0),
        age_text(missing_ms)
    ))
}

/// How far a continuous backup is behind.
#[derive(Debug)]
pub(crate) struct BackupLag {
    /// The partitions that this broker leads, and whose records are not known to be stored.
    pub(crate) unprotected: Vec<Arc<Partition>>,
    /// That of all other partitions.
    pub(crate) of_others: Option<Duration>,
}

impl BackupLag {
    /// That of all partitions.
    pub(crate) fn known(&self) -> Option<Duration> {
        if self.unprotected.is_empty() { self.of_others } else { None }
    }
}

impl StoreState {
    /// What this broker's continuous backup is known to have. Nothing in a store of another owner: a restore need not
    /// use that.
    pub(crate) fn backup_lag(&self) -> BackupLag {
        let mut covered = self.backups.covered();
        if self.client.as_ref().is_some_and(Store::has_other_owner) {
            covered = None;
        }

        let image = self.context.image();
        let mut unprotected = self.context.partitions.all();

        unprotected.retain(|partition| {
            let id = PartitionId { topic_id: partition.topic_id, index: partition.id.partition };
            let assigned = image.topics().by_id(id.topic_id).and_then(|topic| topic.partition(id.index));
            assigned.is_some_and(|assigned| assigned.leader == Some(self.context.node_id()))
                && !covered.as_ref().is_some_and(|covered| covered.includes(id))
                && self.contents(&image, &partition.id.topic) != Contents::Bounds
        });

        BackupLag { of_others: covered.map(|covered| covered.lag()), unprotected }
    }

    /// What this broker backs up of a topic.
    pub(crate) fn contents(&self, image: &MetadataImage, topic: &str) -> Contents {
        contents(image, &self.context.static_config, self.context.config.backup_tail_interval.is_some(), topic)
    }
}

impl EncodedImage {
    fn of(&self, image: &Arc<MetadataImage>) -> Result<bytes::Bytes, String> {
        let mut last = self.0.lock();
        if let Some((_, records)) = last.as_ref().filter(|(last, _)| Arc::ptr_eq(last, image)) {
            return Ok(records.clone());
        }

        // Otherwise each backup would be a change for the next one: it renews the claim, which its term counts. A
        // restore drops both. Audit events are confirmed a moment later, and a restore or a clone would repeat them.
        let records = image.records().filter(|record| {
            !matches!(
                record,
                MetadataRecord::StoreClaim(_) | MetadataRecord::ControllerTerm(_) | MetadataRecord::Audit(_)
            )
        });
        let records = encode_entry(records).map_err(|error| format!("cannot encode the metadata: {error}"))?;

        *last = Some((Arc::clone(image), records.clone()));
        Ok(records)
    }
}

/// `45 s`, `12 min`, `3 h`, `20 days`.
pub fn age_text(millis: i64) -> String {
    match millis.max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

impl Host for BrokerHost {
    fn now(&self) -> WallMillis {
        self.state.context.clock.wall()
    }

    fn writer(&self) -> Writer {
        Writer { generation: self.state.context.image().store_generation(), node: self.state.context.node_id() }
    }

    fn partitions_in(&self, blob: &[u8]) -> Result<BTreeSet<PartitionId>, String> {
        let image = decode_image(self.state.context.image().cluster_id(), blob)?;

        let mut partitions = BTreeSet::new();
        for topic in image.topics().iter() {
            partitions.extend(topic.partitions.keys().map(|index| PartitionId { topic_id: topic.id, index: *index }));
        }
        Ok(partitions)
    }

    fn report_damage(&self, damage: Vec<LogDamage>) {
        for LogDamage { id, reason } in damage {
            if let Some(partition) = self.state.context.partitions.get(id.topic_id, id.index) {
                partition.found_damaged(&reason);
            }
        }
    }

    fn is_deletion_suspended(&self) -> bool {
        self.state.context.image().is_store_deletion_suspended()
    }

    fn set_oldest_image(&self, blob: &[u8]) -> Result<(), String> {
        decode_image(self.state.context.image().cluster_id(), blob).map(|image| self.state.oldest_backup.set(&image))
    }

    fn checkpoint_stored(&self, manifest: &Manifest) {
        self.state.release_undos(manifest);
    }

    fn cut(&self, scope: Scope) -> Result<Cut, String> {
        let state = &self.state;
        let time = self.now();

        // The offset is published after its image, so the image is at least this new.
        let offset = state.context.metadata.offset();
        let image = state.context.image();
        let metadata =
            Metadata { cluster_id: image.cluster_id().to_owned(), offset, image: self.encoded_image.of(&image)? };

        let mut sources = Vec::new();
        for topic in image.topics().iter() {
            let of_topic = state.contents(&image, &topic.name);
            let is_tiered = image.is_tiered(&topic.name);
            // Only a checkpoint needs this, and the tail takes a cut every second.
            let is_compacted = scope == Scope::Checkpoint
                && effective_topic_config(&image, &state.context.static_config, &topic.name).cleanup_policy.compact;
            for (index, partition) in &topic.partitions {
                let id = PartitionId { topic_id: topic.id, index: *index };

                // The store has the tiered records already, so the backup begins where they end.
                let contents = match image.tiered(topic.id, *index) {
                    Some(range) if of_topic != Contents::Bounds => Contents::Records(range.end),
                    _ => of_topic,
                };

                let name = TopicPartition::new(&*topic.name, *index);
                sources.push(Source {
                    id,
                    name,
                    contents,
                    is_tiered,
                    is_compacted,
                    leader: leader(state, id, partition),
                });
            }
        }

        // The high watermarks are read after the image, so no tiered range ends above them.
        let mut cut = Cut::take(time, metadata, sources);
        cut.add_append_times(state.context.clock.monotonic());
        if scope == Scope::Checkpoint {
            state.add_undos(&mut cut);
        }
        Ok(cut)
    }
}

fn leader(state: &StoreState, id: PartitionId, assigned: &PartitionImage) -> Leader {
    match assigned.leader {
        Some(node) if node != state.context.node_id() => return Leader::Other(Some(node)),
        None if !assigned.replicas.contains(&state.context.node_id()) => return Leader::Other(None),
        _ => {}
    }

    let partition = state.context.partitions.get(id.topic_id, id.index);
    // The high watermark of a new leader may be below that of its predecessor, until it is settled.
    let leading =
        partition.filter(|partition| partition.leader_epoch() == assigned.leader_epoch && partition.is_settled());
    let log = leading.and_then(|partition| partition.online_reader().ok().cloned());
    log.map_or(Leader::Unavailable, |log| Leader::Local(assigned.leader_epoch, log))
}
