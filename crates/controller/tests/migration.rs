//! Three voters with the metadata of an old release, of which some now run this one.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::stored::metadata::FeatureLevelRecord;
use stream_controller::QuorumController;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_metadata::config_def::StaticConfig;
use stream_metadata::features::{HANZO_VERSION, METADATA_VERSION, TRANSACTION_VERSION};
use stream_metadata::{ApiError, Command, MetadataImage, Reply, encode_entry, migration};
use stream_quorum::{Node, NodeConfig};
use stream_types::{Monotonic, NodeId, Now, Uuid, WallMillis};

const CLUSTER: &str = "old-cluster";
const SESSION: Duration = Duration::from_secs(9);
const STEP_MS: u64 = 10;
const OLD_LEVEL: i16 = 5;

enum Process {
    /// Only takes part in Raft, and reports its level.
    Old(Box<Node>),
    New(Box<QuorumController<()>>),
    Down,
}

struct Cluster {
    disks: Vec<MemoryDisk>,
    processes: Vec<Process>,
    replies: Vec<Reply>,
    millis: u64,
}

impl Cluster {
    /// All nodes are down.
    fn of_old_release() -> Cluster {
        let disks = (0..3).map(MemoryDisk::new).collect();
        let processes = (0..3).map(|_| Process::Down).collect();
        let mut cluster = Cluster { disks, processes, replies: Vec::new(), millis: 0 };
        (0..3).for_each(|index| cluster.start_old(index));
        cluster.run(Duration::from_secs(10));

        let levels = [(METADATA_VERSION, 30), (HANZO_VERSION, OLD_LEVEL)];
        let records =
            levels.map(|(name, feature_level)| FeatureLevelRecord { name: name.into(), feature_level }.into());
        for process in &mut cluster.processes {
            if let Process::Old(node) = process {
                // Only the leader accepts it.
                let _ = node.propose(encode_entry(&records).unwrap());
            }
        }
        cluster.run(Duration::from_secs(1));

        cluster.processes.fill_with(|| Process::Down);
        cluster
    }

    fn open(&self, index: usize) -> Node {
        let config = NodeConfig {
            node_id: NodeId(index as i32),
            directory_id: Uuid([index as u8 + 1; 16]),
            voters: (0..3).map(NodeId).collect(),
            cluster_id: Some(CLUSTER.to_owned()),
            new_cluster_id: CLUSTER.to_owned(),
        };
        let disk = Arc::new(self.disks[index].clone());
        Node::open(disk, Path::new("/metadata"), config, self.millis + index as u64).unwrap()
    }

    fn start_old(&mut self, index: usize) {
        let mut node = self.open(index);
        node.set_supported_level(OLD_LEVEL);
        self.processes[index] = Process::Old(Box::new(node));
    }

    fn start_new(&mut self, index: usize) {
        let config = Arc::new(StaticConfig::new(NodeId(index as i32), BTreeMap::new()));
        let controller = QuorumController::new(self.open(index), MetadataImage::empty(CLUSTER), config, 1_000);
        self.processes[index] = Process::New(Box::new(controller.with_session_timeout(SESSION)));
    }

    fn now(&self) -> Now {
        Now { monotonic: Monotonic::from_millis(self.millis), wall: WallMillis(self.millis as i64) }
    }

    fn run(&mut self, duration: Duration) {
        for _ in 0..duration.as_millis() as u64 / STEP_MS {
            self.millis += STEP_MS;
            for from in 0..3 {
                for (to, message) in self.advance(from) {
                    // A message that is refused costs only itself.
                    let _ = match &mut self.processes[to.get() as usize] {
                        Process::Old(node) => node.step(NodeId(from as i32), message),
                        Process::New(controller) => controller.step(NodeId(from as i32), message),
                        Process::Down => Ok(()),
                    };
                }
            }
        }
    }

    /// A node whose disk fails is down afterwards.
    fn advance(&mut self, index: usize) -> Vec<(NodeId, Bytes)> {
        let now = self.now();
        match &mut self.processes[index] {
            Process::Old(node) => {
                node.tick(now);
                return node.advance(now).unwrap().messages;
            }
            Process::New(controller) => {
                controller.tick(now);
                if let Ok(turn) = controller.advance(now, &mut |bytes: &mut [u8]| bytes.fill(self.millis as u8)) {
                    self.replies.extend(turn.replies.into_iter().map(|parked| parked.reply));
                    return turn.messages;
                }
            }
            Process::Down => {}
        }

        self.processes[index] = Process::Down;
        Vec::new()
    }

