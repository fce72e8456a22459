//! What metrics, findings and tiered storage know about this broker's backups.

use std::sync::Arc;

use parking_lot::Mutex;
use stream_types::WallMillis;

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub struct BackupStatus(pub(super) Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) started_at: Option<WallMillis>,
    pub(super) completed_at: Option<WallMillis>,
    pub(super) completed: u64,
    pub(super) uploaded_bytes: u64,
}

impl BackupStatus {
    /// The time of the last backup that has every partition which this broker leads. It may be that of an earlier process.
    pub fn completed_at(&self) -> Option<WallMillis> {
        self.0.lock().completed_at
    }

    /// The milliseconds since then, or since the start if no backup is known. `None` if backups do not run.
    pub fn age_ms(&self, now: WallMillis) -> Option<i64> {
        let state = self.0.lock();
        Some(now.0.saturating_sub(state.completed_at.or(state.started_at)?.0).max(0))
    }

    /// How often this process has stored its metadata image, or found it stored.
    pub fn completed(&self) -> u64 {
        self.0.lock().completed
    }

    /// The size of all objects that this process has written.
    pub fn uploaded_bytes(&self) -> u64 {
        self.0.lock().uploaded_bytes
    }
}
