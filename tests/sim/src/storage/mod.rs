//! The storage fault model: what can happen to a file at rest. `single_node`, `metadata_log` and `replication/storage_faults.rs` apply it.

pub mod metadata_log;
pub mod single_node;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{LogReader, LogSlice, ReadBound, SlicePart};
use stream_types::Offset;

use crate::random::Random;
use crate::trace::Trace;

const HEALTHY: &str = "the file was just listed";
const SECTOR_BYTES: usize = 512;

/// How a file is damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    FlippedBit,
    Zeros,
    Truncated,
    Removed,
    OlderVersion,
    ReadError,
}

const FAULTS: [Fault; 6] =
    [Fault::FlippedBit, Fault::Zeros, Fault::Truncated, Fault::Removed, Fault::OlderVersion, Fault::ReadError];

/// A fault that has struck.
#[derive(Clone, Debug)]
pub(crate) struct Damage {
    pub(crate) path: PathBuf,
    pub(crate) fault: Fault,
}

/// What the files held at an earlier moment.
#[derive(Debug, Default)]
pub(crate) struct Versions(BTreeMap<PathBuf, Vec<u8>>);

/// Every fault on each of these kinds of file, as the trace names them. Files that are written once have no older version.
pub fn outcomes(kinds: &[&str]) -> Vec<String> {
    let changes = |kind: &str| matches!(kind, "log" | "hanzo-extents") || kind.ends_with("offset-checkpoint");
    let faults =
        |kind: &&str| FAULTS.map(|fault| (fault != Fault::OlderVersion || changes(kind)).then(|| outcome(kind, fault)));
    kinds.iter().flat_map(faults).flatten().collect()
}

fn outcome(kind: &str, fault: Fault) -> String {
    format!("storage/{kind}/{fault:?}")
}

/// A file's name without its offset.
fn kind(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '-').trim_start_matches('.')
}

/// The files in and below `dir`.
pub(crate) fn files(disk: &dyn Disk, dir: &Path) -> Vec<PathBuf> {
    let entries = disk.list(dir).unwrap_or_default().into_iter();
    entries
        .flat_map(|entry| if entry.is_dir { files(disk, &dir.join(entry.name)) } else { vec![dir.join(entry.name)] })
        .collect()
}

impl Versions {
    pub(crate) fn record(&mut self, disk: &MemoryDisk, files: &[PathBuf]) {
        self.0 = files.iter().filter_map(|path| Some((path.clone(), disk.read(path, usize::MAX).ok()?))).collect();
    }

    /// Damages one of `files`: a segment, or with the same chance each other kind. `None` if the fault would change nothing,
    /// or may move a batch into a gap that compaction has left, which no checksum reveals.
    pub(crate) fn damage(
        &mut self,
        disk: &MemoryDisk,
        files: &[PathBuf],
        is_compacted: impl Fn(&Path) -> bool,
        random: &mut Random,
        trace: &mut Trace,
    ) -> Option<Damage> {
        let mut kinds: Vec<&str> = files.iter().map(|path| kind(path)).collect();
        kinds.sort_unstable();
        kinds.dedup();
        let wanted = if random.chance(400) { "log" } else { *random.pick(&kinds) };
        let candidates: Vec<&PathBuf> = files.iter().filter(|path| kind(path) == wanted).collect();
        let path = *candidates.get(random.below(candidates.len().max(1) as u64) as usize)?;
        let (before, fault) =
            (disk.read(path, usize::MAX).ok().filter(|bytes| !bytes.is_empty())?, *random.pick(&FAULTS));
        let position = choose_position(wanted, &before, random);
        let mut after = before.clone();
        match fault {
            Fault::FlippedBit => after[position] ^= 1 << random.below(8),
            Fault::Zeros => after.chunks_mut(SECTOR_BYTES).nth(position / SECTOR_BYTES)?.fill(0),
            Fault::Truncated => after.truncate(position),
            Fault::OlderVersion => after.clone_from(self.0.get(path)?),
            Fault::Removed | Fault::ReadError => after.clear(),
        }
        self.record(disk, files);
        match fault {
            _ if after == before => return None,
            Fault::FlippedBit if wanted == "log" && is_compacted(path) && is_low_base_offset(&before, position) => {
                return None;
            }
            Fault::Removed => {
                disk.remove(path).and_then(|()| disk.sync_dir(path.parent().unwrap_or(path))).expect(HEALTHY)
            }
            Fault::ReadError => disk.break_sector(path, position).expect(HEALTHY),
            _ => disk.damage(path, |bytes| *bytes = after).expect(HEALTHY),
        }
        trace.note(format_args!("{fault:?} at byte {position} of {} in {}", before.len(), path.display()));
        trace.outcome(&outcome(wanted, fault));
        Some(Damage { path: path.clone(), fault })
    }
}

fn batch_starts(segment: &[u8]) -> Vec<usize> {
    let batches = BatchIter::new(Bytes::copy_from_slice(segment)).map_while(Result::ok);
    batches.scan(0, |next, batch| Some(std::mem::replace(next, *next + batch.bytes().len()))).collect()
}

fn is_low_base_offset(segment: &[u8], position: usize) -> bool {
    batch_starts(segment).iter().any(|start| (start + 6..start + 8).contains(&position))
}

/// In a segment, often the start of a batch, or one of its fields that no checksum covers.
fn choose_position(kind: &str, content: &[u8], random: &mut Random) -> usize {
    let starts = if kind == "log" { batch_starts(content) } else { Vec::new() };
    match random.below(if starts.is_empty() { 1 } else { 3 }) {
        0 => random.below(content.len() as u64) as usize,
        1 => *random.pick(&starts),
        _ => *random.pick(&starts) + random.below(17) as usize,
    }
}

/// What a Fetch at `offset` sends.
pub(crate) fn verified(reader: &LogReader, offset: Offset, slice: &LogSlice) -> Result<Bytes, String> {
    for part in &slice.parts {
        if let SlicePart::File { file, position, len } = part {
            reader.verify(offset, file, *position, *len).map_err(|error| error.to_string())?;
        }
    }
    slice.to_bytes().map_err(|error| error.to_string())
}

/// The batches that a consumer gets from the log start on, and the error that ends it.
pub(crate) fn read_all(reader: &LogReader, bound: ReadBound) -> (Vec<Batch>, Result<(), String>) {
    let (mut batches, mut offset) = (Vec::new(), reader.log_start());
    loop {
        let slice = reader.read(offset, 700, bound, true).map_err(|error| error.to_string());
        let bytes = match slice.and_then(|slice| verified(reader, offset, &slice)) {
            Ok(bytes) => bytes,
            Err(error) => return (batches, Err(error)),
        };
        let count = batches.len();
        batches.extend(BatchIter::new(bytes).map_while(Result::ok));
        match batches[count..].last() {
            Some(last) => offset = last.header().next_offset(),
            None => return (batches, Ok(())),
        }
    }
}
