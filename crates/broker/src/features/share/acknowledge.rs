//! Applies acknowledgements at once, and confirms them when the share coordinator has committed them.

use std::sync::Arc;

use stream_partition::share::{AcknowledgeError, Acknowledgement, SharePartition, Version};
use stream_types::{ErrorCode, Monotonic};

use super::queue::QueueState;
use super::{PartitionId, Queue, Queues};

/// Why acknowledgements are not confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AcknowledgeFailure {
    /// INVALID_REQUEST, with the reason.
    Malformed(&'static str),
    Illegal(AcknowledgeError),
    /// They were not applied.
    Refused(ErrorCode),
    /// They may count or not.
    Unconfirmed(ErrorCode),
}

/// Acknowledgements that wait for their commit.
#[derive(Debug)]
pub(crate) struct Applied {
    queue: Arc<Queue>,
    version: Version,
    failed_writes: u64,
}

impl AcknowledgeFailure {
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            AcknowledgeFailure::Malformed(_) => ErrorCode::InvalidRequest,
            AcknowledgeFailure::Illegal(error) => error.code(),
            AcknowledgeFailure::Refused(code) | AcknowledgeFailure::Unconfirmed(code) => code,
        }
    }

    pub(crate) fn message(self) -> Option<String> {
        match self {
            AcknowledgeFailure::Malformed(reason) => Some(reason.to_owned()),
            AcknowledgeFailure::Illegal(error) => Some(error.to_string()),
            AcknowledgeFailure::Refused(_) => None,
            AcknowledgeFailure::Unconfirmed(_) => Some("the acknowledgement may not be stored".to_owned()),
        }
    }
}

impl Queues {
    /// Applies a member's acknowledgements for one partition. [`Queues::commit`] must follow.
    pub(crate) fn acknowledge(
        &self,
        group_id: &str,
        id: PartitionId,
        owner: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Applied, AcknowledgeFailure> {
        self.apply(group_id, id, |machine, now| machine.acknowledge(now, owner, acknowledgements))
    }

    pub(super) fn apply(
        &self,
        group_id: &str,
        id: PartitionId,
        change: impl FnOnce(&mut SharePartition, Monotonic) -> Result<Version, AcknowledgeError>,
    ) -> Result<Applied, AcknowledgeFailure> {
        self.led_partition(id).map_err(AcknowledgeFailure::Refused)?;
        let not_held = AcknowledgeFailure::Illegal(AcknowledgeError::NotHeld);
        let queue = self.find(group_id, id).filter(|queue| queue.lock().machine.is_some());
        let queue = queue.ok_or(AcknowledgeFailure::Refused(ErrorCode::UnknownTopicOrPartition))?;
        let failed_writes = queue.lock().failed_writes;
        let version = queue.update(change).ok_or(not_held)?.map_err(AcknowledgeFailure::Illegal)?;
        Ok(Applied { queue, version, failed_writes })
    }

    /// Starts one write for all. The future has their results, in order; dropping it cancels nothing.
    pub(crate) fn commit(
        self: &Arc<Self>,
        applied: Vec<Result<Applied, AcknowledgeFailure>>,
    ) -> impl Future<Output = Vec<Result<(), AcknowledgeFailure>>> + Send + use<> {
        self.write(applied.iter().flatten().map(|applied| &applied.queue));
        async move {
            let mut results = Vec::with_capacity(applied.len());
            for applied in applied {
                results.push(match applied {
                    Ok(applied) => applied.queue.wait_for(|state| applied.outcome(state)).await,
                    Err(failure) => Err(failure),
                });
            }
            results
        }
    }
}

impl Applied {
    fn outcome(&self, state: &QueueState) -> Option<Result<(), AcknowledgeFailure>> {
        if state.machine.as_ref().is_some_and(|machine| machine.is_stored(self.version)) {
            return Some(Ok(()));
        }
        let code = match state.closed {
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::CoordinatorNotAvailable,
        };
        (state.has_ended() || state.failed_writes > self.failed_writes)
            .then_some(Err(AcknowledgeFailure::Unconfirmed(code)))
    }
}
