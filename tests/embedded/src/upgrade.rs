//! A cluster at `hanzo.version` 6, as the rolling upgrade from 0.9.0 leaves it, and its `cluster upgrade`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use stream_codec::stored::metadata::FeatureLevelRecord;
use stream_disk::Disk;
use stream_metadata::encode_entry;
use stream_metadata::features::{DURABLE_LEVEL, HANZO_VERSION};
use stream_quorum::{Node, NodeConfig};
use stream_types::{Monotonic, NodeId, Now, WallMillis};

use crate::{Cluster, eventually, retry};

/// Long enough for an election, and then for a commit.
const STEPS: u64 = 1_000;
const STEP_MS: u64 = 10;

impl Cluster {
    /// Starts every node of a new cluster, at the level of 0.9.0.
    pub async fn start_at_level_6(&self) {
        self.start_all().await;
        self.stop(&self.nodes()).await;
        self.note("lower hanzo.version to 6");
        self.append_level(DURABLE_LEVEL - 1);
        self.start_all().await;
    }

    /// Raises `hanzo.version` to 7.
    pub async fn upgrade(&self) {
        self.note("raise hanzo.version to 7");
        let raise = async || self.client.raise_features(&[(HANZO_VERSION, DURABLE_LEVEL)], false).await;
        retry("rule 4: the cluster is upgraded", raise).await;
    }

    /// Waits until a broker has written that `auto` covers all its records.
    pub async fn wait_for_commit_rule(&self, node: i32) {
        let marker = self.log_dir(node).join("hanzo-broker-epoch");
        let is_marked = async || self.disk(node).read(&marker, 4096).is_ok_and(|text| text.ends_with(b" auto\n"));
        eventually("the run marker names the commit rule", is_marked).await;
    }

    /// No controller lowers a level. So the stopped voters' logs are run by bare quorum nodes, which take any record.
    fn append_level(&self, feature_level: i16) {
        let mut voters: BTreeMap<NodeId, Node> =
            self.voters().iter().map(|id| (NodeId(*id), self.open_voter(*id))).collect();
        let entry = encode_entry(&[FeatureLevelRecord { name: HANZO_VERSION.into(), feature_level }.into()]);
        let entry = entry.expect("the record is valid");

        let mut is_proposed = false;
        for step in 0..STEPS {
            let now = Now { monotonic: Monotonic::from_millis(step * STEP_MS), wall: WallMillis(0) };
            for from in self.voters().iter().copied().map(NodeId) {
                let voter = voters.get_mut(&from).expect("it was opened");
                voter.tick(now);
                // Only the leader accepts it.
                is_proposed = is_proposed || voter.propose(entry.clone()).is_ok();

                for (to, message) in voter.advance(now).expect("the disk works").messages {
                    // A message to a broker without a vote, or one that is refused, costs only itself.
                    let _ = voters.get_mut(&to).map(|receiver| receiver.step(from, message));
                }
            }
        }
        assert!(is_proposed, "the voters elect a leader");
    }

    fn open_voter(&self, node: i32) -> Node {
        let (disk, log_dir) = (self.disk(node), self.log_dir(node));
        let properties = disk.read(&log_dir.join("meta.properties"), 4096).expect("the node has run");
        let properties = String::from_utf8_lossy(&properties).into_owned();
        let value = |key: &str| {
            let found = properties.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            found.expect("the file has this key").to_owned()
        };

        let config = NodeConfig {
            node_id: NodeId(node),
            directory_id: value("directory.id").parse().expect("it is an id"),
            voters: self.voters().iter().copied().map(NodeId).collect(),
            cluster_id: Some(value("cluster.id")),
            new_cluster_id: value("cluster.id"),
        };
        Node::open(Arc::new(disk), &log_dir.join("hanzo-metadata"), config, node as u64).expect("its log is intact")
    }

    /// The one with the metadata log.
    fn log_dir(&self, node: i32) -> PathBuf {
        self.partition_dir(node, "hanzo-metadata").parent().expect("it is in a log directory").to_owned()
    }
}
