//! One task for each replica that has something to recover, until it is done. For a damaged log:
//!
//! 1. A leader yields to an intact replica that is in sync. Without one it goes on, and so does every follower.
//! 2. The damaged ranges are fetched from any copy (`fill_holes.rs`).
//! 3. If none has the log's beginning, the leader's log start passes it. Other holes wait for the operator (`accept_loss.rs`).
//! 4. A log that no range can repair is replaced by a staged copy of its leader's, in the steps of [`Repair`].
//!
//! A tiered log that lacks the state of its tiered records gets that from the store (`tiered_state.rs`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{LogError, set_aside};
use stream_metadata::commands::ReplicaReport;
use stream_metadata::{PartitionImage, TopicChanges};
use stream_replication::{Absent, Observation, PartitionKey, Phase, Repair, RepairStep, Search, Verdict};
use stream_types::{NodeId, Offset, planted};
use tokio::sync::oneshot;

use super::staged_copy::{StagedCopy, StagingError};
use super::{LossCause, compare_backup, end_restore, has_lost_disk, report_replica, tiered_state, verdict};
use crate::broker::Broker;
use crate::features::store::restore_log::RestoreError;
use crate::replication::log_ranges;
use crate::storage::partitions::{Partition, WorkerEvent, blocking};

/// How soon a damaged log is looked after.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After a round that has changed something. Each one that has not doubles the pause.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// Notes the reassignments that wait for this broker to verify its replica. Call it when the changes are published.
pub(crate) fn follow(broker: &Broker, changes: &TopicChanges<'_>) {
    let mut partitions = changes.changed.iter().flat_map(|topic| topic.partitions.values());
    if partitions.any(|partition| partition.only_survivor() == Some(broker.node_id())) {
        broker.workers.unopened().note_damaged();
    }
}

/// Recovers what is found, until the broker stops.
pub(crate) async fn watch(broker: Arc<Broker>) {
    // A sender is closed when its task has ended.
    let mut tasks: HashMap<PartitionKey, oneshot::Sender<()>> = HashMap::new();
    // Whether a tiered log lacks records is known only since the registration.
    broker.workers.unopened().note_damaged();
    loop {
        if broker.workers.unopened().take_damaged() || !tasks.is_empty() {
            tasks.retain(|_, task| !task.is_closed());
            for partition in broker.partitions.all().into_iter().filter(|partition| has_work(&broker, partition)) {
                tasks.entry((partition.topic_id, partition.id.partition)).or_insert_with(|| start(&broker, partition));
            }
        }
        if !broker.stopping.sleep(CHECK_INTERVAL).await {
            return;
        }
    }
}

fn has_work(broker: &Broker, partition: &Partition) -> bool {
    partition.is_damaged()
        || partition.phase() != Phase::Serving
        || partition.lacks_tiered_state()
        || partition.due_loss().is_some()
        || super::assigned(broker, partition).is_some_and(|assigned| assigned.only_survivor() == Some(broker.node_id()))
}

fn start(broker: &Arc<Broker>, partition: Arc<Partition>) -> oneshot::Sender<()> {
    let (task, running) = oneshot::channel();
    partition.recovery(|state| state.has_loss = false);
    let repairer = Repairer {
        broker: Arc::clone(broker),
        partition,
        copy: None,
        staged: None,
        first_lost: None,
        condition: LogCondition::Unverified,
        has_logged_divergence: false,
    };
    broker.spawn("log repair", async move {
        Box::pin(repairer.run()).await;
        drop(running);
    });
    task
}

/// Takes a sole replica as far as its backup allows, and fills the holes of any open log. The caller has its turn to repair.
pub(super) async fn recover(broker: &Arc<Broker>, partition: &Arc<Partition>) -> Search {
    let _shared = broker.store.share_backups();
    if partition.phase() == Phase::AwaitsBackup
        && let Err(error) = Box::pin(compare_backup::run(broker, partition)).await
    {
        return Search::ended_by(obstacle(&error));
    }

    let mut search = if partition.is_damaged() { broker.fill_holes(partition).await } else { Search::new([]) };
    if partition.phase() != Phase::Restoring {
        return search;
    }

    let absent = match verdict(&search, partition) {
        Verdict::Absent(absent) => absent,
        Verdict::Retry if !partition.is_damaged() => Absent::NOTHING,
        Verdict::Retry | Verdict::Wait => return search,
    };
    match Box::pin(end_restore::run(broker, partition, LossCause::Absent(absent))).await {
        Ok(()) => search.note(Observation::Changed),
        Err(error) => search.note(obstacle(&error)),
    }
    search
}

