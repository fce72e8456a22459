//! What every feature of the broker builds on. A feature owns its state and takes a [`Context`], never the broker.

mod metadata;
mod permits;
mod plans;

use std::sync::Arc;

use parking_lot::Mutex;
use stream_config::ServerConfig;
use stream_host::Host;
use stream_metadata::commands::NewTopic;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_metadata::{MetadataImage, TopicImage};
use stream_replication::{ClockCheck, VoterClocks};
use stream_rpc::Router;
use stream_types::{ErrorCode, NodeId, PartitionIndex};

use crate::clock::Clock;
use crate::quorum_driver::ControllerHandle;
use crate::stopping::Stopping;
use crate::storage::partitions::{DiskSpace, LogDirs, Partition, PartitionTable};
use crate::tasks;
use crate::telemetry::large_work::LargeWork;

pub(crate) use metadata::Metadata;
pub(crate) use permits::{PermitPool, Permits};
pub(crate) use plans::{Plan, Plans, TakePlanRequest, TakenPlan};

/// This node's configuration, metadata and partitions, and its way to other nodes.
#[derive(Debug)]
pub(crate) struct Context {
    /// Why deletion is suspended, if this node's start knows.
    pub(crate) suspension_cause: Option<String>,
    pub(crate) config: ServerConfig,
    pub(crate) static_config: Arc<StaticConfig>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) clock: Clock,
    /// See `node/voter_clocks`.
    pub(crate) voter_clocks: Mutex<VoterClocks>,
    pub(crate) metadata: Metadata,
    pub(crate) controller: ControllerHandle,
    pub(crate) partitions: PartitionTable,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) router: Router,
    pub(crate) permits: Permits,
    pub(crate) large_work: LargeWork,
    pub(crate) plans: Plans,
    pub(crate) stopping: Stopping,
}

impl Context {
    pub(crate) fn node_id(&self) -> NodeId {
        self.config.node_id
    }

    /// The metadata that this broker has applied.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    /// This broker's replica of a partition.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION if the topic has no such partition, NOT_LEADER_OR_FOLLOWER if it has no replica here.
    pub(crate) fn partition(&self, topic: &TopicImage, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let index = PartitionIndex(index);
        self.partitions.get(topic.id, index).ok_or_else(|| match topic.partition(index) {
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::UnknownTopicOrPartition,
        })
    }

    /// How this broker's wall clock compares with the voters'.
    pub(crate) fn clock_check(&self) -> ClockCheck {
        let voters: Vec<NodeId> = self.controller.status().voters.iter().map(|voter| voter.replica.node).collect();
        self.voter_clocks.lock().check(self.clock.now(), self.node_id(), &voters)
    }

    /// A topic with this broker's defaults. For a key that is not set here the controller's value applies: it may be another node.
    pub(crate) fn default_topic(&self, name: &str) -> NewTopic {
        let image = self.image();
        let number = |key: &str| self.static_config.configured_number(&image, key).unwrap_or(-1);
        let partition_count =
            if name == SCHEMAS_TOPIC { 1 } else { i32::try_from(number("num.partitions")).unwrap_or(i32::MAX) };
        NewTopic::new(name, partition_count, i16::try_from(number("default.replication.factor")).unwrap_or(i16::MAX))
    }

    /// The default replication factor, or `replicas` if that is more.
    pub(crate) fn replication_factor_of_at_least(&self, replicas: usize) -> i16 {
        let default = stream_metadata::config_def::default_replication_factor(&self.image(), &self.static_config);
        i16::try_from(default.max(replicas as i64)).unwrap_or(i16::MAX)
    }

    /// Runs `task` until it ends or the broker stops.
    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        tasks::spawn(name, &self.stopping, task);
    }
}
