//! The stored state of share partitions, from any broker.
//!
//! The group coordinator initializes, resets and deletes it (`jobs`), a data partition's leader reads and writes it, and the share
//! coordinator of each key stores it. Each call is local where one broker has both roles.

mod archiving;
mod jobs;
mod lost_records;
mod prune;
mod route;
mod subscribe;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use stream_coordinator::partition_for_group;
use stream_log::MemoryBudget;
use stream_types::share::{ShareKey, StateOperation, StateResult, StateWrite, StoredState};
use stream_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::Semaphore;

use crate::context::Context;
use crate::coordinators::shards::{GroupCoordinator, GroupMetadata, ShareCoordinator};

pub(crate) use archiving::ArchivingNotice;
pub(crate) use jobs::ResetNotice;
pub(crate) use route::StateRequest;
pub(crate) use subscribe::SubscribeRequest;

const REPAIR_TURNS: usize = 16;

type Listener = Box<dyn Fn(&ShareKey) + Send + Sync>;

/// This broker's share coordinator, and the client of all of them.
pub(crate) struct ShareState {
    context: Arc<Context>,
    pub(crate) coordinator: ShareCoordinator,
    groups: Arc<GroupCoordinator>,
    reset_listener: OnceLock<Listener>,
    archiving_listener: OnceLock<Listener>,
    /// By a hash of the group id. One repair initializes a whole topic, so the reads of its other partitions wait for it.
    repair_turns: [Semaphore; REPAIR_TURNS],
    /// One for each operation that a group's job has in flight.
    job_permits: Semaphore,
}

impl ShareState {
    /// Starts the coordinator, and serves the group coordinator's requests from now on.
    pub(crate) fn start(
        context: Arc<Context>,
        budget: &Arc<MemoryBudget>,
        groups: Arc<GroupCoordinator>,
        metadata: Arc<GroupMetadata>,
    ) -> Arc<ShareState> {
        let updates_per_snapshot = context.config.share_state.updates_per_snapshot;
        let coordinator = ShareCoordinator::start(context.clock, budget, updates_per_snapshot, metadata);
        let state = Arc::new(ShareState {
            context,
            coordinator,
            groups,
            reset_listener: OnceLock::new(),
            archiving_listener: OnceLock::new(),
            repair_turns: std::array::from_fn(|_| Semaphore::new(1)),
            job_permits: Semaphore::new(jobs::JOB_PERMITS),
        });
        jobs::start(&state);
        state.context.spawn("share state pruning", prune::run(Arc::clone(&state)));
        state.context.spawn("unwritten dead letters", archiving::run(Arc::clone(&state)));
        state
    }

    /// Has `forget` called for each share partition whose state was reset or deleted. It must not block. A broker that cannot be
    /// reached misses the call, and learns of it when its next write is fenced.
    pub(crate) fn on_reset(&self, forget: impl Fn(&ShareKey) + Send + Sync + 'static) {
        assert!(self.reset_listener.set(Box::new(forget)).is_ok(), "there is one listener");
    }

    /// The epoch of the last leader that has read the state, if any.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn last_reader(&self, key: &ShareKey) -> Result<Option<LeaderEpoch>, ErrorCode> {
        let state = self.describe(vec![key.clone()], self.timeout()).await.swap_remove(0)?;
        Ok(state.map(|state| state.leader_epoch).filter(|epoch| *epoch != LeaderEpoch::NONE))
    }

    /// Reads the state for the leader of its data partition, and fences earlier leaders. `known_end` is where the records up to the
    /// epoch of [`ShareState::last_reader`] end. The metadata has only the last loss, and that finds the earlier ones.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if no share group reads the partition, FENCED_LEADER_EPOCH, or COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn read(
        &self,
        key: &ShareKey,
        leader_epoch: LeaderEpoch,
        known_end: Option<Offset>,
    ) -> Result<StoredState, ErrorCode> {
        let mut truncation = self.last_truncation(key, leader_epoch).await?;
        if let Some((truncation, known_end)) = truncation.as_mut().zip(known_end) {
            truncation.end_offset = truncation.end_offset.min(known_end);
        }
        let read = || async {
            let operations = [(key.clone(), StateOperation::Read { leader_epoch, truncation })];
            self.execute(&operations, self.timeout()).await.swap_remove(0)
        };
        if let Some(state) = read().await? {
            return Ok(state);
        }
        let turn = self.repair_turns[partition_for_group(&key.group_id, REPAIR_TURNS as i32) as usize].acquire();
        let _turn = tokio::time::timeout(self.timeout(), turn).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        if let Some(state) = read().await? {
            return Ok(state);
        }
        self.repair(&key.group_id, key.topic_id).await?;
        tracing::info!("share partition {key} had no state, and was initialized");
        read().await?.ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Returns the result of each write once it is committed. After COORDINATOR_NOT_AVAILABLE the outcome is unknown, and the write may
    /// be repeated. After FENCED_STATE_EPOCH or FENCED_LEADER_EPOCH the state has to be read again.
    pub(crate) async fn write(&self, writes: Vec<(ShareKey, StateWrite)>) -> Vec<Result<(), ErrorCode>> {
        let operations: Vec<_> = writes.into_iter().map(|(key, write)| (key, StateOperation::Write(write))).collect();
        let results = self.execute(&operations, self.timeout()).await.into_iter().map(|result| match result {
            // The state was deleted.
            Err(ErrorCode::InvalidRequest) => Err(ErrorCode::FencedStateEpoch),
            result => result.map(drop),
        });
        results.collect()
    }

    /// The committed state of each key, in their order. It fences no leader.
    pub(crate) async fn describe(&self, keys: Vec<ShareKey>, timeout: Duration) -> Vec<StateResult> {
        let operations: Vec<_> = keys.into_iter().map(|key| (key, StateOperation::Describe)).collect();
        self.execute(&operations, timeout).await
    }

    fn timeout(&self) -> Duration {
        self.context.config.share_state.write_timeout
    }
}

impl fmt::Debug for ShareState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareState").field("coordinator", &self.coordinator).finish_non_exhaustive()
    }
}
