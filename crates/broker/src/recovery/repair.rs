//! Looks after damaged logs: one task for each, until it is repaired.
//!
//! 1. A leader yields to an intact replica that is in sync. Without one it goes on, and so does every follower.
//! 2. The damaged ranges are fetched from any copy (`fill_holes.rs`).
//! 3. If none has the log's beginning, the leader's log start passes it. Other holes wait for the operator (`accept_loss.rs`).
//! 4. A log that no range can repair is replaced by a staged copy of its leader's, in the steps of [`Repair`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::PartitionImage;
use stream_metadata::features::is_recovery_enabled;
use stream_replica::{PartitionKey, Repair, RepairStep};
use stream_rpc::CallError;
use stream_types::{NodeId, Offset, planted};
use tokio::sync::oneshot;

use super::fill_holes::Search;
use super::staged_copy::{StagedCopy, StagingError};
use crate::broker::Broker;
use crate::replication::{leader_logs, log_ranges};
use crate::storage::partitions::{Partition, WorkerEvent, blocking};

/// How soon a damaged log is looked after.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After a round that has changed something. Each one that has not doubles the pause.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(8);

/// Repairs what is found, until the broker stops.
pub(crate) async fn watch(broker: Arc<Broker>) {
    // A sender is closed when its task has ended.
    let mut tasks: HashMap<PartitionKey, oneshot::Sender<()>> = HashMap::new();
    // Whether a tiered log lacks records is known only since the registration.
    broker.workers.unopened().note_damaged();
    while broker.stopping.sleep(CHECK_INTERVAL).await {
        if !broker.workers.unopened().take_damaged() && tasks.is_empty() {
            continue;
        }
        tasks.retain(|_, task| !task.is_closed());
        for partition in broker.partitions.all().iter().filter(|partition| partition.is_damaged()) {
            tasks.entry((partition.topic_id, partition.id.partition)).or_insert_with(|| {
                let (task, running) = oneshot::channel();
                let (shared, partition) = (Arc::clone(&broker), Arc::clone(partition));
                let repairer = Repairer { broker: shared, partition, copy: None, staged: None, is_unopenable: false };
                broker.spawn("log repair", async move {
                    Box::pin(repairer.run()).await;
                    drop(running);
                });
                task
            });
        }
    }
}

struct Repairer {
    broker: Arc<Broker>,
    partition: Arc<Partition>,
    /// Since the replica has stopped fetching, to be copied.
    copy: Option<Repair>,
    staged: Option<StagedCopy>,
    /// The log does not open, and splitting its segments cannot change that.
    is_unopenable: bool,
}

impl Repairer {
    async fn run(mut self) {
        let (mut backoff, mut is_discarded) = (BACKOFF_MIN, false);
        while self.partition.is_damaged() {
            let Some(assigned) = self.assigned().filter(|_| !self.partition.is_deleted()) else { return };
            let has_yielded = assigned.leader == Some(self.broker.node_id()) && self.yield_leadership(&assigned).await;
            let mut search = self.search().await;
            let is_copying = (search.needs_copy && self.partition.is_damaged()) || self.is_planted();
            if is_copying {
                is_discarded = self.copy(&mut search).await;
            } else {
                self.stop_copy();
            }
            let is_moving = search.is_worth_repeating || has_yielded || self.copy.is_some();
            self.partition.set_repair_obstacles(search.obstacles);
            backoff = (backoff * 2).min(if is_moving { CHECK_INTERVAL } else { BACKOFF_MAX });
            if self.partition.is_damaged() && !self.broker.stopping.sleep(backoff).await {
                return;
            }
        }
        self.stop_copy();
        if !is_discarded {
            tracing::info!(partition = %self.partition.id, "the damaged log is repaired");
        }
    }

    fn assigned(&self) -> Option<Arc<PartitionImage>> {
        let image = self.broker.image();
        image.topics().by_id(self.partition.topic_id)?.partition(self.partition.id.partition).cloned()
    }

    fn is_planted(&self) -> bool {
        planted::is("a-damaged-log-is-discarded-for-any-leader") && self.partition.is_damaged()
    }

    /// Whether it has asked the controller for another leader.
    async fn yield_leadership(&self, assigned: &PartitionImage) -> bool {
        let candidates = assigned.isr.iter().chain(&assigned.eligible_leader_replicas);
        for node in candidates.filter(|node| **node != self.broker.node_id()) {
            // A damaged replica of an older release leaves the ISR by itself. Any replica serves more than a log that does not open.
            let is_intact = log_ranges::is_intact(&self.broker, *node, &self.partition, false).await;
            if self.is_unopenable || matches!(is_intact, Ok(true) | Err(CallError::Unsupported)) {
                self.step_aside().await;
                return true;
            }
        }
        false
    }

