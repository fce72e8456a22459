//! The transaction coordinator. `crate::coordinators::transactions` sends its markers.

use std::sync::Arc;

use stream_config::ServerConfig;
use stream_coordinator::transaction::{Transactions, TxnCommand, TxnReply, WriteMarkers};
use stream_log::{MemoryBudget, Usage};
use stream_types::ErrorCode;

use super::{Coordinator, Kind, ReplyTo, TRANSACTIONS_TOPIC};
use crate::clock::Clock;

/// How to reach the coordinators of this broker's transactional ids.
pub(crate) type TransactionCoordinator = Coordinator<TransactionKind>;

/// Transactional ids, in `__transaction_state`.
#[derive(Debug)]
pub(crate) struct TransactionKind;

impl Kind for TransactionKind {
    type Machine = Transactions<ReplyTo<TxnReply>>;
    type Command = TxnCommand;
    type Reply = TxnReply;
    type Request = WriteMarkers;

    const TOPIC: &str = TRANSACTIONS_TOPIC;
    const NAME: &str = "transaction";
    const USAGE: Usage = Usage::Transactions;
    const MEMORY_DIVISOR: usize = 4;

    fn weight(command: &TxnCommand) -> usize {
        command.weight()
    }
}

impl TransactionCoordinator {
    /// Starts at most `owner_count` owners; they have nothing to do until [`Coordinator::follow_leadership`].
    pub(crate) fn start(
        clock: Clock,
        budget: &Arc<MemoryBudget>,
        config: &ServerConfig,
        owner_count: usize,
    ) -> TransactionCoordinator {
        let config = Arc::new(config.transactions.coordinator.clone());
        Coordinator::with_owners(clock, budget, owner_count, move || Transactions::new(Arc::clone(&config)))
    }

    /// As [`Coordinator::submit`], with a rejection as an error. The command is submitted at the call.
    pub(crate) fn request(
        &self,
        transactional_id: &str,
        command: TxnCommand,
    ) -> impl Future<Output = Result<TxnReply, ErrorCode>> + use<> {
        // No partition has the empty id, so no broker is its coordinator.
        let reply = (!transactional_id.is_empty()).then(|| self.submit(transactional_id, command));
        async move {
            match reply.ok_or(ErrorCode::InvalidRequest)?.wait().await? {
                TxnReply::Rejected(error) => Err(error),
                reply => Ok(reply),
            }
        }
    }
}
