//! Brokers that an operator has drained. They get new replicas only where the other brokers are too few.

use stream_codec::stored::metadata::ConfigRecord;
use stream_types::NodeId;

use super::Controller;
use crate::image::ConfigResource;
use crate::record::MetadataRecord;

const KEY: &str = "hanzo.drained.brokers";

impl Controller {
    pub(super) fn drained_brokers(&self) -> Vec<NodeId> {
        broker_ids(&self.config.effective(&self.image, KEY).unwrap_or_default())
    }

    /// Takes an unregistered broker off the list, so that a later broker with its id is not drained.
    pub(super) fn undrain(&self, broker: NodeId) -> Option<MetadataRecord> {
        let resource = ConfigResource::default_broker();
        let drained = broker_ids(self.image.configs().value(&resource, KEY)?);
        let others: Vec<String> = drained.iter().filter(|id| **id != broker).map(NodeId::to_string).collect();
        let record = ConfigRecord {
            resource_type: resource.kind.code(),
            resource_name: resource.name.into(),
            name: KEY.into(),
            value: (!others.is_empty()).then(|| others.join(",").into()),
        };
        drained.contains(&broker).then(|| record.into())
    }
}

fn broker_ids(list: &str) -> Vec<NodeId> {
    list.split(',').filter_map(|id| id.trim().parse().ok()).map(NodeId).collect()
}
