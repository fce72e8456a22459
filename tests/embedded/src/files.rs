//! The bytes on a node's disk, as an operator with a shell sees and changes them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use stream_codec::Records;
use stream_codec::batch::{Batch, BatchIter};
use stream_disk::Disk;

use crate::Cluster;
use crate::cluster::LOG_DIR;
use crate::requests::{Values, batches, values_of};

/// A copy of a log directory, by paths relative to it. A directory has no content.
#[derive(Clone, Debug, Default)]
pub struct Files(BTreeMap<PathBuf, Option<Vec<u8>>>);

impl Files {
    /// Copies a directory of any disk. It skips what is removed meanwhile.
    pub fn read(disk: &dyn Disk, root: &Path) -> Files {
        let mut files = BTreeMap::new();
        let mut dirs = vec![PathBuf::new()];
        while let Some(dir) = dirs.pop() {
            for entry in disk.list(&root.join(&dir)).into_iter().flatten() {
                let path = dir.join(entry.name);
                if entry.is_dir {
                    dirs.push(path.clone());
                    files.insert(path, None);
                } else if let Ok(content) = disk.read(&root.join(&path), usize::MAX / 2) {
                    files.insert(path, Some(content));
                }
            }
        }
        Files(files)
    }

    /// Creates the directory on any disk.
    pub fn write(&self, disk: &dyn Disk, root: &Path) {
        create_synced(disk, root, None);
        self.0.iter().for_each(|(path, content)| create_synced(disk, &root.join(path), content.as_deref()));
    }

    pub(crate) fn with_extension(&self, wanted: &str) -> impl Iterator<Item = (&Path, &[u8])> {
        let files = self.0.iter().filter_map(|(path, content)| Some((path.as_path(), content.as_deref()?)));
        files.filter(move |(path, _)| path.extension().is_some_and(|extension| extension == wanted))
    }

    /// The records of the segments whose path is wanted, also those that are uncommitted or aborted.
    fn records(&self, is_wanted: impl Fn(&Path) -> bool) -> Vec<(i64, String)> {
        let segments = self.with_extension("log").filter(|(path, _)| is_wanted(path));
        let contents = segments.map(|(_, content)| Records::from(Bytes::copy_from_slice(content)));
        contents.flat_map(|records| batches(&records)).filter(is_intact).flat_map(|batch| values_of(&batch)).collect()
    }
}

impl Cluster {
    /// A snapshot of a node's volume.
    pub fn copy_files(&self, node: i32) -> Files {
        Files::read(&self.disk(node), Path::new(LOG_DIR))
    }

    /// Gives a stopped node a new disk with these files.
    pub fn restore_files(&self, node: i32, files: &Files) {
        self.replace_disk(node);
        files.write(&self.disk(node), Path::new(LOG_DIR));
    }

    /// What a replica's segments hold. `partition` is as `orders-0`.
    pub fn stored(&self, node: i32, partition: &str) -> Values {
        self.copy_files(node).records(|path| path.parent() == Some(Path::new(partition))).into_iter().collect()
    }

    /// Every record of a partition on a node's disk, also those that are set aside.
    pub fn stored_anywhere(&self, node: i32, partition: &str) -> Vec<(i64, String)> {
        self.copy_files(node).records(|path| path.to_string_lossy().contains(partition))
    }

    /// Whether every batch in a replica's segments has its checksum.
    pub fn has_only_intact_batches(&self, node: i32, partition: &str) -> bool {
        let files = Files::read(&self.disk(node), &self.partition_dir(node, partition));
        let mut batches =
            files.with_extension("log").flat_map(|(_, content)| BatchIter::new(Bytes::copy_from_slice(content)));
        batches.all(|batch| batch.is_ok_and(|batch| is_intact(&batch)))
    }

    /// Removes a partition's directory on a stopped node, if it is there.
    pub fn remove_partition(&self, node: i32, partition: &str) {
        self.note(format_args!("remove {partition} on {node}"));
        let disk = self.disk(node);
        let dir = self.partition_dir(node, partition);
        let _ = disk.remove_dir_all(&dir);
        // The disk keeps unsynced removals by path, and would apply them to the next directory of this name.
        disk.sync_dir(&dir).expect("the disk has power");
        disk.sync_dir(dir.parent().expect("it is in a log directory")).expect("the disk has power");
    }
}

fn is_intact(batch: &Batch) -> bool {
    Batch::parse_checked(batch.bytes()).is_ok()
}

fn create_synced(disk: &dyn Disk, path: &Path, content: Option<&[u8]>) {
    let created = content.map_or_else(|| disk.create_dir(path), |content| disk.replace(path, content));
    created.and_then(|()| disk.sync_dir(path.parent().expect("it is not the root"))).expect("the disk is new");
}
