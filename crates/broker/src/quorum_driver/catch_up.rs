//! Reading metadata that is at least as new as every change acknowledged so far, by any broker. The wait has no timeout.

use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_types::ErrorCode;

use super::handle::ControllerHandle;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl ControllerHandle {
    /// Waits until this broker's image holds everything that the active controller reports as committed.
    ///
    /// # Errors
    /// When no active controller responds.
    pub(crate) async fn catch_up(&self) -> Result<(), ErrorCode> {
        let committed = self.status_of_leader().await?.high_watermark;
        while self.status().high_watermark < committed {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // Entries without records are committed but never published.
        let published = self.published_index.load(Ordering::Acquire);
        let mut applied = self.follow_applied();
        applied.wait_for(|applied| *applied >= published).await.map(drop).map_err(|_| ErrorCode::NotController)
    }
}