fn obstacle(error: &RestoreError) -> Observation {
    Observation::Obstacle(match error {
        RestoreError::Store(error) => format!("the object store has not answered: {error}"),
        error => error.to_string(),
    })
}

/// What earlier passes have found out about the log as a whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LogCondition {
    Unverified,
    /// Every batch was read since the last damage.
    Verified,
    /// The log does not open, and splitting its segments cannot change that.
    Unopenable,
}

struct Repairer {
    broker: Arc<Broker>,
    partition: Arc<Partition>,
    /// Since the replica has stopped fetching, to be copied.
    copy: Option<Repair>,
    staged: Option<StagedCopy>,
    /// Since damage was found: the first offset that was in a hole. `None` again once the outcome is logged.
    first_lost: Option<Offset>,
    condition: LogCondition,
    has_logged_divergence: bool,
}

impl Repairer {
    async fn run(mut self) {
        let mut backoff = BACKOFF_MIN;
        while let Some(assigned) = self.assigned().filter(|_| !self.partition.is_deleted()) {
            let search = Box::pin(self.step(&assigned)).await;
            let is_moving = verdict(&search, &self.partition) == Verdict::Retry || self.copy.is_some();
            self.partition.recovery(|state| state.obstacles = search.obstacles());
            if self.first_lost.is_some() && !self.partition.is_damaged() {
                self.stop_copy();
                self.conclude().await;
            }
            backoff = (backoff * 2).min(if is_moving { CHECK_INTERVAL } else { BACKOFF_MAX });
            let is_done = self.first_lost.is_none() && !has_work(&self.broker, &self.partition);
            if is_done || !self.broker.stopping.sleep(backoff).await {
                break;
            }
        }
        self.stop_copy();
    }

    async fn step(&mut self, assigned: &PartitionImage) -> Search {
        let (broker, partition) = (Arc::clone(&self.broker), Arc::clone(&self.partition));
        let mut search = Search::ended_by(Observation::Changed);
        let node = broker.node_id();
        if let Some(loss) = partition.due_loss().filter(|_| partition.reader().is_some() && partition.is_following()) {
            let _turn = partition.turn_to_repair().await;
            let truncated = report_replica::truncate(&broker, &partition, loss.offset, Some(loss)).await;
            if !truncated.as_ref().is_err_and(LogError::is_damage) {
                if let Err(error) = truncated {
                    search.note(Observation::Obstacle(error.to_string()));
                }
                return search;
            }
            partition.found_damaged("the log cannot be truncated for a loss that the operator has accepted");
        }
        if partition.is_damaged() || partition.phase().delays_leadership() {
            search = Box::pin(self.repair(assigned)).await;
        } else {
            self.stop_copy();
        }
        if partition.lacks_tiered_state() {
            let _turn = partition.turn_to_repair().await;
            if let Err(obstacle) = Box::pin(tiered_state::restore(&broker, &partition)).await {
                // Only a repair that has changed something is retried at once.
                if !partition.is_damaged() {
                    search = Search::ended_by(Observation::Obstacle(obstacle.to_string()));
                } else {
                    search.note(Observation::Obstacle(obstacle.to_string()));
                }
            }
        }
        match partition.phase() {
            Phase::Diverged { offset, leader_epoch } if leader_epoch == assigned.leader_epoch => {
                if !std::mem::replace(&mut self.has_logged_divergence, true) {
                    tracing::error!(partition = %partition.id,
                        "the leader lacks committed records of this replica from offset {offset} on; they are kept");
                }
                let mut obstacles = search.obstacles();
                obstacles.extend(report_replica::replace_leader(&broker, &partition, assigned, offset).await.err());
                if !obstacles.is_empty() {
                    return Search::ended_by(Observation::Obstacle(obstacles.join("; ")));
                }
                search.note(Observation::Changed);
            }
            Phase::Serving if assigned.only_survivor() == Some(node) && assigned.isr.contains(&node) => {
                if partition.is_damaged() || !self.verify().await {
                    return search;
                }
                self.report_verified(assigned).await;
            }
            _ => {}
        }
        search
    }

