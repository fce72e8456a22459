//! The moment that a backup shows: a metadata image, and the high watermarks of the partitions that this broker leads.
//!
//! The image is taken first, so the tiered part of a log never ends above its high watermark. The high watermarks are
//! read again until those of `__transaction_state` are the same before and after. Then every marker in the backup has
//! its prepare record, and every prepared transaction has all its records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use stream_codec::batch::BatchHeader;
use stream_disk::Disk;
use stream_log::LogReader;
use stream_log::hard_links::LinkedLog;
use stream_types::{LeaderEpoch, Monotonic, NodeId, Offset, TopicPartition, WallMillis, planted};

use super::manifest::{AppendTimes, Entry, PartitionId};
use super::tail_object::TailStart;
use super::undo::{PendingUndo, Undo};
use super::verify::{ReadFailure, read_verified, set_epoch};

/// How often the high watermarks are read before a cut is accepted as inconsistent.
const ATTEMPTS_MAX: usize = 64;
/// The size of one read from a log.
const READ_BYTES: usize = 1 << 20;

/// A metadata image.
#[derive(Clone, Debug)]
pub struct Metadata {
    /// The cluster.
    pub cluster_id: String,
    /// Its newest entry.
    pub offset: i64,
    /// Its records.
    pub image: Bytes,
}

/// A partition of that image.
#[derive(Clone, Debug)]
pub struct Source {
    /// Its id.
    pub id: PartitionId,
    /// Its name, for messages.
    pub name: TopicPartition,
    /// What is backed up of it.
    pub contents: Contents,
    /// Whether tiering will take its records over from the backup.
    pub is_tiered: bool,
    /// Whether compaction removes records from it.
    pub is_compacted: bool,
    /// Who leads it.
    pub leader: Leader,
}

/// What is backed up of a partition, in the order in which high watermarks are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Contents {
    /// All of `__transaction_state`.
    Transactions,
    /// All of `__consumer_offsets` and `__share_group_state`, before the records that their offsets refer to.
    Offsets,
    /// The records from this offset on.
    Records(Offset),
    /// All of `_schemas`, after the records that refer to its ids.
    Schemas,
    /// Only the log start and end.
    Bounds,
}

/// The leader of a partition.
#[derive(Clone, Debug)]
pub enum Leader {
    /// This broker, in this epoch.
    Local(LeaderEpoch, Arc<LogReader>),
    /// This broker, but its log is not open, or its high watermark is not known yet.
    Unavailable,
    /// Another broker, or none.
    Other(Option<NodeId>),
}

/// What one round backs up.
#[derive(Debug)]
pub struct Cut {
    pub(super) time: WallMillis,
    pub(super) metadata: Metadata,
    pub(super) is_consistent: bool,
    pub(super) partitions: Vec<PartitionCut>,
    pub(super) tail: Option<TailCut>,
    /// Each with the logs of its partitions.
    pub(super) undo: Vec<(Undo, Vec<LogCut>)>,
}

/// The chain of a continuous backup at a checkpoint's cut.
#[derive(Debug)]
pub(super) struct TailCut {
    pub(super) start: TailStart,
    /// The last object with a section of each partition, since the previous checkpoint.
    pub(super) last_objects: BTreeMap<PartitionId, u32>,
    /// The highest leader epoch and end that this process has stored of each partition.
    pub(super) stored: BTreeMap<PartitionId, (LeaderEpoch, Offset)>,
}

#[derive(Clone, Debug)]
pub(super) struct PartitionCut {
    pub(super) id: PartitionId,
    pub(super) name: TopicPartition,
    pub(super) state: State,
    pub(super) is_tiered: bool,
    pub(super) is_compacted: bool,
    contents: Contents,
}

#[derive(Clone, Debug)]
pub(super) enum State {
    Led(LogCut),
    Unavailable,
    Other(Option<NodeId>),
}

