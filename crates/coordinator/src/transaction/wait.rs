//! Commands that arrive while the markers of the previous transaction are being written.
//!
//! They wait here and are decided when the last marker is written, so that a producer pays no backoff between transactions, and
//! CompleteCommit shares a sync with the beginning of the next one.

use stream_codec::Str;
use stream_types::{Monotonic, Now, limits};

use super::{TimerKey, Transactions, TxnCommand, TxnReply, TxnStep};

#[derive(Debug)]
pub(super) struct Waiter<Token> {
    command: TxnCommand,
    token: Token,
    until: Monotonic,
}

impl<Token> Transactions<Token> {
    /// The id whose markers the command can wait for.
    pub(super) fn can_wait_for(&self, command: &TxnCommand) -> Option<Str> {
        let id = match command {
            TxnCommand::InitProducer(init) => &init.transactional_id,
            TxnCommand::AddPartitions(add) => &add.transactional_id,
            TxnCommand::RejectBatch(reject) => &reject.transactional_id,
            TxnCommand::End(end) => &end.transactional_id,
            // A verification that waited could admit a late batch into the next transaction.
            TxnCommand::Verify(_)
            | TxnCommand::MarkersWritten(_)
            | TxnCommand::Describe(_)
            | TxnCommand::List(_)
            | TxnCommand::FenceWriters(_) => {
                return None;
            }
        };
        let (id, entry) = self.ids.get_key_value(id)?;
        let has_room = self.waiters.get(id).is_none_or(|waiters| waiters.len() < limits::TRANSACTION_WAITERS_MAX);
        (entry.transaction.state.is_prepared() && has_room).then(|| id.clone())
    }

    pub(super) fn wait(&mut self, now: Now, id: Str, command: TxnCommand, token: Token) {
        let until = now.monotonic.plus(self.config.wait_max);
        let waiters = self.waiters.entry(id.clone()).or_default();
        if waiters.is_empty() {
            self.timers.set(TimerKey::Waiter(id), until);
        }
        waiters.push_back(Waiter { command, token, until });
    }

    pub(super) fn wake_waiters(&mut self, now: Now, id: &Str) {
        if let Some((id, _)) = self.waiters.get_key_value(id) {
            self.timers.set(TimerKey::Waiter(id.clone()), now.monotonic);
        }
    }

    /// Decides the command that has waited longest.
    pub(super) fn decide_waiter(&mut self, now: Now, id: Str, step: &mut TxnStep<Token>) {
        let Some(mut waiters) = self.waiters.remove(&id) else { return };
        let Some(Waiter { command, token, .. }) = waiters.pop_front() else { return };
        let reply = self.decide(now, &command, step);
        step.replies.push((token, reply.unwrap_or_else(TxnReply::Rejected)));
        if let Some(next) = waiters.front() {
            let due = if self.completions.contains_key(&id) { next.until } else { now.monotonic };
            self.timers.set(TimerKey::Waiter(id.clone()), due);
            self.waiters.insert(id, waiters);
        }
    }
}
