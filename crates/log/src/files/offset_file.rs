//! One offset in a file of a partition's directory. Without the file the offset is 0, so most partitions have none.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_types::Offset;

use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::staged_files::StagedFiles;

const FILE_BYTES_MAX: usize = 64;

/// A change is durable before it is visible. Reading never waits for the disk.
#[derive(Debug)]
pub(crate) struct OffsetFile {
    pub(crate) name: &'static str,
    offset: AtomicI64,
    /// Both the cleaner and the log's thread write.
    writing: Mutex<()>,
}

impl OffsetFile {
    pub(crate) fn new(name: &'static str) -> OffsetFile {
        OffsetFile::with(name, Offset::ZERO)
    }

    pub(crate) fn with(name: &'static str, offset: Offset) -> OffsetFile {
        OffsetFile { name, offset: AtomicI64::new(offset.get()), writing: Mutex::new(()) }
    }

    pub(crate) fn load(&self, disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
        let path = dir.join(self.name);
        let bytes = match disk.read(&path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            result => result.read_context(&path)?,
        };
        let Ok(offset @ 0..) = String::from_utf8_lossy(&bytes).trim().parse::<i64>() else {
            return Err(LogError::Malformed { path, reason: "not an offset".to_owned() });
        };
        self.offset.store(offset, Ordering::Release);
        Ok(())
    }

    /// Takes over what another has loaded from the same file.
    pub(crate) fn copy_from(&self, loaded: &OffsetFile) {
        self.offset.store(loaded.get().get(), Ordering::Release);
    }

    pub(crate) fn get(&self) -> Offset {
        Offset(self.offset.load(Ordering::Acquire))
    }

    pub(crate) fn raise_to(&self, dir: &HeldDir, offset: Offset) -> Result<(), DiskError> {
        let _writing = self.writing.lock();
        if offset > self.get() {
            dir.replace(self.name, &content(offset))?;
            self.offset.store(offset.get(), Ordering::Release);
        }
        Ok(())
    }

    /// For the log's own thread. Costs one atomic load if nothing changes.
    pub(crate) fn lower_to(&self, disk: &dyn Disk, dir: &Path, offset: Offset) -> Result<(), DiskError> {
        self.lower_with(&mut StagedFiles::new(disk, dir), offset)
    }

    /// Prepares [`OffsetFile::lower_with`].
    pub(crate) fn stage(&self, files: &mut StagedFiles<'_>, offset: Offset) -> Result<(), DiskError> {
        if offset < self.get() { files.stage(self.name, &content(offset)) } else { Ok(()) }
    }

    pub(crate) fn lower_with(&self, files: &mut StagedFiles<'_>, offset: Offset) -> Result<(), DiskError> {
        if offset >= self.get() {
            return Ok(());
        }
        let _writing = self.writing.lock();
        files.replace(self.name, &content(offset))?;
        self.offset.store(offset.get(), Ordering::Release);
        Ok(())
    }
}

/// What a file with this offset contains.
pub(crate) fn content(offset: Offset) -> Vec<u8> {
    format!("{offset}\n").into_bytes()
}
