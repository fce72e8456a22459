//! What is noted of a log directory's partitions for the next start: offsets in Kafka's checkpoint files, and in a file of our own
//! which topics they are of.
//!
//! Kafka's files name a partition by its topic's name, which another topic may have by the next start. So an offset counts only for
//! the topic whose id stands beside it. One without an id counts for whoever has the name: Apache Kafka and f9cd4f0 write no ids.
//! At every moment, whatever crash may come next, the files say the id of a partition only where its offsets are of that topic:
//! offsets of another topic go before the id changes, and new ones come after it.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_log::checkpoint::{self, CLEANER, Checkpoint, LOG_START, RECOVERY_POINT, REPLICATION};
use stream_log::disk::Disk;
use stream_log::{DiskError, LogError, Recovery, log_dir, read_topic_id};
use stream_types::{Offset, PartitionIndex, TopicPartition, Uuid, planted};

/// Topic, partition and topic id in each line, after the version and the number of lines as in Kafka's files.
pub const TOPIC_IDS: &str = "hanzo-checkpoint-topic-ids";
/// Largest file that is read (bytes).
const FILE_BYTES_MAX: usize = 256 * 1024 * 1024;
const FILES: [&str; 4] = [RECOVERY_POINT, LOG_START, REPLICATION, CLEANER];

/// One of the offsets that are noted of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Noted {
    /// Everything below is synced.
    RecoveryPoint,
    LogStart,
    HighWatermark,
    /// Up to where compaction has come.
    FirstDirty,
}

/// What the files of one directory say.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Notes {
    /// In the order of [`Noted`].
    offsets: [Checkpoint; 4],
    topic_ids: BTreeMap<TopicPartition, Uuid>,
}

impl Notes {
    /// Reads the files, and says which are damaged. Those count as empty: a log is then read further, and less of it is deleted.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<(Notes, Vec<LogError>), LogError> {
        let (mut notes, mut damaged) = (Notes::default(), Vec::new());
        match read_topic_ids(disk, dir) {
            // Any offset might be that of an earlier topic of the same name.
            Err(error @ LogError::Malformed { .. }) => return Ok((notes, vec![error])),
            ids => notes.topic_ids = ids?,
        }
        for (name, offsets) in FILES.into_iter().zip(&mut notes.offsets) {
            match checkpoint::read(disk, dir, name) {
                Err(error @ LogError::Malformed { .. }) => damaged.push(error),
                read => *offsets = read?,
            }
        }
        Ok((notes, damaged))
    }

    /// As [`Notes::read`]. Renames the damaged files, and sees to it that every offset has an id from now on: a topic of the same name
    /// may be created next.
    pub(super) fn load(disk: &dyn Disk, dir: &Path) -> Result<(Notes, Vec<LogError>), LogError> {
        let (mut notes, damaged) = Notes::read(disk, dir)?;
        for error in &damaged {
            let LogError::Malformed { path, .. } = error else { continue };
            // The offsets go before the ids that they depend on.
            let dependent = FILES.iter().filter(|_| path.ends_with(TOPIC_IDS)).map(|name| dir.join(name));
            dependent.chain([path.clone()]).try_for_each(|path| rename_damaged(disk, dir, path))?;
        }
        let mut settled = notes.clone();
        let has_no_id = |id: &&TopicPartition| !notes.topic_ids.contains_key(id);
        for id in notes.offsets.iter().flat_map(BTreeMap::keys).filter(has_no_id) {
            let path = log_dir::partition_dir(dir, id);
            match read_topic_id(disk, &path) {
                Ok(Some(topic_id)) => drop(settled.topic_ids.insert(id.clone(), topic_id)),
                // Its topic was deleted.
                _ if disk.list(&path).is_err() => settled.forget(id),
                // Whoever opens the log gives it one, or says what is wrong.
                _ => {}
            }
        }
        match notes.write(disk, dir, settled) {
            // What has no id goes on counting for everybody.
            Err(error) if !error.is_no_space() => Err(error),
            _ => Ok((notes, damaged)),
        }
    }

    /// What is noted of a log, for a directory that was not shut down cleanly.
    pub(super) fn recovery(&self, id: &TopicPartition, topic_id: Uuid) -> Recovery {
        let noted = |noted| self.get(noted, id, topic_id).unwrap_or(Offset::ZERO);
        Recovery {
            recovery_point: noted(Noted::RecoveryPoint),
            log_start: noted(Noted::LogStart),
            high_watermark: noted(Noted::HighWatermark),
            first_dirty: noted(Noted::FirstDirty),
            ..Recovery::default()
        }
    }

    /// What is noted of a partition of the topic with this id.
    pub(super) fn get(&self, noted: Noted, id: &TopicPartition, topic_id: Uuid) -> Option<Offset> {
        let is_for_all = planted::is("notes-go-by-name");
        let is_of_topic = is_for_all || self.topic_ids.get(id).is_none_or(|known| *known == topic_id);
        self.offsets[noted as usize].get(id).copied().filter(|_| is_of_topic)
    }

    /// Notes an offset. What is noted of another topic of the same name is forgotten. A log's start never goes back: it is noted before
    /// the log has it.
    pub(super) fn set(&mut self, noted: Noted, id: &TopicPartition, topic_id: Uuid, offset: Offset) {
        let mut least = Offset::ZERO;
        if self.topic_ids.get(id) == Some(&topic_id) {
            least = self.get(Noted::LogStart, id, topic_id).filter(|_| noted == Noted::LogStart).unwrap_or(least);
        } else {
            if self.topic_ids.contains_key(id) {
                self.forget(id);
            }
            self.topic_ids.insert(id.clone(), topic_id);
        }
        self.offsets[noted as usize].insert(id.clone(), offset.max(least));
    }

    /// As [`Notes::set`], for a log start that may move back.
    pub(super) fn replace_log_start(&mut self, id: &TopicPartition, topic_id: Uuid, offset: Offset) {
        self.offsets[Noted::LogStart as usize].remove(id);
        self.set(Noted::LogStart, id, topic_id, offset);
    }

    /// Keeps what is noted of these partitions only.
    pub(super) fn retain(&mut self, mut is_here: impl FnMut(&TopicPartition) -> bool) {
        self.offsets.iter_mut().for_each(|offsets| offsets.retain(|id, _| is_here(id)));
        self.topic_ids.retain(|id, _| is_here(id));
    }

    fn forget(&mut self, id: &TopicPartition) {
        for offsets in &mut self.offsets {
            offsets.remove(id);
        }
        self.topic_ids.remove(id);
    }

    /// Makes the files say `after`, durably; those that say it already are left alone. After an error `self` is what they say.
    pub(super) fn write(&mut self, disk: &dyn Disk, dir: &Path, after: Notes) -> Result<(), LogError> {
        if self.topic_ids != after.topic_ids {
            self.write_offsets(disk, dir, &after.before_ids_change(self))?;
            write_topic_ids(disk, dir, &after.topic_ids)?;
            self.topic_ids.clone_from(&after.topic_ids);
        }
        self.write_offsets(disk, dir, &after.offsets)
    }

    fn write_offsets(&mut self, disk: &dyn Disk, dir: &Path, after: &[Checkpoint; 4]) -> Result<(), LogError> {
        for ((name, before), after) in FILES.into_iter().zip(&mut self.offsets).zip(after) {
            if before != after {
                checkpoint::write(disk, dir, name, after)?;
                before.clone_from(after);
            }
        }
        Ok(())
    }

    /// The offsets that are true with the ids of `before` and with those of `self`.
    fn before_ids_change(&self, before: &Notes) -> [Checkpoint; 4] {
        let mut offsets = self.offsets.clone();
        for (offsets, before_offsets) in offsets.iter_mut().zip(&before.offsets) {
            offsets.retain(|id, _| before.topic_ids.get(id) == self.topic_ids.get(id));
            let gets_id = |id: &TopicPartition| !before.topic_ids.contains_key(id) && self.topic_ids.contains_key(id);
            offsets
                .extend(before_offsets.iter().filter(|(id, _)| gets_id(id)).map(|(id, offset)| (id.clone(), *offset)));
        }
        offsets
    }
}

