//! A temporary file for the objects of a tail that do not fit into memory.
//!
//! A restore reads the tail in the order of time, and then writes one partition after the other. Each object has pieces of many partitions,
//! and would otherwise be requested again for each. The file is only a cache: its readers verify what they get.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_store_logic::backup::{Blob, Key};

/// Clones share it. The default keeps nothing.
#[derive(Clone, Debug, Default)]
pub struct Spool(Arc<Mutex<Option<Objects>>>);

#[derive(Debug)]
struct Objects {
    file: File,
    bytes: u64,
    positions: BTreeMap<Key, u64>,
}

impl Spool {
    /// `file` is empty and has no name, so that its space is free when it is closed.
    pub fn new(file: File) -> Spool {
        Spool(Arc::new(Mutex::new(Some(Objects { file, bytes: 0, positions: BTreeMap::new() }))))
    }

    /// Frees its space. The objects are then read from the store.
    pub fn close(&self) {
        *self.0.lock() = None;
    }

    /// Whether it would keep this object.
    pub(super) fn wants(&self, key: Key) -> bool {
        self.0.lock().as_ref().is_some_and(|objects| !objects.positions.contains_key(&key))
    }

    pub(super) fn add(&self, key: Key, object: &[u8]) {
        let mut spool = self.0.lock();
        let Some(objects) = spool.as_mut().filter(|objects| !objects.positions.contains_key(&key)) else { return };
        if objects.file.write_all_at(object, objects.bytes).is_err() {
            *spool = None;
            return;
        }
        objects.positions.insert(key, objects.bytes);
        objects.bytes += object.len() as u64;
    }

    pub(super) fn read(&self, key: Key, blob: &Blob) -> Option<Bytes> {
        let spool = self.0.lock();
        let objects = spool.as_ref()?;
        let position = objects.positions.get(&key)? + blob.range().start;
        let mut bytes = vec![0; blob.size as usize];
        objects.file.read_exact_at(&mut bytes, position).ok().map(|()| bytes.into())
    }
}
