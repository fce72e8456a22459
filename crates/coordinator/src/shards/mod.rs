//! The shards of one owner: which are loaded, which answer, and which are loaded again after a failure.
//!
//! [`Shards`] runs unchanged in the broker and in the simulator. Its caller tells it what happens, and carries out the
//! [`Effects`] afterwards: it reads logs, appends batches and sends replies.
//!
//! - If an append fails, or gets another offset than expected, the shard is dropped and loaded again: nothing is undone in
//!   place, and nobody was told of it, because replies wait for the commit. The tokens of those who still wait are dropped with it:
//!   that says NOT_COORDINATOR, which clients answer with a new FindCoordinator.
//! - While a shard is loaded, commands are told COORDINATOR_LOAD_IN_PROGRESS.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_types::{ErrorCode, Monotonic, Now, Offset};

use crate::Machine;
use crate::shard::{Append, Shard};

/// Before a shard whose log failed is loaded again; each time that this fails it is twice as long.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);
const RELOAD_PAUSE_MAX: Duration = Duration::from_secs(64);

/// Which shard, and which of its lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardLife {
    /// The partition's number.
    pub shard: i32,
    /// Counts loads, so that news of an earlier life is known as old.
    pub life: u64,
}

/// Answers, and whose they are.
pub type Replies<M> = Vec<(<M as Machine>::Token, Result<<M as Machine>::Reply, ErrorCode>)>;

/// What the caller has to do.
#[derive(Debug)]
pub struct Effects<M: Machine> {
    /// Read these partitions' logs, and tell [`Shards::loaded`] or [`Shards::load_failed`].
    pub loads: Vec<ShardLife>,
    /// Append these batches; tell [`Shards::appended`] and [`Shards::committed`], or [`Shards::append_failed`].
    pub appends: Vec<(ShardLife, Append)>,
    /// Answer.
    pub replies: Replies<M>,
}

#[derive(Debug)]
enum State<M: Machine> {
    /// It is read, or will be.
    Loading(Loading<M>),
    /// It answers.
    Active { life: u64, shard: Box<Shard<M>> },
    /// Its directory has failed; a new leader, or this broker's next start, may read it.
    Failed,
}

#[derive(Debug)]
struct Loading<M: Machine> {
    life: u64,
    /// When it is to be read, if that has failed.
    again_at: Option<Monotonic>,
    /// How often reading it has failed.
    failures: u32,
    /// What it is to be told first.
    told: Vec<(M::Command, M::Token)>,
}

/// Some shards of a coordinator.
#[derive(Debug)]
pub struct Shards<M: Machine> {
    states: BTreeMap<i32, State<M>>,
    lives: u64,
    is_stopping: bool,
    loads: Vec<ShardLife>,
    replies: Replies<M>,
}

impl<M: Machine> Default for Shards<M> {
    fn default() -> Shards<M> {
        Shards { states: BTreeMap::new(), lives: 0, is_stopping: false, loads: Vec::new(), replies: Vec::new() }
    }
}

impl<M: Machine> Shards<M> {
    /// This broker leads the shard's partition.
    pub fn lead(&mut self, shard: i32) {
        if !self.is_stopping {
            self.load(shard, Vec::new(), 0);
        }
    }

    fn load(&mut self, shard: i32, told: Vec<(M::Command, M::Token)>, failures: u32) {
        self.lives += 1;
        let life = self.lives;
        self.states.insert(shard, State::Loading(Loading { life, again_at: None, failures, told }));
        self.loads.push(ShardLife { shard, life });
    }

    /// The log is read: `machine` has replayed all of it, up to `end`, and all of that is committed. It takes batches of
    /// `batch_bytes_max`, until [`Shards::limit_batches`] says otherwise.
    pub fn loaded(&mut self, now: Now, id: ShardLife, machine: M, end: Offset, batch_bytes_max: usize) {
        let Some(Loading { life, told, .. }) = self.take_loading(id) else { return };
        let mut shard = Box::new(Shard::new(now, machine, end, batch_bytes_max));
        for (command, token) in told {
            shard.handle(now, command, token);
        }
        self.states.insert(id.shard, State::Active { life, shard });
    }

    /// The log cannot be read, and will be again after a pause; whether this is the first time.
    pub fn load_failed(&mut self, now: Now, id: ShardLife) -> bool {
        let Some(Loading { told, failures, .. }) = self.take_loading(id) else { return false };
        self.load_later(now, id.shard, told, failures + 1);
        failures == 0
    }

    /// The log of the load `id` is gone for good.
    pub fn load_ended(&mut self, id: ShardLife) {
        if self.take_loading(id).is_some() {
            self.states.insert(id.shard, State::Failed);
        }
    }

    /// Takes what is known of the load `id`, if it was not taken away, or begun again, meanwhile.
    fn take_loading(&mut self, id: ShardLife) -> Option<Loading<M>> {
        match self.states.remove(&id.shard)? {
            State::Loading(loading) if loading.life == id.life => Some(loading),
            other => {
                self.states.insert(id.shard, other);
                None
            }
        }
    }

    /// Loads a shard after a pause. Until then its life is over: nothing that is still under way concerns it.
    fn load_later(&mut self, now: Now, shard: i32, told: Vec<(M::Command, M::Token)>, failures: u32) {
        self.lives += 1;
        let pause = RELOAD_PAUSE.saturating_mul(1 << failures.min(16)).min(RELOAD_PAUSE_MAX);
        let again_at = Some(now.monotonic.plus(pause));
        self.states.insert(shard, State::Loading(Loading { life: self.lives, again_at, failures, told }));
    }

