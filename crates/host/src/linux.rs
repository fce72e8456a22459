//! The host of production.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use stream_disk::Disk;
use stream_disk::file::FileDisk;

use crate::{DirIdentity, Exit, Host, Space, platform};

/// The mode of a directory with secrets. The group keeps its permissions, because Kubernetes gives a volume to a group (`fsGroup`).
pub const USER_AND_GROUP: u32 = 0o770;

/// This machine, and a process that runs one node.
#[derive(Debug)]
pub struct LinuxHost {
    /// Writes the log lines that are still queued.
    pub flush_log: fn(),
    /// Does the same, and then writes the last line of the process.
    pub write_last_line: fn(&str),
}

impl Host for LinuxHost {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(FileDisk)
    }

    fn space(&self, path: &Path) -> io::Result<Option<Space>> {
        let stat = rustix::fs::statvfs(path)?;
        Ok((stat.f_blocks > 0).then(|| Space {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        }))
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        DirBuilder::new().mode(USER_AND_GROUP).create(dir)
    }

    fn boot_id(&self) -> Option<Vec<u8>> {
        platform::boot_id()
    }

    fn dir_identity(&self, log_dir: &Path, lock_file: &Path) -> DirIdentity {
        DirIdentity { file_id: file_id(lock_file), mount_id: platform::mount_id(log_dir) }
    }

    fn cpus(&self) -> usize {
        std::thread::available_parallelism().map_or(2, usize::from)
    }

    fn resident_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
        Some(kibibytes * 1024)
    }

    fn exit(&self, exit: Exit, message: &str) -> ! {
        if exit == Exit::Restart {
            (self.flush_log)();
            (self.write_last_line)(&format!(
                "{message}; start this node again, it could not restart itself: {}",
                restart()
            ));
        } else {
            (self.write_last_line)(message);
        }
        std::process::exit(exit.status().into())
    }
}

/// Replaces the process, which keeps its id. A running broker cannot follow metadata that goes back.
fn restart() -> io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    Command::new(program).arg0(name).args(arguments).exec()
}

/// The creation time of the directory's lock file, which no copy preserves; its inode number where the file system keeps none.
fn file_id(lock_file: &Path) -> u64 {
    let Ok(metadata) = fs::metadata(lock_file) else { return 0 };
    let created = metadata.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
    created.and_then(|created| u64::try_from(created.as_nanos()).ok()).unwrap_or(metadata.ino())
}
