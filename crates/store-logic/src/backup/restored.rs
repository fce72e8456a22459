//! The first backup of a restored cluster, which `restore` writes itself. It *inherits* the objects that it was
//! restored from, so the chosen history is the newest at once, and the broker's first checkpoint uploads only what is
//! new.
//!

use bytes::Bytes;
use stream_types::WallMillis;

use super::cut::Metadata;
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Blob, Entry, Latest, Manifest, PartitionId, Piece, VERSION, compress};
use super::plan::RestorePlan;
use super::tail_object::{ChainWindow, TailStart};

/// What a restore has written.
#[derive(Debug)]
pub struct Restored<'a> {
    /// The node, in its new generation.
    pub writer: Writer,
    /// The time of the restore.
    pub time: WallMillis,
    /// The node's metadata.
    pub metadata: Metadata,
    /// Every partition that had a backup. All their objects are intact.
    pub partitions: Vec<(PartitionId, &'a RestorePlan)>,
    /// Whether those backups were one cut.
    pub is_consistent: bool,
    /// Whether they had the records of every topic.
    pub is_continuous: bool,
    /// How often the broker will show that it runs (milliseconds).
    pub period_ms: u64,
}

impl Restored<'_> {
    /// The objects to write, in this order. `random` should differ between processes. None if the pieces of a tail do
    /// not fit together, because no reader would accept that manifest.
    pub fn objects(&self, random: u64) -> Vec<(Key, Bytes)> {
        let Restored { writer, time, is_consistent, .. } = *self;
        let id = BackupId::default().next(time, random as u16);
        let image = compress(&self.metadata.image);

        let mut partitions: Vec<Entry> = self.partitions.iter().map(|(id, plan)| inherit(*id, plan)).collect();
        partitions.sort_by_key(|entry| entry.id);
        if !partitions.iter().all(Entry::is_valid) {
            return Vec::new();
        }

        let manifest = Manifest {
            version: VERSION,
            cluster_id: self.metadata.cluster_id.clone(),
            writer,
            id,
            time,
            first_time: Some(time),
            is_consistent,
            metadata_offset: self.metadata.offset,
            image: Blob::of(&image, id, 1, 0),
            partitions,
            // A chain that nobody writes.
            tail: self.is_continuous.then(|| TailStart {
                chain: id.next(time, !(random as u16)),
                next: 1,
                is_base: true,
                window: ChainWindow::NARROW,
            }),
            undo: Vec::new(),
            drops_topic: false,
        };
        let latest = Latest { id, time, period_ms: Some(self.period_ms) };

        // Each object comes before the one that names it, so an interruption leaves no dangling reference.
        vec![
            (manifest.image.key(writer), image),
            (Key::Manifest(writer, id), manifest.encode()),
            (Key::Latest(writer), latest.encode()),
        ]
    }
}

/// The tombstone horizon is 0, like that of the restored log.
fn inherit(id: PartitionId, plan: &RestorePlan) -> Entry {
    let inherit = |&(writer, piece): &(Writer, Piece)| {
        // The piece may be inherited already. Its key names the broker that uploaded it.
        let inherited_from = Some(piece.blob.key(writer).writer());
        Piece { blob: Blob { inherited_from, is_in_tail: false, ..piece.blob }, ..piece }
    };
    Entry {
        pieces: plan.pieces.iter().map(inherit).collect(),
        append_times: plan.append_times.clone(),
        ..Entry::empty(id, plan.leader_epoch, plan.log_start, plan.end)
    }
}
