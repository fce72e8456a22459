//! Gives the backup task this broker's metadata image and logs.

use std::sync::Arc;

use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{MetadataImage, MetadataRecord, PartitionImage, encode_entry};
use stream_remote::backup::{
    Contents, Cut, Leader, Limits, Manifest, Metadata, PartitionId, Source, Writer, decompress_image,
};
use stream_store::backup::{Host, read_blob, run};
use stream_store::{Store, StoreError};
use stream_types::{Offset, TopicPartition, WallMillis};

use super::StoreState;
use crate::clock;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::tasks;

struct BrokerHost(Arc<StoreState>);

pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    let Some(interval) = state.context.config.backup_interval else { return };
    let limits = Limits::broker(i64::try_from(state.context.config.backup_retention.as_millis()).unwrap_or(i64::MAX));
    let task =
        run(store.clone(), state.backups.clone(), BrokerHost(Arc::clone(state)), limits, interval, clock::random_u64());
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
pub fn contents(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Contents {
    match topic {
        TRANSACTIONS_TOPIC => Contents::Transactions,
        OFFSETS_TOPIC | SHARE_STATE_TOPIC => Contents::Offsets,
        SCHEMAS_TOPIC => Contents::Schemas,
        _ if image.is_tiered(topic) || effective_topic_config(image, config, topic).cleanup_policy.compact => {
            Contents::Records(Offset::ZERO)
        }
        _ => Contents::Bounds,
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
        self.0.context.clock.wall()
    }

    fn writer(&self) -> Writer {
        Writer { generation: self.0.context.image().store_generation(), node: self.0.context.node_id() }
    }

    fn is_deletion_suspended(&self) -> bool {
        self.0.context.image().is_deletion_suspended()
    }

    fn set_oldest_image(&self, blob: &[u8]) -> Result<(), String> {
        decode_image(self.0.context.image().cluster_id(), blob).map(|image| self.0.oldest_backup.set(&image))
    }

    fn cut(&self) -> Result<Cut, String> {
        let state = &self.0;
        // The offset is published after its image, so the image is at least this new.
        let (time, offset, image) = (self.now(), state.context.metadata.offset(), state.context.image());
        let mut records = image.to_records();
        // Otherwise each backup would be a change for the next one.
        records.retain(|record| !matches!(record, MetadataRecord::StoreClaim(_)));
        let records = encode_entry(&records);
        let metadata = Metadata {
            cluster_id: image.cluster_id().to_owned(),
            offset,
            image: records.map_err(|error| format!("cannot encode the metadata: {error}"))?,
        };
        let mut sources = Vec::new();
        for topic in image.topics().iter() {
            let of_topic = contents(&image, &state.context.static_config, &topic.name);
            for (index, partition) in &topic.partitions {
                let id = PartitionId { topic_id: topic.id, index: *index };
                let contents = image.tiered(topic.id, *index).map_or(of_topic, |range| Contents::Records(range.end));
                let name = TopicPartition::new(&*topic.name, *index);
                sources.push(Source { id, name, contents, leader: leader(state, id, partition) });
            }
        }
        Ok(Cut::take(time, metadata, sources))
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
