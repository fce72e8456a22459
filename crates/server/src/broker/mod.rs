//! What everybody shares who serves clients. `node` makes it, starts it and stops it.

mod archive_group;
mod archive_keys;
mod authorization;
mod change;
mod dead_letter_target;
mod give_up;
mod names;
mod new_topic;
mod producer_ids;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use arc_swap::ArcSwap;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{MetadataImage, TopicImage};
use stream_replica::{ClockCheck, VoterClocks};
use stream_store::Store;
use stream_store::backup::BackupStatus;
use stream_store::tier::TierStatus;
use stream_types::{ErrorCode, NodeId, PartitionIndex, Uuid};

use crate::archive_status::ArchiveStatus;
use crate::audit::AuditTrail;
use crate::broker_links::BrokerLinks;
use crate::clients::Clients;
use crate::clock::Clock;
use crate::config::ServerConfig;
use crate::controller::ControllerHandle;
use crate::coordinator::{GroupCoordinator, GroupMetadata, TransactionCoordinator};
use crate::credentials::Credentials;
use crate::delegation_tokens::DelegationTokens;
use crate::disk_watch::DiskWatch;
use crate::fetch_sessions::FetchSessions;
use crate::history::History;
use crate::net::{Admission, ListenerTls, Memory};
use crate::partitions::{DiskSpace, LogDirs, Partition, PartitionTable, Workers};
use crate::problems::Problems;
use crate::quotas::ClientQuotas;
use crate::remote_reads::RemoteReads;
use crate::replication::Replication;
use crate::schemas::Schemas;
use crate::stopping::Stopping;
use crate::telemetry::metrics::Metrics;
use crate::unread::UnreadRecords;

pub(crate) use archive_group::ArchiveGroupRequest;
pub(crate) use authorization::Authorization;
pub(crate) use producer_ids::ProducerIds;

/// What every connection and handler of this process shares.
#[derive(Debug)]
pub(crate) struct Broker {
    /// See `node/voter_clocks`.
    pub(crate) voter_clocks: parking_lot::Mutex<VoterClocks>,
    /// See `node/isolation`.
    pub(crate) is_isolated: AtomicBool,
    pub(crate) config: ServerConfig,
    pub(crate) static_config: Arc<StaticConfig>,
    pub(crate) clock: Clock,
    /// Identifies this process in its registration.
    pub(crate) incarnation_id: Uuid,
    pub(crate) partitions: PartitionTable,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) replication: Replication,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) disk_watch: Arc<DiskWatch>,
    pub(crate) workers: Workers,
    pub(crate) controller: ControllerHandle,
    pub(crate) groups: GroupCoordinator,
    pub(crate) group_metadata: Arc<GroupMetadata>,
    pub(crate) transactions: TransactionCoordinator,
    pub(crate) unread: Arc<UnreadRecords>,
    pub(crate) schemas: Schemas,
    /// Set when capture starts.
    pub(crate) capture: std::sync::OnceLock<stream_capture::Capture>,
    /// Set when REST produce starts.
    pub(crate) rest: std::sync::OnceLock<stream_capture::Rest>,
    pub(crate) problems: Problems,
    pub(crate) links: BrokerLinks,
    /// None without `hanzo.store.url`.
    pub(crate) store: Option<Store>,
    pub(crate) remote_reads: RemoteReads,
    pub(crate) credentials: Arc<Credentials>,
    /// Of the listeners that speak TLS.
    pub(crate) certificates: Vec<Arc<ListenerTls>>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) metrics: Metrics,
    pub(crate) tiering: TierStatus,
    pub(crate) history: History,
    pub(crate) clients: Clients,
    pub(crate) archive: ArchiveStatus,
    pub(crate) audit: AuditTrail,
    pub(crate) authorization: Authorization,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) backups: BackupStatus,
    pub(crate) fetch_sessions: FetchSessions,
    pub(crate) tokens: Arc<DelegationTokens>,
    pub(crate) quotas: ClientQuotas,
    pub(crate) admission: Arc<Admission>,
    /// Read by [`Broker::image`], replaced by the metadata publisher only.
    pub(crate) current_image: ArcSwap<MetadataImage>,
    /// Of the newest metadata entry in the image.
    pub(crate) current_offset: AtomicI64,
    /// Of this broker's registration; -1 before it.
    pub(crate) current_epoch: AtomicI64,
    pub(crate) stopping: Stopping,
}

impl Broker {
    /// What to say to somebody who means another cluster; clients that do not know name none.
    pub(crate) fn is_another_cluster(&self, meant: Option<&str>) -> Option<String> {
        let image = self.image();
        let id = image.cluster_id();
        meant
            .filter(|meant| !meant.is_empty() && *meant != id)
            .map(|meant| format!("this is cluster {id}, not {meant}"))
    }

    /// The metadata that this broker works with.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.current_image.load_full()
    }

    /// The newest metadata entry in [`Broker::image`].
    pub(crate) fn image_offset(&self) -> i64 {
        self.current_offset.load(Ordering::Relaxed)
    }

    /// The active controller as clients should know it: where that one does not serve them, this broker, which passes changes on.
    pub(crate) fn controller_id(&self) -> NodeId {
        let Some(leader) = self.controller.status().leader else { return NodeId(-1) };
        if self.image().broker(leader).is_some() { leader } else { self.node_id() }
    }

    /// The epoch of this broker's registration; -1 before it.
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.current_epoch.load(Ordering::Relaxed)
    }

    /// Whether this broker is to lead the partition and cannot: its log is not open, or the cluster may have gone on without it.
    /// Clients see it without a leader, and this replica offline.
    pub(crate) fn cannot_lead(&self, topic_id: Uuid, index: PartitionIndex) -> bool {
        let leads = || {
            let image = self.image();
            let partition = image.topics().by_id(topic_id).and_then(|topic| topic.partition(index));
            partition.is_some_and(|partition| partition.leader == Some(self.node_id()))
        };
        let is_isolated = self.is_isolated.load(Ordering::Relaxed);
        let is_unable = |partition: Arc<Partition>| {
            let silence = self.config.cluster.session_timeout;
            partition.unopened().is_some()
                || (is_isolated && partition.has_lost_followers(self.clock.monotonic(), silence))
        };
        (is_isolated || self.workers.unopened().count() > 0)
            && self.partitions.get(topic_id, index).is_some_and(is_unable)
            && leads()
    }

    /// How this broker's wall clock compares with the voters'.
    pub(crate) fn clock_check(&self) -> ClockCheck {
        let voters: Vec<NodeId> = self.controller.status().voters.iter().map(|voter| voter.replica.node).collect();
        self.voter_clocks.lock().check(self.clock.now(), self.node_id(), &voters)
    }

    /// A partition that this broker holds.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION where the topic has no such partition, NOT_LEADER_OR_FOLLOWER where others hold it.
    pub(crate) fn partition(&self, topic: &TopicImage, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let index = PartitionIndex(index);
        self.partitions.get(topic.id, index).ok_or_else(|| match topic.partition(index) {
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::UnknownTopicOrPartition,
        })
    }

    /// This broker's id.
    pub(crate) fn node_id(&self) -> NodeId {
        self.config.node_id
    }
}
