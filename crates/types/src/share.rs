//! The stored state of share partitions (KIP-932), and the operations on it.
//!
//! Field names are part of the protocol between nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::lag::Standstill;
use crate::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

/// One partition as one share group reads it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ShareKey {
    /// It may contain colons.
    pub group_id: String,
    /// The topic.
    pub topic_id: Uuid,
    /// Its partition.
    pub partition: PartitionIndex,
}

/// The stored state of a record, with Kafka's codes. Acquisitions are not stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeliveryState {
    /// It can be delivered.
    Available = 0,
    /// It was accepted.
    Acknowledged = 2,
    /// Its dead letter may not be written yet.
    Archiving = 3,
    /// It is not delivered again.
    Archived = 4,
}

/// Consecutive offsets in one state. They need not line up with record batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateRange {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// Their state.
    pub state: DeliveryState,
    /// How often each was delivered.
    pub delivery_count: i16,
}

/// What the share coordinator has of a share partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredState {
    /// The group epoch at the initialization or the last reset.
    pub state_epoch: i32,
    /// Of the last leader that has read it; -1 if none has since the initialization.
    pub leader_epoch: LeaderEpoch,
    /// Everything below is finished. -1 until a leader applies `share.auto.offset.reset`.
    pub start_offset: Offset,
    /// Sorted, disjoint and not below the start offset. Other offsets are available and have no stored delivery.
    pub ranges: Vec<StateRange>,
    /// Of the start offset. It is not stored: only the result of [`StateOperation::Describe`] has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standstill: Option<Standstill>,
}

/// A leader's change of the state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StateWrite {
    /// As it was read.
    pub state_epoch: i32,
    /// With which it was read.
    pub leader_epoch: LeaderEpoch,
    /// The new start offset. A lower one than the stored one is ignored.
    pub start_offset: Offset,
    /// The ranges that have changed. For each offset a finished state wins, then archiving, then the higher delivery count. So writes
    /// may be repeated and reordered.
    pub ranges: Vec<StateRange>,
}

/// A partition has lost its latest records, and assigns their offsets again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Truncation {
    /// The log end offset after the loss.
    pub end_offset: Offset,
    /// The epoch that began with it.
    pub leader_epoch: LeaderEpoch,
    /// When it happened.
    pub timestamp: WallMillis,
}

/// A request for the share coordinator about one share partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StateOperation {
    /// Creates the state.
    Initialize {
        /// The group epoch.
        state_epoch: i32,
        /// May be -1.
        start_offset: Offset,
        /// Whether it replaces state of an earlier epoch. Otherwise existing state stays.
        is_reset: bool,
    },
    /// Returns the state to a leader, and fences earlier leaders.
    Read {
        /// The epoch of the data partition.
        leader_epoch: LeaderEpoch,
        /// The partition's last loss, which the coordinator may not know yet.
        truncation: Option<Truncation>,
    },
    /// Changes the state.
    Write(StateWrite),
    /// Returns the state, if there is one.
    Describe,
    /// Deletes the state, unless it is of a later epoch.
    Delete {
        /// The group epoch.
        state_epoch: i32,
    },
}

/// The result of a [`StateOperation`]. Only `Read` and `Describe` return a state, and only if it exists.
pub type StateResult = Result<Option<StoredState>, ErrorCode>;

/// Kafka's coordinator key, `group:topicId:partition`.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }
}

impl Truncation {
    /// One that applies to state of any age, for a partition that has had no leader since.
    pub fn of_all_state(end_offset: Offset) -> Truncation {
        Truncation { end_offset, leader_epoch: LeaderEpoch(i32::MAX), timestamp: WallMillis(i64::MAX) }
    }
}

impl DeliveryState {
    /// Kafka's acquired state (1) ends with its leader, and counts as available.
    pub fn from_code(code: i8) -> Option<DeliveryState> {
        match code {
            0 | 1 => Some(DeliveryState::Available),
            2 => Some(DeliveryState::Acknowledged),
            3 => Some(DeliveryState::Archiving),
            4 => Some(DeliveryState::Archived),
            _ => None,
        }
    }

    /// Whether nothing more happens to the record.
    pub fn is_finished(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

impl StoredState {
    /// A state without deliveries.
    pub fn new(state_epoch: i32, leader_epoch: LeaderEpoch, start_offset: Offset) -> StoredState {
        StoredState { state_epoch, leader_epoch, start_offset, ranges: Vec::new(), standstill: None }
    }

    /// How many offsets of the stored ranges are finished, from `from` up to `end`.
    pub fn finished_between(&self, from: Offset, end: Offset) -> u64 {
        let finished = self.ranges.iter().filter(|range| range.state.is_finished());
        let count =
            |range: &StateRange| range.last.0.saturating_add(1).min(end.0).saturating_sub(range.first.max(from).0);
        finished.map(|range| u64::try_from(count(range)).unwrap_or(0)).sum()
    }

    /// Kafka's count of the finished records after the start offset (KIP-1226); -1 without a start offset.
    pub fn delivery_complete_count(&self) -> i32 {
        if self.start_offset < Offset::ZERO {
            return -1;
        }
        i32::try_from(self.finished_between(self.start_offset, Offset(i64::MAX))).unwrap_or(i32::MAX)
    }
}
