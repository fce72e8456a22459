//! Keeps Apache Kafka and older versions out of a directory whose segments may lack records of its journal.
//!
//! Both refuse a `meta.properties` whose version they do not know. The guard is set before the journal is created, and lifted after it is removed.

use std::io;
use std::path::Path;

use stream_disk::Disk;

use crate::error::{Context, LogError};
use crate::files::log_dir::{FILE_BYTES_MAX, META_PROPERTIES};

/// `version` in `meta.properties` while the directory has a journal. Kafka quotes it in its error.
pub const GUARDED_VERSION: &str = "1-after-hanzo-stream-replay-journal";

pub(super) fn set(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    write_version(disk, dir, GUARDED_VERSION)
}

pub(super) fn lift(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    if is_set(disk, dir)? == Some(true) { write_version(disk, dir, "1") } else { Ok(()) }
}

/// `None` for a directory that is not formatted.
pub(super) fn is_set(disk: &dyn Disk, dir: &Path) -> Result<Option<bool>, LogError> {
    Ok(read(disk, dir)?.map(|text| text.lines().any(|line| version(line) == Some(GUARDED_VERSION))))
}

fn write_version(disk: &dyn Disk, dir: &Path, value: &str) -> Result<(), LogError> {
    let Some(text) = read(disk, dir)? else { return Ok(()) };
    let new_line = format!("version={value}");
    let mut lines: Vec<&str> = text.lines().map(|line| version(line).map_or(line, |_| &new_line)).collect();
    if !lines.contains(&new_line.as_str()) {
        lines.push(&new_line);
    }
    let path = dir.join(META_PROPERTIES);
    Ok(disk.replace(&path, (lines.join("\n") + "\n").as_bytes()).context("replace", &path)?)
}

fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<String>, LogError> {
    let path = dir.join(META_PROPERTIES);
    match disk.read(&path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(String::from_utf8_lossy(&bytes.read_context(&path)?).into_owned())),
    }
}

fn version(line: &str) -> Option<&str> {
    line.split_once('=').filter(|(key, _)| key.trim() == "version").map(|(_, value)| value.trim())
}