    /// This replica is the only one that a reassignment keeps, and its log is intact. That is repeated while the reassignment lasts.
    async fn report_verified(&self, assigned: &PartitionImage) {
        let (broker, partition) = (&self.broker, &self.partition);
        if assigned.leader == Some(broker.node_id()) && partition.has_sync_reports() {
            // The leader ends the reassignment itself, once it has synced its log too.
            partition.set_verified();
            broker.replication.review(partition);
        } else {
            let _ = report_replica::send(broker, partition, assigned.leader_epoch, ReplicaReport::Verified).await;
        }
    }

    async fn repair(&mut self, assigned: &PartitionImage) -> Search {
        if self.condition == LogCondition::Verified {
            self.condition = LogCondition::Unverified;
        }

        let is_leader = assigned.leader == Some(self.broker.node_id());
        let has_yielded = is_leader && self.partition.is_damaged() && self.yield_leadership(assigned).await;
        let was_damaged = self.partition.has_proven_damage() || self.partition.phase() == Phase::AwaitsBackup;
        let has_lost_disk = has_lost_disk(&self.broker, &self.partition);
        self.note_first_lost(self.partition.is_damaged() && !has_lost_disk);
        let mut search = self.search().await;
        self.note_first_lost(was_damaged && search.has(&Observation::Filled) && !has_lost_disk);
        if has_yielded {
            search.note(Observation::Changed);
        }

        let needs_copy = search.has(&Observation::NeedsCopy) || search.has(&Observation::Unusable);
        let may_copy = matches!(self.partition.phase(), Phase::Serving | Phase::AwaitsCopy);
        if may_copy && needs_copy && self.partition.is_damaged() {
            if self.copy(&mut search).await {
                self.first_lost = None;
            }
        } else {
            self.stop_copy();
        }
        search
    }

    fn note_first_lost(&mut self, is_damaged: bool) {
        if is_damaged {
            let hole = self
                .partition
                .reader()
                .and_then(|reader| Some(reader.missing_offsets()?.start.max(reader.log_start())));
            let first = [self.first_lost, hole, Some(Offset(i64::MAX))].into_iter().flatten().min();
            self.first_lost = first;
        }
    }

    /// Says how the damage has ended. It is repaired only if nothing was lost, and the whole log is intact now.
    async fn conclude(&mut self) {
        let Some(reader) = self.partition.reader().cloned() else { return };
        let is_deleted = self.first_lost.is_some_and(|first| first < reader.log_start());
        let has_loss = self.partition.recovery(|state| state.has_loss);
        if !has_loss && !is_deleted && !self.verify().await {
            return;
        }
        self.first_lost = None;
        self.partition.recovery(|state| state.has_loss = false);
        self.end_damaged_copies(!has_loss && !is_deleted).await;
        match (has_loss, is_deleted) {
            (false, false) => tracing::info!(partition = %self.partition.id, "the damaged log is repaired"),
            _ => {
                tracing::info!(partition = %self.partition.id, "the log has no damage any more: those records are deleted or given up")
            }
        }
    }

    /// Marks the damaged bytes that this repair has set aside, if their records are all back. The status then leaves them out.
    async fn end_damaged_copies(&self, is_repaired: bool) {
        let dirs = self.partition.take_damaged_copies();
        if !is_repaired {
            return;
        }

        let disk = self.broker.host.disk();
        let mark = move || Ok(dirs.iter().try_for_each(|dir| set_aside::mark_repaired(&*disk, dir))?);
        if let Err(error) = blocking(mark).await {
            tracing::warn!(partition = %self.partition.id, "the damaged bytes that were set aside stay in the status: {error}");
        }
    }

    /// Whether the leader has every committed record that this log may have.
    fn has_leader_all_records(&self, assigned: &PartitionImage) -> bool {
        // A log that does not open was never compared with the winner of an election.
        let may_differ = assigned.recovery.election.is_some() && self.partition.reader().is_none();
        let has_loss = self.partition.recovery(|state| state.has_loss) || self.partition.due_loss().is_some();
        !(may_differ || has_loss || assigned.recovery.loss.is_some())
    }

