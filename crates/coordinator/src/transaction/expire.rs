//! Transactions that stay open too long, and transactional ids that nobody uses.

use std::time::Duration;

use stream_codec::Str;
use stream_types::{Now, WallMillis};

use super::{TimerKey, Transaction, Transactions, TxnState, TxnStep, record};
use crate::event::{CoordinatorEvent, bounded};
use crate::timers::wall_clock_jumped;

/// Tombstones of one step. More follow after [`RESUME_AFTER`].
const EXPIRY_RECORDS_MAX: usize = 2_000;
const RESUME_AFTER: Duration = Duration::from_millis(100);

impl<Token> Transactions<Token> {
    /// The time that has passed counts also after a failover, but no clock can extend the timeout.
    pub(super) fn schedule_timeout(&mut self, now: Now, id: &Str, open: &Transaction) {
        let timeout = Duration::from_millis(u64::try_from(open.timeout_ms).unwrap_or(0));
        let remaining = timeout.saturating_sub(elapsed(open.started, now));
        self.timers.set(TimerKey::Timeout(self.stored_id(id)), now.monotonic.plus(remaining));
    }

    pub(super) fn time_out(&mut self, now: Now, id: &Str, step: &mut TxnStep<Token>) {
        let Transaction { producer, timeout_ms, .. } = self.ids[id].transaction;
        step.events.push(CoordinatorEvent::TransactionTimedOut { transactional_id: bounded(id), producer, timeout_ms });
        self.abort(now, id, true, step);
    }

    pub(super) fn schedule_expiry(&mut self, now: Now, after: Duration) {
        self.expiry_checked = now;
        self.timers.set(TimerKey::Expiry, now.monotonic.plus(after));
    }

    pub(super) fn expire_ids(&mut self, now: Now, step: &mut TxnStep<Token>) {
        if !wall_clock_jumped(self.expiry_checked, now) {
            let has_expired = |Transaction { state, updated, .. }: &Transaction| {
                *state != TxnState::Ongoing
                    && !state.is_prepared()
                    && elapsed(*updated, now) >= self.config.id_expiration
            };
            let expired = self.ids.iter().filter(|(_, entry)| has_expired(&entry.transaction));
            step.records.extend(expired.take(EXPIRY_RECORDS_MAX).map(|(id, _)| record::tombstone(id)));
            step.is_atomic = false;
        }
        let has_more = step.records.len() == EXPIRY_RECORDS_MAX;
        self.schedule_expiry(now, if has_more { RESUME_AFTER } else { self.config.expiration_check_interval });
    }
}

fn elapsed(since: WallMillis, now: Now) -> Duration {
    Duration::from_millis(u64::try_from(now.wall.0.saturating_sub(since.0)).unwrap_or(0))
}
