//! Producer ids, handed out from blocks of the controller's (KIP-730).

use stream_metadata::controller::AllocateProducerIds;
use stream_metadata::{Command, Reply};
use stream_types::{ErrorCode, ProducerId};
use tokio::sync::Mutex;

use super::Broker;
use crate::controller::LEADERLESS_MAX;

/// What is left of the current block.
#[derive(Debug, Default)]
struct Block {
    next: i64,
    end: i64,
}

/// This broker's producer ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    block: Mutex<Block>,
}

impl ProducerIds {
    /// An id that nobody else has or will have.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, which clients retry, while the controller gives no block.
    pub(crate) async fn next(&self, broker: &Broker) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;
        // A mirror's source may have issued the ids of an older block.
        if block.next >= block.end || !broker.image().may_issue_producer_id(block.next) {
            let command = AllocateProducerIds { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch() };
            match broker.controller.submit_within(Command::AllocateProducerIds(command), LEADERLESS_MAX).await {
                Ok(Reply::AllocateProducerIds(Ok(ids))) => {
                    block.next = ids.first.get();
                    block.end = ids.first.get() + i64::from(ids.len);
                }
                Ok(Reply::AllocateProducerIds(Err(refusal))) => {
                    tracing::warn!("the controller did not allocate producer ids: {refusal}");
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
                Ok(_) | Err(_) => return Err(ErrorCode::CoordinatorLoadInProgress),
            }
        }
        let id = block.next;
        block.next += 1;
        Ok(ProducerId(id))
    }
}
