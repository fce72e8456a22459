//! A rejoin sets aside the records of open transactions. Their producers must not be told that they have committed.

use std::collections::BTreeSet;

use stream_types::{ErrorCode, Now};

use super::{Transaction, Transactions, TxnState, TxnStep};
use crate::event::{CoordinatorEvent, bounded};

/// Aborts of one step.
const ABORTS_MAX: usize = 1_000;

impl<Token> Transactions<Token> {
    /// After COORDINATOR_LOAD_IN_PROGRESS more are left, and the caller repeats the command.
    pub(super) fn fence_writers(
        &mut self,
        now: Now,
        topics: &BTreeSet<String>,
        step: &mut TxnStep<Token>,
    ) -> Result<(), ErrorCode> {
        let writes = |transaction: &Transaction| {
            transaction.state == TxnState::Ongoing
                && transaction.partitions.iter().any(|partition| topics.contains(&partition.topic))
        };
        let open = self.ids.iter().filter(|(_, entry)| writes(&entry.transaction)).take(ABORTS_MAX);
        let open: Vec<_> = open.map(|(id, entry)| (id.clone(), entry.transaction.producer)).collect();
        step.is_atomic = false;
        for (id, producer) in &open {
            let event = CoordinatorEvent::ProducerFenced {
                transactional_id: bounded(id),
                producer: *producer,
                had_open_transaction: true,
            };
            step.events.push(event);
            self.abort(now, id, false, step);
        }
        if open.len() < ABORTS_MAX { Ok(()) } else { Err(ErrorCode::CoordinatorLoadInProgress) }
    }
}
