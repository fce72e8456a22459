//! Which thread appends a partition's next batch.
//!
//! A small batch that waits for nothing but the journal's fsync is appended by the journal's thread, at the start of its round. That
//! saves waking a worker for each request. Batches keep their order: the route changes only while none is queued.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::journal_writer::JournalWriter;

#[derive(Debug, Default)]
pub(super) struct AppendRoute(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    queued: usize,
    /// Where the queued batches are; `None` for the partition's worker.
    queued_at: Option<Arc<JournalWriter>>,
    /// The thread that took the partition's last journaled sync.
    journal: Weak<JournalWriter>,
}

impl AppendRoute {
    pub(super) fn set_journal(&self, writer: &Arc<JournalWriter>) {
        self.0.lock().journal = Arc::downgrade(writer);
    }

    /// Counts one more queued batch and returns where it has to go; `None` for the worker.
    pub(super) fn queue(&self, prefers_journal: bool) -> Option<Arc<JournalWriter>> {
        let mut state = self.0.lock();
        if state.queued == 0 && prefers_journal {
            state.queued_at = state.journal.upgrade().filter(|writer| writer.has_few_appends());
        }
        state.queued += 1;
        state.queued_at.clone()
    }

    /// Call this while holding the log, or for batches that are rejected.
    pub(super) fn unqueue(&self, count: usize) {
        let mut state = self.0.lock();
        state.queued = state.queued.checked_sub(count).expect("no batch leaves the queue twice");
        if state.queued == 0 {
            state.queued_at = None;
        }
    }

    pub(super) fn has_queued(&self) -> bool {
        self.0.lock().queued > 0
    }
}
