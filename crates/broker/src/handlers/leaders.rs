//! Tells clients that were sent to a broker that does not lead who does, so that they need not ask (KIP-951).

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_codec::Str;
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, NodeId, PartitionIndex, Uuid};

use crate::broker::Broker;

/// Who leads the partitions of one answer that this broker does not lead.
pub(super) struct Leaders {
    image: Arc<MetadataImage>,
    nodes: BTreeSet<NodeId>,
}

/// Where a leader is to be reached.
pub(super) struct LeaderEndpoint {
    pub(super) node_id: i32,
    pub(super) host: Str,
    pub(super) port: i32,
    pub(super) rack: Option<Str>,
}

impl Leaders {
    pub(super) fn new(broker: &Broker) -> Leaders {
        Leaders { image: broker.image(), nodes: BTreeSet::new() }
    }

    /// Id and epoch of the partition's leader, where `error` says that the client looked for another; the topic by its id, or by name
    /// where that is zero.
    pub(super) fn of(&mut self, error: ErrorCode, topic: (Uuid, &str), index: i32) -> Option<(i32, i32)> {
        if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let (id, name) = topic;
        let topic = if id.is_zero() { self.image.topic(name) } else { self.image.topics().by_id(id) };
        let partition = topic?.partition(PartitionIndex(index))?;
        let leader = partition.leader?;
        self.nodes.insert(leader);
        Some((leader.get(), partition.leader_epoch.get()))
    }

    /// Where those are that were named, on the listener that was asked.
    pub(super) fn endpoints(&self, listener: &str) -> Vec<LeaderEndpoint> {
        let endpoint = |id: &NodeId| {
            let broker = self.image.broker(*id)?;
            let endpoint = broker.endpoint(listener)?;
            Some(LeaderEndpoint {
                node_id: id.get(),
                host: endpoint.host.as_str().into(),
                port: i32::from(endpoint.port),
                rack: broker.rack.as_deref().map(Str::from),
            })
        };
        self.nodes.iter().filter_map(endpoint).collect()
    }
}
