//! The fsyncs that logs run on their own segments, while those may have entries in the journal.
//!
//! The kernel reports a write error once. If such an fsync gets it, a checkpoint's fsync of the same segment succeeds
//! although the data is lost. So a checkpoint waits for their results before it frees an entry.

use std::io;

use parking_lot::{Condvar, Mutex};

use super::Journal;
use crate::disk::DiskFile;

#[derive(Debug, Default)]
pub(super) struct OwnSyncs {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    started: u64,
    /// The numbers of those that have not returned, ascending.
    running: Vec<u64>,
    /// Set before the log learns of the error, and takes the directory offline.
    has_failed: bool,
}

/// Syncs a file of a log that shares this journal, or none.
pub(crate) fn sync_file(journal: Option<&Journal>, file: &dyn DiskFile) -> io::Result<()> {
    let Some(syncs) = journal.map(|journal| &journal.own_syncs) else { return file.sync_data() };

    let mut state = syncs.state.lock();
    state.started += 1;
    let number = state.started;
    state.running.push(number);
    drop(state);

    let result = file.sync_data();

    let mut state = syncs.state.lock();
    state.running.retain(|running| *running != number);
    state.has_failed |= result.is_err();
    syncs.ended.notify_all();
    result
}

impl OwnSyncs {
    /// Waits for those that have started so far, and returns whether none has ever failed. Later ones are not delayed.
    pub(super) fn wait_for_success(&self) -> bool {
        let mut state = self.state.lock();
        let last = state.started;
        while state.running.first().is_some_and(|first| *first <= last) {
            self.ended.wait(&mut state);
        }
        !state.has_failed
    }
}
