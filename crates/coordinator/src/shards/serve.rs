//! Commands, timers and the results of appends.

use stream_types::{ErrorCode, Monotonic, Now, Offset};

use super::load::BACKOFF;
use super::{LedShard, Loading, Phase, Shards, State};
use crate::shard::Shard;
use crate::{LoadId, Machine};

impl<M: Machine> Shards<M> {
    /// Handles a client's command.
    pub fn handle(&mut self, now: Now, shard: i32, command: M::Command, token: M::Token) {
        let error = match self.led.get_mut(&shard).map(|led| &mut led.state) {
            _ if self.is_stopping => ErrorCode::NotCoordinator,
            Some(State::Active(shard)) => return shard.handle(now, command, token),
            Some(State::Loading(Loading { failures: 0, is_offline: false, .. })) => {
                ErrorCode::CoordinatorLoadInProgress
            }
            // The client looks for its coordinator until there is one.
            Some(State::Loading(_)) | None => ErrorCode::NotCoordinator,
        };
        self.replies.push((token, Err(error)));
    }

    /// Handles the response to a request. It is dropped if the shard has been loaded again since.
    pub fn responded(&mut self, now: Now, id: LoadId, command: M::Command, token: M::Token) {
        if !self.is_stopping
            && let Some(shard) = self.active(id)
        {
            shard.handle(now, command, token);
        }
    }

    /// Gives a command to every shard. A shard that is loading handles it afterwards.
    pub fn tell_all(&mut self, now: Now, mut tell: impl FnMut() -> (M::Command, M::Token)) {
        for led in self.led.values_mut().filter(|_| !self.is_stopping) {
            let (command, token) = tell();
            match &mut led.state {
                State::Active(shard) => shard.handle(now, command, token),
                State::Loading(loading) => loading.deferred.push((command, token)),
            }
        }
    }

    /// Sets the largest batch that the shard's log accepts (bytes).
    pub fn limit_batches(&mut self, shard: i32, bytes: usize) {
        if let Some(LedShard { state: State::Active(shard), .. }) = self.led.get_mut(&shard) {
            shard.limit_batches(bytes);
        }
    }

    /// The log has assigned offsets to the shard's append. Returns whether they are the expected ones; if not, the partition has
    /// another writer, and the shard is loaded again.
    pub fn appended(&mut self, now: Now, id: LoadId, base_offset: Offset) -> bool {
        let is_expected = self.active(id).is_none_or(|shard| shard.appended(base_offset));
        if !is_expected {
            self.append_failed(now, id);
        }
        is_expected
    }

    /// The shard's appends are committed up to `end`.
    pub fn committed(&mut self, id: LoadId, end: Offset) {
        if let Some(shard) = self.active(id) {
            shard.committed(end);
        }
    }

    /// An append failed, or its outcome is unknown: the shard is dropped and loaded again. Returns `false` if `id` is stale.
    pub fn append_failed(&mut self, now: Now, id: LoadId) -> bool {
        let Some(led) = self.led.get(&id.shard).filter(|led| led.id == id) else { return false };
        self.begin_load(now, id.shard, led.leadership, Phase::Backoff(now.monotonic.plus(BACKOFF)));
        true
    }

    /// When [`Shards::tick`] has something to do next.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.led.values().filter(|_| !self.is_stopping).filter_map(LedShard::next_deadline).min()
    }

    /// Does what is due.
    pub fn tick(&mut self, now: Now) {
        for led in self.led.values_mut().filter(|_| !self.is_stopping) {
            if led.next_deadline().is_some_and(|due| due <= now.monotonic) {
                match &mut led.state {
                    State::Active(shard) => shard.tick(now),
                    State::Loading(loading) => loading.phase = Phase::AwaitingLog,
                }
            }
        }
    }

    fn active(&mut self, id: LoadId) -> Option<&mut Shard<M>> {
        match &mut self.led.get_mut(&id.shard).filter(|led| led.id == id)?.state {
            State::Active(shard) => Some(shard),
            State::Loading(_) => None,
        }
    }
}

impl<M: Machine> LedShard<M> {
    fn next_deadline(&self) -> Option<Monotonic> {
        match &self.state {
            State::Active(shard) => shard.next_deadline(),
            State::Loading(Loading { phase: Phase::Backoff(until), .. }) => Some(*until),
            State::Loading(_) => None,
        }
    }
}
