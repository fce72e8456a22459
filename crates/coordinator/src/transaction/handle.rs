//! Commands and deadlines, each to its transition.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::Str;
use stream_types::{ErrorCode, Monotonic, Now, Offset};

use super::{TimerKey, TransactionConfig, Transactions, TxnCommand, TxnReply, TxnState, TxnStep, WriteMarkers};
use crate::timers::Timers;
use crate::{CoordinatorError, Growth, Machine, Step};

impl<Token> Transactions<Token> {
    /// A machine that knows nothing yet: [`Machine::replay`] every record of the log, then call [`Machine::loaded`].
    pub fn new(config: Arc<TransactionConfig>) -> Self {
        Transactions {
            config,
            ids: BTreeMap::new(),
            stored_bytes: 0,
            completions: BTreeMap::new(),
            waiters: BTreeMap::new(),
            timers: Timers::default(),
            expiry_checked: Now::default(),
            record_bytes_max: usize::MAX,
        }
    }

    /// Decides a command now. It gets CONCURRENT_TRANSACTIONS if it needs the markers of a prepared transaction written first.
    pub(super) fn decide(
        &mut self,
        now: Now,
        command: &TxnCommand,
        step: &mut TxnStep<Token>,
    ) -> Result<TxnReply, ErrorCode> {
        let reply = match command {
            TxnCommand::InitProducer(init) => self.init_producer(now, init, step).map(TxnReply::Initialized),
            TxnCommand::AddPartitions(add) => self.add_partitions(now, add, step).map(|()| TxnReply::Done),
            TxnCommand::Verify(verify) => self.verify(verify).map(TxnReply::Verified),
            TxnCommand::RejectBatch(reject) => self.reject_batch(now, reject, step).map(|()| TxnReply::Done),
            TxnCommand::End(end) => self.end(now, end, step).map(TxnReply::Ended),
            TxnCommand::MarkersWritten(written) => {
                self.markers_written(now, written, step);
                Ok(TxnReply::Done)
            }
            TxnCommand::Describe(id) => self.describe(id).map(TxnReply::Described),
            TxnCommand::List(filters) => Ok(TxnReply::Listed(self.list(now, filters))),
            TxnCommand::FenceWriters(topics) => self.fence_writers(now, topics, step).map(|()| TxnReply::Done),
        };
        if step.records.is_empty() {
            step.records.extend(self.leadership_proof(command, &reply));
        }
        reply
    }

    /// The id as it is stored. A timer that keeps it does not keep the buffer of a request.
    pub(super) fn stored_id(&self, id: &Str) -> Str {
        self.ids.get_key_value(id).map_or_else(|| id.detached(), |(stored, _)| stored.clone())
    }
}

impl<Token: fmt::Debug> Machine for Transactions<Token> {
    type Command = TxnCommand;
    type Reply = TxnReply;
    type Token = Token;
    type Request = WriteMarkers;

    fn replay(&mut self, offset: Offset, key: &Bytes, value: Option<&Bytes>) -> Result<(), CoordinatorError> {
        self.replay_record(key, value).map_err(|source| CoordinatorError::Undecodable { offset, source })
    }

    fn loaded(&mut self, now: Now) -> TxnStep<Token> {
        let mut step = Step::new();
        let mut unfinished = Vec::new();
        for (id, entry) in self.ids.iter_mut().filter(|(_, entry)| entry.transaction.state != TxnState::Empty) {
            entry.end_guard.loaded(now.monotonic);
            if entry.transaction.state == TxnState::Ongoing || entry.transaction.state.is_prepared() {
                unfinished.push((id.clone(), entry.transaction.clone()));
            }
        }
        for (id, transaction) in unfinished {
            if transaction.state.is_prepared() {
                self.begin_completion(&id, &transaction, &mut step);
            } else {
                self.schedule_timeout(now, &id, &transaction);
            }
        }
        self.schedule_expiry(now, self.config.expiration_check_interval);
        step
    }

    fn handle(&mut self, now: Now, command: TxnCommand, token: Token) -> TxnStep<Token> {
        let mut step = Step::new();
        let reply = self.decide(now, &command, &mut step);
        if reply == Err(ErrorCode::ConcurrentTransactions)
            && let Some(id) = self.can_wait_for(&command)
        {
            self.wait(now, id, command, token);
        } else if !step.can_linger {
            // Nobody waits for the reply to the last marker.
            step.replies.push((token, reply.unwrap_or_else(TxnReply::Rejected)));
        }
        step
    }

    /// Handles one deadline: the next may be of the same id, and must see this step replayed.
    fn tick(&mut self, now: Now) -> TxnStep<Token> {
        let mut step = Step::new();
        match self.timers.take_due(now.monotonic) {
            Some(TimerKey::Timeout(id)) => self.time_out(now, &id, &mut step),
            Some(TimerKey::Markers(id)) => self.resend_markers(&id, &mut step),
            Some(TimerKey::Waiter(id)) => self.decide_waiter(now, id, &mut step),
            Some(TimerKey::Expiry) => self.expire_ids(now, &mut step),
            None => {}
        }
        step
    }

    fn memory_bytes(&self) -> usize {
        self.stored_bytes
    }

    fn growth(&self, command: &TxnCommand) -> Option<Growth> {
        let (bytes, is_new_id) = self.added_bytes(command)?;
        Some(Growth { bytes, is_new_id, error: ErrorCode::PolicyViolation })
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next()
    }

    fn limit_records(&mut self, bytes: usize) {
        self.record_bytes_max = bytes;
    }

    fn can_reply_before_commit(_: &TxnReply) -> bool {
        false
    }
}
