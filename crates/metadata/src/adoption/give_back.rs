//! The way back: what of our image Apache Kafka goes on with, as the one snapshot that its new metadata log begins with.
//!
//! - Levels of features are those that Kafka had. Without its old metadata log it is the level that every release from 3.7 on knows.
//! - The broker is there as after a clean stop: fenced, and its partitions without a leader in an epoch of their own. So no epoch has
//!   records of both.
//! - The snapshot ends beyond every offset that served as a broker's epoch, here or there, in a new epoch of the quorum.

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchError};
use stream_codec::stored::control::{SnapshotFooterRecord, SnapshotHeaderRecord};
use stream_codec::stored::encode_metadata_record;
use stream_codec::stored::metadata::{FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord};
use stream_codec::{Message, to_bytes};
use stream_types::{LeaderEpoch, NodeId, Offset, WallMillis};

use super::KafkaMetadata;
use super::carry::list;
use super::read::{DynamicQuorum, KRAFT_VERSION, SNAPSHOT_FOOTER, SNAPSHOT_HEADER, VOTERS};
use crate::error::MetadataError;
use crate::features::{GROUP_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION};
use crate::image::{ConfigResourceType, MetadataImage, register_broker};
use crate::record::MetadataRecord;

/// 3.7-IV4: what every release from 3.7 on can work with.
const METADATA_VERSION_MIN: i16 = 19;
/// 4.0-IV0: who has it has configurations of groups; older releases may not know them.
const METADATA_VERSION_OF_GROUPS: i16 = 22;
/// Versions of the records that every such release can read; all others have one version.
const REGISTER_BROKER_VERSION: i16 = 3;
const PARTITION_VERSION: i16 = 1;
/// Kinds of records from here on are unknown to Apache Kafka.
const OWN_RECORDS_FROM: u32 = 10_000;
const NO_LEADER: i32 = -1;
/// Records of one batch.
const BATCH_RECORDS: usize = 1_000;

/// What going back to Apache Kafka comes to.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct WayBack {
    /// Why it cannot be: one sentence each.
    pub refused: Vec<String>,
    /// What is left behind.
    pub not_carried: Vec<String>,
    /// What becomes different.
    pub changed: Vec<String>,
    records: Vec<MetadataRecord>,
    end: Offset,
    epoch: LeaderEpoch,
    quorum: DynamicQuorum,
}

impl WayBack {
    /// Decides what Kafka goes on with. `applied` is the index of our log's last entry, `before` the metadata log that Kafka left.
    pub fn decide(image: &MetadataImage, node: NodeId, applied: u64, before: Option<&KafkaMetadata>) -> WayBack {
        let applied = Offset(i64::try_from(applied).unwrap_or(i64::MAX / 2));
        let used = Offset(image.broker_epoch_highest())
            .max(applied)
            .max(before.map_or(Offset::ZERO, KafkaMetadata::next_offset));
        let mut back = WayBack {
            end: Offset(used.get() + 1),
            epoch: LeaderEpoch(before.map_or(0, |before| before.leader_epoch().get()) + 1),
            quorum: before.map(|before| before.quorum.clone()).unwrap_or_default(),
            ..WayBack::default()
        };
        let others: Vec<String> =
            image.brokers().filter(|broker| broker.id != node).map(|broker| broker.id.to_string()).collect();
        if !others.is_empty() {
            back.refused.push(format!(
                "the cluster has other brokers: {}; only a single-node cluster can be returned to Kafka",
                list(others)
            ));
        }
        let mirrors: Vec<_> =
            image.mirrors().map(|(topic, _)| topic.name.to_string()).filter(|name| image.is_read_only(name)).collect();
        if !mirrors.is_empty() {
            back.refused.push(format!(
                "Kafka would accept writes to mirror or demoted topics: {}; promote or delete them",
                list(mirrors)
            ));
        }
        let unfinished = image
            .restoring_topics()
            .map(|topic| format!("topic {} is being restored: wait for that, or delete it", topic.name));
        back.refused.extend(unfinished);
        let level = back.features(image, before);
        back.take_records(image, level);
        back
    }

