//! Partitions have lost their latest records, and assign those offsets again. A committed offset beyond the new log end would skip the
//! new records, so it moves back to that end.
//!
//! A coordinator may learn of a loss late or repeatedly: offsets that were committed after it stay.

use std::collections::BTreeMap;

use stream_codec::Str;
use stream_types::{LeaderEpoch, Now, Offset, PartitionIndex, Uuid, WallMillis};

use super::Groups;
use super::offsets::CommittedOffset;
use crate::{ClusterMetadata, Step};

/// A partition whose leader was elected with a shorter log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TruncatedLog {
    /// The topic's name.
    pub topic: Str,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: PartitionIndex,
    /// The log end offset at the election.
    pub end_offset: Offset,
    /// The epoch that began with the election.
    pub leader_epoch: LeaderEpoch,
    /// The time of the election.
    pub timestamp: WallMillis,
}

impl TruncatedLog {
    fn invalidates(&self, committed: &CommittedOffset) -> bool {
        let is_same_topic = committed.topic_id.is_zero() || committed.topic_id == self.topic_id;
        let is_older = committed.leader_epoch < self.leader_epoch && committed.commit_timestamp <= self.timestamp;
        is_same_topic && is_older && committed.offset > self.end_offset
    }
}

/// The timestamp for a position that is stored now. It is later than the partition's last loss, also if the controller's
/// clock was ahead then, so that the loss does not move the position back.
pub(crate) fn timestamp_after_loss(
    metadata: Option<&dyn ClusterMetadata>,
    now: WallMillis,
    topic_id: Uuid,
    partition: PartitionIndex,
) -> WallMillis {
    let loss = metadata.and_then(|metadata| metadata.last_loss(topic_id, partition));
    loss.map_or(now, |loss| now.max(WallMillis(loss.0.saturating_add(1))))
}

impl<Token> Groups<Token> {
    /// The timestamp for an offset that is committed now.
    pub(super) fn commit_timestamp(&self, now: Now, topic_id: Uuid, partition: PartitionIndex) -> WallMillis {
        timestamp_after_loss(self.consumer.metadata.as_deref(), now.wall, topic_id, partition)
    }

    pub(super) fn logs_truncated(&mut self, now: Now, logs: &[TruncatedLog], token: Token, step: &mut Step<Token>) {
        let logs: BTreeMap<_, _> = logs.iter().map(|log| ((&*log.topic, log.partition), log)).collect();
        let target = |topic: &Str, partition, committed: &CommittedOffset| {
            logs.get(&(&**topic, partition)).filter(|log| log.invalidates(committed)).map(|log| log.end_offset)
        };
        self.rewind(now, target, token, step);
    }
}
