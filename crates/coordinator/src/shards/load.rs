//! Loading: waiting for the log, reading it in chunks, and retrying.
//!
//! One shard reads at a time. A shard that waits for its log or its high watermark delays no other.

use std::time::Duration;

use stream_types::Now;

use super::{LedShard, LogState, Notice, Phase, Shards, State};
use crate::shard::Shard;
use crate::{Load, Machine};

/// The backoff after a failed append. It doubles with each failed load.
pub(super) const BACKOFF: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(64);

impl<M: Machine> Shards<M> {
    /// Takes back a load after [`Load::read`]. A load that was cancelled meanwhile is dropped.
    pub fn read_finished(&mut self, now: Now, mut load: Load<M>) {
        let id = load.id();
        let led = self.led.get_mut(&id.shard).filter(|led| led.id == id);
        let Some(LedShard { state: State::Loading(loading), .. }) = led else { return };
        assert!(matches!(loading.phase, Phase::Reading), "a shard has one read in progress");
        let Some(error) = load.take_error() else {
            loading.phase = Phase::AwaitingTurn(Box::new(load));
            return;
        };
        if loading.failures == 0 {
            self.notices.push((id.shard, Notice::LoadFailed(error)));
        }
        loading.failures = loading.failures.saturating_add(1);
        let backoff = BACKOFF.saturating_mul(1 << loading.failures.min(16)).min(BACKOFF_MAX);
        loading.phase = Phase::Backoff(now.monotonic.plus(backoff));
    }

    /// Activates the shards that have replayed their whole log, and returns the next read.
    pub(super) fn advance_loads(&mut self, now: Now, log_state: &mut impl FnMut(i32) -> LogState) -> Vec<Load<M>> {
        let mut reads = Vec::new();
        if self.is_stopping {
            return reads;
        }
        let is_busy = self.led.values().any(LedShard::is_reading);
        for led in self.led.values_mut() {
            let State::Loading(loading) = &mut led.state else { continue };
            let state = log_state(led.id.shard);
            loading.is_offline = state == LogState::Offline;
            let LogState::Open(log) = state else { continue };
            // Until the replica leads in this epoch, its log can be truncated, or take appends of an earlier epoch.
            if log.leader_epoch != led.leadership.epoch || matches!(loading.phase, Phase::Backoff(_) | Phase::Reading) {
                continue;
            }
            if log.high_watermark < log.log_end {
                loading.phase = Phase::AwaitingCommit;
                continue;
            }
            let mut load = match std::mem::replace(&mut loading.phase, Phase::Reading) {
                Phase::AwaitingTurn(load) => load,
                _ => Box::new(Load::new(led.id, (self.new_machine)())),
            };
            load.set_range(log.log_start, log.log_end);
            if load.is_complete() {
                if load.bytes > 0 {
                    self.notices.push((led.id.shard, Notice::Loaded { records: load.records, bytes: load.bytes }));
                }
                let mut shard = Box::new(Shard::new(now, load.finish(), log.log_end, log.batch_bytes_max));
                for (command, token) in std::mem::take(&mut loading.deferred) {
                    shard.handle(now, command, token);
                }
                led.state = State::Active(shard);
            } else if is_busy || !reads.is_empty() {
                loading.phase = Phase::AwaitingTurn(load);
            } else {
                reads.push(*load);
            }
        }
        reads
    }
}

impl<M: Machine> LedShard<M> {
    fn is_reading(&self) -> bool {
        matches!(&self.state, State::Loading(loading) if matches!(loading.phase, Phase::Reading))
    }
}
