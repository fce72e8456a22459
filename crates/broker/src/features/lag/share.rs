//! The lag of share groups: the start offset stands in for the committed offset, and finished records after it do not count.

use std::time::Duration;

use stream_coordinator::OffsetActivity;
use stream_types::Offset;
use stream_types::share::{ShareKey, StateResult, StoredState};

use super::{Backlog, GroupLag, Measurement, WAITED_MAX};
use crate::coordinators::shards::Committed;

const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(2);

impl Measurement<'_> {
    /// The state of each share partition among `committed`, in their order. Blocks: not for tasks.
    pub(super) fn share_states(&mut self, committed: &[Committed]) -> Vec<StateResult> {
        let keys: Vec<ShareKey> = committed.iter().filter(|it| it.is_share).map(Committed::share_key).collect();
        if keys.is_empty() {
            return Vec::new();
        }
        let clock = self.lag.context.clock;
        let (started, timeout) = (clock.monotonic(), COORDINATOR_WAIT_MAX.min(WAITED_MAX.saturating_sub(self.waited)));
        let states = self.lag.context.large_work.await_brokers(self.lag.share_state.describe(keys, timeout));
        self.waited += clock.monotonic().since(started);
        states
    }

    /// As [`Measurement::measure`], with the states already known.
    pub(crate) fn measure_with(&mut self, committed: Vec<Committed>, states: &[StateResult]) -> Vec<GroupLag> {
        let mut states = states.iter();
        let positioned = committed.into_iter().filter_map(|committed| {
            if !committed.is_share {
                return Some((committed, None));
            }
            match states.next()? {
                Ok(Some(state)) if state.start_offset >= Offset::ZERO => {
                    let activity = OffsetActivity { standstill: state.standstill, ..committed.activity };
                    Some((Committed { offset: state.start_offset, activity, ..committed }, Some(state)))
                }
                // Like a consumer that has not committed yet.
                Ok(_) => None,
                Err(_) => Some((committed, None)),
            }
        });
        self.measure_positions(positioned)
    }
}

impl Backlog {
    pub(super) fn without_finished(self, state: &StoredState) -> Backlog {
        let lag = self.lag.saturating_sub(state.finished_between(self.log_start, self.high_watermark));
        let lost = self.lost.map(|lost| lost.saturating_sub(state.finished_between(Offset::ZERO, self.log_start)));
        Backlog { lag, lost, ..self }
    }
}
