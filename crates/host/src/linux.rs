//! The host of production.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};
use stream_log::disk::Disk;
use stream_log::disk::file::FileDisk;

use crate::{DirIdentity, Exit, Host, Space};

/// The mode of a directory with secrets. The group keeps its permissions, because Kubernetes gives a volume to a group (`fsGroup`).
pub const USER_AND_GROUP: u32 = 0o770;
/// Linux 6.8 and later never use such an id twice.
const STATX_MNT_ID_UNIQUE: u32 = 0x4000;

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
        fs::read("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.trim_ascii().is_empty())
    }

    fn dir_identity(&self, log_dir: &Path, lock_file: &Path) -> DirIdentity {
        DirIdentity { file_id: file_id(lock_file), mount_id: mount_id(log_dir) }
    }

    fn cpus(&self) -> usize {
        std::thread::available_parallelism().map_or(2, usize::from)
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

/// Every container has mounts of its own, so the file system's directory in sysfs is preferred: it lives as long as the cache does.
fn mount_id(log_dir: &Path) -> u64 {
    let of_mount = || {
        let wanted = StatxFlags::MNT_ID | StatxFlags::from_bits_retain(STATX_MNT_ID_UNIQUE);
        statx(CWD, log_dir, AtFlags::empty(), wanted).ok().map(|found| found.stx_mnt_id)
    };
    sysfs_inode(log_dir).or_else(of_mount).unwrap_or(0)
}

fn sysfs_inode(log_dir: &Path) -> Option<u64> {
    let device = fs::metadata(log_dir).ok()?.dev();
    let block = fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
    let name = block.file_name()?;
    let inode = |kind| fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok().map(|found| found.ino());
    ["ext4", "xfs", "f2fs"].into_iter().find_map(inode)
}
