//! Incremental backups of the metadata image, and of the records that are not tiered. With a continuous backup they are its
//! checkpoints, and [`Tail`] uploads what is committed in between.
//!
//! Each broker backs up the partitions that it leads, under keys of its own. A round takes a [`Cut`], and [`Backup`] turns it into
//! requests to the store. Restore combines the brokers' manifests with [`select`].
//!
//! Invariants:
//! - A manifest is written after the objects that it names, and deleted before them.
//! - Nothing is deleted that a kept manifest names: one within the retention, or one of the broker's last two. That includes the
//!   objects of an earlier generation that a restored node has inherited.
//! - A broker keeps a partition that it no longer leads until the new leader's backup has it.
//! - An old object is replaced if it has records that no log has any more, also on an idle broker.
//! - No key is written with two different contents, except `latest` and `heartbeat`.

mod anchor;
mod at_time;
mod collect;
mod cut;
mod keys;
mod load;
mod manifest;
mod plan;
mod position;
mod restored;
mod retention;
mod rewrite;
mod round;
mod select;
mod tail;
mod tail_object;
#[cfg(test)]
mod tests;
mod undo;
mod verify;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use stream_types::{NodeId, WallMillis};

use crate::buffers::BufferPool;

pub use at_time::{AmbiguousTime, backup_at};
pub use cut::{Contents, Cut, Leader, Metadata, Source};
pub use keys::{BackupId, Key, KeySet, MANIFESTS, Writer};
pub use manifest::{
    AppendTimes, Blob, Entry, FormatError, Latest, Manifest, PartitionId, Piece, decode, decompress_image, encode,
};
pub use plan::{Comparison, LastTransaction, Outcome, RestorePlan};
pub use restored::Restored;
pub use select::{Selection, select};
pub use tail::{Coverage, Tail, TailUpload};
pub use tail_object::{ChainWindow, Heartbeat, SEAL, TailObject, TailRange, TailStart};
pub use undo::{PendingUndo, TopicState, Undo, UndoCause, UndoPartition};
pub use verify::{LogDamage, raise_epochs};

/// How far the brokers' clocks may differ for a restore to combine their backups correctly.
pub const CLOCK_MARGIN: Duration = Duration::from_millis(500);

/// Sizes and periods.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A piece ends at the first batch that reaches this size.
    pub piece_bytes: usize,
    /// Smaller pieces share an object, which is closed at this size.
    pub pack_bytes: usize,
    /// An object of the tail ends at the first batch that reaches this size.
    pub tail_object_bytes: usize,
    /// How often the store is compared with the manifests (milliseconds).
    pub sweep_interval_ms: i64,
    /// The age at which an object with dead records is rewritten (milliseconds).
    pub rewrite_after_ms: i64,
    /// `hanzo.backup.retention.ms`.
    pub retention_ms: i64,
    /// A running broker writes `latest` or a heartbeat this often (milliseconds).
    pub period_ms: u64,
}

impl Limits {
    /// Those of a broker.
    pub fn broker(retention_ms: i64, period_ms: u64) -> Limits {
        Limits {
            piece_bytes: 8 << 20,
            pack_bytes: 1 << 20,
            tail_object_bytes: 8 << 20,
            sweep_interval_ms: 3_600_000,
            rewrite_after_ms: 7 * 86_400_000,
            retention_ms,
            period_ms,
        }
    }
}

/// What the driver does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Sends this request once, and passes the result to [`Backup::respond`].
    Request(Request),
    /// The backup is complete. The round continues with deletions.
    Completed {
        /// The time of its cut.
        time: WallMillis,
        /// Why a partition that this broker leads kept its earlier state, if one did.
        omitted: Option<String>,
    },
    /// The round has ended.
    Done,
}

/// A request to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Reads an object.
    Get(String),
    /// Reads the size of an object.
    Size(String),
    /// Writes an object.
    Put(String, Bytes),
    /// Writes an object with the content of `original`, which the store may copy instead.
    Copy {
        /// The object to copy.
        original: String,
        /// The new one.
        key: String,
        /// The content of both.
        bytes: Bytes,
    },
    /// Lists everything below a directory.
    List(String),
    /// Deletes an object, which need not exist.
    Delete(String),
}

/// The result of a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// Of `Put`, `Copy` and `Delete`.
    Done,
    /// Of `Get`; `None` if there is no such object.
    Object(Option<Bytes>),
    /// Of `Size`, likewise.
    Size(Option<u64>),
    /// Of `List`.
    Keys(KeySet),
    /// The request may or may not take effect.
    Failed,
}

