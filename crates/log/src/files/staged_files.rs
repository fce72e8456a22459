//! Small files that are written before a truncation, and renamed into place after it.
//!
//! A truncation that fails halfway takes its log directory offline. So it takes the space that it needs first, and a full disk then
//! refuses it as a whole. Staging only reserves space: a file that was staged with other content, or not at all, is written as usual.

use std::path::{Path, PathBuf};

use stream_disk::Disk;

use crate::delete::remove_auxiliary;
use crate::error::{Context, DiskError};

/// For the log's own thread. What is left unused is removed.
pub(crate) struct StagedFiles<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// The name and content of each temporary file; `None` once it is renamed.
    files: Vec<Option<(String, Vec<u8>)>>,
}

impl<'a> StagedFiles<'a> {
    pub(crate) fn new(disk: &'a dyn Disk, dir: &'a Path) -> StagedFiles<'a> {
        StagedFiles { disk, dir, files: Vec::new() }
    }

    /// Prepares one call of [`StagedFiles::replace`]. After an error, the caller must not go on.
    pub(crate) fn stage(&mut self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        let path = self.temporary(self.files.len());
        let file = self.disk.create(&path).context("create", &path)?;
        // First, so that the file is also removed after an error.
        self.files.push(Some((name.to_owned(), content.to_vec())));
        if !content.is_empty() {
            file.write_at(content, 0).context("write", &path)?;
        }
        file.sync_data().context("sync", &path)
    }

    /// As [`Disk::replace`].
    pub(crate) fn replace(&mut self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        let path = self.dir.join(name);
        let is_it =
            |file: &Option<(String, Vec<u8>)>| file.as_ref().is_some_and(|file| file.0 == name && file.1 == content);
        let Some(index) = self.files.iter().position(is_it) else {
            return self.disk.replace(&path, content).context("replace", &path);
        };
        self.disk.rename(&self.temporary(index), &path).context("replace", &path)?;
        self.files[index] = None;
        self.disk.sync_dir(self.dir).context("sync", self.dir)
    }

    /// Nothing reads these names. The next truncation overwrites what a crash has left.
    fn temporary(&self, index: usize) -> PathBuf {
        self.dir.join(format!("hanzo-staged-{index}.tmp"))
    }
}

impl Drop for StagedFiles<'_> {
    fn drop(&mut self) {
        for index in (0..self.files.len()).filter(|index| self.files[*index].is_some()) {
            let _ = remove_auxiliary(self.disk, &self.temporary(index));
        }
    }
}
