//! Records, and the metadata log with its keys of SCRAM users, are for the broker's user and its group. The process's umask closes new
//! files to others, and this closes those that exist.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use stream_host::Host;
use stream_host::linux::USER_AND_GROUP;
use stream_log::journal;

use super::{ADOPTED_DIR, METADATA_DIR, is_partition};

/// Of the metadata log, of set-aside records, and of our other directories.
const OWN_PREFIX: &str = "hanzo-";
/// The endings of a partition's directory that is deleted, stray, or being moved.
const MARKS: [&str; 3] = ["-delete", "-stray", "-future"];
const OTHERS: u32 = 0o007;
/// All that a mode says but the kind of file.
const ALL: u32 = 0o7777;

/// Creates the directory of the metadata log in `log_dir` unless it is there.
pub(super) fn create_metadata_dir(host: &dyn Host, log_dir: &Path) -> io::Result<()> {
    match host.create_private_dir(&log_dir.join(METADATA_DIR)) {
        Ok(()) => host.disk().sync_dir(log_dir),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// Gives a directory and its files to the owner of `log_dir`, and closes it to others: root may work for somebody else here.
///
/// # Errors
/// When it cannot be given away, or closed.
pub fn hand_over(dir: &Path, log_dir: &Path) -> io::Result<()> {
    let owner = fs::metadata(log_dir)?;
    fs::set_permissions(dir, Permissions::from_mode(USER_AND_GROUP))?;
    for file in fs::read_dir(dir)? {
        chown(file?.path(), Some(owner.uid()), Some(owner.gid()))?;
    }
    chown(dir, Some(owner.uid()), Some(owner.gid()))
}

/// Takes the permissions of other users away where an earlier release, or Apache Kafka, left them. A closed directory covers its files.
/// `log_dir` itself keeps its mode: it may be a volume of root's, or have other content.
pub fn close_to_others(log_dir: &Path) {
    let Ok(entries) = fs::read_dir(log_dir) else { return };

    let mut first_failure = None;
    for path in entries.flatten().map(|entry| entry.path()) {
        if let Err(error) = close_entry(&path) {
            first_failure.get_or_insert((path, error));
        }
    }

    if let Some((path, error)) = first_failure {
        tracing::warn!(
            "every user of this machine can read the records or credentials in {path:?}: {error}; restrict the permissions \
             (chmod -R o= on {})",
            log_dir.display()
        );
    }
}

/// Closes an entry of a log directory, if it may hold records or secrets. A partition's directory may be behind a link.
fn close_entry(path: &Path) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Ok(metadata) = fs::metadata(path) else { return Ok(()) };
    let is_private =
        if metadata.is_dir() { is_private_dir(&name) } else { metadata.is_file() && name.starts_with(journal::FILE) };

    let mode = metadata.permissions().mode() & ALL;
    if !is_private || mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

fn is_private_dir(name: &str) -> bool {
    is_partition(name)
        || MARKS.iter().any(|mark| name.ends_with(mark))
        || name.starts_with(OWN_PREFIX)
        || name == ADOPTED_DIR
}
