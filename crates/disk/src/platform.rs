//! The file calls that only Linux has, each with its fallback.
//!
//! Most fallbacks return `ENOSYS`, which the real disk already handles for file systems that lack the call.
//! Syncing a file or a directory needs none: on macOS the standard library uses `F_FULLFSYNC`, which also flushes the drive's cache.
//! `rustix::fs::fsync` does not, so never use it.
#![cfg_attr(not(target_os = "linux"), allow(unused))]

use std::io::IoSliceMut;
use std::num::NonZeroU64;
use std::os::fd::AsFd;

use rustix::fs::{self, FallocateFlags, OFlags};
use rustix::io::{self, Errno};
use rustix::system::uname;
use stream_types::platform::uses_fallbacks;

/// The file systems whose syncfs(2) is known to be as durable as fsync of every file: ext2 to ext4, XFS, Btrfs, F2FS and tmpfs, by their
/// magic numbers in statfs(2). With FUSE it does not reach the daemon.
const SYNCFS_FILE_SYSTEMS: [u32; 5] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x0102_1994];

/// The hints of posix_fadvise(2).
#[derive(Clone, Copy, Debug)]
pub(super) enum Advice {
    Normal,
    Random,
    WillNeed,
    DontNeed,
    NoReuse,
}

/// Whether [`syncfs`] is as durable as a sync of each file, and reports errors.
pub(super) fn has_reliable_syncfs(dir: impl AsFd) -> bool {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let is_known = fs::fstatfs(dir).is_ok_and(|stat| SYNCFS_FILE_SYSTEMS.contains(&(stat.f_type as u32)));
        return is_known && syncfs_tells_errors(&uname().release().to_string_lossy());
    }
    false
}

pub(super) fn syncfs(dir: impl AsFd) -> Result<(), Errno> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return fs::syncfs(dir);
    }
    // sync(2) is no substitute: it may return early, and reports no errors. Callers sync each file instead.
    Err(Errno::NOSYS)
}

/// The flag of open(2) that leaves the access time alone, or 0.
pub(super) fn no_access_time_flag() -> i32 {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return OFlags::NOATIME.bits().cast_signed();
    }
    0
}

/// Keeps the reads of this descriptor out of the page cache.
pub(super) fn bypass_cache(file: impl AsFd) -> Result<(), Errno> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return fs::fcntl_setfl(&file, OFlags::DIRECT | fs::fcntl_getfl(&file)?);
    }
    #[cfg(target_os = "macos")]
    if fs::fcntl_nocache(&file, true).is_ok() {
        return Ok(());
    }
    Err(Errno::NOSYS)
}

/// Whether this system has [`read_cached`]. Without it, no eviction from the page cache is ever noticed.
pub(super) fn reports_cache_misses() -> bool {
    !uses_fallbacks()
}

/// Reads only what is in the page cache.
pub(super) fn read_cached(file: impl AsFd, buffer: &mut [u8], position: u64) -> Result<usize, Errno> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return io::preadv2(file, &mut [IoSliceMut::new(buffer)], position, io::ReadWriteFlags::NOWAIT);
    }
    Err(Errno::NOSYS)
}

/// Reserves space without changing the file's length.
pub(super) fn allocate(file: impl AsFd, position: u64, len: u64) -> Result<(), Errno> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return fs::fallocate(file, FallocateFlags::KEEP_SIZE, position, len);
    }
    // On macOS, rustix's fallocate also sets the length, which would pad or truncate a log.
    Err(Errno::NOSYS)
}

/// Frees the space of a range without changing the file's length.
pub(super) fn punch_hole(file: impl AsFd, position: u64, len: u64) -> Result<(), Errno> {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        return fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, position, len);
    }
    Err(Errno::NOSYS)
}

/// Gives a hint for a range, or up to the end of the file. A lost hint costs only speed.
pub(super) fn advise(file: impl AsFd, position: u64, len: Option<NonZeroU64>, advice: Advice) {
    #[cfg(target_os = "linux")]
    if !uses_fallbacks() {
        let advice = match advice {
            Advice::Normal => fs::Advice::Normal,
            Advice::Random => fs::Advice::Random,
            Advice::WillNeed => fs::Advice::WillNeed,
            Advice::DontNeed => fs::Advice::DontNeed,
            Advice::NoReuse => fs::Advice::NoReuse,
        };
        let _ = fs::fadvise(file, position, len, advice);
    }
}

/// Whether syncfs(2) fails when something could not be written: from Linux 5.8 on (syncfs(2), NOTES). A release that cannot be
/// read is believed to be old.
fn syncfs_tells_errors(release: &str) -> bool {
    let mut numbers = release.split(|character: char| !character.is_ascii_digit()).map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= (5, 8),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::syncfs_tells_errors;

    #[test]
    fn old_kernels_keep_write_errors_from_syncfs() {
        for release in ["5.8.0", "5.10.0-30-amd64", "6.1.0", "10.0", "5.15.167.4-microsoft-standard-WSL2"] {
            assert!(syncfs_tells_errors(release), "{release}");
        }
        for release in ["5.7.19", "4.19.0-27-amd64", "4.18.0-553.el8_10.x86_64", "3.10.0", "5", "", "unknown"] {
            assert!(!syncfs_tells_errors(release), "{release}");
        }
    }
}
