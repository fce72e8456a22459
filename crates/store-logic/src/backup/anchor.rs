//! The *anchor*: the first manifest of a process, which makes its chain part of a restore without uploading a record.
//!
//! It is the previous manifest with that one's tail applied, so it names objects of the previous chain. Writing it changes nothing
//! that a restore or a repair would read, whatever has happened to the logs meanwhile:
//!
//! - Its entries keep their leader epochs and ends, so it supersedes no other broker's backup that it did not supersede before.
//! - It keeps the time and the image, so transactions are as whole as they were, and the entries still fit the tiered ranges.
//! - Like any manifest it is written after a renewal of the claim, so neither a clone nor a stale copy of the cluster has one.
//!
//! The chain then continues an entry only if the log is proved to match it (`Position::is_continued_by`).

use std::collections::BTreeSet;

use stream_codec::batch::HEADER_BYTES;

use super::cut::Cut;
use super::keys::{BackupId, Key};
use super::manifest::{Entry, Latest, Manifest};
use super::tail_object::{ChainWindow, TailStart};
use super::{Backup, Step};

/// The most pieces of earlier chains in an anchor. Each takes about 200 bytes in the manifest, and a request in a restore.
const TAIL_PIECES_MAX: usize = 500_000;

impl Backup {
    /// The manifest whose tail an anchor can continue. Call it once [`Backup::poll`] has loaded the backups, before the first round.
    pub fn resumable(&self) -> Option<&Manifest> {
        // If a later manifest is damaged, the chain may build on entries that only that one had.
        self.newest().filter(|newest| newest.id == self.last_id && newest.tail.is_some())
    }

    /// Has [`Backup::poll`] store the anchor of `chain`. `replayed` is [`Backup::resumable`] with its whole tail applied, and `cut`
    /// the broker's state now. `false` if the chain has to wait for a checkpoint instead.
    pub fn begin_anchor(&mut self, mut replayed: Manifest, chain: BackupId, cut: &Cut) -> bool {
        assert!(self.round.is_none(), "an anchor comes before the first round");
        let previous = self.resumable().expect("the caller has replayed it");
        assert_eq!(previous.id, replayed.id, "an anchor continues the newest manifest");

        // A replay would ignore the chain's images if the metadata log has gone back, as after its recovery.
        if cut.metadata.offset < replayed.metadata_offset || !name_tail_objects(&mut replayed) {
            return false;
        }

        let anchor = Manifest {
            id: self.last_id.next(cut.time, self.run),
            time: replayed.time.min(cut.time),
            tail: Some(TailStart { chain, next: 1, is_base: true, window: ChainWindow::NARROW }),
            // The previous manifest stays for its changes.
            undo: Vec::new(),
            // The tail may have seen a deletion. Then only the previous image keeps the topic's tiered segments for an undo.
            drops_topic: replayed.image != previous.image,
            ..replayed
        };
        let latest = Latest { id: anchor.id, time: anchor.time, period_ms: Some(self.limits.period_ms) };

        // Only this machine deletes the objects that the anchor names, and it prunes only after `Keep` has recorded them.
        self.last_id = anchor.id;
        self.completed_at = Some(anchor.time);
        self.steps.push_back(Step::Put(Key::Manifest(self.writer, anchor.id), anchor.encode()));
        self.steps.push_back(Step::Keep(Box::new(anchor)));
        self.steps.push_back(Step::Put(Key::Latest(self.writer), latest.encode()));
        true
    }
}

/// Makes the entries independent of the ranges that were replayed. Returns whether they make a valid manifest of a bounded size.
fn name_tail_objects(manifest: &mut Manifest) -> bool {
    let earlier = manifest.partitions.iter().filter_map(|entry| entry.tail).map(|range| range.chain);
    let chains: BTreeSet<BackupId> = earlier.chain(manifest.tail.map(|start| start.chain)).collect();
    manifest.partitions.retain(|entry| !entry.is_placeholder());

    let mut count = 0;
    for entry in &mut manifest.partitions {
        entry.tail = None;
        for piece in &mut entry.pieces {
            // A replay puts such a piece in place of an object that it could not read.
            if (piece.blob.size as usize) < HEADER_BYTES {
                return false;
            }
            piece.blob.is_in_tail |= chains.contains(&piece.blob.backup);
            count += usize::from(piece.blob.is_in_tail);
        }
    }
    count <= TAIL_PIECES_MAX && manifest.partitions.iter().all(Entry::is_valid)
}
