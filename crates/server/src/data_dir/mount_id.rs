//! Tells whether a log directory's file system was mounted again since the last process: that drops its page cache, as a reboot does.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

/// Linux 6.8 and later never use such an id twice.
const STATX_MNT_ID_UNIQUE: u32 = 0x4000;

/// Every container has mounts of its own, so the file system's directory in sysfs is preferred: it lives as long as the cache does.
pub(crate) fn of(log_dir: &Path) -> u64 {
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
