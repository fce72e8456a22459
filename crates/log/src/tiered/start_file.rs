//! `hanzo-remote-start`: says that a log starts before its first segment.
//!
//! Without the file, a log opens with its start at the first segment or later. With it, the start is the higher of the file's offset and
//! log-start-offset-checkpoint, which may be old. The file is durable before the first segment above the log start is deleted, and is
//! durably gone before a deletion that leaves nothing remote.

use stream_types::Offset;

use crate::error::DiskError;
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::files::offset_file;
use crate::files::staged_files::StagedFiles;
use crate::log::Log;

impl Log {
    /// Costs nothing if the file is there.
    pub(super) fn write_start_file(&mut self, files: &mut StagedFiles<'_>, log_start: Offset) -> Result<(), DiskError> {
        if self.reader.view.read().remote.has_start_file {
            return Ok(());
        }
        files.replace(name::REMOTE_START, &offset_file::content(log_start))?;
        self.reader.view.write().remote.has_start_file = true;
        Ok(())
    }

    /// Gives up the records below the local start. Costs nothing if there is no file.
    pub(crate) fn remove_start_file(&mut self) -> Result<(), DiskError> {
        if !self.reader.view.read().remote.has_start_file {
            return Ok(());
        }
        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        dir.remove_if_there(name::REMOTE_START)?;
        dir.sync()?;
        let mut view = self.reader.view.write();
        view.log_start = view.local_start();
        view.remote.has_start_file = false;
        Ok(())
    }

    /// Takes over the file that was there when the log was opened. One that a crash has left without a remote part is removed.
    pub(crate) fn resume_start_file(&mut self) -> Result<(), DiskError> {
        let mut view = self.reader.view.write();
        view.remote.has_start_file = true;
        let (local_start, has_remote_part) = (view.local_start(), view.has_remote_part());
        view.set_high_watermark_at_least(local_start);
        drop(view);
        if has_remote_part { Ok(()) } else { self.remove_start_file() }
    }
}
