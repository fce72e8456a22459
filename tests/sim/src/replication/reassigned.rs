//! Replicas that a reassignment adds and removes.
//!
//! - An added replica joins the ISR only after it has synced what was committed when it was added.
//! - The log of a removed replica stays if it ends with a committed record that an election has passed over.

use stream_log::LastBatch;
use stream_log::delete::Mark;
use stream_partition::{Confirmation, ReassignedState};
use stream_types::Offset;

use super::Replication;
use super::config::{NODES, Partition};
use super::process::{Hosted, Process};
use crate::violation::{Checked, Violation, promise};

impl Replication<'_> {
    pub(super) fn remove_replica(&mut self, process: &mut Process, partition: Partition) -> Checked {
        let Some(Hosted { replica, .. }) = process.replicas.remove(&partition) else { return Ok(()) };
        self.note(format_args!("{partition:?}: broker {} removes its replica", process.node));
        self.has_destroyed_data = true;
        let (log, effects) = replica.retire();
        self.carry_out(process, partition, effects);
        process.dirs.retire(&replica, log, Mark::Reassigned)?;
        Ok(())
    }

    /// A request and its response take no time here.
    pub(super) fn confirm_reassigned(&mut self, process: &mut Process) -> Checked {
        for log in process.dirs.reassigned().iter().filter(|log| log.state != ReassignedState::LastCopy) {
            let is_it = |partition: &&Partition| {
                (partition.topic_id(&process.image), partition.index()) == (log.topic_id, log.partition)
            };
            let partition = self.config.partitions().iter().find(is_it).copied();
            let partition = partition.ok_or_else(|| Violation(format!("{log:?} belongs to no partition")))?;
            let (node, state) = (process.node, partition.state(&process.image));
            let hosted = state.leader.and_then(|leader| match leader == node {
                true => process.replicas.get(&partition),
                false => self.replica(leader, partition).filter(|_| self.machine(node).cut_until <= self.millis),
            });
            let last = LastBatch::of_dir(&process.shared.disk, &log.dir, Offset(i64::MAX)).ok().flatten();
            let passed_over = last.map(|last| (last.offset, last.epoch)).filter(|last| {
                self.history(partition).was_passed_over(*last)
                    && state.recovery.election.is_some_and(|election| last.1 < election.leader_epoch)
            });
            let mut confirmation = Confirmation::Holds;
            if let Some(batch) = process.dirs.batch_to_confirm(log)? {
                let Some((leader, hosted)) = state.leader.zip(hosted).filter(|(_, hosted)| !hosted.is_damaged) else {
                    continue;
                };
                confirmation = hosted.replica.confirm(state.leader_epoch, batch);
                process.dirs.confirmed(log, leader, confirmation)?;
            }
            match (confirmation, passed_over) {
                (Confirmation::Holds, Some((offset, epoch))) => promise!(
                    hosted.is_some_and(|hosted| hosted.reader().epoch_of(offset) == Some(epoch)),
                    "{partition:?}: broker {node} has deleted the last copy of offset {offset}"
                ),
                (Confirmation::Holds, None) => self.trace.outcome("replication/replica-removed"),
                (Confirmation::Lacks, _) => self.trace.outcome("replication/replica-kept"),
                (Confirmation::Unknown, _) => continue,
            }
        }
        Ok(())
    }

    pub(super) fn audit_added_replicas(&mut self, partition: Partition) -> Checked {
        let (state, end) = (partition.state(self.control.image()), self.history(partition).end());
        for node in NODES {
            let log = self.replica(node, partition).map(|hosted| hosted.reader().synced_offset());
            if state.adding_replicas.contains(&node) && !state.isr.contains(&node) {
                // A broker that still has the replica may not know yet that it was removed.
                self.adding_since.entry((partition, node)).or_insert(log.map_or(end, |_| Default::default()));
            } else if let Some(committed) = self.adding_since.remove(&(partition, node))
                && state.isr.contains(&node)
                && state.leader != Some(node)
                && !self.history(partition).has_lost_records()
                && let Some(synced) = log
            {
                promise!(
                    synced >= committed,
                    "{partition:?}: broker {node} is added with {synced} synced, of {committed} committed"
                );
            }
        }
        Ok(())
    }
}
