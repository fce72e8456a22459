//! What is left after a crash.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Change, Loss, NameChange, Names, SECTOR_BYTES, World, apply, apply_name};

impl World {
    pub(super) fn settle_files(&mut self, loss: Loss) {
        let mut inodes = std::mem::take(&mut self.inodes);
        for inode in inodes.values_mut() {
            for change in std::mem::take(&mut inode.pending) {
                let fate = match loss {
                    Loss::Everything => 0,
                    Loss::Nothing => 1,
                    Loss::Random => self.random() % 3,
                };
                match (fate, change) {
                    (1, change) => apply(&mut inode.durable, &change),
                    (2, Change::Write { position, bytes }) => self.tear(&mut inode.durable, position, &bytes),
                    _ => {}
                }
            }
            inode.current = inode.durable.clone();
            inode.has_unreported_error = false;
        }
        self.inodes = inodes;
    }

    /// Keeps or drops each sector of a write.
    fn tear(&mut self, durable: &mut Vec<u8>, position: usize, bytes: &[u8]) {
        let mut start = 0;
        while start < bytes.len() {
            let end = bytes.len().min(start + SECTOR_BYTES - (position + start) % SECTOR_BYTES);
            if self.random().is_multiple_of(2) {
                let bytes = bytes[start..end].to_vec();
                apply(durable, &Change::Write { position: position + start, bytes });
            }
            start = end;
        }
    }

    pub(super) fn settle_names(&mut self, loss: Loss) {
        // Directories that were created and are lost with all that is in them, whatever has their names now.
        let mut lost: Vec<PathBuf> = Vec::new();
        for (dir, changes) in std::mem::take(&mut self.pending_names) {
            if lost.iter().any(|lost| dir.starts_with(lost)) {
                continue;
            }
            let mut is_kept: Vec<bool> = changes
                .iter()
                .map(|_| match loss {
                    Loss::Everything => false,
                    Loss::Nothing => true,
                    Loss::Random => self.random().is_multiple_of(2),
                })
                .collect();
            for (index, change) in changes.iter().enumerate().rev() {
                let NameChange::Link { path, inode: 0 } = change else { continue };
                if !is_kept[index] {
                    lost.push(path.clone());
                    continue;
                }
                // No name stands for two directories: the one before had to go first.
                for (before, kept) in changes[..index].iter().zip(&mut is_kept) {
                    *kept |= matches!(before, NameChange::Rename { from, .. } | NameChange::Unlink { path: from } if from == path);
                }
            }
            for (change, _) in changes.iter().zip(&is_kept).filter(|(_, is_kept)| **is_kept) {
                apply_name(&mut self.durable_names, change);
            }
        }
        let is_dir = |names: &Names, path: &Path| path.as_os_str().is_empty() || names.get(path) == Some(&None);
        let orphans: Vec<PathBuf> = self
            .durable_names
            .keys()
            .filter(|path| !path.ancestors().skip(1).all(|dir| is_dir(&self.durable_names, dir)))
            .cloned()
            .collect();
        for orphan in orphans {
            self.durable_names.remove(&orphan);
        }
        self.names = self.durable_names.clone();
        let used: BTreeSet<u64> = self.names.values().flatten().copied().collect();
        self.inodes.retain(|inode, _| used.contains(inode));
    }
}