/// A log at the time of the cut. The records `from..end` are backed up.
#[derive(Clone, Debug)]
pub(super) struct LogCut {
    records: Records,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) from: Offset,
    pub(super) end: Offset,
    pub(super) tombstone_horizon: Offset,
    pub(super) append_times: AppendTimes,
}

#[derive(Clone, Debug)]
enum Records {
    /// Weak, so that a round that waits for the store does not keep a deleted log's files open.
    Log(Weak<LogReader>, LogVersion),
    Links(Arc<LinkedLog>),
}

/// Changes when committed records are truncated or compacted.
type LogVersion = (u64, u64);

/// Batches that were read from a log.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) from: Offset,
    pub(super) end: Offset,
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// Their place in the buffer that they were read into.
    pub(super) bytes: Range<usize>,
}

impl Cut {
    /// Reads the high watermarks. `sources` are all partitions of the image. Does not touch the disk.
    pub fn take(time: WallMillis, metadata: Metadata, mut sources: Vec<Source>) -> Cut {
        sources.sort_by_key(|source| source.contents);
        let logs: Vec<(Contents, &LogReader)> = sources.iter().filter_map(Source::local_log).collect();

        // The versions come first, so that a truncation or compaction after any high watermark was read fails the later
        // read of that log.
        let versions: Vec<LogVersion> = logs.iter().map(|(_, log)| version(log)).collect();
        let (ends, is_consistent) = high_watermarks(&logs);

        let mut facts = versions.into_iter().zip(ends);
        let mut partitions = Vec::with_capacity(sources.len());
        for Source { id, name, contents, is_tiered, is_compacted, leader } in sources {
            let state = match leader {
                Leader::Local(leader_epoch, log) => {
                    let (version, end) = facts.next().expect("one for each local log, in the same order");
                    State::Led(LogCut::new(&log, version, leader_epoch, contents, end))
                }
                Leader::Unavailable => State::Unavailable,
                Leader::Other(node) => State::Other(node),
            };
            partitions.push(PartitionCut { id, name, state, is_tiered, is_compacted, contents });
        }
        assert!(facts.next().is_none(), "every high watermark belongs to a partition");

        Cut { time, metadata, is_consistent, partitions, tail: None, undo: Vec::new() }
    }

    /// Has a checkpoint upload this too, from the links in `dir`. The oldest comes first.
    pub fn add_undo(&mut self, pending: &PendingUndo, disk: &Arc<dyn Disk>, dir: &Path) {
        self.undo.push((pending.undo.clone(), pending.logs(disk, dir)));
    }

    /// Adds the append times of the logs that deduplicate. `now` is after the cut's time, so no record seems younger
    /// than it is.
    pub fn add_append_times(&mut self, now: Monotonic) {
        for partition in &mut self.partitions {
            let State::Led(LogCut { records: Records::Log(log, _), from, end, append_times, .. }) =
                &mut partition.state
            else {
                continue;
            };
            if from >= end {
                continue;
            }
            let Some(log) = log.upgrade() else { continue };

            for sample in log.sample_ages(now, Offset::ZERO) {
                if sample.offset < *end {
                    append_times.push((sample.offset, WallMillis(self.time.0.saturating_sub(sample.age_ms))));
                }
            }
        }
    }

    /// The partitions whose records this broker does not back up, in order. Nothing that it stores vouches for those.
    pub fn uncovered(&self) -> Vec<PartitionId> {
        let is_uncovered =
            |one: &&PartitionCut| one.contents == Contents::Bounds || matches!(one.state, State::Other(_));
        let mut ids: Vec<PartitionId> = self.partitions.iter().filter(is_uncovered).map(|one| one.id).collect();
        ids.sort_unstable();
        ids
    }

    /// Whether the tail has all that a checkpoint of this cut uploads, so that no record waits for the checkpoint.
    pub fn is_in_tail(&self) -> bool {
        self.undo.is_empty() && self.tail.as_ref().is_some_and(|tail| !tail.start.is_base)
    }