    /// Reads the whole log, unless that was done since its last damage; whether it is intact.
    async fn verify(&mut self) -> bool {
        if self.condition != LogCondition::Verified
            && let Ok(reader) = self.partition.online_reader().cloned()
        {
            let _permit = self.broker.permits.repairs.acquire().await;
            match blocking(move || reader.survey_all()).await {
                Ok(plan) if plan.is_empty() => self.condition = LogCondition::Verified,
                Ok(_) => self
                    .partition
                    .found_damaged("the log has damaged records, which were found when all of it was verified"),
                Err(error) => tracing::warn!(partition = %self.partition.id, "the log cannot be verified: {error}"),
            }
        }
        self.condition == LogCondition::Verified && !self.partition.is_damaged()
    }

    fn assigned(&self) -> Option<Arc<PartitionImage>> {
        super::assigned(&self.broker, &self.partition)
    }

    /// Whether it has asked the controller for another leader.
    async fn yield_leadership(&self, assigned: &PartitionImage) -> bool {
        let mut has_candidate = false;
        let candidates = assigned.isr.iter().chain(&assigned.eligible_leader_replicas);
        for node in candidates.filter(|node| **node != self.broker.node_id()) {
            // The controller does not know which replicas are damaged. Two that are would pass the leadership back and forth.
            if matches!(log_ranges::is_intact(&self.broker, *node, &self.partition, false).await, Ok(true)) {
                self.step_aside(Some(*node)).await;
                return true;
            }
            has_candidate = true;
        }

        // Any replica serves more than a log that does not open.
        let must_yield = has_candidate && self.condition == LogCondition::Unopenable;
        if must_yield {
            self.step_aside(None).await;
        }
        must_yield
    }

    async fn step_aside(&self, successor: Option<NodeId>) {
        self.broker.step_aside(false, vec![(self.partition.topic_id, self.partition.id.partition)], successor).await;
    }

    async fn search(&mut self) -> Search {
        let partition = Arc::clone(&self.partition);
        let _turn = partition.turn_to_repair().await;
        if partition.reader().is_none() && !partition.is_damaged() {
            // It is being opened again, and its files may come back.
            return Search::ended_by(Observation::Changed);
        }
        if partition.reader().is_none() {
            return self.open_with_holes().await;
        }

        let mut search = recover(&self.broker, &partition).await;
        if let Verdict::Absent(absent) = verdict(&search, &partition)
            && let Err(error) = self.broker.pass_lost_beginning(&partition, &absent).await
        {
            search.note(Observation::Obstacle(error));
        }
        search
    }

    async fn open_with_holes(&mut self) -> Search {
        if self.condition == LogCondition::Unopenable {
            return Search::ended_by(Observation::Unusable);
        }

        let (broker, partition) = (Arc::clone(&self.broker), Arc::clone(&self.partition));
        let _permit = self.broker.permits.repairs.acquire().await;
        let (observation, may_open) = match blocking(move || partition.isolate_and_open(&broker.log_dirs)).await {
            Ok(may_open) => (Observation::Changed, may_open),
            Err(error) => (Observation::Obstacle(error.to_string()), error.is_no_space()),
        };

        let mut search = Search::ended_by(observation);
        if !may_open {
            self.condition = LogCondition::Unopenable;
            search.note(Observation::Unusable);
        }
        search
    }

