//! A log's directory, for work that goes on while the log's own thread does something else.
//!
//! The directory of a partition's name may be another topic's by the time the work is done: the topic was deleted, and one of
//! its name created. So such work never goes by the path. The log's own thread, which alone renames the directory, opens it when
//! it plans the work. To be held for as long as the work is under way and no longer: every open directory is a descriptor.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::{Disk, DiskDir, DiskFile};

use crate::error::{Context, DiskError};

#[derive(Clone, Debug)]
pub(crate) struct HeldDir {
    dir: Arc<dyn DiskDir>,
    /// What it was called, for messages.
    path: Arc<Path>,
}

impl HeldDir {
    /// Opens the directory of a log; only the log's own thread may.
    pub(crate) fn open(disk: &dyn Disk, path: &Arc<Path>) -> Result<HeldDir, DiskError> {
        let dir = disk.open_dir(path).context("open", path)?;
        Ok(HeldDir { dir, path: Arc::clone(path) })
    }

    /// The path of a file as it was when the directory was opened, for messages.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(crate) fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.dir.create(name).context("create", &self.path(name))
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.dir.rename(from, to).context("rename", &self.path(from))
    }

    /// As [`crate::delete::remove_auxiliary`].
    pub(crate) fn remove_if_there(&self, name: &str) -> Result<(), DiskError> {
        assert!(!name.ends_with(crate::files::name::LOG), "removing a segment takes a cause");
        match self.dir.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error).context("remove", &self.path(name)),
            _ => Ok(()),
        }
    }

    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        self.dir.sync().context("sync", &self.path)
    }

    /// Replaces a small file by another, durably: after a crash there is the old content or the new.
    pub(crate) fn replace(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        let temporary = format!("{name}.tmp");
        let file = self.create(&temporary)?;
        file.write_at(content, 0).context("write", &self.path(&temporary))?;
        file.sync_data().context("sync", &self.path(&temporary))?;
        self.rename(&temporary, name)?;
        self.sync()
    }
}
