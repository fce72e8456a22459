//! The log directories that this node has had, but for those that were given up.
//!
//! An unmounted disk leaves an empty directory, and one that was removed from `log.dirs` leaves nothing. Without this list, its partitions
//! would restart empty. The file is beside the metadata log. As in Kafka's checkpoint files, it has a version and a count, and then one
//! line of `directory.id` and path for each directory. f9cd4f0 wrote none, so the first start after it lists what it finds.

use std::io;
use std::path::{Path, PathBuf};

use stream_disk::Disk;
use stream_types::Uuid;

/// The file's name.
pub const KNOWN_DIRS: &str = "hanzo-log-dirs";
const FILE_BYTES_MAX: usize = 1024 * 1024;

/// A directory that this node has had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownDir {
    /// `directory.id`: a disk may be mounted somewhere else by now.
    pub id: Uuid,
    /// Where it was last: absolute, and in one line.
    pub path: PathBuf,
}

impl KnownDir {
    pub fn new(id: Uuid, path: &Path) -> KnownDir {
        KnownDir { id, path: one_line(path) }
    }
}

/// Reads the list in `dir`; empty where there is none. The error is for people.
pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Vec<KnownDir>, io::Error> {
    let bytes = match disk.read(&dir.join(KNOWN_DIRS), FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let head = (lines.next(), lines.next().and_then(|line| line.parse().ok()));
    let known: Option<Vec<KnownDir>> = lines.map(parse).collect();
    match known {
        Some(known) if head == (Some("0"), Some(known.len())) => Ok(known),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{KNOWN_DIRS} is not a list of directories"))),
    }
}

fn parse(line: &str) -> Option<KnownDir> {
    let (id, path) = line.split_once(' ')?;
    Some(KnownDir { id: id.parse().ok()?, path: path.into() })
}

/// Writes the list in `dir`, durably.
pub fn write(disk: &dyn Disk, dir: &Path, known: &[KnownDir]) -> Result<(), io::Error> {
    let lines = known.iter().map(|known| format!("{} {}\n", known.id, known.path.display()));
    let text = format!("0\n{}\n{}", known.len(), lines.collect::<String>());
    disk.replace(&dir.join(KNOWN_DIRS), text.as_bytes())
}

/// The path as it is compared and written: absolute, and without what would end the line.
pub fn one_line(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.to_string_lossy().replace(['\n', '\r'], "?").into()
}
