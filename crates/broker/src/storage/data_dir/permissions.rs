//! Who may look into directories that hold secrets: the metadata log has the keys of SCRAM users. They are for the broker's user and its
//! group.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use stream_host::Host;
use stream_host::linux::USER_AND_GROUP;

use super::{ADOPTED_DIR, METADATA_DIR};

const SECRET_DIRS: [&str; 2] = [METADATA_DIR, ADOPTED_DIR];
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

/// Takes the rights of other users away where an earlier release, or Apache Kafka, left them.
pub fn close_to_others(log_dir: &Path) {
    for dir in SECRET_DIRS.map(|name| log_dir.join(name)) {
        let Ok(metadata) = fs::metadata(&dir) else { continue };
        let mode = metadata.permissions().mode() & ALL;
        if mode & OTHERS == 0 {
            continue;
        }
        if let Err(error) = fs::set_permissions(&dir, Permissions::from_mode(mode & !OTHERS)) {
            tracing::warn!(
                "every user of this machine can read the SCRAM credentials in {}: {error}; restrict the permissions \
                 (chmod o= on the directory)",
                dir.display()
            );
        }
    }
}