    /// When it was taken.
    pub fn time(&self) -> WallMillis {
        self.time
    }
}

impl Source {
    fn local_log(&self) -> Option<(Contents, &LogReader)> {
        let Leader::Local(_, log) = &self.leader else { return None };
        Some((self.contents, log))
    }
}

impl LogCut {
    fn new(log: &Arc<LogReader>, version: LogVersion, epoch: LeaderEpoch, contents: Contents, end: Offset) -> LogCut {
        // The log start is read after the high watermark, and may have passed it since.
        let log_start = log.log_start().min(end);
        let from = match contents {
            Contents::Transactions | Contents::Offsets | Contents::Schemas => log_start,
            Contents::Records(from) => from.clamp(log_start, end),
            Contents::Bounds => end,
        };

        let tombstone_horizon = log.tombstone_horizon();
        let records = Records::Log(Arc::downgrade(log), version);
        LogCut { records, leader_epoch: epoch, log_start, from, end, tombstone_horizon, append_times: Vec::new() }
    }

    /// The log that `entry` describes, without the records below `tiered_end`.
    pub(super) fn of_links(links: LinkedLog, entry: &Entry, tiered_end: Offset) -> LogCut {
        let Entry { leader_epoch, log_start, end, tombstone_horizon, .. } = *entry;
        let records = Records::Links(Arc::new(links));
        let from = tiered_end.clamp(log_start, end);
        LogCut { records, leader_epoch, log_start, from, end, tombstone_horizon, append_times: Vec::new() }
    }

    /// The append times that cover the records `from..end`.
    pub(super) fn append_times_of(&self, from: Offset, end: Offset) -> AppendTimes {
        let first = self.append_times.partition_point(|(offset, _)| *offset <= from).saturating_sub(1);
        self.append_times[first..].iter().copied().take_while(|(offset, _)| from < end && *offset < end).collect()
    }

    pub(super) fn was_compacted(&self) -> bool {
        let Records::Log(log, (_, compactions)) = &self.records else { return false };
        log.upgrade().is_some_and(|log| log.compactions() != *compactions)
    }

