//! A controller that is the whole quorum.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use stream_controller::QuorumController;
use stream_disk::memory::MemoryDisk;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_quorum::{Node, NodeConfig};
use stream_types::{NodeId, Uuid};

use super::{CLUSTER, DIR};

/// Begins with the metadata log that is on the disk, or founds a cluster. `snapshot_entries`: how many it writes before a snapshot.
pub(crate) fn open(disk: &MemoryDisk, seed: u64, snapshot_entries: u64) -> QuorumController<u64> {
    let config = NodeConfig {
        node_id: NodeId(1),
        directory_id: Uuid([1; 16]),
        voters: vec![NodeId(1)],
        cluster_id: Some(CLUSTER.to_owned()),
        new_cluster_id: CLUSTER.to_owned(),
    };
    let node = Node::open(Arc::new(disk.clone()), Path::new(DIR), config, seed).expect("the disk does what it should");
    let static_config = Arc::new(StaticConfig::new(NodeId(1), BTreeMap::new()));
    QuorumController::new(node, MetadataImage::empty(CLUSTER), static_config, snapshot_entries)
}
