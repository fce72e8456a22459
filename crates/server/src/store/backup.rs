//! Gives the backup task this broker's metadata image and logs.

use std::sync::Arc;

use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{MetadataImage, PartitionImage, encode_entry};
use stream_remote::backup::{Backup, Contents, Cut, Leader, Limits, Metadata, PartitionId, Source, Writer};
use stream_store::Store;
use stream_store::backup::{Host, run};
use stream_types::{Offset, TopicPartition, WallMillis};

use super::StoreState;
use crate::clock;
use crate::coordinator::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

struct BrokerHost(Arc<StoreState>);

pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    let Some(interval) = state.context.config.backup_interval else { return };
    let writer = Writer { generation: state.context.image().store_generation(), node: state.context.node_id() };
    let backup = Backup::new(writer, Limits::BROKER, clock::random_u64());
    let host = BrokerHost(Arc::clone(state));
    super::spawn(&state.context, store, run(store.clone(), state.backups.clone(), host, backup, interval));
}

/// What is backed up of a topic, if none of it is tiered yet.
pub(crate) fn contents(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Contents {
    match topic {
        TRANSACTIONS_TOPIC => Contents::Transactions,
        OFFSETS_TOPIC => Contents::Offsets,
        SCHEMAS_TOPIC => Contents::Schemas,
        _ if image.is_tiered(topic) || effective_topic_config(image, config, topic).cleanup_policy.compact => {
            Contents::Records(Offset::ZERO)
        }
        _ => Contents::Bounds,
    }
}

/// `45 s`, `12 min`, `3 h`, `20 days`.
pub(crate) fn age_text(millis: i64) -> String {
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

    fn cut(&self) -> Result<Cut, String> {
        let state = &self.0;
        // The offset is published after its image, so the image is at least this new.
        let (time, offset, image) = (self.now(), state.context.metadata.offset(), state.context.image());
        let records = encode_entry(&image.to_records());
        let metadata = Metadata {
            cluster_id: image.cluster_id().to_owned(),
            offset,
            image: records.map_err(|error| format!("cannot encode the metadata: {error}"))?,
            deleted_topics: image.deleted_topics().collect(),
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
