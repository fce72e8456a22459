//! Logs how the recovery of the logs advances, and what it has read.

use std::sync::Arc;
use std::time::Duration;

use stream_admin::text::bytes;
use stream_log::Recovered;
use tokio::time::{Instant, timeout_at};

use crate::storage::partitions::Partition;

const INTERVAL: Duration = Duration::from_secs(5);

/// For logs that are opened together.
pub(super) struct RecoveryProgress {
    partitions: Vec<Arc<Partition>>,
    opened: usize,
    start: Instant,
    next_line: Instant,
}

impl RecoveryProgress {
    pub(super) fn new(partitions: Vec<Arc<Partition>>) -> RecoveryProgress {
        let start = Instant::now();
        RecoveryProgress { partitions, opened: 0, start, next_line: start + INTERVAL }
    }

    /// Waits for the `opening` of the next log.
    pub(super) async fn next<T>(&mut self, mut opening: impl Future<Output = T> + Unpin) -> T {
        loop {
            if let Ok(opened) = timeout_at(self.next_line, &mut opening).await {
                self.opened += 1;
                return opened;
            }
            self.next_line = Instant::now() + INTERVAL;
            tracing::info!(
                "still opening logs after {} s: {} of {} are done, and {} is next",
                self.start.elapsed().as_secs(),
                self.opened,
                self.partitions.len(),
                self.partitions[self.opened].id
            );
        }
    }

    /// Says nothing after a clean shutdown, or of new logs.
    pub(super) fn finish(self) {
        let logs: Vec<Recovered> = self.partitions.iter().filter_map(|it| Some(it.reader()?.recovered())).collect();
        let read: u64 = logs.iter().map(|log| log.read_bytes).sum();
        let skipped: u64 = logs.iter().map(Recovered::skipped_bytes).sum();
        if read + skipped > 0 {
            let rest =
                (skipped > 0).then(|| format!(", and skipped {} before segment checkpoints", bytes(skipped as i64)));
            tracing::info!(
                "log recovery took {:.1} s: it read {}{}",
                self.start.elapsed().as_secs_f64(),
                bytes(read as i64),
                rest.unwrap_or_default()
            );
        }
    }
}
