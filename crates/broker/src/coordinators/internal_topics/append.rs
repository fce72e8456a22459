//! Appends the broker's own records to a partition that it leads.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_codec::batch::BatchBuilder;
use stream_log::CheckedBatch;
use stream_types::{ErrorCode, Offset};
use tokio::sync::oneshot;

use crate::storage::partitions::{Acks, AppendListener, AppendOutcome, AppendReply, AppendRequest, Partition};

/// Appends the records as one batch. Returns its base offset once it is committed.
///
/// # Errors
/// As Produce; NOT_LEADER_OR_FOLLOWER also if the broker stops.
pub(crate) async fn append(partition: &Arc<Partition>, builder: BatchBuilder) -> Result<Offset, ErrorCode> {
    submit(partition, trusted(build(builder)?)?).await
}

/// Queues a batch at once. The future is ready when it is committed; dropping it does not cancel the append.
pub(crate) fn submit(
    partition: &Arc<Partition>,
    batch: CheckedBatch,
) -> impl Future<Output = Result<Offset, ErrorCode>> + use<> {
    let (done, appended) = oneshot::channel();
    let reply = AppendReply::Coordinator(Arc::new(Completion(Mutex::new(Some(done)))));
    partition.worker.append(AppendRequest { partition: Arc::clone(partition), batch, acks: Acks::All, reply });
    async move {
        // A stopping worker drops the request.
        let outcome = appended.await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        if outcome.error == ErrorCode::None { Ok(outcome.base_offset) } else { Err(outcome.error) }
    }
}

pub(super) fn build(builder: BatchBuilder) -> Result<Bytes, ErrorCode> {
    builder.build().map_err(unencodable)
}

pub(super) fn trusted(batch: Bytes) -> Result<CheckedBatch, ErrorCode> {
    CheckedBatch::trusted(batch).map_err(unencodable)
}

fn unencodable(error: impl std::fmt::Display) -> ErrorCode {
    tracing::error!("cannot encode the broker's own records: {error}");
    ErrorCode::UnknownServerError
}

/// Tells the task how its append ended.
#[derive(Debug)]
struct Completion(Mutex<Option<oneshot::Sender<AppendOutcome>>>);

impl AppendListener for Completion {
    fn appended(&self, _: Offset) {}

    fn completed(&self, outcome: AppendOutcome) {
        if let Some(done) = self.0.lock().take() {
            // The task is gone if the broker stops.
            let _ = done.send(outcome);
        }
    }
}
