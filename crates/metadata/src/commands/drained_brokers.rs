//! Brokers that an operator has drained. They get new replicas only where the other brokers are too few.

use stream_codec::stored::metadata::ConfigRecord;
use stream_types::NodeId;

use crate::image::{BrokerRegistration, ConfigResource, MetadataImage};
use crate::record::MetadataRecord;

const KEY: &str = "hanzo.drained.brokers";

/// The registered brokers that are not drained.
pub fn undrained_brokers(image: &MetadataImage) -> impl Iterator<Item = &BrokerRegistration> {
    let drained = drained_ids(image);
    image.brokers().map(|broker| &**broker).filter(move |broker| !drained.contains(&broker.id))
}

/// Takes an unregistered broker off the list, so that a later broker with its id is not drained.
pub(super) fn undrain(image: &MetadataImage, broker: NodeId) -> Option<MetadataRecord> {
    let drained = drained_ids(image);
    let others: Vec<String> = drained.iter().filter(|id| **id != broker).map(NodeId::to_string).collect();
    let resource = ConfigResource::default_broker();
    let record = ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.into(),
        name: KEY.into(),
        value: (!others.is_empty()).then(|| others.join(",").into()),
    };
    drained.contains(&broker).then(|| record.into())
}

fn drained_ids(image: &MetadataImage) -> Vec<NodeId> {
    let list = image.configs().value(&ConfigResource::default_broker(), KEY).unwrap_or_default();
    list.split(',').filter_map(|id| id.trim().parse().ok()).map(NodeId).collect()
}
