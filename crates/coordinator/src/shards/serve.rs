//! Commands, timers and the results of appends.

use stream_types::{ErrorCode, Monotonic, Now, Offset};

use super::load::BACKOFF;
use super::{LedShard, Loading, Phase, Shards, State};
use crate::shard::Shard;
use crate::{LoadId, Machine};

impl<M: Machine> Shards<M> {
    /// Handles a client's command.
    pub fn handle(&mut self, now: Now, shard: i32, command: M::Command, token: M::Token) {
        // Not before other commands, which may be those of an idle group that is just coming back.
        let growth = self.machine_of(shard).and_then(|machine| machine.growth(&command));
        if growth.is_some_and(|growth| growth.is_new_id) {
            self.evict_idle_ids(now);
        }

        let error = match self.led.get_mut(&shard).map(|led| &mut led.state) {
            _ if self.is_stopping => ErrorCode::NotCoordinator,
            Some(State::Active(shard)) => {
                let Some(Err(error)) = growth.map(|growth| self.memory.admit(growth)) else {
                    shard.meter.record_growth(growth.map_or(0, |growth| growth.bytes));
                    return shard.handle(now, command, token);
                };
                self.rejections += 1;
                error
            }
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

    /// About how much memory the shards that serve take.
    pub fn memory_bytes(&mut self, now: Now) -> usize {
        let mut bytes = 0;
        for led in self.led.values_mut() {
            if let State::Active(shard) = &mut led.state {
                bytes += shard.memory_bytes(now.monotonic);
            }
        }
        bytes
    }

    /// Sets what the whole coordinator takes, with the shards of other owners. Call it before each batch of commands.
    pub fn limit_memory(&mut self, memory: crate::MemoryUse) {
        self.memory = memory;
    }

    /// How many commands were rejected for lack of memory since the last call.
    pub fn take_rejections(&mut self) -> u64 {
        std::mem::take(&mut self.rejections)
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

        self.evict_idle_ids(now);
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
