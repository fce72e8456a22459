//! Work on a log that may take long, and so runs on a thread for blocking calls instead of the log's worker.

use std::sync::Arc;

use stream_log::{Log, LogError};

use super::Partition;

impl Partition {
    /// Runs slow work on the log. It holds up the partition's worker only if that needs this log meanwhile.
    pub(crate) async fn with_writer<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Log) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, LogError> {
        let partition = Arc::clone(self);
        blocking(move || {
            let mut writer = partition.writer();
            let result = writer.log().ok_or_else(closed).and_then(work);
            partition.report_set_aside(writer.log());
            drop(writer);
            // A segment may have begun, and readers may be able to go on.
            partition.sync_at_once();
            partition.fetch_waiters.wake_all();
            partition.follower_waiters.wake_all();
            result
        })
        .await
    }
}

/// Runs `work` on a thread that may wait for the disk.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, LogError> {
    // It ends early only with the runtime.
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|_| Err(closed()))
}

fn closed() -> LogError {
    LogError::Offline { reason: "it is closed".to_owned() }
}
