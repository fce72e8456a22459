//! What the uploaders report for metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_store_logic::tier::Backlog;

use super::LedPartition;

/// Clones share the figures.
#[derive(Clone, Debug, Default)]
pub struct TierStatus(pub(super) Arc<Figures>);

#[derive(Debug, Default)]
pub(super) struct Figures {
    pub(super) uploaded_bytes: AtomicU64,
    pub(super) deleted_objects: AtomicU64,
    pub(super) backlogs: Mutex<BTreeMap<LedPartition, Backlog>>,
}

impl TierStatus {
    /// The size of the segments that this process has uploaded.
    pub fn uploaded_bytes(&self) -> u64 {
        self.0.uploaded_bytes.load(Ordering::Relaxed)
    }

    /// The objects that it has deleted.
    pub fn deleted_objects(&self) -> u64 {
        self.0.deleted_objects.load(Ordering::Relaxed)
    }

    pub(super) fn backlog_bytes(&self) -> u64 {
        self.0.backlogs.lock().values().map(|backlog| backlog.bytes).sum()
    }

    /// The backlog of each partition that has an uploader.
    pub fn backlogs(&self) -> Vec<(LedPartition, Backlog)> {
        self.0.backlogs.lock().iter().map(|(led, backlog)| (led.clone(), *backlog)).collect()
    }
}