fn rename_damaged(disk: &dyn Disk, dir: &Path, path: PathBuf) -> Result<(), DiskError> {
    match disk.rename(&path, &path.with_extension("damaged")).and_then(|()| disk.sync_dir(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(DiskError { operation: "rename", path, source: Arc::new(error) })
        }
        _ => Ok(()),
    }
}

fn read_topic_ids(disk: &dyn Disk, dir: &Path) -> Result<BTreeMap<TopicPartition, Uuid>, LogError> {
    let path = dir.join(TOPIC_IDS);
    let bytes = match disk.read(&path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(source) => return Err(DiskError { operation: "read", path, source: Arc::new(source) }.into()),
    };
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let head = (lines.next(), lines.next().and_then(|line| line.parse().ok()));
    let ids: Option<BTreeMap<_, _>> = lines.map(parse_line).collect();
    match ids {
        Some(ids) if head == (Some("0"), Some(ids.len())) => Ok(ids),
        _ => Err(LogError::Malformed { path, reason: "not a list of topic ids".to_owned() }),
    }
}

fn parse_line(line: &str) -> Option<(TopicPartition, Uuid)> {
    let mut words = line.split_ascii_whitespace();
    let (topic, partition, id) = (words.next()?, words.next()?, words.next()?);
    let partition = log_dir::parse_partition_dir(&format!("{topic}-{partition}"))?;
    Some((partition, id.parse().ok()?))
}

fn write_topic_ids(disk: &dyn Disk, dir: &Path, ids: &BTreeMap<TopicPartition, Uuid>) -> Result<(), LogError> {
    let mut text = format!("0\n{}\n", ids.len());
    for (id, topic_id) in ids {
        let _ = writeln!(text, "{} {} {topic_id}", id.topic, id.partition);
    }
    let path = dir.join(TOPIC_IDS);
    disk.replace(&path, text.as_bytes())
        .map_err(|source| DiskError { operation: "replace", path, source: Arc::new(source) }.into())
}

/// What is noted of the logs of one directory, and those of them that are gone. A log that begins in its place is not to be measured by what
/// was noted of it. Adds the files that are damaged to `damaged`.
pub(super) fn load_notes(
    disk: &dyn Disk,
    path: &Path,
    partitions: &[(TopicPartition, PathBuf)],
    damaged: &mut Vec<LogError>,
) -> Result<(Notes, Vec<(Uuid, PartitionIndex)>), LogError> {
    let (mut notes, found_damaged) = Notes::load(disk, path)?;
    damaged.extend(found_damaged);
    let there: HashSet<&TopicPartition> = partitions.iter().map(|(id, _)| id).collect();
    let mut left = notes.clone();
    let gone = notes.topic_ids.iter().filter(|(id, _)| !there.contains(id));
    let removed_logs = gone.map(|(id, topic_id)| (*topic_id, id.partition)).collect();
    left.retain(|id| there.contains(id) || planted::is("a-checkpointed-high-watermark-is-believed"));
    match notes.write(disk, path, left) {
        // They are tidied up when there is room.
        Err(error) if !error.is_no_space() => Err(error),
        _ => Ok((notes, removed_logs)),
    }
}
