//! Reserved space for a file that has to be replaced on a full disk too.
//!
//! `<name>.spare` only holds blocks, and nothing reads it. When there is no room for a temporary file, the spare is
//! overwritten in place and renamed. Removing it to make room, as the quorum does with its ballast, would give the
//! space to whichever writer comes first. The replaced file becomes the next spare, so the disk may stay full.
//!
//! A copy-on-write file system needs new blocks even to overwrite, so callers still have to handle a lack of space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::{Disk, DiskFile};
use stream_log::DiskError;
use stream_log::delete::remove_auxiliary;

/// Appended to the name of the file that the space is for.
pub const SPARE_SUFFIX: &str = ".spare";
/// A smaller spare would take a whole block too.
const SPARE_BYTES_MIN: u64 = 4096;

/// As [`Disk::replace`], with the file's spare if the disk is full.
pub(super) fn replace(disk: &dyn Disk, path: &Path, content: &[u8]) -> Result<(), DiskError> {
    let no_space = match disk.replace(path, content).map_err(failed("replace", path)) {
        Err(error) if error.is_no_space() => error,
        result => return result,
    };

    let spare = with_suffix(path, SPARE_SUFFIX);
    let Ok(file) = open_spare(disk, &spare) else { return Err(no_space) };

    let written = file.write_at(content, 0).and_then(|()| file.set_len(content.len() as u64));
    written.map_err(failed("write", &spare))?;
    sync_spare(disk, &spare, &*file)?;
    exchange(disk, path, &spare)
}

/// Makes sure that the file has a spare for its present size and some growth, as far as there is room.
pub(super) fn reserve(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    // Powers of two, so that a growing file rarely costs these writes.
    let bytes = disk.file_len(path).unwrap_or(0);
    let wanted = (bytes + bytes / 4).next_power_of_two().max(SPARE_BYTES_MIN);
    let spare = with_suffix(path, SPARE_SUFFIX);
    if disk.file_len(&spare).is_ok_and(|len| len >= wanted) {
        return Ok(());
    }

    match grow(disk, &spare, wanted) {
        Err(error) if error.is_no_space() => Ok(()),
        result => result,
    }
}

fn grow(disk: &dyn Disk, spare: &Path, bytes: u64) -> Result<(), DiskError> {
    // `create` would give up the blocks that it has.
    let file = match open_spare(disk, spare) {
        Err(error) if !error.is_no_space() => {
            remove_auxiliary(disk, spare)?;
            disk.create(spare).map_err(failed("create", spare))?
        }
        opened => opened?,
    };

    // Zeros, because not every file system can allocate without them.
    file.write_at(&vec![0; bytes as usize], 0).map_err(failed("write", spare))?;
    sync_spare(disk, spare, &*file)?;
    sync_parent(disk, spare)
}

fn open_spare(disk: &dyn Disk, spare: &Path) -> Result<Arc<dyn DiskFile>, DiskError> {
    let file = disk.open(spare).map_err(failed("open", spare))?;
    // Overwriting it would also change a copy of the directory that was made with hard links.
    if file.link_count().map_err(failed("open", spare))? > 1 {
        return Err(failed("open", spare)(io::ErrorKind::TooManyLinks.into()));
    }
    Ok(file)
}

/// A failed fsync sticks to the file, so only a new spare would be of use.
fn sync_spare(disk: &dyn Disk, spare: &Path, file: &dyn DiskFile) -> Result<(), DiskError> {
    let synced = file.sync_data().map_err(failed("sync", spare));
    if synced.is_err() {
        remove_auxiliary(disk, spare)?;
    }
    synced
}

/// Renames the spare to `path`, and keeps the replaced file as the next spare. `path` exists throughout, if it did.
fn exchange(disk: &dyn Disk, path: &Path, spare: &Path) -> Result<(), DiskError> {
    // Not the file's own temporary name. After a crash, the next replacement would empty the file through that link.
    let replaced = with_suffix(spare, ".tmp");
    remove_auxiliary(disk, &replaced)?;

    // Without hard links its blocks are freed instead, and `reserve` may get them back.
    let is_kept = disk.link(path, &replaced).is_ok();
    disk.rename(spare, path).map_err(failed("rename", spare))?;

    // Before the next rename, or a power loss could leave the file and its spare as one.
    sync_parent(disk, path)?;
    if is_kept {
        disk.rename(&replaced, spare).map_err(failed("rename", &replaced))?;
    }
    Ok(())
}

fn sync_parent(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    let dir = path.parent().expect("the file is in a log directory");
    disk.sync_dir(dir).map_err(failed("sync", dir))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DiskError {
    move |source| DiskError::new(operation, path, source)
}

#[cfg(test)]
mod tests {
    use stream_disk::memory::{Fault, Loss, MemoryDisk};
    use stream_disk::watched::WatchedDisk;

    use super::*;

    const FILE: &str = "/file";
    const SPARE: &str = "/file.spare";

    fn full_disk(seed: u64) -> MemoryDisk {
        let disk = MemoryDisk::new(seed);
        replace(&disk, FILE.as_ref(), b"version 0").unwrap();
        reserve(&disk, FILE.as_ref()).unwrap();
        disk.set_capacity(Some(0));
        disk
    }

    #[test]
    fn a_power_loss_leaves_the_old_or_the_new_version_on_a_disk_that_stays_full() {
        let version = |number: usize| format!("version {number}").into_bytes();
        for seed in 0..1000 {
            let disk = full_disk(seed);
            disk.inject(disk.operations() + seed % 40, Fault::PowerLoss);
            let written = (1..=3).take_while(|number| replace(&disk, FILE.as_ref(), &version(*number)).is_ok()).count();
            assert!(written == 3 || !disk.has_power(), "seed {seed}: only {written} versions fit");

            disk.crash(Loss::Random);
            let found = disk.read(FILE.as_ref(), 100).unwrap();
            assert!([version(written), version(written + 1)].contains(&found), "seed {seed}: {found:?}");

            // Nothing that the crash has left leads a later write to the file itself.
            replace(&disk, FILE.as_ref(), &vec![b'x'; 2 * SPARE_BYTES_MIN as usize]).unwrap_err();
            reserve(&disk, FILE.as_ref()).unwrap();
            assert_eq!(disk.read(FILE.as_ref(), 100).unwrap(), found, "seed {seed}");
        }
    }

    #[test]
    fn a_spare_with_another_name_is_not_overwritten() {
        let disk = full_disk(0);
        replace(&disk, FILE.as_ref(), b"version 1").unwrap();
        disk.link(SPARE.as_ref(), "/copy".as_ref()).unwrap();

        assert!(replace(&disk, FILE.as_ref(), b"version 2").unwrap_err().is_no_space());
        reserve(&disk, FILE.as_ref()).unwrap();
        assert_eq!(disk.read("/copy".as_ref(), 100).unwrap(), b"version 0");
    }

    #[test]
    fn a_spare_whose_fsync_has_failed_is_replaced() {
        for operation in 0..5 {
            let memory = MemoryDisk::new(0);
            let disk = WatchedDisk::over(memory.clone());
            memory.inject(operation, Fault::NoSpaceAtSync);
            reserve(&*disk, FILE.as_ref()).unwrap();
            reserve(&*disk, FILE.as_ref()).unwrap();

            memory.set_capacity(Some(0));
            replace(&*disk, FILE.as_ref(), b"fits").unwrap();
        }
    }
}
