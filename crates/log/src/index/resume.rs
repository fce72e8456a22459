//! An index in a segment checkpoint: how many entries of its file are synced, and a copy of the rest.
//!
//! The copy saves most checkpoints two of their three fsyncs.

use std::io;
use std::sync::Arc;

use stream_disk::{DiskFile, read_exact};

use super::{Entry, Index};

/// With more unsynced entries than this, the file is synced.
const COPIED_ENTRIES_MAX: usize = 2048;

#[derive(Debug)]
pub(crate) struct IndexEnd {
    pub(crate) synced: usize,
    /// From the last synced one on, by which the file is recognized.
    pub(crate) entries: Vec<u8>,
}

impl<E: Entry> Index<E> {
    /// Only the writer may call it. `synced` entries are durable; if the result names more, the file is added to `to_sync`.
    pub(crate) fn end(&self, synced: usize, to_sync: &mut Vec<Arc<dyn DiskFile>>) -> io::Result<IndexEnd> {
        let len = self.len()?;
        // The file may have been removed while the log was closed.
        let mut synced = if synced <= self.opened()?.0 { synced } else { 0 };
        if len.saturating_sub(synced) > COPIED_ENTRIES_MAX {
            to_sync.push(self.finish()?);
            synced = len;
        }
        Ok(IndexEnd { synced, entries: self.bytes_from(synced.saturating_sub(1))? })
    }

    /// Gives an empty index the entries of a checkpoint; `false` if its file does not have them.
    pub(crate) fn resume(&self, end: &IndexEnd) -> io::Result<bool> {
        let mut entries = end.entries.chunks_exact(E::BYTES);
        if let Some(last) = end.synced.checked_sub(1) {
            let file = self.disk.open(&self.path)?;
            let mut stored = vec![0; E::BYTES];
            read_exact(&*file, &mut stored, (last * E::BYTES) as u64)?;
            if entries.next() != Some(&stored[..]) {
                return Ok(false);
            }
            // What follows may be torn, or name batches that the crash has taken.
            crate::delete::trim(&*file, (end.synced * E::BYTES) as u64)?;
        }
        let mut state = self.state.lock();
        assert!(state.pending.is_empty(), "only an empty index resumes");
        state.flushed = Some(end.synced);
        state.pending = entries.map(E::decode).collect();
        Ok(true)
    }
}
