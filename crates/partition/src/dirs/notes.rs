//! What is noted of a log directory's partitions for the next start: offsets in Kafka's checkpoint files, and in a file of our own
//! which topics they are of.
//!
//! Kafka's files name a partition by its topic's name, which another topic may have by the next start. So an offset applies only to the
//! topic whose id is stored beside it. One without an id applies to any topic of that name: Apache Kafka and f9cd4f0 write no ids. After
//! any crash, the files have a partition's id only if its offsets belong to that topic: another topic's offsets are removed before the id
//! changes, and new ones are written after it.
//!
//! `extents_file` is written before all of them, and decides where they differ from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use stream_disk::Disk;
use stream_log::delete::remove_auxiliary;
use stream_log::offset_checkpoint::{self, CLEANER, Checkpoint, LOG_START, RECOVERY_POINT, REPLICATION};
use stream_log::{DiskError, Extent, LogError, Recovery, log_dir, read_topic_id};
use stream_types::{Offset, PartitionIndex, TopicPartition, Uuid, planted};

use super::extents_file::{self, EXTENTS, sentinel};

/// Topic, partition and topic id in each line, after the version and the number of lines as in Kafka's files.
pub const TOPIC_IDS: &str = "hanzo-checkpoint-topic-ids";
/// Largest file that is read (bytes).
pub(super) const FILE_BYTES_MAX: usize = 256 * 1024 * 1024;
const FILES: [&str; 4] = [RECOVERY_POINT, LOG_START, REPLICATION, CLEANER];

/// Topic ids and partition indexes.
pub(super) type RemovedLogs = BTreeSet<(Uuid, PartitionIndex)>;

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

/// The content of one directory's checkpoint files.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Notes {
    /// In the order of [`Noted`].
    pub(super) offsets: [Checkpoint; 4],
    pub(super) topic_ids: BTreeMap<TopicPartition, Uuid>,
    pub(super) extents: BTreeMap<TopicPartition, Extent>,
    /// Grows when log starts or topic ids change: an older `hanzo-extents` would bring back deleted records.
    pub(super) generation: i64,
    /// The files that differ from this, and have to be written.
    outdated: BTreeSet<&'static str>,
    /// `hanzo-extents` may be newer, because writing the other files has failed.
    is_ahead: bool,
    /// This release has crashed. After a clean shutdown, a log without an entry is one that the operator has put there.
    may_lack_new_logs: bool,
}

