//! Kafka's snapshot and update records, and their replay: the only place where the state changes.

use bytes::Bytes;
use stream_codec::DecodeError;
use stream_codec::stored::share_state::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, StateBatch,
};
use stream_codec::stored::{CoordinatorKey, decode_key, decode_versioned, record_type};
use stream_types::share::{DeliveryState, ShareKey, StateRange, StoredState};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, WallMillis};

use super::{Entry, ShareStates, ranges};
use crate::CoordinatorRecord;
use crate::record::record;
use crate::standstill::LastChange;

impl<Token> ShareStates<Token> {
    pub(super) fn replay_record(
        &mut self,
        offset: Offset,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), DecodeError> {
        match record_type(key)? {
            ShareSnapshotKey::RECORD_TYPE => {
                let ShareSnapshotKey { group_id, topic_id, partition } = decode_key(key.clone())?;
                let key = ShareKey { group_id: group_id.into(), topic_id, partition: PartitionIndex(partition) };
                let Some(value) = value else {
                    self.entries.remove(&key);
                    return Ok(());
                };

                let mut entry = Entry::new(offset, &decode_versioned(value.clone())?, self.clock.change(None));
                if let Some(old) = self.entries.get(&key)
                    && old.state.start_offset == entry.state.start_offset
                {
                    entry.last_change = old.last_change;
                }
                self.entries.insert(key, entry);
            }
            ShareUpdateKey::RECORD_TYPE => {
                let ShareUpdateKey { group_id, topic_id, partition } = decode_key(key.clone())?;
                let key = ShareKey { group_id: group_id.into(), topic_id, partition: PartitionIndex(partition) };
                // Without an entry its snapshot was pruned, so a later snapshot or a tombstone follows.
                if let Some((entry, value)) = self.entries.get_mut(&key).zip(value) {
                    let update: ShareUpdateValue = decode_versioned(value.clone())?;
                    let old_start = entry.state.start_offset;
                    entry.state.leader_epoch = entry.state.leader_epoch.max(LeaderEpoch(update.leader_epoch));
                    ranges::apply(&mut entry.state, Offset(update.start_offset), &from_stored(&update.state_batches));
                    entry.update_count = entry.update_count.saturating_add(1);
                    if entry.state.start_offset != old_start {
                        entry.last_change = self.clock.change(None);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Entry {
    fn new(snapshot_offset: Offset, value: &ShareSnapshotValue, last_change: LastChange) -> Entry {
        let mut state = StoredState::new(value.state_epoch, LeaderEpoch(value.leader_epoch), Offset::NONE);
        ranges::apply(&mut state, Offset(value.start_offset), &from_stored(&value.state_batches));
        let created = WallMillis(value.create_timestamp);
        Entry { state, created, snapshot_epoch: value.snapshot_epoch, snapshot_offset, update_count: 0, last_change }
    }

    /// The record that replaces this entry's state.
    pub(super) fn snapshot(&self, now: WallMillis, key: &ShareKey, state: &StoredState) -> CoordinatorRecord {
        let value = ShareSnapshotValue { create_timestamp: self.created.0, ..snapshot_value(now, state, Some(self)) };
        record(&snapshot_key(key), Some((&value, 0)))
    }

    /// The record of `changes`, which lead to `state`.
    pub(super) fn update(&self, key: &ShareKey, state: &StoredState, changes: &[StateRange]) -> CoordinatorRecord {
        let ShareSnapshotKey { group_id, topic_id, partition } = snapshot_key(key);
        let value = ShareUpdateValue {
            snapshot_epoch: self.snapshot_epoch,
            leader_epoch: state.leader_epoch.get(),
            start_offset: state.start_offset.get(),
            state_batches: changes.iter().filter(|range| range.last >= state.start_offset).map(to_stored).collect(),
            delivery_complete_count: state.delivery_complete_count(),
        };
        record(&ShareUpdateKey { group_id, topic_id, partition }, Some((&value, 0)))
    }
}

/// The record of an initialization or a reset.
pub(super) fn first_snapshot(
    now: WallMillis,
    key: &ShareKey,
    state: &StoredState,
    previous: Option<&Entry>,
) -> CoordinatorRecord {
    record(&snapshot_key(key), Some((&snapshot_value(now, state, previous), 0)))
}

pub(super) fn tombstone(key: &ShareKey) -> CoordinatorRecord {
    record(&snapshot_key(key), None)
}

fn snapshot_key(key: &ShareKey) -> ShareSnapshotKey {
    ShareSnapshotKey { group_id: (&key.group_id).into(), topic_id: key.topic_id, partition: key.partition.get() }
}

fn snapshot_value(now: WallMillis, state: &StoredState, previous: Option<&Entry>) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: previous.map_or(0, |entry| entry.snapshot_epoch.wrapping_add(1)),
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.get(),
        start_offset: state.start_offset.get(),
        create_timestamp: now.0,
        write_timestamp: now.0,
        state_batches: state.ranges.iter().map(to_stored).collect(),
        delivery_complete_count: state.delivery_complete_count(),
    }
}

fn to_stored(range: &StateRange) -> StateBatch {
    StateBatch {
        first_offset: range.first.get(),
        last_offset: range.last.get(),
        delivery_state: range.state as i8,
        delivery_count: range.delivery_count,
    }
}

/// A record in an unknown state is delivered again.
fn from_stored(batches: &[StateBatch]) -> Vec<StateRange> {
    let range = |batch: &StateBatch| StateRange {
        first: Offset(batch.first_offset.max(0)),
        last: Offset(batch.last_offset),
        state: DeliveryState::from_code(batch.delivery_state).unwrap_or(DeliveryState::Available),
        delivery_count: batch.delivery_count,
    };
    batches.iter().map(range).collect()
}
