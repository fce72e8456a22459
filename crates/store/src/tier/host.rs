//! What tiering needs from the broker.

use std::sync::Arc;

use stream_log::LogReader;
use stream_log::group_holds::ExpiredSegment;
use stream_store_logic::tier::{PartitionKey, TierPolicy};
use stream_types::{LeaderEpoch, Now, Offset, TieredRange, TopicPartition, Uuid};

/// A partition that this broker leads, and that is tiered or was.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LedPartition {
    /// Its ids.
    pub key: PartitionKey,
    /// The epoch of this leadership.
    pub leader_epoch: LeaderEpoch,
    /// The store's generation. A takeover ends the uploader.
    pub generation: u64,
    /// Its name.
    pub name: TopicPartition,
}

/// Why a manifest is not known to be committed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommitError {
    /// The controller has decided against it.
    #[error("the controller refuses the manifest: {0}")]
    Refused(String),
    /// It may still be committed.
    #[error("the controller has not responded: {0}")]
    Unknown(String),
}

/// The broker. Only [`TierHost::held_from`] blocks.
pub trait TierHost: Send + Sync + 'static {
    /// The clocks.
    fn now(&self) -> Now;

    /// The partitions to run an uploader for.
    fn led_partitions(&self) -> Vec<LedPartition>;

    /// The partition's log and metadata; `None` if the leadership has ended, or the log is not open.
    fn partition(&self, led: &LedPartition) -> Option<(Arc<LogReader>, TierPolicy)>;

    /// Whether the partition's retention waits for groups.
    fn is_held(&self, led: &LedPartition) -> bool;

    /// The first offset that has to stay for them, by their current positions.
    fn held_from(&self, key: PartitionKey, expired: Vec<ExpiredSegment>) -> Offset;

    /// Sends a manifest to the controller.
    fn commit(&self, key: PartitionKey, range: TieredRange) -> impl Future<Output = Result<(), CommitError>> + Send;

    /// The deleted topics whose objects this broker has to delete.
    fn deleted_topics(&self) -> Vec<Uuid>;

    /// Tells the controller that a deleted topic has no objects left.
    fn complete_removal(&self, topic_id: Uuid) -> impl Future<Output = ()> + Send;

    /// See [`TierPolicy::backups`].
    fn backups(&self) -> Option<u64>;

    /// `remote.log.manager.copy.max.bytes.per.second`.
    fn copy_bytes_per_second(&self) -> u64;
}
