//! Modes in a `file://` store. Backups have the keys of SCRAM users, so like the metadata log they are for the broker's user and
//! group, and so are tiered records. The archive is there for other programs to read.

use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::{Arc, Once};

use stream_disk::Disk;
use stream_disk::file::FileDisk;

use crate::config::StoreUrl;
use crate::error::StoreError;
use crate::runtime::Scoped;
use crate::store::Store;

const PRIVATE_DIRS: [&str; 2] = ["backup", "tier"];
const USER_AND_GROUP: u32 = 0o770;
const OTHERS: u32 = 0o007;

impl Store {
    /// Closes the private directories to other users, and `key` if it is in one. The library creates files and directories with the
    /// umask alone, and removes empty directories, so this runs before and after each write.
    pub(crate) async fn restrict_modes(&self, key: &str) -> Result<(), StoreError> {
        let StoreUrl::Directory(root) = &self.root.config.url else { return Ok(()) };
        if !Arc::ptr_eq(&self.root, &self.shared.main) {
            return Ok(());
        }
        let (root, object) = (root.clone(), root.join(self.path(key)?.as_ref()));
        let restricted = self.root.wait(0, Scoped::spawn_blocking(async move { restrict(&root, &object) })).await?;
        restricted.map_err(|error| StoreError::unavailable(self.root.url(), error))
    }
}

fn restrict(root: &Path, object: &Path) -> std::io::Result<()> {
    for dir in PRIVATE_DIRS.map(|name| root.join(name)) {
        // If it cannot be created, the write says why.
        if object.starts_with(&dir) && DirBuilder::new().mode(USER_AND_GROUP).create(&dir).is_ok() {
            FileDisk.sync_dir(root)?;
        }
        close_to_others(&dir);
        object.ancestors().take_while(|path| path.starts_with(&dir) && *path != dir).for_each(close_to_others);
    }
    Ok(())
}

/// Only warns, because some network file systems have no modes.
fn close_to_others(path: &Path) {
    static WARNING: Once = Once::new();
    let Ok(mode) = fs::metadata(path).map(|metadata| metadata.permissions().mode()) else { return };
    if mode & OTHERS != 0
        && let Err(error) = fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
        && error.kind() != ErrorKind::NotFound
    {
        WARNING.call_once(|| {
            let path = path.display();
            tracing::warn!("every user of this machine can read {path}: {error}; restrict the permissions (chmod o=)");
        });
    }
}
