//! The record of the cluster that the service runs. An unmounted disk would otherwise look like a new broker.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use stream_disk::file::FileDisk;
use stream_log::log_dir;

use super::offline::CONFIG_FILE;
use super::{cannot, joined};

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Record {
    pub(super) cluster_id: String,
    pub(super) log_dirs: String,
}

impl Record {
    pub(super) fn path(own_dir: &Path) -> PathBuf {
        own_dir.join("in-use")
    }

    pub(super) fn read(own_dir: &Path) -> Result<Option<Record>, String> {
        let path = Record::path(own_dir);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(cannot("read", &path))?,
        };

        let value = |key| text.lines().find_map(|line| line.strip_prefix(key)).map(str::to_owned);
        match value("cluster.id=").zip(value("log.dirs=")) {
            Some((cluster_id, log_dirs)) => Ok(Some(Record { cluster_id, log_dirs })),
            None => Err(format!("{} is damaged: check that the data disk is mounted, and delete it", path.display())),
        }
    }

    /// Writes nothing if it is unchanged, so that a full root disk does not matter to a restart.
    pub(super) fn write(&self, own_dir: &Path) -> Result<(), String> {
        if Record::read(own_dir)?.as_ref() == Some(self) {
            return Ok(());
        }
        replace(&Record::path(own_dir), &format!("cluster.id={}\nlog.dirs={}\n", self.cluster_id, self.log_dirs))
    }

    /// `finding` says what the configured directories are instead.
    pub(super) fn refusal(&self, own_dir: &Path, log_dirs: &[PathBuf], finding: &str) -> String {
        format!(
            "{} {finding}, but this service has run cluster {} in {}: mount that disk, or correct log.dirs; if the \
             data is lost, stop the service and run 'hanzo-stream restore --config {CONFIG_FILE}'; to start afresh \
             instead, delete {}",
            joined(log_dirs),
            self.cluster_id,
            self.log_dirs,
            Record::path(own_dir).display()
        )
    }
}

/// That of the first directory which is formatted.
pub(super) fn cluster_id(log_dirs: &[PathBuf]) -> Option<String> {
    log_dirs.iter().find_map(|dir| Some(log_dir::read_meta_properties(&FileDisk, dir).ok()??.cluster_id))
}

/// Replaces a file atomically and durably. It follows no link.
fn replace(path: &Path, content: &str) -> Result<(), String> {
    let temporary = path.with_extension("new");
    let _ = fs::remove_file(&temporary);

    let write = || {
        let mut file = File::create_new(&temporary)?;
        file.set_permissions(fs::Permissions::from_mode(0o644))?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    write().map_err(cannot("write", path))
}