    /// The name that Kafka gives to such a snapshot.
    pub fn file_name(&self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end.get(), self.epoch.get())
    }

    /// The offset after the last record that the snapshot stands for.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The level that Kafka will have of a feature.
    pub fn feature_level(&self, name: &str) -> i16 {
        let level = |record: &MetadataRecord| match record {
            MetadataRecord::FeatureLevel(feature) if feature.name.as_str() == name => Some(feature.feature_level),
            _ => None,
        };
        self.records.iter().find_map(level).unwrap_or(0)
    }

    /// What Kafka will read from the snapshot.
    ///
    /// # Errors
    /// When the records contradict each other.
    pub fn image(&self, cluster_id: &str) -> Result<MetadataImage, MetadataError> {
        let mut image = MetadataImage::empty(cluster_id);
        image.replay_all(&self.records)?;
        image.check().map_err(|reason| MetadataError::Malformed { reason })?;
        Ok(image)
    }

    /// The snapshot's bytes (KIP-630).
    ///
    /// # Errors
    /// When a record cannot be written.
    pub fn snapshot(&self, now: WallMillis) -> Result<Bytes, MetadataError> {
        let mut writer = Writer { bytes: Vec::new(), next: Offset::ZERO, epoch: self.epoch, now };
        let header = SnapshotHeaderRecord { version: 0, last_contained_log_timestamp: now.0 };
        let mut begin = vec![control(SNAPSHOT_HEADER, &header)?];
        if let Some(version) = &self.quorum.version {
            begin.push(control(KRAFT_VERSION, version)?);
        }
        if let Some(voters) = &self.quorum.voters {
            begin.push(control(VOTERS, voters)?);
        }
        writer.batch(true, &begin)?;
        for records in self.records.chunks(BATCH_RECORDS) {
            let framed: Result<Vec<_>, MetadataError> =
                records.iter().map(|record| Ok((None, encode(record)?))).collect();
            writer.batch(false, &framed?)?;
        }
        writer.batch(true, &[control(SNAPSHOT_FOOTER, &SnapshotFooterRecord::default())?])?;
        Ok(writer.bytes.into())
    }

    /// The levels that Kafka had; that of the metadata's version.
    fn features(&mut self, image: &MetadataImage, before: Option<&KafkaMetadata>) -> i16 {
        let mut levels = before.map(|before| before.image().features().clone()).unwrap_or_default();
        let level = levels.remove(METADATA_VERSION).unwrap_or_default().max(METADATA_VERSION_MIN);
        let ours = image.features().get(METADATA_VERSION).copied().unwrap_or_default();
        if ours != level {
            self.changed.push(format!("feature {METADATA_VERSION} {ours} becomes {level}"));
        }
        // Kafka wants this one first.
        self.records.push(FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: level }.into());
        for (name, level) in levels {
            if image.features().get(&name) != Some(&level) {
                self.changed.push(format!("feature {name} is {level} again"));
            }
            self.records.push(FeatureLevelRecord { name: name.as_str().into(), feature_level: level }.into());
        }
        for name in [TRANSACTION_VERSION, GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION] {
            if image.features().contains_key(name) && self.feature_level(name) == 0 {
                self.changed.push(format!("feature {name} is 0 again"));
            }
        }
        level
    }

    fn take_records(&mut self, image: &MetadataImage, level: i16) {
        let mut ours = BTreeSet::new();
        let mut groups = BTreeSet::new();
        self.records.extend(image.brokers().map(|broker| stopped(register_broker(broker)).into()));
        let gone: BTreeSet<_> = image.deleted_topics().collect();
        for record in image.to_records() {
            match record {
                MetadataRecord::FeatureLevel(_)
                | MetadataRecord::RegisterController(_)
                | MetadataRecord::RegisterBroker(_)
                | MetadataRecord::UnregisterBroker(_)
                | MetadataRecord::RemoveTopic(_) => {}
                MetadataRecord::Topic(topic) if gone.contains(&topic.topic_id) => {}
                MetadataRecord::Partition(partition) => self.records.push(without_leader(partition).into()),
                MetadataRecord::Config(config) if config.name.starts_with("hanzo.") => {
                    ours.insert(config.name.to_string());
                }
                MetadataRecord::Config(config)
                    if level < METADATA_VERSION_OF_GROUPS
                        && config.resource_type == ConfigResourceType::Group.code() =>
                {
                    groups.insert(config.resource_name.to_string());
                }
                MetadataRecord::DeclaredAcls(declared) => self.changed.push(format!(
                    "{} ACLs that came from the catalog file stay, and are no longer removed with their declaration",
                    declared.ids.len(),
                )),
                other if other.api_key() >= OWN_RECORDS_FROM => {}
                other => self.records.push(other),
            }
        }
        if !ours.is_empty() {
            self.not_carried.push(format!("configuration that Apache Kafka does not have: {}", list(ours)));
        }
        if !groups.is_empty() {
            let text = "the configuration of groups, which this release of Apache Kafka may not have";
            self.not_carried.push(format!("{text}: {}", list(groups)));
        }
    }
}

/// The registration of a broker that has stopped.
fn stopped(mut broker: RegisterBrokerRecord) -> RegisterBrokerRecord {
    broker.fenced = true;
    broker.in_controlled_shutdown = false;
    broker.cordoned_log_dirs = None;
    broker.replicas_max = 0;
    broker
}

/// The partition after its only broker has stopped.
fn without_leader(mut partition: PartitionRecord) -> PartitionRecord {
    if partition.leader != NO_LEADER {
        partition.leader = NO_LEADER;
        partition.leader_epoch += 1;
        partition.partition_epoch += 1;
    }
    partition.eligible_leader_replicas = None;
    partition.last_known_elr = None;
    partition
}

fn encode(record: &MetadataRecord) -> Result<Bytes, MetadataError> {
    Ok(match record {
        MetadataRecord::RegisterBroker(record) => encode_metadata_record(record, REGISTER_BROKER_VERSION)?,
        MetadataRecord::Partition(record) => encode_metadata_record(record, PARTITION_VERSION)?,
        other => other.encode()?,
    })
}

/// Key and value of a control record.
fn control<M: Message>(kind: i16, message: &M) -> Result<(Option<Bytes>, Bytes), MetadataError> {
    let key = [[0, 0], kind.to_be_bytes()].concat();
    Ok((Some(key.into()), to_bytes(message, 0)?))
}

struct Writer {
    bytes: Vec<u8>,
    next: Offset,
    epoch: LeaderEpoch,
    now: WallMillis,
}

impl Writer {
    fn batch(&mut self, is_control: bool, records: &[(Option<Bytes>, Bytes)]) -> Result<(), MetadataError> {
        let mut batch = BatchBuilder::new().base_offset(self.next).leader_epoch(self.epoch).control(is_control);
        for (key, value) in records {
            batch.push(self.now.0, key.as_deref(), Some(value), &[]);
        }
        let batch =
            batch.build().map_err(|error: BatchError| MetadataError::Malformed { reason: error.to_string() })?;
        self.bytes.extend_from_slice(&batch);
        self.next = Offset(self.next.get() + records.len() as i64);
        Ok(())
    }
}