impl Notes {
    /// Reads the files, and returns which are damaged. Without `hanzo-extents` those count as empty: recovery then reads more of a log,
    /// and less of it is deleted.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<(Notes, Vec<LogError>), LogError> {
        let mut damaged = Vec::new();
        let own = unless_damaged(extents_file::read(disk, dir), &mut damaged)?.flatten();
        let mut kafkas = Notes::default();
        let topic_ids = unless_damaged(read_topic_ids(disk, dir), &mut damaged)?;
        for (name, offsets) in FILES.into_iter().zip(&mut kafkas.offsets) {
            match unless_damaged(offset_checkpoint::read(disk, dir, name), &mut damaged)? {
                Some(read) => *offsets = read,
                None => _ = kafkas.outdated.insert(name),
            }
        }
        let generation = kafkas.offsets[Noted::LogStart as usize].remove(&sentinel()).map(Offset::get);
        // The shortest file that any program writes has two lines.
        let is_written =
            !kafkas.outdated.contains(LOG_START) && disk.file_len(&dir.join(LOG_START)).is_ok_and(|bytes| bytes >= 4);
        kafkas.generation = generation.max(own.as_ref().map(|own| own.generation)).unwrap_or(0).clamp(0, i64::MAX / 2);
        let is_current = |own: &Notes| generation.map_or(!is_written, |generation| generation <= own.generation);
        let Some(own) = own.filter(is_current).filter(|_| !planted::is("checkpoints-have-no-checksum")) else {
            // Without their ids, the offsets might be those of earlier topics of the same names.
            let kafkas = match topic_ids {
                Some(topic_ids) => Notes { topic_ids, ..kafkas },
                None => Notes { generation: kafkas.generation, ..Notes::default() },
            };
            return Ok((Notes { outdated: [EXTENTS, LOG_START].into(), ..kafkas }, damaged));
        };
        let mut notes = own.combined_with(&kafkas, topic_ids.as_ref());
        if generation != Some(notes.generation) {
            notes.outdated.insert(LOG_START);
        }
        notes.may_lack_new_logs = disk.file_len(&dir.join(log_dir::CLEAN_SHUTDOWN)).is_err();
        // Otherwise the crash may have come between the files.
        if !notes.may_lack_new_logs && damaged.is_empty() {
            let differs = |name: &&str| LogError::Malformed {
                path: dir.join(name),
                reason: format!("it differs from {EXTENTS}"),
            };
            damaged.extend(notes.outdated.iter().filter(|name| **name != EXTENTS).map(differs));
        }
        Ok((notes, damaged))
    }

    /// These notes, which `hanzo-extents` had, and the other files. Apart from the log start, the lower of two offsets is the safe one.
    fn combined_with(mut self, kafkas: &Notes, topic_ids: Option<&BTreeMap<TopicPartition, Uuid>>) -> Notes {
        if topic_ids != Some(&self.topic_ids) {
            self.outdated.insert(TOPIC_IDS);
        }
        for ((name, own), other) in FILES.into_iter().zip(&mut self.offsets).zip(&kafkas.offsets) {
            if own == other && !kafkas.outdated.contains(name) {
                continue;
            }
            self.outdated.extend([name, EXTENTS]);
            for (id, offset) in own.iter_mut().filter(|_| name != LOG_START) {
                *offset = other.get(id).map_or(*offset, |other| (*other).clamp(Offset::ZERO, *offset));
            }
        }
        self
    }

    /// As [`Notes::read`]. Renames the damaged files, and sees to it that every offset has an id from now on: a topic of the same name
    /// may be created next.
    pub(super) fn load(
        disk: &dyn Disk,
        dir: &Path,
        partitions: &[(TopicPartition, PathBuf)],
    ) -> Result<(Notes, Vec<LogError>), LogError> {
        let (mut notes, damaged) = Notes::read(disk, dir)?;
        for error in &damaged {
            let (LogError::Malformed { path, .. } | LogError::Disk(DiskError { path, .. })) = error else { continue };
            // The offsets go before the ids that they depend on.
            let dependent = FILES
                .iter()
                .filter(|_| path.ends_with(TOPIC_IDS) && notes.topic_ids.is_empty())
                .map(|name| dir.join(name));
            dependent.chain([path.clone()]).try_for_each(|path| rename_damaged(disk, dir, path))?;
        }
        let mut settled = notes.clone();
        let has_no_id = |id: &&TopicPartition| !notes.topic_ids.contains_key(id);
        // After the next crash, a log without an entry would count as new, and what retention has deleted from it as lost.
        let of_unknown_age = partitions.iter().map(|(id, _)| id).filter(|_| !notes.may_lack_new_logs);
        for id in notes.offsets.iter().flat_map(BTreeMap::keys).chain(of_unknown_age).filter(has_no_id) {
            let path = log_dir::partition_dir(dir, id);
            match read_topic_id(disk, &path) {
                Ok(Some(topic_id)) => drop(settled.topic_ids.insert(id.clone(), topic_id)),
                // Its topic was deleted.
                _ if disk.list(&path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) => settled.forget(id),
                // Opening the log writes the id, or reports the error.
                _ => {}
            }
        }
        match notes.write(disk, dir, settled) {
            // An offset without an id still applies to any topic.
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
            extent: match self.topic_ids.get(id) == Some(&topic_id) {
                true => self.extents.get(id).copied(),
                false => self.may_lack_new_logs.then_some(Extent::NEW),
            },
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
            if self.offsets.iter().all(|offsets| !offsets.contains_key(id)) {
                self.extents.insert(id.clone(), Extent::NEW);
            }
            self.topic_ids.insert(id.clone(), topic_id);
        }
        self.offsets[noted as usize].insert(id.clone(), offset.max(least));
    }

    /// For a partition whose offsets were just set.
    pub(super) fn set_extent(&mut self, id: &TopicPartition, extent: Option<Extent>) {
        match extent {
            Some(extent) => self.extents.insert(id.clone(), extent),
            None => self.extents.remove(id),
        };
    }

    /// As [`Notes::set`], for a log start that may move back.
    pub(super) fn replace_log_start(&mut self, id: &TopicPartition, topic_id: Uuid, offset: Offset) {
        self.offsets[Noted::LogStart as usize].remove(id);
        self.set(Noted::LogStart, id, topic_id, offset);
    }

    /// The logs that have an entry, but are not among these.
    pub(super) fn removed_logs(&self, is_here: impl Fn(&TopicPartition) -> bool) -> RemovedLogs {
        let removed = self.topic_ids.iter().filter(|(id, _)| !is_here(id));
        removed.map(|(id, topic_id)| (*topic_id, id.partition)).collect()
    }

    /// Keeps the entries of these partitions only. An `unreported` log keeps its topic id, which is the only evidence of
    /// its loss, but no offsets: they would not be true of a log that begins in its place.
    pub(super) fn retain(&mut self, is_here: impl Fn(&TopicPartition) -> bool, unreported: &RemovedLogs) {
        self.offsets.iter_mut().for_each(|offsets| offsets.retain(|id, _| is_here(id)));
        self.topic_ids.retain(|id, topic_id| is_here(id) || unreported.contains(&(*topic_id, id.partition)));
        self.extents.retain(|id, _| is_here(id));
    }

    fn forget(&mut self, id: &TopicPartition) {
        for offsets in &mut self.offsets {
            offsets.remove(id);
        }
        self.topic_ids.remove(id);
        self.extents.remove(id);
    }

    /// Writes `after` durably, skipping unchanged files. After an error, `self` is what the files contain.
    pub(super) fn write(&mut self, disk: &dyn Disk, dir: &Path, mut after: Notes) -> Result<(), LogError> {
        let starts = Noted::LogStart as usize;
        if self.topic_ids != after.topic_ids || self.offsets[starts] != after.offsets[starts] || self.generation == 0 {
            self.generation += 1;
            self.outdated.extend([EXTENTS, LOG_START]);
        }
        after.generation = self.generation;
        self.write_extents(disk, dir, &after)?;
        // Retention goes on if the disk is too full for the rest. A later write must not list the deleted segments again.
        for (id, extent) in &mut self.extents {
            if let Some(newer) = after.extents.get(id).filter(|_| self.topic_ids.get(id) == after.topic_ids.get(id)) {
                *extent = *newer;
            }
        }

        if let Err(error) = self.write_other_files(disk, dir, &after) {
            if error.is_no_space() {
                self.take_back_log_starts(disk, dir, after)?;
            }
            return Err(error);
        }
        (self.extents, self.is_ahead) = (after.extents, false);
        Ok(())
    }

    fn write_other_files(&mut self, disk: &dyn Disk, dir: &Path, after: &Notes) -> Result<(), LogError> {
        if self.topic_ids != after.topic_ids {
            self.write_offsets(disk, dir, &after.before_ids_change(self))?;
        }
        if self.topic_ids != after.topic_ids || self.outdated.contains(TOPIC_IDS) {
            write_topic_ids(disk, dir, &after.topic_ids)?;
            self.topic_ids.clone_from(&after.topic_ids);
            self.outdated.remove(TOPIC_IDS);
        }
        self.write_offsets(disk, dir, &after.offsets)
    }

    /// Only `hanzo-extents` has had room for `written`. A DeleteRecords is refused then, and the next start must not
    /// carry it out. It cannot be confirmed instead, because that file may still have to go.
    fn take_back_log_starts(&mut self, disk: &dyn Disk, dir: &Path, mut written: Notes) -> Result<(), LogError> {
        let mut is_changed = false;
        for (id, start) in &mut written.offsets[Noted::LogStart as usize] {
            let Some(topic_id) = written.topic_ids.get(id) else { continue };
            let recorded = self.get(Noted::LogStart, id, *topic_id).unwrap_or(Offset::ZERO);
            is_changed |= recorded < *start;
            *start = recorded.min(*start);
        }
        if is_changed { self.write_extents(disk, dir, &written) } else { Ok(()) }
    }

    /// If even its spare has no room, the file goes: retention has to delete segments that it lists, and a stale one
    /// would bring deleted records back.
    fn write_extents(&mut self, disk: &dyn Disk, dir: &Path, after: &Notes) -> Result<(), LogError> {
        let is_same = self.offsets == after.offsets && self.extents == after.extents;
        if is_same && !self.is_ahead && !self.outdated.contains(EXTENTS) {
            return Ok(());
        }
        self.is_ahead = true;
        match extents_file::write(disk, dir, after) {
            Err(error) if error.is_no_space() => {
                self.outdated.insert(EXTENTS);
                remove_auxiliary(disk, &dir.join(EXTENTS))?;
                disk.sync_dir(dir).map_err(|source| DiskError::new("sync", dir, source))?;
            }
            written => _ = written.map(|()| self.outdated.remove(EXTENTS))?,
        }
        Ok(())
    }

    fn write_offsets(&mut self, disk: &dyn Disk, dir: &Path, after: &[Checkpoint; 4]) -> Result<(), LogError> {
        for ((name, before), after) in FILES.into_iter().zip(&mut self.offsets).zip(after) {
            if before != after || self.outdated.contains(name) {
                let mut entries = after.clone();
                entries.extend((name == LOG_START).then(|| (sentinel(), Offset(self.generation))));
                offset_checkpoint::write(disk, dir, name, &entries)?;
                before.clone_from(after);
                self.outdated.remove(name);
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

fn unless_damaged<T>(read: Result<T, LogError>, damaged: &mut Vec<LogError>) -> Result<Option<T>, LogError> {
    match read {
        Err(error) if error.is_damage() => {
            damaged.push(error);
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn rename_damaged(disk: &dyn Disk, dir: &Path, path: PathBuf) -> Result<(), DiskError> {
    match disk.rename(&path, &path.with_extension("damaged")).and_then(|()| disk.sync_dir(dir)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DiskError::new("rename", &path, error)),
        _ => Ok(()),
    }
}

fn read_topic_ids(disk: &dyn Disk, dir: &Path) -> Result<BTreeMap<TopicPartition, Uuid>, LogError> {
    let path = dir.join(TOPIC_IDS);
    let bytes = match disk.read(&path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(source) => return Err(DiskError::of_read(&path, source).into()),
    };
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let head = (lines.next(), lines.next().and_then(|line| line.parse().ok()));
    let ids: Option<BTreeMap<_, _>> = lines.map(|line| parse_topic_id(&mut line.split_ascii_whitespace())).collect();
    match ids {
        Some(ids) if head == (Some("0"), Some(ids.len())) => Ok(ids),
        _ => Err(LogError::Malformed { path, reason: "not a list of topic ids".to_owned() }),
    }
}

pub(super) fn parse_topic_id<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<(TopicPartition, Uuid)> {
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
    disk.replace(&path, text.as_bytes()).map_err(|source| DiskError::new("replace", &path, source).into())
}
