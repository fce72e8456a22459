//! Modes in a `file://` store or archive, which are for the broker's user and group. The process's umask closes new objects to others,
//! and this closes the directories that earlier releases have left open.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use crate::config::StoreUrl;
use crate::error::StoreError;
use crate::runtime::Scoped;
use crate::store::Store;

const MAIN_DIRS: [&str; 3] = ["archive", "backup", "tier"];
const OTHERS: u32 = 0o007;

impl Store {
    /// Before a write, closes the store's directories to other users, and the topmost one of `key`. The root keeps its mode: it may be a
    /// volume of root's, or have other content.
    pub(crate) async fn restrict_modes(&self, key: &str) -> Result<(), StoreError> {
        let StoreUrl::Directory(root) = &self.root.config.url else { return Ok(()) };

        let mut dirs: Vec<PathBuf> = Vec::new();
        if Arc::ptr_eq(&self.root, &self.shared.main) {
            dirs.extend(MAIN_DIRS.map(|name| root.join(name)));
        }

        // An archive with a URL of its own has a directory for each topic.
        let path = self.path(key)?.to_string();
        if let Some((name, _)) = path.split_once('/') {
            dirs.push(root.join(name));
        }

        let close = async move { dirs.iter().map(PathBuf::as_path).for_each(close_to_others) };
        self.root.wait(0, Scoped::spawn_blocking(close)).await
    }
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
