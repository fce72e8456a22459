//! Gives data directories to the service's user: new disks and copies belong to root, and what release 0.7.0 has
//! written to a dynamic user. A directory with other content, or of any other user, is left alone.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use stream_broker::offline::data_dir::{KAFKA_METADATA_DIR, METADATA_DIR, RESTORING};
use stream_config::ServerConfig;
use stream_store::StoreUrl;

use super::cannot;
use super::state_dir::META_PROPERTIES;
use crate::offline::VOLUME_ENTRIES;

/// systemd's dynamic users, up to `nobody`, to whom its newer versions map them on the disk.
const DYNAMIC_USERS: RangeInclusive<u32> = 61_184..=65_534;
/// A start must not wait for a store whose mount hangs.
const STORE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The service's user and group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Owner {
    /// systemd gives the service's own directory to the unit's user, also if a drop-in names another.
    pub(super) fn of(own_dir: &Path) -> Result<Owner, String> {
        let found = fs::metadata(own_dir).map_err(cannot("examine", own_dir))?;
        Ok(Owner { uid: found.uid(), gid: found.gid() })
    }

    /// Also creates those that are missing. With several, the broker goes on without one that has failed.
    pub(super) fn take_log_dirs(self, dirs: &[PathBuf]) -> Result<(), String> {
        // Apache Kafka may still be running there.
        if dirs.iter().any(|dir| dir.join(KAFKA_METADATA_DIR).is_dir()) {
            return Ok(());
        }

        for dir in dirs.iter().filter(|dir| !self.controls_parent_of(dir)) {
            let is_due = || self.is_due(dir, &[META_PROPERTIES, METADATA_DIR, RESTORING]);
            match create(dir).and_then(|()| if is_due() { self.take(dir) } else { Ok(()) }) {
                Err(error) if dirs.len() > 1 => eprintln!("hanzo-stream: warning: {error}"),
                taken => taken?,
            }
        }
        Ok(())
    }

    /// A `file://` store is never created: a missing directory may be a share that is not mounted.
    pub(super) fn take_stores(self, config: &ServerConfig) {
        for url in config.store.iter().map(|store| &store.url).chain(&config.archive_url) {
            let StoreUrl::Directory(dir) = url else { continue };

            let (sender, receiver) = mpsc::channel();
            let examined = dir.clone();
            let examine =
                move || sender.send(!self.controls_parent_of(&examined) && self.is_due(&examined, &["cluster"]));
            let _ = std::thread::Builder::new().spawn(examine);

            if receiver.recv_timeout(STORE_WAIT_MAX) == Ok(true)
                && let Err(error) = self.take(dir)
            {
                eprintln!("hanzo-stream: warning: {error}");
            }
        }
    }

    /// The service could then replace the directory with a link to any other.
    fn controls_parent_of(self, dir: &Path) -> bool {
        let is_own = |parent: &Path| fs::metadata(parent).is_ok_and(|found| found.uid() == self.uid);
        std::path::absolute(dir).map_or(true, |dir| dir.ancestors().skip(1).any(is_own))
    }

    /// `signs` are the entries of which a directory of ours has at least one, unless it is empty.
    fn is_due(self, dir: &Path, signs: &[&str]) -> bool {
        let (Ok(top), Ok(entries)) = (fs::metadata(dir), fs::read_dir(dir)) else { return false };
        let signs: Vec<_> = signs.iter().filter_map(|name| fs::symlink_metadata(dir.join(name)).ok()).collect();
        let is_empty = entries.flatten().all(|entry| VOLUME_ENTRIES.iter().any(|name| entry.file_name() == *name));

        let mut others = signs.iter().chain([&top]).map(MetadataExt::uid).filter(|uid| *uid != self.uid).peekable();
        (is_empty || !signs.is_empty())
            && others.peek().is_some()
            && others.all(|uid| uid == 0 || DYNAMIC_USERS.contains(&uid))
    }

    /// `chown` follows no link inside, and changes the directory itself last, so an interrupted run is repeated.
    fn take(self, dir: &Path) -> Result<(), String> {
        let mut chown = Command::new("chown");
        chown.args(["-RP", &format!("{}:{}", self.uid, self.gid), "--"]).arg(dir.join("."));
        let output = chown.output().map_err(cannot("run chown for", dir))?;
        if output.status.success() {
            return Ok(());
        }

        let errors = String::from_utf8_lossy(&output.stderr);
        Err(format!("cannot give {} to the service: {}", dir.display(), errors.lines().next().unwrap_or_default()))
    }
}

/// The unit's umask would close new parents to the service.
fn create(dir: &Path) -> Result<(), String> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|path| *path != Path::new("") && !path.exists()).collect();
    for path in missing.into_iter().rev() {
        let mode = fs::Permissions::from_mode(if path == dir { 0o700 } else { 0o755 });
        fs::create_dir(path).and_then(|()| fs::set_permissions(path, mode)).map_err(cannot("create", path))?;
    }
    Ok(())
}
