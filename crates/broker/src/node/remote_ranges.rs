//! Gives each replica the range of its offsets that is in tiered storage.
//!
//! A starting broker may publish images that are older than its logs, and a log that believed one would give up its remote records. So
//! only images with this process's registration count.

use stream_log::RemoteRange;
use stream_metadata::MetadataImage;

use crate::broker::Broker;
use crate::storage::partitions::Partition;

/// Passes on what differs between the two images.
pub(super) fn follow(broker: &Broker, before: &MetadataImage, image: &MetadataImage) {
    if !is_current(broker, image) {
        return;
    }
    let partitions = if is_current(broker, before) {
        let changed = image.tiered_changed_since(before).into_iter();
        changed.filter_map(|(topic_id, index)| broker.partitions.get(topic_id, index)).collect()
    } else {
        broker.partitions.all()
    };
    partitions.iter().for_each(|partition| set(broker, image, partition));
}

/// Passes on one partition's range.
pub(super) fn set(broker: &Broker, image: &MetadataImage, partition: &Partition) {
    if is_current(broker, image) {
        partition.set_remote(image.tiered(partition.topic_id, partition.id.partition).map(RemoteRange::from));
        partition.request_recovery();
    }
}

/// Whether the image has this process's registration.
pub(super) fn is_current(broker: &Broker, image: &MetadataImage) -> bool {
    image.broker(broker.node_id()).is_some_and(|registration| registration.incarnation_id == broker.incarnation_id)
}
