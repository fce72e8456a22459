//! The group coordinator.

use std::sync::Arc;

use stream_codec::Str;
use stream_config::ServerConfig;
use stream_coordinator::{GroupCommand, GroupConfig, GroupReply, Groups, Heartbeat, TopicsDeleted, TxnMarker};
use stream_log::{MemoryBudget, Usage};
use stream_metadata::{MetadataImage, TopicChanges};
use stream_types::{ErrorCode, NodeId, PartitionIndex, Uuid};

use super::{Coordinator, GroupMetadata, Kind, OFFSETS_TOPIC, ReplyTo};
use crate::clock::{self, Clock};
use crate::storage::partitions::PartitionTable;

/// How to reach the coordinators of this broker's groups.
pub(crate) type GroupCoordinator = Coordinator<GroupKind>;

/// Groups, in `__consumer_offsets`.
#[derive(Debug)]
pub(crate) struct GroupKind;

impl Kind for GroupKind {
    type Machine = Groups<ReplyTo<GroupReply>>;
    type Command = GroupCommand;
    type Reply = GroupReply;
    type Request = stream_coordinator::share::StateJob;

    const TOPIC: &str = OFFSETS_TOPIC;
    const NAME: &str = "group";
    const USAGE: Usage = Usage::Groups;
    const MEMORY_DIVISOR: usize = 2;

    fn weight(command: &GroupCommand) -> usize {
        command.weight()
    }
}

impl GroupCoordinator {
    /// Starts at most `owner_count` owners; they have nothing to do until [`GroupCoordinator::follow`].
    pub(crate) fn start(
        clock: Clock,
        budget: &Arc<MemoryBudget>,
        config: &ServerConfig,
        metadata: &Arc<GroupMetadata>,
        owner_count: usize,
    ) -> GroupCoordinator {
        let (config, metadata) = (Arc::new(group_config(config)), Arc::clone(metadata));
        Coordinator::with_owners(clock, budget, owner_count, move || {
            Groups::new(Arc::clone(&config), clock::random_u64()).with_metadata(Arc::clone(&metadata) as _)
        })
    }

    /// Has the shard append a marker to its partition. The future is ready once the marker is committed.
    pub(crate) fn write_marker(
        &self,
        partition: PartitionIndex,
        marker: TxnMarker,
    ) -> impl Future<Output = ErrorCode> + use<> {
        let reply = self.submit_to(partition.get(), GroupCommand::WriteMarker(marker));
        async move {
            match reply.wait().await {
                Ok(GroupReply::WriteMarker(error)) => error,
                // Every transaction coordinator retries this code, and looks up the leader again.
                Ok(_) | Err(_) => ErrorCode::NotLeaderOrFollower,
            }
        }
    }

    /// Waits until all is decided that `group_id` was asked before: nothing of it is in the mailbox any more.
    pub(crate) async fn has_decided(&self, group_id: &str) {
        // The answer to a stranger's heartbeat changes nothing, and waits for no disk.
        let heartbeat = Heartbeat { group_id: group_id.into(), ..Heartbeat::default() };
        let _ = self.submit(group_id, GroupCommand::Heartbeat(heartbeat)).wait().await;
    }

    /// Takes over what has changed with this image: partitions that this broker leads or leads no more, and deleted topics. The
    /// partitions of the image are in the table already. Called by the metadata publisher only.
    pub(crate) fn follow(
        &self,
        node_id: NodeId,
        partitions: &PartitionTable,
        image: &MetadataImage,
        changes: &TopicChanges<'_>,
    ) {
        self.follow_leadership(node_id, partitions, image, changes);
        let topics: Vec<(Str, Uuid)> = changes.gone.iter().map(|topic| (Str::from(&*topic.name), topic.id)).collect();
        if !topics.is_empty() {
            self.tell_all(&GroupCommand::TopicsDeleted(TopicsDeleted { topics }));
        }
    }
}

fn group_config(config: &ServerConfig) -> GroupConfig {
    GroupConfig {
        session_timeout_min: config.groups.session_timeout_min,
        session_timeout_max: config.groups.session_timeout_max,
        initial_rebalance_delay: config.groups.initial_rebalance_delay,
        size_max: config.groups.size_max,
        offset_metadata_bytes_max: config.offsets.metadata_bytes_max,
        offsets_retention: config.offsets.retention,
        offsets_retention_check_interval: config.offsets.retention_check_interval,
    }
}
