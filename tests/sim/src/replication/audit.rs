//! Invariants across brokers:
//!
//! - The high watermark that clients see does not go back.
//! - Every running member of the ISR or the ELR has all committed records.
//! - A coordinator whose log is committed does not stall while loading it.
//! - Once faults stop, every partition acknowledges a record and every coordinator an offset commit, with no help from the operator.
//!   Reassignments complete, and all replicas rejoin the ISR with the same content.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use stream_log::Log;
use stream_types::{LeaderEpoch, NodeId, Offset};

use super::Replication;
use super::config::{NODES, Partition};
use super::control::describe;
use super::oracle::Extent;
use super::process::{Hosted, Process};
use crate::violation::{Checked, promise};

/// Longer than a coordinator's backoff after a failed append.
const LOAD_STALL_MILLIS: u64 = 1_300;

impl Replication<'_> {
    /// Shows the histories this process's new leaderships and newly committed records.
    pub(super) fn observe_leaders(&mut self, process: &mut Process) -> Checked {
        let node = process.node;
        for (&partition, hosted) in &mut process.replicas {
            let epoch = hosted.replica.leader_epoch();
            if epoch == LeaderEpoch::NONE || !self.history(partition).counts(epoch) {
                continue;
            }
            let (log, high_watermark) = (hosted.reader(), hosted.reader().high_watermark());
            let (observed_epoch, mut from) = hosted.observed;
            if observed_epoch != epoch {
                self.note(format_args!("{partition:?}: broker {node} leads in epoch {epoch} with {}", Extent::of(log)));
                if self.history_mut(partition).elected(node, epoch, log, hosted.is_unreadable)? {
                    self.restart_clients(partition, epoch, node);
                }
                from = high_watermark.min(self.history(partition).end());
            } else if from == high_watermark {
                continue;
            }
            let history = self.history_mut(partition);
            promise!(
                high_watermark >= history.end() || epoch < history.epoch() || !hosted.replica.is_settled(),
                "{partition:?}: the high watermark went back from {} to {high_watermark} on broker {node}",
                history.end()
            );
            // Only records that were committed already are damaged.
            history.committed(node, log, if hosted.is_unreadable { from.max(history.end()) } else { from })?;
            self.note(format_args!("{partition:?}: broker {node} commits up to {high_watermark}"));
            hosted.observed = (epoch, high_watermark);
            self.changed.push(partition);
        }
        Ok(())
    }

    /// Clients cannot continue from state that was lost.
    fn restart_clients(&mut self, partition: Partition, epoch: LeaderEpoch, leader: NodeId) {
        let end = self.history(partition).end();
        self.note(format_args!("{partition:?}: any records from {end} on are lost"));
        self.trace.outcome("replication/records-lost");
        self.client_metadata[partition as usize] = (epoch, Some(leader));
        match partition {
            Partition::Orders => {
                let id = self.producer.replace(&mut self.client_random, self.millis);
                self.history_mut(partition).forget_producers_before(id);
            }
            Partition::Offsets0 | Partition::Offsets1 => self.groups[partition.index().get() as usize].forget_history(),
            Partition::Events | Partition::State => {}
            _ => unreachable!("no record may be lost"),
        }
    }

    /// `is_reading`: some coordinator of this process has just begun a read.
    pub(super) fn audit_loads(&self, process: &mut Process, is_reading: bool) -> Checked {
        for (shard, partition) in (0..).zip(Partition::OFFSETS) {
            let Some(hosted) = process.replicas.get_mut(&partition) else { continue };
            let is_stalled = !is_reading
                && !hosted.is_unreadable
                && process.shards.unavailable().any(|(loading, _)| loading == shard)
                && hosted.reader().high_watermark() == hosted.reader().log_end();
            let since = hosted.loadable_since.unwrap_or(self.millis);
            hosted.loadable_since = is_stalled.then_some(since);
            promise!(
                self.millis < since + LOAD_STALL_MILLIS,
                "{partition:?}: broker {} does not load its groups",
                process.node
            );
        }
        Ok(())
    }

    /// Runs after every event.
    pub(super) fn audit_step(&mut self) -> Checked {
        if std::mem::take(&mut self.has_destroyed_data) && self.has_had_disaster {
            self.survey_disks()?;
        }
        while let Some(partition) = self.changed.pop() {
            self.audit_added_replicas(partition)?;
            let (state, history) = (partition.state(self.control.image()), self.history(partition));
            // A leader that has not been seen yet may be permitted to lack records.
            for node in NODES.into_iter().filter(|node| state.has_all(*node) && state.leader_epoch == history.epoch()) {
                let Some(log) = self.replica(node, partition).map(Hosted::reader) else { continue };
                promise!(
                    log.log_end() >= history.end(),
                    "{partition:?}: broker {node} can be elected with {}, but {} is committed",
                    Extent::of(log),
                    history.end()
                );
            }
        }
        Ok(())
    }

    /// Finds out which committed records are still on some replica's disk.
    fn survey_disks(&mut self) -> Checked {
        let image = Arc::clone(self.control.image());
        let mut inspected = BTreeMap::new();
        for &partition in self.config.partitions() {
            let (state, history) = (partition.state(&image), self.history(partition));
            let leader = state.leader.and_then(|leader| self.replica(leader, partition));
            if leader.is_some_and(|hosted| hosted.replica.leader_epoch() == history.epoch()) {
                continue;
            }
            let (mut start, mut end) = (history.end(), Offset::ZERO);
            for &node in &state.replicas {
                let log = match (self.replica(node, partition), inspected.entry(node)) {
                    (Some(hosted), _) => Some(Arc::clone(hosted.reader())),
                    (None, Entry::Vacant(entry)) => {
                        entry.insert(self.machine(node).inspect(&image)?).get(&partition).map(Log::reader)
                    }
                    (None, Entry::Occupied(entry)) => entry.get().get(&partition).map(Log::reader),
                };
                let Some(log) = log else { continue };
                let held = history.held_by(&log)?;
                (start, end) = (start.min(log.log_start()), end.max(held));
            }
            self.note(format_args!("{partition:?}: the disks hold the committed records up to {end}"));
            self.history_mut(partition).survives(start, end);
        }
        Ok(())
    }

    /// Why some clients have not been served since the faults stopped.
    pub(super) fn outage(&self) -> Option<String> {
        let partition = self.unserved.first()?;
        Some(format!("{partition:?} does not serve its clients: {}", self.status(*partition)))
    }

    /// Why the cluster has not come to rest.
    pub(super) fn backlog(&self) -> Option<String> {
        let is_at_rest = |partition: &Partition| {
            let (state, end) = (partition.state(self.control.image()), self.history(*partition).end());
            let is_complete = |hosted: &Hosted| {
                !hosted.is_damaged
                    && !hosted.is_unreadable
                    && (hosted.reader().high_watermark(), hosted.reader().log_end()) == (end, end)
            };
            let is_in_sync =
                |node: &NodeId| state.isr.contains(node) && self.replica(*node, *partition).is_some_and(is_complete);
            !state.is_reassigning() && state.replicas.iter().all(is_in_sync)
        };
        match self.config.partitions().iter().copied().find(|partition| !is_at_rest(partition)) {
            Some(partition) => Some(format!("{partition:?} is not fully replicated: {}", self.status(partition))),
            None => (!self.producer.is_done()).then(|| format!("batches are unacknowledged: {:?}", self.producer)),
        }
    }

    pub(super) fn audit_replicas(&self) -> Checked {
        for &partition in self.config.partitions() {
            for &node in &partition.state(self.control.image()).replicas {
                let hosted = self.replica(node, partition).expect("the cluster is at rest");
                self.history(partition).check_replica(node, hosted.reader())?;
            }
        }
        Ok(())
    }

    pub(super) fn replica(&self, node: NodeId, partition: Partition) -> Option<&Hosted> {
        self.machine(node).serving()?.replicas.get(&partition)
    }

    fn status(&self, partition: Partition) -> String {
        let log =
            |hosted: &Hosted| Extent::of(hosted.reader()).to_string() + &hosted.reader().offline().unwrap_or_default();
        let logs = NODES.map(|node| self.replica(node, partition).map(log).unwrap_or_default());
        format!("{}, logs {logs:?}", describe(partition.state(self.control.image())))
    }
}