    async fn step_aside(&self) {
        self.broker.step_aside(false, vec![(self.partition.topic_id, self.partition.id.partition)]).await;
    }

    async fn search(&mut self) -> Search {
        let partition = Arc::clone(&self.partition);
        let _turn = partition.turn_to_repair().await;
        if self.is_planted() {
            return Search::default();
        }
        if partition.reader().is_none() {
            return self.open_with_holes().await;
        }
        let mut search = self.broker.fill_holes(&partition).await;
        let is_final = search.obstacles.is_empty() && !search.is_worth_repeating;
        if is_final && let Err(error) = self.broker.pass_lost_beginning(&partition).await {
            search.obstacles.push(error.to_string());
        }
        search
    }

    async fn open_with_holes(&mut self) -> Search {
        let mut search = Search::default();
        if !self.is_unopenable {
            let (broker, partition) = (Arc::clone(&self.broker), Arc::clone(&self.partition));
            let _permit = self.broker.permits.repairs.acquire().await;
            match blocking(move || partition.isolate_and_open(&broker.log_dirs)).await {
                Ok(may_open) => (search.is_worth_repeating, self.is_unopenable) = (true, !may_open),
                Err(error) => {
                    self.is_unopenable = !error.is_no_space();
                    search.obstacles.push(error.to_string());
                }
            }
        }
        (search.needs_copy, search.is_unusable) = (self.is_unopenable, true);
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
        partition.set_awaits_copy(true);
        let Some(assigned) = self.assigned() else { return false };
        let begin = || Repair::new(broker.node_id(), assigned.leader_epoch, is_recovery_enabled(&broker.image()));
        let repair = *self.copy.get_or_insert_with(begin);
        match repair.step(assigned.leader, assigned.leader_epoch, &assigned.isr, &assigned.eligible_leader_replicas) {
            RepairStep::Wait => {}
            RepairStep::StepAside => self.step_aside().await,
            RepairStep::Discard { leader } => {
                // A staged copy was verified as it came. It is brought up to date, since this replica has fetched since.
                let is_verified = match self.staged {
                    Some(_) => self.stage(Some(leader), search).await && self.staged.is_some(),
                    None => self.is_leader_intact(Some(leader), true).await,
                };
                // Both take long, and the decision holds only for the leader epoch in which it was made.
                let is_current = self.assigned().is_some_and(|now| now.leader_epoch == assigned.leader_epoch);
                if is_verified && is_current && self.replace(leader).await {
                    self.is_unopenable = false;
                    self.stop_copy();
                    return true;
                }
            }
        }
        false
    }

    /// Stages the leader's log, unless that is of no use or impossible. `false` if the repair has to wait.
    async fn stage(&mut self, leader: Option<NodeId>, search: &mut Search) -> bool {
        let is_skipped = search.is_unusable || self.is_planted() || planted::is("a-whole-copy-is-not-staged");
        let Some(leader) = leader.filter(|_| !is_skipped) else { return true };
        match StagedCopy::complete(&self.broker, &self.partition, leader, self.staged.take()).await {
            Ok(staged) => self.staged = Some(staged),
            Err(StagingError::Unsupported) => {}
            Err(error) => {
                search.obstacles.push(format!("the log of broker {leader} cannot be copied: {error}"));
                return false;
            }
        }
        true
    }

    /// Sets the log aside, and fills it from the staged copy if there is one.
    async fn replace(&mut self, leader: NodeId) -> bool {
        let (broker, partition) = (&self.broker, &self.partition);
        // Before the reset, after which the replica would fetch and report its empty log.
        partition.set_installing(self.staged.is_some());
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
        partition.set_installing(false);
        is_discarded
    }

    fn stop_copy(&mut self) {
        self.staged = None;
        self.partition.set_awaits_copy(false);
        if self.copy.take().is_some() {
            self.broker.replication.reconnect();
        }
    }

    async fn is_leader_intact(&self, leader: Option<NodeId>, surveys: bool) -> bool {
        let (broker, partition) = (&self.broker, &self.partition);
        let Some(leader) = leader.filter(|leader| *leader != broker.node_id()) else { return self.is_planted() };
        match log_ranges::is_intact(broker, leader, partition, surveys).await {
            _ if self.is_planted() => true,
            Err(CallError::Unsupported) => {
                // Release 0.4.0 answers this only with a log that it takes for intact.
                let query = leader_logs::Query::new(&broker.image(), partition.topic_id, partition.id.partition, None);
                !leader_logs::request(broker, Vec::from_iter(query.map(|query| ((), query)))).await.is_empty()
            }
            is_intact => is_intact.unwrap_or(false),
        }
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
