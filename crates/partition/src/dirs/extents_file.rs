//! `hanzo-extents`: a checksummed copy of a log directory's checkpoint files, and each log's [`Extent`].
//!
//! ```text
//! 0 17                                          version, generation
//! orders 0 <topic id> 900 0 900 -1 <extent>     recovery point, log start, high watermark, first dirty offset; -1 for none
//! 3f2a9c01                                      CRC-32C of the lines above
//! ```
//! Earlier releases do not update this file, so it counts only while none has run. They drop the checkpoint entries of partitions that do
//! not exist when they start, as Apache Kafka does. `log-start-offset-checkpoint` therefore has such an entry ([`sentinel`]), with the
//! generation as its offset.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use stream_codec::batch::crc32c;
use stream_disk::Disk;
use stream_log::{DiskError, Extent, LogError};
use stream_types::{Offset, PartitionIndex, TopicPartition};

use super::notes::{FILE_BYTES_MAX, Notes, parse_topic_id};
use super::spare;

/// The file's name.
pub const EXTENTS: &str = "hanzo-extents";

/// A partition that no topic has.
pub(super) fn sentinel() -> TopicPartition {
    TopicPartition::new("__hanzo_extents", PartitionIndex(i32::MAX))
}

/// `None` if there is no file.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Notes>, LogError> {
    let path = dir.join(EXTENTS);
    let bytes = match disk.read(&path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DiskError::of_read(&path, source).into()),
        Ok(bytes) => bytes,
    };
    let notes = str::from_utf8(&bytes).ok().and_then(parse);
    notes.map(Some).ok_or_else(|| LogError::Malformed { path, reason: "its checksum does not match".to_owned() })
}

pub(super) fn write(disk: &dyn Disk, dir: &Path, notes: &Notes) -> Result<(), LogError> {
    let mut text = format!("0 {}\n", notes.generation);
    for (id, topic_id) in &notes.topic_ids {
        let _ = write!(text, "{} {} {topic_id}", id.topic, id.partition);
        for offsets in &notes.offsets {
            let _ = write!(text, " {}", offsets.get(id).unwrap_or(&Offset::NONE));
        }
        if let Some(extent) = notes.extents.get(id) {
            let _ = write!(text, " {extent}");
        }
        text.push('\n');
    }
    let _ = writeln!(text, "{:08x}", crc32c(text.as_bytes()));
    let path = dir.join(EXTENTS);
    spare::replace(disk, &path, text.as_bytes())?;
    reserve(disk, dir)
}

/// Keeps the space with which the file can be written on a full disk.
pub(super) fn reserve(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    Ok(spare::reserve(disk, &dir.join(EXTENTS))?)
}

fn parse(text: &str) -> Option<Notes> {
    let (body, crc) = text.split_at_checked(text.len().checked_sub(9)?)?;
    if crc != format!("{:08x}\n", crc32c(body.as_bytes())) {
        return None;
    }

    let mut lines = body.lines();
    let mut notes = Notes::default();
    notes.generation = lines.next()?.strip_prefix("0 ")?.parse().ok()?;
    for line in lines {
        let mut words = line.split_ascii_whitespace();
        let (id, topic_id) = parse_topic_id(&mut words)?;
        for offsets in &mut notes.offsets {
            let offset = Offset(words.next()?.parse().ok()?);
            offsets.extend((offset != Offset::NONE).then(|| (id.clone(), offset)));
        }
        notes.extents.extend(Extent::parse(words).map(|extent| (id.clone(), extent)));
        notes.topic_ids.insert(id, topic_id);
    }
    Some(notes)
}