/// The backups of one broker.
#[derive(Debug)]
pub struct Backup {
    writer: Writer,
    /// Differs between processes.
    run: u16,
    limits: Limits,
    buffers: BufferPool,
    /// The last two manifests, newest first.
    kept: Vec<Manifest>,
    /// The image that the newest of them names, unless an earlier process wrote it.
    image: Option<Bytes>,
    /// The time of the last completed backup.
    completed_at: Option<WallMillis>,
    /// The highest id that this broker is known to have used.
    last_id: BackupId,
    /// Objects that the kept manifests name, and that are damaged or that a sweep did not find. No later backup reuses them.
    missing: BTreeSet<Key>,
    examined: rewrite::Examined,
    swept_at: Option<WallMillis>,
    /// What a sweep would delete of earlier generations, while it reads what other brokers have inherited.
    earlier: KeySet,
    /// The last sweep found that their retention has passed.
    has_replaced_earlier: bool,
    steps: VecDeque<Step>,
    /// Every kept backup; `None` for one of an earlier process that has not been read yet.
    history: BTreeMap<BackupId, Option<retention::Kept>>,
    /// For each object that those name, the first and the last that does. Only the next backup reuses an object, so all between do too.
    spans: BTreeMap<Key, (BackupId, BackupId)>,
    oldest_image: Option<Blob>,
    interrupted: BTreeSet<PartitionId>,
    round: Option<collect::Round>,
}

/// What remains of a round, in order. A step that makes a request stays first until it has a response.
#[derive(Clone, Debug)]
enum Step {
    ListManifests,
    GetLatest(NodeId),
    GetManifest(NodeId, BackupId),
    LoadNext,
    FindMissing,
    Plan,
    /// The backups of other brokers and generations.
    ListDonors,
    GetDonorLatest(Writer),
    GetDonor(Writer, BackupId),
    Collect,
    Put(Key, Bytes),
    Copy(Key, Key, Bytes),
    /// An old object that may have dead records.
    Examine(Key, rewrite::Usage),
    SizeOld(Key, rewrite::Usage),
    GetOld(Key, rewrite::Usage),
    Rewrite(Key, rewrite::Usage, Bytes),
    Commit,
    /// The manifest is stored.
    Keep(Box<Manifest>),
    Complete,
    GetOlder(BackupId),
    Prune,
    Sweep,
    GetInheritor(Writer, BackupId),
    DeleteEarlier,
    DeleteAll(KeySet),
    Delete(Key),
}

impl Backup {
    /// A machine that first loads what earlier processes of this broker have left. `random` should differ between processes.
    pub fn new(writer: Writer, limits: Limits, random: u64) -> Backup {
        Backup {
            writer,
            run: random as u16,
            limits,
            buffers: BufferPool::default(),
            kept: Vec::new(),
            image: None,
            completed_at: None,
            last_id: BackupId::default(),
            missing: BTreeSet::new(),
            examined: rewrite::Examined::default(),
            swept_at: None,
            earlier: KeySet::default(),
            has_replaced_earlier: false,
            steps: VecDeque::from([Step::ListManifests, Step::GetLatest(writer.node), Step::LoadNext]),
            history: BTreeMap::new(),
            spans: BTreeMap::new(),
            oldest_image: None,
            interrupted: BTreeSet::new(),
            round: None,
        }
    }

    /// The same machine, sharing its buffers.
    #[must_use]
    pub fn with_buffers(self, buffers: BufferPool) -> Backup {
        Backup { buffers, ..self }
    }

    /// The partitions that were compacted during their upload. Compaction should leave them alone until a round has had no such case.
    pub fn interrupted(&self) -> &BTreeSet<PartitionId> {
        &self.interrupted
    }

    /// The damaged logs that [`Backup::poll`] has met since the last call.
    pub fn take_damage(&mut self) -> Vec<LogDamage> {
        self.round.as_mut().map(|round| std::mem::take(&mut round.damage)).unwrap_or_default()
    }

    /// The newest stored manifest.
    pub fn newest(&self) -> Option<&Manifest> {
        self.kept.first()
    }

    /// Makes the next round upload the content of this object again, under a new key.
    pub fn note_damaged(&mut self, key: Key) {
        self.missing.insert(key);
    }

    /// Makes the next round list the store first, and upload again what is missing.
    pub fn find_missing(&mut self) {
        self.steps.push_back(Step::FindMissing);
    }

    /// Makes the next round compare the store with the manifests, because a deletion has failed.
    pub fn sweep_soon(&mut self) {
        self.swept_at = None;
    }

    /// The time of the last completed backup, which may be that of an earlier process.
    pub fn completed_at(&self) -> Option<WallMillis> {
        self.completed_at
    }
}
