//! Producer ids, issued from blocks that the controller allocates (KIP-730).

use std::ops::Range;
use std::sync::Arc;

use stream_metadata::commands::AllocateProducerIds;
use stream_metadata::{Command, Reply};
use stream_types::{ErrorCode, ProducerId};
use tokio::sync::Mutex;

use super::Broker;
use crate::quorum_driver::LEADERLESS_MAX;
use crate::tasks;

/// This broker's producer ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    /// What is left of the current block.
    block: Mutex<Range<i64>>,
}

impl ProducerIds {
    /// Requests the first block in the background, so that producers can also start while the cluster has no controller.
    /// librdkafka retries at the same broker, so it is not enough that another one has a block.
    pub(crate) fn prefetch(broker: &Arc<Broker>) {
        if !broker.config.roles.broker || broker.controller.is_alone() {
            return;
        }

        let (stopping, broker) = (&broker.stopping, Arc::clone(broker));
        tasks::spawn("producer id prefetch", stopping, async move {
            let mut block = broker.producer_ids.block.lock().await;
            // After a failure, the first producer requests the block.
            let _ = refill(&mut block, &broker).await;
        });
    }

    /// An id that nobody else has or will have.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, which clients retry, while the controller gives no block.
    pub(crate) async fn next(&self, broker: &Broker) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;
        refill(&mut block, broker).await?;
        block.next().map(ProducerId).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

/// Replaces a block that has no usable id.
async fn refill(block: &mut Range<i64>, broker: &Broker) -> Result<(), ErrorCode> {
    // A mirror's source may have issued the ids of an older block.
    if block.start < block.end && broker.image().may_issue_producer_id(block.start) {
        return Ok(());
    }

    let command = AllocateProducerIds { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch() };
    match broker.controller.submit_within(Command::AllocateProducerIds(command), LEADERLESS_MAX).await {
        Ok(Reply::AllocateProducerIds(Ok(ids))) => {
            *block = ids.first.get()..ids.first.get() + i64::from(ids.len);
            Ok(())
        }
        Ok(Reply::AllocateProducerIds(Err(refusal))) => {
            tracing::warn!("the controller did not allocate producer ids: {refusal}");
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
        Ok(_) | Err(_) => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}