    /// The leader epoch that wrote `offset`.
    pub(super) fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        match &self.records {
            Records::Log(log, _) => log.upgrade()?.epoch_of(offset),
            Records::Links(links) => links.epoch_of(offset),
        }
    }

    /// The size of the log's segments, if it is open.
    pub(super) fn size(&self) -> Option<u64> {
        let Records::Log(log, _) = &self.records else { return None };
        log.upgrade().map(|log| log.size().bytes)
    }

    /// Appends about `bytes_max` verified bytes to `out`, from `from` on, or up to a batch that begins at `stop`. The
    /// error says why the log no longer shows this cut, and leaves `out` as it was.
    pub(super) fn read(
        &self,
        from: Offset,
        bytes_max: usize,
        stop: Option<Offset>,
        out: &mut Vec<u8>,
    ) -> Result<Chunk, ReadFailure> {
        let start = out.len();
        self.read_chunk(from, bytes_max, stop, out).inspect_err(|_| out.truncate(start))
    }

    fn read_chunk(
        &self,
        from: Offset,
        bytes_max: usize,
        stop: Option<Offset>,
        out: &mut Vec<u8>,
    ) -> Result<Chunk, ReadFailure> {
        let mut chunk = Chunk { from, end: from, last_epoch: None, bytes: out.len()..out.len() };
        let is_full = |chunk: &Chunk| chunk.bytes.len() >= bytes_max || Some(chunk.end) == stop;
        while chunk.end < self.end && !is_full(&chunk) {
            let offset = chunk.end;
            for header in self.read_intact(offset, READ_BYTES.min(bytes_max - chunk.bytes.len()), out)? {
                if header.base_offset >= self.end {
                    chunk.end = self.end;
                    break;
                }
                self.add_batch(&mut chunk, &header, out)?;
                if is_full(&chunk) {
                    break;
                }
            }

            // The read may have gone beyond the cut, or ended within a batch.
            out.truncate(chunk.bytes.end);
            if chunk.end <= offset || chunk.end > self.end {
                return Err(ReadFailure::Other(format!("its log has no batch that ends at offset {}", self.end)));
            }
        }

        // Read before the version is compared, so that the comparison covers the epoch too.
        chunk.last_epoch = self.epoch_of(chunk.end.plus(-1));
        let Records::Log(log, at_cut) = &self.records else { return Ok(chunk) };

        // Compaction may have removed a value that only a record above the cut supersedes.
        if version(&*open(log)?) == *at_cut || planted::is("a-backup-reads-across-a-compaction") {
            Ok(chunk)
        } else {
            Err(changed())
        }
    }

    fn add_batch(&self, chunk: &mut Chunk, header: &BatchHeader, out: &mut [u8]) -> Result<(), ReadFailure> {
        let position = chunk.bytes.end;
        if !chunk.bytes.is_empty() && header.base_offset < chunk.end {
            return Err(ReadFailure::Other(format!("its batches overlap at offset {}", header.base_offset)));
        }

        chunk.from = chunk.from.min(header.base_offset);
        chunk.end = header.next_offset();
        chunk.bytes.end += header.size();

        // No repair reaches the links of deleted records. A batch gets the log's epoch here, as it would from a repair.
        if let Records::Links(links) = &self.records
            && let Some(epoch) = links.epoch_of(header.last_offset())
            && header.partition_leader_epoch != LeaderEpoch::NONE
        {
            set_epoch(&mut out[position..], header, epoch);
        }
        Ok(())
    }

    fn read_intact(&self, offset: Offset, bytes: usize, out: &mut Vec<u8>) -> Result<Vec<BatchHeader>, ReadFailure> {
        match &self.records {
            Records::Log(log, at_cut) => {
                let log = open(log)?;
                // A file that is truncated or replaced during the read only looks damaged.
                read_verified(&log, offset, bytes, out)
                    .map_err(|failure| if version(&log) == *at_cut { failure } else { changed() })
            }
            Records::Links(links) => {
                let batches =
                    links.read_intact(offset, bytes).map_err(|error| ReadFailure::Other(error.to_string()))?;
                for batch in &batches {
                    out.extend_from_slice(batch.bytes());
                }
                Ok(batches.iter().map(|batch| *batch.header()).collect())
            }
        }
    }
}

fn open(log: &Weak<LogReader>) -> Result<Arc<LogReader>, ReadFailure> {
    log.upgrade().ok_or_else(|| ReadFailure::Other("its log was closed".to_owned()))
}

fn changed() -> ReadFailure {
    ReadFailure::Other("it was compacted or truncated".to_owned())
}

fn version(log: &LogReader) -> LogVersion {
    (log.generation(), log.compactions())
}

/// The high watermarks of logs that are sorted by their contents, and whether they are consistent.
fn high_watermarks(logs: &[(Contents, &LogReader)]) -> (Vec<Offset>, bool) {
    let (with_records, others) = logs.split_at(logs.partition_point(|(contents, _)| *contents < Contents::Bounds));
    let mut ends = Vec::new();
    let mut is_consistent = false;

    for _ in 0..ATTEMPTS_MAX {
        ends = with_records.iter().map(|(_, log)| log.high_watermark()).collect();
        let mut states = with_records.iter().zip(&ends).take_while(|((kind, _), _)| *kind == Contents::Transactions);
        is_consistent = states.all(|((_, log), end)| log.high_watermark() == *end);
        if is_consistent {
            break;
        }
    }

    // No records of these are backed up, so they need not agree with the transaction state.
    ends.extend(others.iter().map(|(_, log)| log.high_watermark()));
    (ends, is_consistent)
}