    /// Does the next step towards a copy of the leader's log; whether this log was replaced.
    async fn copy(&mut self, search: &mut Search) -> bool {
        let (broker, partition) = (Arc::clone(&self.broker), Arc::clone(&self.partition));
        let leader = self.assigned().and_then(|assigned| assigned.leader);
        if !self.is_leader_intact(leader, false).await || !self.stage(leader, search).await {
            self.stop_copy();
            return false;
        }
        // First, so that no Fetch is sent in a later epoch than the one that is read below.
        partition.recovery(|state| state.advance(Phase::Serving, Phase::AwaitsCopy));
        if partition.phase() != Phase::AwaitsCopy {
            return false;
        }
        let Some(assigned) = self.assigned() else { return false };
        let begin = || Repair::new(broker.node_id(), assigned.leader_epoch);
        let repair = *self.copy.get_or_insert_with(begin);
        match repair.step(assigned.leader, assigned.leader_epoch, &assigned.isr, &assigned.eligible_leader_replicas) {
            RepairStep::Wait => {}
            RepairStep::StepAside => self.step_aside(None).await,
            // An election could rely on this log. The leader's next report ends that.
            RepairStep::Discard { .. } if assigned.recovery.of(broker.node_id()).is_witness() => {}
            RepairStep::Discard { leader } => {
                // A staged copy was verified as it came. It is brought up to date, since this replica has fetched since.
                let is_verified = match self.staged {
                    Some(_) => self.stage(Some(leader), search).await && self.staged.is_some(),
                    None => self.is_leader_intact(Some(leader), true).await,
                };
                // Both take long, and the decision holds only for the leader epoch in which it was made.
                let is_current = self.assigned().is_some_and(|now| now.leader_epoch == assigned.leader_epoch);
                let has_leader_all = self.has_leader_all_records(&assigned);
                if is_verified && is_current && self.replace(leader).await {
                    self.end_damaged_copies(has_leader_all).await;
                    self.condition = LogCondition::Unverified;
                    self.stop_copy();
                    return true;
                }
            }
        }
        false
    }

    /// Stages the leader's log, unless that is of no use or impossible. `false` if the repair has to wait.
    async fn stage(&mut self, leader: Option<NodeId>, search: &mut Search) -> bool {
        let is_skipped = search.has(&Observation::Unusable) || planted::is("a-whole-copy-is-not-staged");
        let Some(leader) = leader.filter(|_| !is_skipped) else { return true };
        match StagedCopy::complete(&self.broker, &self.partition, leader, self.staged.take()).await {
            Ok(staged) => self.staged = Some(staged),
            Err(StagingError::Unsupported) => {}
            Err(error) => {
                search.note(Observation::Obstacle(format!("the log of broker {leader} cannot be copied: {error}")));
                return false;
            }
        }
        true
    }

    /// Sets the log aside, and fills it from the staged copy if there is one.
    async fn replace(&mut self, leader: NodeId) -> bool {
        let (broker, partition) = (&self.broker, &self.partition);
        // Before the reset, after which the replica would fetch and report its empty log.
        if self.staged.is_some() {
            partition.recovery(|state| state.advance(Phase::AwaitsCopy, Phase::Installing));
        }
        let start = self.staged.as_ref().map_or(Offset::ZERO, StagedCopy::start);
        let is_discarded = discard_damaged(broker, partition, start).await;
        if is_discarded {
            tracing::info!(partition = %partition.id, "the damaged log is discarded, and replicated again from broker {leader}");
            if let Some(staged) = self.staged.take()
                && let Err(error) = staged.install(broker, partition).await
            {
                tracing::warn!(partition = %partition.id, "the rest of the staged copy is fetched again: {error}");
            }
        }
        partition.recovery(|state| state.advance(Phase::Installing, Phase::AwaitsCopy));
        is_discarded
    }

    fn stop_copy(&mut self) {
        self.staged = None;
        self.partition.recovery(|state| state.advance(Phase::AwaitsCopy, Phase::Serving));
        if self.copy.take().is_some() {
            self.broker.replication.reconnect();
        }
    }

    async fn is_leader_intact(&self, leader: Option<NodeId>, surveys: bool) -> bool {
        let (broker, partition) = (&self.broker, &self.partition);
        let Some(leader) = leader.filter(|leader| *leader != broker.node_id()) else { return false };
        log_ranges::is_intact(broker, leader, partition, surveys).await.unwrap_or(false)
    }
}

async fn discard_damaged(broker: &Arc<Broker>, partition: &Arc<Partition>, start: Offset) -> bool {
    let (partition, log_dirs) = (Arc::clone(partition), Arc::clone(&broker.log_dirs));
    if partition.reader().is_some() {
        let (reply, begun) = oneshot::channel();
        let worker = partition.worker.clone();
        let _ = worker.send(WorkerEvent::DiscardDamaged { partition, start, log_dirs, reply });
        return begun.await.unwrap_or(false);
    }
    let id = partition.id.clone();
    let discarded = blocking(move || partition.discard_and_open(&log_dirs)).await;
    discarded
        .inspect_err(|error| tracing::error!(partition = %id, "the damaged log cannot be removed: {error}"))
        .is_ok()
}
