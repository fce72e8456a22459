//! How long a Produce request with acks=all waits for other brokers.
//!
//! `timeout_ms` applies only to them. A batch that waits for this broker's own disk will be stored, and a client that got a timeout would
//! send it twice.

use std::sync::{Arc, Weak};
use std::time::Duration;

use stream_types::ErrorCode;
use tokio::sync::oneshot;

use super::partition::Partition;
use super::produce_job::{AppendOutcome, AppendOutcomes, ProduceJob};
use super::worker::AppendRequest;

/// What of a request other brokers have to confirm.
#[derive(Debug)]
pub(crate) struct OtherReplicas {
    wait: Duration,
    /// Weak, so that the request notices when nothing is left that could complete its slots.
    job: Weak<ProduceJob>,
    slots: Vec<(usize, Arc<Partition>)>,
}

impl OtherReplicas {
    /// Those that `appends`, which are not given to their logs yet, are going to wait for, `timeout_ms` at the most.
    pub(crate) fn of(appends: &[AppendRequest], job: &Arc<ProduceJob>, timeout_ms: i32) -> OtherReplicas {
        let waits = |append: &&AppendRequest| append.waits_for_commit() && append.partition.has_others_in_sync();
        OtherReplicas {
            wait: Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0)),
            job: Arc::downgrade(job),
            slots: appends
                .iter()
                .filter(waits)
                .map(|append| (append.reply.slot(), Arc::clone(&append.partition)))
                .collect(),
        }
    }

    /// Waits for all outcomes; REQUEST_TIMED_OUT where another broker took too long. `None` if the workers have dropped the request.
    pub(crate) async fn outcomes(self, mut done: oneshot::Receiver<AppendOutcomes>) -> Option<AppendOutcomes> {
        if !self.slots.is_empty() {
            match tokio::time::timeout(self.wait, &mut done).await {
                Ok(outcomes) => return outcomes.ok(),
                Err(_) => self.give_up(),
            }
        }
        done.await.ok()
    }

    fn give_up(&self) {
        let Some(job) = self.job.upgrade() else { return };
        for (slot, partition) in &self.slots {
            if partition.has_others_in_sync() {
                let message = format!("not replicated to every in-sync replica within {} ms", self.wait.as_millis());
                job.complete(*slot, AppendOutcome::refused(ErrorCode::RequestTimedOut, message));
            }
        }
    }
}
