//! Election and resignation.

use stream_types::Now;

use super::{Leadership, LedShard, Loading, Phase, Shards, State};
use crate::{LoadId, Machine};

impl<M: Machine> Shards<M> {
    /// This broker leads the shard's partition. Repeating the current leadership changes nothing.
    pub fn elected(&mut self, now: Now, shard: i32, leadership: Leadership) {
        if self.is_stopping {
            return;
        }
        match self.led.get_mut(&shard) {
            Some(led) if leadership.continues(led.leadership) => led.leadership = leadership,
            _ => self.begin_load(now, shard, leadership, Phase::AwaitingLog),
        }
    }

    /// This broker does not lead the shard's partition. A load in progress is cancelled.
    pub fn resigned(&mut self, shard: i32) {
        self.led.remove(&shard);
    }

    /// The directory of the shard's log has failed.
    pub fn log_failed(&mut self, now: Now, shard: i32) {
        let Some(leadership) = self.led.get(&shard).map(|led| led.leadership) else { return };
        self.begin_load(now, shard, leadership, Phase::AwaitingLog);
        if let Some(LedShard { state: State::Loading(loading), .. }) = self.led.get_mut(&shard) {
            loading.is_offline = true;
        }
    }

    /// Drops the shard's state. The new id makes the results of all earlier reads and appends stale.
    pub(super) fn begin_load(&mut self, now: Now, shard: i32, leadership: Leadership, phase: Phase<M>) {
        let (since, deferred) = match self.led.remove(&shard).map(|led| led.state) {
            Some(State::Loading(loading)) => (loading.since, loading.deferred),
            Some(State::Active(_)) | None => (now.monotonic, Vec::new()),
        };
        self.load_count += 1;
        let state = State::Loading(Loading { phase, since, failures: 0, is_offline: false, deferred });
        self.led.insert(shard, LedShard { id: LoadId { shard, number: self.load_count }, leadership, state });
    }

    /// The broker stops. Members that wait for each other get NOT_COORDINATOR, as do new commands. Replies that wait for a
    /// commit are still sent.
    pub fn stop(&mut self) {
        self.is_stopping = true;
        for led in self.led.values_mut() {
            if let State::Active(shard) = &mut led.state {
                shard.replace_machine((self.new_machine)());
            }
        }
    }

    /// Whether the broker stops and nothing waits for a log any more.
    pub fn has_stopped(&self) -> bool {
        let is_settled = |led: &LedShard<M>| match &led.state {
            State::Active(shard) => shard.is_settled(),
            State::Loading(_) => true,
        };
        self.is_stopping && self.led.values().all(is_settled)
    }
}

impl Leadership {
    /// Whether no other broker can have led since `earlier`.
    fn continues(self, earlier: Leadership) -> bool {
        let stayed_alone = self.is_sole_replica && earlier.is_sole_replica;
        self.topic_id == earlier.topic_id && (self.epoch == earlier.epoch || stayed_alone)
    }
}
