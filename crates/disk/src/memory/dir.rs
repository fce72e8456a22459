//! A directory of the simulated disk that is held open.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{MemoryDisk, NameChange, World, apply_name};
use crate::{Disk, DiskDir, DiskFile};

/// Its place in `World::open_dirs`.
#[derive(Debug)]
pub(super) struct MemoryDir {
    disk: MemoryDisk,
    index: usize,
    generation: u64,
}

/// Notes what a change of names does to directories that are open.
pub(super) fn follow(open_dirs: &mut [Option<PathBuf>], change: &NameChange) {
    for place in open_dirs {
        let Some(dir) = place else { continue };
        match change {
            NameChange::Rename { from, to } => {
                if let Ok(rest) = dir.strip_prefix(from) {
                    *dir = if rest.as_os_str().is_empty() { to.clone() } else { to.join(rest) };
                }
            }
            NameChange::Unlink { path } if path == dir => *place = None,
            NameChange::Unlink { .. } | NameChange::Link { .. } => {}
        }
    }
}

/// What was changed in a directory and not synced goes with it when it is renamed: another one may have its name next.
pub(super) fn take_along(pending: &mut BTreeMap<PathBuf, Vec<NameChange>>, change: &NameChange) {
    let NameChange::Rename { from, to } = change else { return };
    let moved = |path: &Path| path.strip_prefix(from).ok().map(|rest| to.join(rest));
    let dirs: Vec<PathBuf> = pending.keys().filter(|dir| dir.starts_with(from)).cloned().collect();
    for dir in dirs {
        let (Some(mut changes), Some(new_dir)) = (pending.remove(&dir), moved(&dir)) else { continue };
        for change in &mut changes {
            let (first, second) = match change {
                NameChange::Link { path, .. } | NameChange::Unlink { path } => (path, None),
                NameChange::Rename { from, to } => (from, Some(to)),
            };
            for path in [Some(first), second].into_iter().flatten() {
                *path = moved(path).unwrap_or_else(|| path.clone());
            }
        }
        pending.entry(new_dir).or_default().extend(changes);
    }
}

impl World {
    /// Names are kept by path: before anything in a directory is made durable, the one that had its name before must have got its new
    /// one, or it would be taken for that.
    pub(super) fn settle_renames_of(&mut self, dir: &Path) {
        let Some(pending) = dir.parent().and_then(|parent| self.pending_names.get_mut(parent)) else { return };
        let is_of_dir = |change: &NameChange| matches!(change, NameChange::Rename { from, .. } if from == dir);
        let count = pending.iter().rposition(is_of_dir).map_or(0, |last| last + 1);
        for change in pending.drain(..count).collect::<Vec<_>>() {
            apply_name(&mut self.durable_names, &change);
        }
    }
}

impl MemoryDir {
    pub(super) fn open(disk: &MemoryDisk, dir: &Path) -> io::Result<Arc<dyn DiskDir>> {
        let mut world = disk.world.lock();
        world.check_power()?;
        if world.names.get(dir) != Some(&None) {
            return Err(io::ErrorKind::NotFound.into());
        }
        world.open_dirs.push(Some(dir.to_owned()));
        let (index, generation) = (world.open_dirs.len() - 1, world.generation);
        Ok(Arc::new(MemoryDir { disk: disk.clone(), index, generation }))
    }

    /// Where the directory is now.
    fn path(&self) -> io::Result<PathBuf> {
        let world = self.disk.world.lock();
        world.check_generation(self.generation)?;
        world.open_dirs.get(self.index).cloned().flatten().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Drop for MemoryDir {
    fn drop(&mut self) {
        let mut world = self.disk.world.lock();
        if world.generation == self.generation {
            world.open_dirs[self.index] = None;
        }
    }
}

impl DiskDir for MemoryDir {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.path()?.join(name))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(&self.path()?.join(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let dir = self.path()?;
        self.disk.rename(&dir.join(from), &dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(&self.path()?.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        match self.path() {
            // The directory is gone, and so is what there was to sync.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            path => self.disk.sync_dir(&path?),
        }
    }
}