    /// This broker does not lead the shard's partition any more.
    pub fn leave(&mut self, shard: i32) {
        self.states.remove(&shard);
    }

    /// The shard's log is offline until this broker leads it anew.
    pub fn lost(&mut self, shard: i32) {
        if let Some(state) = self.states.get_mut(&shard) {
            *state = State::Failed;
        }
    }

    /// The largest batch that the log of this shard takes from now on (bytes).
    pub fn limit_batches(&mut self, shard: i32, bytes: usize) {
        if let Some(State::Active { shard, .. }) = self.states.get_mut(&shard) {
            shard.limit_batches(bytes);
        }
    }

    /// Somebody asks.
    pub fn handle(&mut self, now: Now, shard: i32, command: M::Command, token: M::Token) {
        let refusal = match self.states.get_mut(&shard) {
            _ if self.is_stopping => ErrorCode::NotCoordinator,
            Some(State::Active { shard, .. }) => return shard.handle(now, command, token),
            Some(State::Loading(loading)) if loading.failures == 0 => ErrorCode::CoordinatorLoadInProgress,
            // The client looks for its coordinator until there is one.
            Some(State::Loading(_) | State::Failed) | None => ErrorCode::NotCoordinator,
        };
        self.replies.push((token, Err(refusal)));
    }

    /// Every shard is told something; those that are loaded, when they are.
    pub fn tell_all(&mut self, now: Now, mut tell: impl FnMut() -> (M::Command, M::Token)) {
        for state in self.states.values_mut().filter(|_| !self.is_stopping) {
            let (command, token) = tell();
            match state {
                State::Active { shard, .. } => shard.handle(now, command, token),
                State::Loading(loading) => loading.told.push((command, token)),
                State::Failed => {}
            }
        }
    }

    /// The append of this shard has its place in the log; whether where it has to be. If not, somebody else wrote to the
    /// partition, and the shard is loaded again.
    pub fn appended(&mut self, now: Now, id: ShardLife, base_offset: Offset) -> bool {
        let Some(shard) = self.alive(id) else { return true };
        let is_right = shard.appended(base_offset);
        if !is_right {
            self.append_failed(now, id);
        }
        is_right
    }

    /// What this shard has appended is committed up to `end`.
    pub fn committed(&mut self, id: ShardLife, end: Offset) {
        if let Some(shard) = self.alive(id) {
            shard.committed(end);
        }
    }

    /// Records of this shard are not stored, or not known to be: it is dropped and loaded again. Whether it was alive.
    pub fn append_failed(&mut self, now: Now, id: ShardLife) -> bool {
        if self.alive(id).is_none() {
            return false;
        }
        self.states.remove(&id.shard);
        if !self.is_stopping {
            self.load_later(now, id.shard, Vec::new(), 0);
        }
        true
    }

    fn alive(&mut self, id: ShardLife) -> Option<&mut Shard<M>> {
        match self.states.get_mut(&id.shard) {
            Some(State::Active { life, shard, .. }) if *life == id.life => Some(shard),
            _ => None,
        }
    }

    /// When [`Shards::tick`] has something to do next.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let deadline = |state: &State<M>| match state {
            State::Active { shard, .. } => shard.next_deadline(),
            State::Loading(loading) => loading.again_at,
            State::Failed => None,
        };
        self.states.values().filter(|_| !self.is_stopping).filter_map(deadline).min()
    }

    /// Does what is due.
    pub fn tick(&mut self, now: Now) {
        if self.is_stopping {
            return;
        }
        let mut again = Vec::new();
        for (number, state) in &mut self.states {
            match state {
                State::Active { shard, .. } if shard.next_deadline().is_some_and(|due| due <= now.monotonic) => {
                    shard.tick(now);
                }
                State::Loading(loading) if loading.again_at.is_some_and(|due| due <= now.monotonic) => {
                    again.push((*number, std::mem::take(&mut loading.told), loading.failures));
                }
                _ => {}
            }
        }
        for (shard, told, failures) in again {
            self.load(shard, told, failures);
        }
    }

    /// The broker stops: members that wait for each other are sent away, what is on its way to the disk is still answered, and no
    /// command is taken any more. `empty` makes machines that know nothing.
    pub fn stop(&mut self, empty: impl Fn() -> M) {
        self.is_stopping = true;
        for state in self.states.values_mut() {
            if let State::Active { shard, .. } = state {
                shard.send_away(empty());
            }
        }
    }

    /// Whether the broker stops and nothing waits for the log any more.
    pub fn has_stopped(&self) -> bool {
        let is_settled = |state: &State<M>| match state {
            State::Active { shard, .. } => shard.is_settled(),
            State::Loading(_) | State::Failed => true,
        };
        self.is_stopping && self.states.values().all(is_settled)
    }

    /// The machines that answer.
    pub fn machines(&self) -> impl Iterator<Item = &M> {
        self.states.values().filter_map(|state| match state {
            State::Active { shard, .. } => Some(shard.machine()),
            State::Loading(_) | State::Failed => None,
        })
    }

    /// What is to be done after all that has happened.
    pub fn take_effects(&mut self, now: Now) -> Effects<M> {
        let mut appends = Vec::new();
        for (number, state) in &mut self.states {
            let State::Active { life, shard, .. } = state else { continue };
            let id = ShardLife { shard: *number, life: *life };
            appends.extend(shard.next_append(now).map(|append| (id, append)));
            self.replies.extend(shard.take_free().into_iter().map(|(token, reply)| (token, Ok(reply))));
        }
        let loads = std::mem::take(&mut self.loads);
        Effects { loads, appends, replies: std::mem::take(&mut self.replies) }
    }
}
