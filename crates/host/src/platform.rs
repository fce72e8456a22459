//! The identities that only Linux has. Without them a node assumes that a crash has also lost the page cache, as a power loss does.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

#[cfg(target_os = "linux")]
use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};
use stream_types::platform::uses_fallbacks;

/// Linux 6.8 and later never use such an id twice.
const STATX_MNT_ID_UNIQUE: u32 = 0x4000;

pub(crate) fn boot_id() -> Option<Vec<u8>> {
    if uses_fallbacks() {
        return None;
    }
    fs::read("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.trim_ascii().is_empty())
}

/// Every container has mounts of its own, so the file system's directory in sysfs is preferred: it lives as long as the cache does.
pub(crate) fn mount_id(log_dir: &Path) -> u64 {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let of_mount = || {
            let wanted = StatxFlags::MNT_ID | StatxFlags::from_bits_retain(STATX_MNT_ID_UNIQUE);
            statx(CWD, log_dir, AtFlags::empty(), wanted).ok().map(|found| found.stx_mnt_id)
        };
        return sysfs_inode(log_dir).or_else(of_mount).unwrap_or(0);
    }
    // A constant is safe: mounts are compared only if the boot id is known.
    0
}

#[cfg(target_os = "linux")]
fn sysfs_inode(log_dir: &Path) -> Option<u64> {
    let device = fs::metadata(log_dir).ok()?.dev();
    let block = fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
    let name = block.file_name()?;
    let inode = |kind| fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok().map(|found| found.ino());
    ["ext4", "xfs", "f2fs"].into_iter().find_map(inode)
}
