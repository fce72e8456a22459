//! The records that rebuild an image on an empty one: what a snapshot of the metadata log holds.

use std::iter::once;

use stream_codec::Str;
use stream_codec::stored::metadata::{
    BrokerEndpoint, BrokerFeature, ClientQuotaRecord, ConfigRecord, ControllerEndpoint, ControllerFeature,
    DeclaredAclsRecord, EntityData, FeatureLevelRecord, FoundingIdRecord, PartitionRecord, ProducerIdsRecord,
    RegisterBrokerRecord, RegisterControllerRecord, RemoveTopicRecord, TopicRecord, UnregisterBrokerRecord,
};
use stream_types::{NodeId, Uuid};

use super::{BrokerRegistration, ControllerRegistration, MetadataImage, PartitionImage, PartitionRecovery, TopicImage};
use crate::record::MetadataRecord;

/// The broker id of a record that only says which broker epochs are used up.
const NO_BROKER: i32 = -1;

impl MetadataImage {
    /// Records that make an image equal to this one when they are replayed on an empty image of the same cluster.
    ///
    /// They are made one at a time. A record takes several times the memory of its encoding, and the allocator would
    /// keep what a list of them all has needed.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let producer_ids = (self.next_producer_id > 0)
            .then(|| ProducerIdsRecord { next_producer_id: self.next_producer_id, ..Default::default() }.into());

        self.node_records()
            .chain(self.deleted_topics().flat_map(deleted_topic_records))
            .chain(self.topics.iter().flat_map(|topic| topic_records(topic)))
            .chain(self.config_records())
            .chain(self.tiered_records())
            .chain(self.archive_records())
            .chain(self.mirror_records())
            .chain(self.topic_restores.iter().map(|(id, restore)| restore.to_record(*id)))
            .chain(self.security_records())
            .chain(self.recorded_changes().map(|change| change.to_record()))
            .chain(producer_ids)
            .chain(self.founding_id.map(|founding_id| FoundingIdRecord { founding_id }.into()))
            .chain(self.store_records())
            .chain(self.history.records())
    }

    /// [`MetadataImage::records`] as a list.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        self.records().collect()
    }

    /// The feature levels, and the registrations of controllers and brokers.
    fn node_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let features = self.features.iter();
        let used_epochs =
            self.brokers.values().all(|broker| broker.epoch < self.broker_epoch_highest).then(|| {
                UnregisterBrokerRecord { broker_id: NO_BROKER, broker_epoch: self.broker_epoch_highest }.into()
            });

        features
            .map(|(name, level)| FeatureLevelRecord { name: name.into(), feature_level: *level }.into())
            .chain(self.controllers.values().map(|controller| register_controller(controller).into()))
            .chain(self.brokers.values().map(|broker| register_broker(broker).into()))
            .chain(used_epochs)
    }

    fn config_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.configs.iter().flat_map(|(resource, keys)| {
            keys.iter().map(|(key, value)| {
                MetadataRecord::from(ConfigRecord {
                    resource_type: resource.kind.code(),
                    resource_name: Str::from(&resource.name),
                    name: key.into(),
                    value: Some(value.into()),
                })
            })
        })
    }

    fn security_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let security = &self.security;
        let users = security.scram.values().cloned().map(MetadataRecord::from);
        let quotas = security.quotas.iter().map(|((entity, key), value)| {
            let entity = entity
                .iter()
                .map(|(kind, name)| EntityData { entity_type: kind.into(), entity_name: name.as_ref().map(Str::from) })
                .collect();
            ClientQuotaRecord { entity, key: key.into(), value: *value, remove: false }.into()
        });
        let declared_acls = (!security.declared_acls.is_empty())
            .then(|| DeclaredAclsRecord { ids: security.declared_acls.iter().copied().collect() }.into());

        users
            .chain(quotas)
            .chain(security.tokens.values().cloned().map(MetadataRecord::from))
            .chain(security.console_sessions.iter().map(|(id, session)| session.to_record(id)))
            .chain(security.acls.values().cloned().map(MetadataRecord::from))
            .chain(declared_acls)
    }
}

