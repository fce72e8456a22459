//! The requests about one share partition. One that changes nothing writes nothing.

use stream_types::share::{ShareKey, StateOperation, StateRange, StateResult, StateWrite, StoredState};
use stream_types::{ErrorCode, LeaderEpoch, Now, Offset, WallMillis, limits};

use super::{Entry, ShareStates, ranges, record};
use crate::CoordinatorRecord;
use crate::group::logs_truncated::timestamp_after_loss;

/// What a range takes in a record.
const RANGE_BYTES: usize = 20;

impl<Token> ShareStates<Token> {
    pub(super) fn operate(
        &self,
        Now { monotonic, wall: now }: Now,
        key: &ShareKey,
        operation: StateOperation,
        records: &mut Vec<CoordinatorRecord>,
    ) -> StateResult {
        let entry = self.entries.get(key);
        let stored_epoch = entry.map(|entry| entry.state.state_epoch);
        match (operation, entry) {
            (StateOperation::Initialize { is_reset: false, .. }, Some(_)) => {}
            (StateOperation::Initialize { state_epoch, .. } | StateOperation::Delete { state_epoch }, _)
                if stored_epoch > Some(state_epoch) =>
            {
                return Err(ErrorCode::FencedStateEpoch);
            }
            // A reset that arrives twice must not undo what was consumed in between.
            (StateOperation::Initialize { state_epoch, .. }, Some(entry))
                if stored_epoch == Some(state_epoch) && entry.state.leader_epoch != LeaderEpoch::NONE =>
            {
                return Err(ErrorCode::FencedStateEpoch);
            }
            (StateOperation::Initialize { state_epoch, start_offset, .. }, _) => {
                if key.group_id.len() > limits::SHARE_GROUP_ID_BYTES_MAX {
                    return Err(ErrorCode::InvalidGroupId);
                }
                if entry.is_none() && self.entries.len() >= limits::SHARE_PARTITIONS_PER_SHARD_MAX {
                    return Err(ErrorCode::PolicyViolation);
                }
                let start_offset = start_offset.max(Offset::NONE);
                let state = StoredState::new(state_epoch, LeaderEpoch::NONE, start_offset);
                let created = timestamp_after_loss(self.metadata.as_deref(), now, key.topic_id, key.partition);
                records.push(record::first_snapshot(created, key, &state, entry));
            }
            (StateOperation::Read { leader_epoch, truncation }, Some(entry)) => {
                if leader_epoch < entry.state.leader_epoch {
                    return Err(ErrorCode::FencedLeaderEpoch);
                }
                let truncated = truncation.and_then(|truncation| entry.truncated(truncation));
                let state = StoredState { leader_epoch, ..truncated.unwrap_or_else(|| entry.state.clone()) };
                if state != entry.state {
                    records.push(entry.snapshot(now, key, &state));
                }
                return Ok(Some(state));
            }
            (StateOperation::Write(write), Some(entry)) => records.extend(self.write(now, key, entry, &write)?),
            (StateOperation::Write(_), None) => return Err(ErrorCode::InvalidRequest),
            (StateOperation::Describe, Some(entry)) => {
                let standstill = Some(self.clock.standstill(entry.last_change, monotonic));
                return Ok(Some(StoredState { standstill, ..entry.state.clone() }));
            }
            (StateOperation::Delete { .. }, Some(_)) => records.push(record::tombstone(key)),
            (StateOperation::Read { .. } | StateOperation::Describe | StateOperation::Delete { .. }, None) => {}
        }
        Ok(None)
    }

    fn write(
        &self,
        now: WallMillis,
        key: &ShareKey,
        entry: &Entry,
        write: &StateWrite,
    ) -> Result<Option<CoordinatorRecord>, ErrorCode> {
        if write.leader_epoch < entry.state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        // A writer that has not read this state knows that of a deleted group, whose epochs may be the same.
        if write.state_epoch != entry.state.state_epoch || write.leader_epoch != entry.state.leader_epoch {
            return Err(ErrorCode::FencedStateEpoch);
        }
        let is_valid = |range: &StateRange| Offset::ZERO <= range.first && range.first <= range.last;
        if !write.ranges.iter().all(is_valid) {
            return Err(ErrorCode::InvalidRequest);
        }
        let ranges_max = limits::SHARE_STATE_RANGES_MAX.min(self.record_bytes_max / 2 / RANGE_BYTES);
        if write.ranges.len() > ranges_max {
            return Err(ErrorCode::MessageTooLarge);
        }
        let mut state = entry.state.clone();
        ranges::apply(&mut state, write.start_offset, &write.ranges);
        if state.ranges.len() > ranges_max {
            return Err(ErrorCode::MessageTooLarge);
        }
        Ok(match state == entry.state {
            true => None,
            false if entry.update_count >= self.updates_per_snapshot => Some(entry.snapshot(now, key, &state)),
            false => Some(entry.update(key, &state, &write.ranges)),
        })
    }
}
