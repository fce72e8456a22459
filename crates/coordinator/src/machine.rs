//! What a coordinator's machine is to the shard that runs it.

use std::fmt;

use bytes::Bytes;
use stream_types::{Monotonic, Now, Offset};

use crate::{CoordinatorError, Growth, IdleId, Step, TxnMarker, TxnProducer};

/// A state machine over the records of one partition. It changes durably only in [`Machine::replay`].
pub trait Machine {
    /// What it is asked.
    type Command: fmt::Debug;
    /// What it answers.
    type Reply: fmt::Debug;
    /// Who is answered.
    type Token: fmt::Debug;
    /// What it wants from other brokers. The response comes back as a command.
    type Request: fmt::Debug;

    /// Takes in a record that was read from the log, or that is about to be appended at `offset`.
    ///
    /// # Errors
    /// When the record cannot be read; nothing has changed then.
    fn replay(&mut self, offset: Offset, key: &Bytes, value: Option<&Bytes>) -> Result<(), CoordinatorError>;

    /// Takes in a record of a transaction, which counts only if a later marker commits it. A machine that takes no part in
    /// transactions ignores it.
    ///
    /// # Errors
    /// As [`Machine::replay`].
    fn replay_transactional(
        &mut self,
        _offset: Offset,
        _producer: TxnProducer,
        _key: &Bytes,
        _value: Option<&Bytes>,
    ) -> Result<(), CoordinatorError> {
        Ok(())
    }

    /// Takes in the end of a transaction.
    fn replay_marker(&mut self, _offset: Offset, _marker: TxnMarker) {}

    /// Everything is replayed: from now on commands may come.
    fn loaded(&mut self, now: Now) -> Step<Self::Token, Self::Reply, Self::Request>;

    /// Decides a command. Its reply is in this step or in a later one.
    fn handle(
        &mut self,
        now: Now,
        command: Self::Command,
        token: Self::Token,
    ) -> Step<Self::Token, Self::Reply, Self::Request>;

    /// Does what is due.
    fn tick(&mut self, now: Now) -> Step<Self::Token, Self::Reply, Self::Request>;

    /// When there is something to do next.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// From now on the machine rejects a command if one record, or all records of an atomic step, would take more than `bytes`.
    fn limit_records(&mut self, bytes: usize);

    /// About how much memory it takes. It may visit all of its state.
    fn memory_bytes(&self) -> usize;

    /// What a client's command would add to that; `None` for one that must be served even without memory.
    fn growth(&self, command: &Self::Command) -> Option<Growth>;

    /// What it may delete when memory runs out. It may visit all of its state.
    fn idle_ids(&self, _now: Now) -> Vec<IdleId> {
        Vec::new()
    }

    /// Deletes one of those. No command has come since [`Machine::idle_ids`] returned it.
    fn evict(&mut self, _now: Now, _idle: &IdleId) -> Step<Self::Token, Self::Reply, Self::Request> {
        Step::new()
    }

    /// Whether the reply tells only of what no record holds, so that it may leave before anything is committed.
    fn can_reply_before_commit(reply: &Self::Reply) -> bool;
}