    fn controllers(&mut self) -> impl Iterator<Item = &mut QuorumController<()>> {
        self.processes.iter_mut().filter_map(|process| match process {
            Process::New(controller) => Some(&mut **controller),
            _ => None,
        })
    }

    /// Retries as a node does. `None` if there is no reply within `wait`.
    fn submit(&mut self, command: &Command, wait: Duration) -> Option<Reply> {
        let pause = Duration::from_millis(100);
        self.replies.clear();

        for _ in 0..wait.as_millis() / pause.as_millis() {
            let now = self.now();
            for leader in self.controllers().filter(|controller| controller.leading().is_some()) {
                leader.decide(now, &mut |bytes: &mut [u8]| bytes.fill(7), command.clone(), ());
            }

            self.run(pause);
            if let Some(reply) = self.replies.pop() {
                return Some(reply);
            }
        }
        None
    }

    fn migrate(&mut self, wait: Duration) -> Option<Result<(), ApiError>> {
        match self.submit(&Command::UpdateFeatures(migration::request(false)), wait)? {
            Reply::UpdateFeatures(result) => Some(result),
            other => panic!("{other:?}"),
        }
    }

    /// What each node that runs this release has committed.
    fn images(&mut self) -> Vec<Arc<MetadataImage>> {
        self.controllers().map(|controller| Arc::clone(controller.committed())).collect()
    }
}

#[test]
fn nothing_else_is_decided_before_the_migration() {
    let mut cluster = Cluster::of_old_release();
    (0..3).for_each(|index| cluster.start_new(index));

    assert_eq!(cluster.submit(&Command::RemoveExpiredTokens, 2 * SESSION), None);
    for image in cluster.images() {
        assert_eq!(image.feature_level(HANZO_VERSION), OLD_LEVEL);
        assert_eq!((image.founding_id(), image.history_position()), (None, None), "nor any record of its own");
    }

    assert_eq!(cluster.migrate(Duration::from_secs(1)), Some(Ok(())));
    assert!(cluster.submit(&Command::RemoveExpiredTokens, Duration::from_secs(1)).is_some());
    cluster.run(Duration::from_secs(1));
    for image in cluster.images() {
        assert!(migration::is_migrated(&image));
        assert!(image.founding_id().is_some());
        assert_eq!(image.feature_level(TRANSACTION_VERSION), 0);
    }
}

#[test]
fn a_dead_node_delays_the_migration_by_a_session() {
    let mut cluster = Cluster::of_old_release();
    (0..2).for_each(|index| cluster.start_new(index));

    assert_eq!(cluster.migrate(SESSION), None);
    assert_eq!(cluster.migrate(SESSION), Some(Ok(())));
}

#[test]
fn a_running_old_node_refuses_the_migration_although_it_starts_late() {
    let mut cluster = Cluster::of_old_release();
    (0..2).for_each(|index| cluster.start_new(index));
    assert_eq!(cluster.migrate(SESSION / 2), None);

    cluster.start_old(2);
    let refusal = cluster.migrate(SESSION).unwrap().unwrap_err();
    assert_eq!(refusal.message, "node 2 runs a release without hanzo.version 6");
    assert!(cluster.images().iter().all(|image| image.feature_level(HANZO_VERSION) == OLD_LEVEL));
}

#[test]
fn the_migration_is_whole_or_absent_after_a_power_loss_at_each_step() {
    let mut interruptions = 0;
    for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
        for step in 0.. {
            let mut cluster = Cluster::of_old_release();
            (0..3).for_each(|index| cluster.start_new(index));
            for disk in &cluster.disks {
                disk.inject(disk.operations() + step, Fault::PowerLoss);
            }

            let is_acknowledged = cluster.migrate(2 * SESSION) == Some(Ok(()));
            cluster.run(Duration::from_secs(1));
            if cluster.disks.iter().all(MemoryDisk::has_power) {
                assert!(is_acknowledged);
                break;
            }
            interruptions += 1;

            for index in 0..3 {
                cluster.processes[index] = Process::Down;
                cluster.disks[index].crash(loss);
                cluster.start_new(index);
            }
            cluster.run(SESSION);
            for image in cluster.images() {
                let missing = migration::records(&image).len();
                assert!(missing == 0 || (missing == 4 && !is_acknowledged), "{loss:?} at {step}: {missing} levels");
            }
            assert_eq!(cluster.migrate(SESSION), Some(Ok(())), "{loss:?} at {step}");
        }
    }
    assert!(interruptions >= 15, "{interruptions}");
}
