//! The offset commits outside transactions, and the acknowledgements of share groups, that a restore drops.
//!
//! Nothing says where their application has written its output. So all from [`Horizon::certain`] on are dropped.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::batch::Batch;
use stream_codec::stored::decode_key;
use stream_codec::stored::share_state::{ShareSnapshotKey, ShareUpdateKey};
use stream_types::{Offset, PartitionIndex, TopicPartition, Uuid, WallMillis};

use super::Horizon;
use super::scan::records_of;
use crate::offline::committed_offsets::offset_commit;

/// A group, and a partition that it reads.
pub(super) type Position = (String, TopicPartition);

/// Of one partition of `__consumer_offsets` or `__share_group_state`.
#[derive(Debug, Default)]
pub(super) struct LateCommits {
    /// The records to drop.
    pub(super) offsets: BTreeSet<Offset>,
    pub(super) groups: BTreeSet<String>,
    pub(super) last_time: Option<WallMillis>,
    /// The group of each archived topic. Its output is in the object store, which has lost nothing.
    pub(super) archive_groups: BTreeMap<String, String>,
    /// The last commits that stay.
    committed: BTreeMap<Position, i64>,
    /// The share partitions with a snapshot that stays.
    snapshots: BTreeSet<(String, Uuid, i32)>,
}

impl LateCommits {
    /// Unless the log `has_history`, compaction may have removed the commit before a late one.
    pub(super) fn add_commits(&mut self, batch: &Batch, horizon: Horizon, has_history: bool) {
        let is_late = self.is_late(batch, horizon);
        for record in records_of(batch) {
            let offset = batch.offset_of(&record);
            let Some((position, commit)) = read_commit(record.key, record.value) else { continue };
            let Some(commit) = commit else {
                self.committed.remove(&position);
                continue;
            };

            // A commit that goes back skips nothing.
            let advances = self.committed.get(&position).map_or(has_history, |before| commit > *before);
            let is_archived = self.archive_groups.get(&position.1.topic) == Some(&position.0);
            if is_late && advances && !is_archived {
                self.drop_record(batch, offset, position.0);
            } else {
                self.committed.insert(position, commit);
            }
        }
    }

    pub(super) fn add_share_states(&mut self, batch: &Batch, horizon: Horizon) {
        let is_late = self.is_late(batch, horizon);
        for record in records_of(batch) {
            let offset = batch.offset_of(&record);
            let Some(key) = record.key else { continue };

            if let Ok(ShareSnapshotKey { group_id, topic_id, partition }) = decode_key(key.clone()) {
                // The first snapshot stays, because the group's metadata says that the partition is initialized.
                let share_partition = (group_id.to_string(), topic_id, partition);
                if record.value.is_none() {
                    self.snapshots.remove(&share_partition);
                } else if !self.snapshots.insert(share_partition) && is_late {
                    self.drop_record(batch, offset, group_id.to_string());
                }
            } else if is_late && let Ok(ShareUpdateKey { group_id, .. }) = decode_key(key) {
                self.drop_record(batch, offset, group_id.to_string());
            }
        }
    }

    /// A batch from before the horizon proves that those before it are too, whatever their clock said.
    fn is_late(&mut self, batch: &Batch, horizon: Horizon) -> bool {
        let time = WallMillis(batch.header().max_timestamp);
        if time < horizon.certain() {
            self.offsets.clear();
            self.groups.clear();
            self.last_time = None;
        }
        horizon.is_uncertain(time)
    }

    fn drop_record(&mut self, batch: &Batch, offset: Offset, group: String) {
        self.last_time = self.last_time.max(Some(WallMillis(batch.header().max_timestamp)));
        self.offsets.insert(offset);
        self.groups.insert(group);
    }
}

/// The committed offset, or `None` for its tombstone, if the record is one of those.
pub(super) fn read_commit(key: Option<Bytes>, value: Option<Bytes>) -> Option<(Position, Option<i64>)> {
    let (key, value) = offset_commit(key?, value)?;
    let partition = TopicPartition::new(key.topic.as_str(), PartitionIndex(key.partition));
    Some(((key.group.to_string(), partition), value.map(|value| value.offset)))
}
