//! A topic as it was just before a change that deletes records. The first backup after the change has it, and is kept for the retention.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_disk::Disk;
use stream_log::EpochStart;
use stream_log::hard_links::{BatchPosition, Linked, LinkedLog};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, TieredRange, Uuid, WallMillis};

use super::cut::LogCut;
use super::manifest::{Entry, FormatError, PartitionId, decode, encode, read_uuid, write_uuid};

/// One change, as one log directory of one broker saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Undo {
    /// The topic before the change.
    pub topic: TopicState,
    /// By that broker's clock, and before its group coordinator saw the change.
    pub time: WallMillis,
    /// What the change was.
    pub cause: UndoCause,
    /// Those that the broker led.
    pub partitions: Vec<UndoPartition>,
}

/// The metadata of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopicState {
    /// Its name.
    pub name: String,
    /// Its id.
    #[serde(serialize_with = "write_uuid", deserialize_with = "read_uuid")]
    pub id: Uuid,
    /// The number of its partitions.
    pub partition_count: usize,
    /// The number of replicas of the first.
    pub replication_factor: usize,
    /// Its own keys.
    pub config: BTreeMap<String, String>,
}

/// A change that deletes records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UndoCause {
    /// DeleteTopics.
    Deletion,
    /// DeleteRecords.
    Purge,
    /// A configuration that keeps less.
    Retention,
}

/// All that the store has of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UndoPartition {
    /// Its records that are not tiered.
    pub entry: Entry,
    /// The others.
    pub tiered: Option<TieredRange>,
    /// The next offset to archive.
    pub archived: Option<Offset>,
    /// Its high watermark. The entry ends earlier if its last records could not be uploaded.
    pub end: Offset,
}

/// An [`Undo`] whose records are still in hard links on the broker's disk. Its entries have no pieces.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingUndo {
    /// What is known so far.
    pub undo: Undo,
    /// Of each partition.
    epochs: Vec<Vec<(LeaderEpoch, Offset)>>,
    /// See [`Linked::first_batch`]. Without it a segment is read from its beginning.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    first_batches: Vec<(PartitionIndex, BatchPosition)>,
}

impl UndoCause {
    /// For messages.
    pub fn name(self) -> &'static str {
        match self {
            UndoCause::Deletion => "deletion",
            UndoCause::Purge => "purge",
            UndoCause::Retention => "retention change",
        }
    }
}

impl PendingUndo {
    /// Without partitions so far.
    pub fn new(topic: TopicState, time: WallMillis, cause: UndoCause) -> PendingUndo {
        PendingUndo {
            undo: Undo { topic, time, cause, partitions: Vec::new() },
            epochs: Vec::new(),
            first_batches: Vec::new(),
        }
    }

    /// Adds a partition whose segments are linked from the end of `tiered` on.
    pub fn add(
        &mut self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        linked: &Linked,
        tiered: Option<TieredRange>,
        archived: Option<Offset>,
    ) {
        assert_eq!(id.topic_id, self.undo.topic.id, "a change has the partitions of one topic");
        assert_eq!(self.epochs.len(), self.undo.partitions.len(), "each partition has its epochs at the same index");
        let Linked { log_start, end, tombstone_horizon, .. } = *linked;
        let entry = Entry { tombstone_horizon, ..Entry::empty(id, leader_epoch, log_start.min(end), end) };
        self.undo.partitions.push(UndoPartition { entry, tiered, archived, end });
        self.epochs.push(linked.epochs.iter().map(|start| (start.epoch, start.start_offset)).collect());
        self.first_batches.extend(linked.first_batch.map(|batch| (id.index, batch)));
    }

    /// The content of its file.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads that.
    pub fn decode(bytes: &[u8]) -> Result<PendingUndo, FormatError> {
        decode(bytes)
    }

    /// Its logs, whose links are in `dir`.
    pub(super) fn logs(&self, disk: &Arc<dyn Disk>, dir: &Path) -> Vec<LogCut> {
        let first_batches = BTreeMap::from_iter(self.first_batches.iter().copied());
        let log = |(UndoPartition { entry, tiered, .. }, epochs): (&UndoPartition, &Vec<(LeaderEpoch, Offset)>)| {
            let epochs = epochs.iter().map(|&(epoch, start_offset)| EpochStart { epoch, start_offset }).collect();
            let first_batch = first_batches.get(&entry.id.index).copied();
            let links = LinkedLog::new(Arc::clone(disk), dir, entry.id.index, epochs, first_batch);
            LogCut::of_links(links, entry, tiered.map_or(Offset::ZERO, |range| range.end))
        };
        self.undo.partitions.iter().zip(&self.epochs).map(log).collect()
    }
}
