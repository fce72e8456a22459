//! Appends transaction markers to partitions that this broker leads.

use std::sync::Arc;

use stream_coordinator::TxnMarker;
use stream_types::{ErrorCode, TopicPartition};

use crate::broker::Broker;
use crate::coordinator::OFFSETS_TOPIC;

/// Ready once the marker is committed. Data partitions take no transactional records yet, and so no markers.
pub(crate) fn write(
    broker: &Arc<Broker>,
    partition: &TopicPartition,
    marker: TxnMarker,
) -> impl Future<Output = ErrorCode> + use<> {
    let written = (partition.topic == OFFSETS_TOPIC).then(|| broker.groups.write_marker(partition.partition, marker));
    async move {
        match written {
            Some(written) => written.await,
            None => ErrorCode::UnsupportedForMessageFormat,
        }
    }
}
