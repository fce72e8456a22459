//! `partition.metadata` and `leader-epoch-checkpoint`: a damaged one is written again where other data proves its content.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_types::{Offset, Uuid};

use super::verify::restore;
use crate::disk::Disk;
use crate::epoch::Epochs;
use crate::error::{Context, LogError};
use crate::journal::DAMAGED_FILE;
use crate::log::Recovery;
use crate::name;
use crate::partition_metadata;
use crate::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::Segment;

/// What `partition.metadata` was like.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TopicIdFile {
    Intact,
    /// It is written now, and not synced.
    Missing,
    Rebuilt,
}

/// Makes sure that the directory is that of the topic `expected`.
pub(super) fn check_topic_id(
    disk: &dyn Disk,
    dir: &Path,
    expected: Uuid,
    recovery: Recovery,
) -> Result<TopicIdFile, LogError> {
    // One character of the file covers two bytes at most.
    let is_similar = |found: Uuid| (1..=2).contains(&found.0.iter().zip(expected.0).filter(|(a, b)| **a != *b).count());
    let path = dir.join(name::PARTITION_METADATA);
    let (damage, is_proved) = match partition_metadata::read_topic_id(disk, dir) {
        Ok(Some(found)) if recovery.extent.is_some() && is_similar(found) => {
            let reason = format!("topic id {found} is a damaged {expected}");
            (LogError::Malformed { path: path.clone(), reason }, true)
        }
        Ok(Some(found)) if found != expected => {
            return Err(LogError::TopicIdMismatch { dir: dir.to_owned(), found, expected });
        }
        Ok(Some(_)) => return Ok(TopicIdFile::Intact),
        Ok(None) => {
            disk.create_dir(dir).context("create", dir)?;
            partition_metadata::write(disk, dir, expected)?;
            return Ok(TopicIdFile::Missing);
        }
        Err(error) if error.is_damage() => (error, matches_extent(disk, dir, recovery)?),
        Err(error) => return Err(error),
    };
    // Journal replay finds a log by this file. If it has skipped entries, the log may lack acknowledged records.
    if !is_proved || disk.file_len(&dir.with_file_name(DAMAGED_FILE)).is_ok() {
        return Err(damage);
    }
    disk.replace(&path, partition_metadata::text(expected).as_bytes()).context("replace", &path)?;
    Ok(TopicIdFile::Rebuilt)
}

/// Whether these are the segments that the last checkpoint recorded under the topic's id, or there are no records to mistake.
fn matches_extent(disk: &dyn Disk, dir: &Path, recovery: Recovery) -> Result<bool, LogError> {
    let size = |base_offset| disk.file_len(&name::path(dir, base_offset, name::LOG)).ok();
    if let Some(extent) = recovery.extent.filter(|extent| extent.end > Offset::ZERO) {
        let (found, recorded) = (size(extent.last_segment), extent.last_segment_bytes);
        return Ok(found.is_some() && (found == recorded || (!recovery.clean && found >= recorded)));
    }
    let segments = name::segments(&disk.list(dir).context("list", dir)?);
    Ok(segments.into_iter().all(|base_offset| size(base_offset) == Some(0)))
}

/// Reads the epochs from their file, or else from the batches. Adds the file to `rebuilt` then.
pub(super) fn load_epochs(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    recovery: Recovery,
    rebuilt: &mut Vec<PathBuf>,
) -> Result<Epochs, LogError> {
    let damage = match Epochs::load(disk, dir) {
        Err(error) if error.is_damage() => error,
        loaded => return loaded,
    };
    let epochs = epochs_of_batches(segments, recovery)?.ok_or(damage)?;
    let path = dir.join(name::EPOCH_CHECKPOINT);
    restore(disk, &path, epochs.to_text().as_bytes())?;
    rebuilt.push(path);
    Ok(epochs)
}

/// `None` if the batches are damaged too. No checksum covers their epochs, so those have to ascend, and to agree with the extent.
fn epochs_of_batches(segments: &[Arc<Segment>], recovery: Recovery) -> Result<Option<Epochs>, LogError> {
    let mut epochs = Epochs::default();
    for segment in segments {
        let (path, mut end) = (segment.log_path(), segment.base_offset);
        let mut scanner = Scanner::new(segment.file().context("open", &path)?, 0, segment.size(), WALK_CHUNK_BYTES);
        let is_whole = loop {
            let header = match scanner.step().context("read", &path)? {
                Step::Batch(header) if (end..=name::OFFSET_MAX).contains(&header.base_offset) => header,
                step => break matches!(step, Step::End),
            };
            let epoch = header.partition_leader_epoch;
            let goes_back = epoch.0 >= 0 && epochs.latest().is_some_and(|latest| epoch < latest);
            if goes_back || recovery.extent.is_some_and(|extent| extent.contradicts_epoch(&header)) {
                break false;
            }
            epochs.assign(epoch, header.base_offset);
            end = header.next_offset();
            scanner.skip(&header);
        };
        segment.close_files();
        if !is_whole {
            // Recovery decides what becomes of a tail above the recovery point.
            return Ok((end >= recovery.recovery_point).then_some(epochs));
        }
    }
    // A log whose records are all deleted keeps its last epoch, which elections compare.
    if let Some(extent) = recovery.extent.filter(|_| epochs.latest().is_none()) {
        epochs.assign(extent.last_epoch, extent.end);
    }
    Ok(Some(epochs))
}
