//! The checkpoint files of a log directory: an offset for each partition.
//!
//! ```text
//! 0                      version
//! 2                      entries
//! topic 0 1234           topic, partition, offset
//! other-topic 3 55
//! ```
//!
//! Apache Kafka creates these files, and `leader-epoch-checkpoint`, with 0 bytes, and may be killed before it first
//! writes them: a file that ends before its second line has no entries.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use stream_disk::Disk;
use stream_types::{Offset, PartitionIndex, TopicPartition};

use crate::error::{Context, LogError};

/// Everything below is synced.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";
/// First offsets that DeleteRecords and retention have left.
pub const LOG_START: &str = "log-start-offset-checkpoint";
/// High watermarks.
pub const REPLICATION: &str = "replication-offset-checkpoint";
/// Up to where compaction has come.
pub const CLEANER: &str = "cleaner-offset-checkpoint";

/// Every checkpoint file of a log directory.
pub const ALL: [&str; 4] = [RECOVERY_POINT, LOG_START, REPLICATION, CLEANER];

/// Largest checkpoint file that is read (bytes).
const FILE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The offsets of one checkpoint file.
pub type Checkpoint = BTreeMap<TopicPartition, Offset>;

/// Reads the file `name` of a log directory; no file means no entries.
pub fn read(disk: &dyn Disk, log_dir: &Path, name: &str) -> Result<Checkpoint, LogError> {
    let path = log_dir.join(name);
    let bytes = match disk.read(&path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Checkpoint::new()),
        Err(error) => return Err(error).read_context(&path)?,
    };
    let malformed = |reason: String| LogError::Malformed { path: path.clone(), reason };
    let (count, lines) = entries(&bytes).map_err(|reason| malformed(reason.to_owned()))?;
    let mut checkpoint = Checkpoint::new();
    for line in lines {
        let (partition, offset) = parse_line(line).ok_or_else(|| malformed(format!("malformed entry {line:?}")))?;
        checkpoint.insert(partition, offset);
    }
    if checkpoint.len() != count {
        return Err(malformed(format!("{} entries, {count} announced", checkpoint.len())));
    }
    Ok(checkpoint)
}

/// How many entries a checkpoint file announces, and their lines; or what is wrong with its first two lines.
pub(crate) fn entries(bytes: &[u8]) -> Result<(usize, impl Iterator<Item = &str>), &'static str> {
    let mut lines = str::from_utf8(bytes).map_err(|_| "not text")?.lines();
    if lines.next().is_some_and(|version| version != "0") {
        return Err("version is not 0");
    }
    let count = match lines.next() {
        Some(count) => count.parse().map_err(|_| "no entry count")?,
        None => 0,
    };
    Ok((count, lines.filter(|line| !line.is_empty())))
}

fn parse_line(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut words = line.split_ascii_whitespace();
    let topic = words.next().filter(|topic| crate::files::log_dir::is_topic_name(topic))?;
    let partition = PartitionIndex(words.next()?.parse().ok()?);
    let offset = Offset(words.next()?.parse().ok()?);
    words.next().is_none().then(|| (TopicPartition::new(topic, partition), offset))
}

/// Replaces the file `name` of a log directory, durably.
pub fn write(disk: &dyn Disk, log_dir: &Path, name: &str, checkpoint: &Checkpoint) -> Result<(), LogError> {
    let mut text = format!("0\n{}\n", checkpoint.len());
    for (partition, offset) in checkpoint {
        let _ = writeln!(text, "{} {} {offset}", partition.topic, partition.partition);
    }
    let path = log_dir.join(name);
    Ok(disk.replace(&path, text.as_bytes()).context("replace", &path)?)
}

#[cfg(test)]
mod tests {
    use stream_disk::file::FileDisk;

    use super::*;

    #[test]
    fn a_file_that_was_only_created_has_no_entries() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let read_text = |text: &str| {
            std::fs::write(scratch.path().join(CLEANER), text).expect("writes");
            read(&FileDisk, scratch.path(), CLEANER)
        };
        for text in ["", "0", "0\n", "0\n0\n"] {
            assert_eq!(read_text(text).expect("no entries"), Checkpoint::new(), "{text:?}");
        }
        for text in ["\n", "1\n", "0\nx\n", "0\n1\n", "0\n0\na 0 1\n", "0\n1\na 0\n", "0\n1\n/ 0 1\n"] {
            assert!(matches!(read_text(text), Err(LogError::Malformed { .. })), "{text:?}");
        }
    }
}
