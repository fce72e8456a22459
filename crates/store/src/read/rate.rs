//! `remote.log.manager.fetch.max.bytes.per.second`, kept on average: a download starts once the earlier ones are paid for.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// A changed rate applies to waiting downloads after at most this long.
const RECHECK: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Rate {
    /// 0 for no limit.
    bytes_per_second: AtomicU64,
    /// When the last download began, and its size. The lock is the queue of waiting downloads.
    last: Mutex<Option<(Instant, u64)>>,
}

impl Rate {
    pub(super) fn set(&self, bytes_per_second: Option<u64>) {
        self.bytes_per_second.store(bytes_per_second.map_or(0, |rate| rate.max(1)), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    pub(super) async fn admit(&self, bytes: u64) {
        if self.get().is_none() {
            return;
        }
        let mut last = self.last.lock().await;
        while let Some(((began, owed), rate)) = last.zip(self.get()) {
            let due = Duration::from_micros(owed.saturating_mul(1_000_000) / rate);
            let Some(left) = due.checked_sub(began.elapsed()) else { break };
            tokio::time::sleep(left.min(RECHECK)).await;
        }
        *last = Some((Instant::now(), bytes));
    }
}
