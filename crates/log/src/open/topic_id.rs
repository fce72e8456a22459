//! `partition.metadata`: a damaged one is written again where other data proves its content.

use std::path::Path;

use stream_disk::Disk;
use stream_types::{Offset, Uuid};

use crate::error::{Context, LogError};
use crate::files::name;
use crate::files::partition_metadata;
use crate::journal::DAMAGED_FILE;
use crate::log::Recovery;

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
    let segments = name::segments(&disk.list(dir).context("list", dir)?);
    if segments.into_iter().all(|base_offset| size(base_offset) == Some(0)) {
        return Ok(true);
    }

    let Some(extent) = recovery.extent.filter(|extent| extent.end > Offset::ZERO) else { return Ok(false) };
    let (found, recorded) = (size(extent.last_segment), extent.last_segment_bytes);
    Ok(found.is_some() && (found == recorded || (!recovery.clean && found >= recorded)))
}