/// Kafka has no record of a topic that is gone; one that comes and goes says the same. Its name does not matter.
fn deleted_topic_records(topic_id: Uuid) -> [MetadataRecord; 2] {
    [TopicRecord { name: Str::from(topic_id.to_string()), topic_id }.into(), RemoveTopicRecord { topic_id }.into()]
}

fn topic_records(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> {
    let partitions = topic.partitions.iter().flat_map(|(index, partition)| {
        let record = PartitionRecord { topic_id: topic.id, partition_id: index.get(), ..partition_record(partition) };
        let recovery = (partition.recovery != PartitionRecovery::default())
            .then(|| partition.recovery.to_record(topic.id, *index).into());
        once(record.into()).chain(recovery)
    });
    once(TopicRecord { name: Str::from(&*topic.name), topic_id: topic.id }.into()).chain(partitions)
}

/// The record that registers a broker like this one.
pub(crate) fn register_broker(broker: &BrokerRegistration) -> RegisterBrokerRecord {
    RegisterBrokerRecord {
        broker_id: broker.id.get(),
        is_migrating_zk_broker: false,
        incarnation_id: broker.incarnation_id,
        broker_epoch: broker.epoch,
        end_points: broker
            .endpoints
            .iter()
            .map(|endpoint| BrokerEndpoint {
                name: Str::from(&endpoint.name),
                host: Str::from(&endpoint.host),
                port: endpoint.port,
                security_protocol: endpoint.security_protocol.code(),
            })
            .collect(),
        features: broker
            .features
            .iter()
            .map(|(name, versions)| BrokerFeature {
                name: name.into(),
                min_supported_version: versions.min,
                max_supported_version: versions.max,
            })
            .collect(),
        rack: broker.rack.as_ref().map(Str::from),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: broker.log_dirs.clone(),
        cordoned_log_dirs: (!broker.cordoned_log_dirs.is_empty()).then(|| broker.cordoned_log_dirs.clone()),
        replicas_max: broker.replicas_max.map_or(0, |limit| i32::try_from(limit).unwrap_or(i32::MAX)),
    }
}

pub(crate) fn register_controller(controller: &ControllerRegistration) -> RegisterControllerRecord {
    RegisterControllerRecord {
        controller_id: controller.id.get(),
        incarnation_id: controller.incarnation_id,
        zk_migration_ready: false,
        end_points: controller
            .endpoints
            .iter()
            .map(|endpoint| ControllerEndpoint {
                name: Str::from(&endpoint.name),
                host: Str::from(&endpoint.host),
                port: endpoint.port,
                security_protocol: endpoint.security_protocol.code(),
            })
            .collect(),
        features: controller
            .features
            .iter()
            .map(|(name, versions)| ControllerFeature {
                name: name.into(),
                min_supported_version: versions.min,
                max_supported_version: versions.max,
            })
            .collect(),
    }
}

/// The record of a partition like this one; topic id and partition number are for the caller.
pub(crate) fn partition_record(partition: &PartitionImage) -> PartitionRecord {
    let some = |list: &[NodeId]| (!list.is_empty()).then(|| ids(list));
    PartitionRecord {
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
        removing_replicas: ids(&partition.removing_replicas),
        adding_replicas: ids(&partition.adding_replicas),
        leader: partition.leader.map_or(-1, NodeId::get),
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.get(),
        leader_recovery_state: partition.leader_recovery_state.code(),
        directories: partition.directories.clone(),
        eligible_leader_replicas: some(&partition.eligible_leader_replicas),
        last_known_elr: some(&partition.last_known_elr),
        ..PartitionRecord::default()
    }
}

pub(crate) fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}
