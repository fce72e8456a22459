//! Work on a broker's logs: checkpoints, retention, compaction, DeleteRecords, moves between log directories, and repair.

use std::path::Path;
use std::sync::Arc;

use stream_log::delete::remove_marked;
use stream_log::{CompactionPlan, Replacement};
use stream_metadata::Command;
use stream_metadata::controller::StepAside;
use stream_metadata::features::is_recovery_enabled;
use stream_replica::{FlushPolicy, Repair, RepairStep};
use stream_types::{Offset, Uuid};

use super::Replication;
use super::config::{Partition, RETENTION_BYTES};
use super::machine::LOG_DIRS;
use super::process::{Process, ProcessEvent};
use crate::journal;
use crate::violation::{Checked, Violation, promise};

/// A compaction between two of its steps. The log can change meanwhile.
#[derive(Debug)]
pub(super) enum Compaction {
    Planned(Box<CompactionPlan>),
    Written(Replacement),
}

impl Process {
    pub(super) fn write_checkpoints(&self) -> Checked {
        Ok(self.dirs.write_checkpoints(self.replicas.values().map(|hosted| &hosted.replica))?)
    }

    fn empty_trash(&self) -> Checked {
        let mut dirs = std::mem::take(&mut *self.trash.0.lock().expect("there is one thread"));
        dirs.sort();
        for dir in dirs {
            remove_marked(
                &*self.shared.disk,
                dir.parent().expect("it is in a log directory"),
                std::slice::from_ref(&dir),
            )?;
        }
        Ok(())
    }
}

impl Replication<'_> {
    pub(super) fn schedule_checkpoint(&mut self, process: &Process) {
        let pause = self.workload_random.between(500, 2_500);
        self.after(pause, process, ProcessEvent::Checkpoint);
    }

    pub(super) fn checkpoint(&mut self, process: &mut Process) -> Checked {
        self.schedule_checkpoint(process);
        if self.config.flush_policy == FlushPolicy::Never {
            self.config.partitions().iter().copied().for_each(|partition| self.begin_sync(process, partition));
        }
        process.write_checkpoints()?;
        process.has_checkpointed = true;
        process.empty_trash()
    }

    pub(super) fn maintain(&mut self, process: &mut Process) -> Checked {
        let pause = self.workload_random.between(20, 160);
        self.after(pause, process, ProcessEvent::Maintain);
        let (any, offsets) =
            (*self.workload_random.pick(self.config.partitions()), *self.workload_random.pick(&Partition::OFFSETS));
        match self.workload_random.below(100) {
            0 if self.config.log_dir_count > 1 => self.relocate(process, any),
            1..3 => Ok(journal::checkpoint(&process.dirs)?),
            0..20 if self.config.has_guarantees => self.check_hold(process),
            0..12 => self.expire(process, Partition::Events),
            12..35 => self.compact(process, offsets),
            35..45 if self.config.has_transactions => self.compact(process, Partition::Transactions),
            45..90 if self.config.has_transactions => self.compact(process, Partition::Balances),
            _ => self.compact(process, Partition::State),
        }
    }

    /// New and removed segments are synced like records.
    fn sync_changes(&mut self, process: &mut Process, partition: Partition) {
        if self.config.flush_policy != FlushPolicy::Never {
            self.begin_sync(process, partition);
        }
    }

    pub(super) fn expire(&mut self, process: &mut Process, partition: Partition) -> Checked {
        self.expire_below(process, partition, None)
    }

    pub(super) fn expire_below(
        &mut self,
        process: &mut Process,
        partition: Partition,
        held_from: Option<Offset>,
    ) -> Checked {
        let Some(hosted) = process.replicas.get(&partition) else { return Ok(()) };
        let (node, reader, before) = (process.node, hosted.reader(), hosted.reader().log_start());
        let (now, mut writer) = (self.now(process), hosted.replica.writer());
        let log = writer.log().expect("the log is open");
        log.set_retention_role(hosted.replica.retention_role(hosted.is_damaged, self.check_clock(process)));
        let limit = held_from.map_or(reader.log_end(), |offset| log.limit_under_hold(offset));
        let announced = log.announce_expiry(now, limit.min(reader.high_watermark()));
        if announced.as_ref().is_ok_and(|is_due| *is_due) {
            process.write_checkpoints()?;
        }
        let removal = announced.and_then(|_| log.expire(now, log.announced_end()));
        drop(writer);
        if hosted.is_unreadable && removal.as_ref().is_err_and(|error| error.is_damage()) {
            return Ok(());
        }
        let (start, bytes) = (reader.log_start(), reader.size().bytes);
        self.history_mut(partition).allow_start(start);
        removal?.run().map_err(|error| Violation(error.to_string()))?;
        if start > before {
            promise!(hosted.replica.is_leading(), "{partition:?}: broker {node} advances its log start as a follower");
            promise!(bytes >= RETENTION_BYTES, "{partition:?}: retention left only {bytes} bytes on broker {node}");
            self.note(format_args!("{partition:?}: retention moves the log start of broker {node} to {start}"));
            self.trace.outcome("replication/retention");
            process.write_checkpoints()?;
        }
        self.sync_changes(process, partition);
        Ok(())
    }

    /// Takes the next step of a compaction.
    fn compact(&mut self, process: &mut Process, partition: Partition) -> Checked {
        let (node, now) = (process.node, self.now(process));
        let Some(hosted) = process.replicas.get_mut(&partition) else { return Ok(()) };
        let replica = &hosted.replica;
        let mut writer = replica.writer();
        let log = writer.log().expect("the log is open");
        match hosted.compaction.take() {
            None => {
                if let Some(mut plan) = log.plan_compaction(process.dirs.first_dirty(replica)) {
                    plan.keep_tombstones_from(replica.tombstone_removal_limit(now.monotonic));
                    hosted.compaction = Some(Compaction::Planned(Box::new(plan)));
                }
            }
            Some(Compaction::Planned(plan)) => match plan.run(now.wall, 1 << 16, &mut |_| ()) {
                Ok(replacement) => hosted.compaction = Some(Compaction::Written(replacement)),
                Err(error) => {
                    promise!(
                        plan.is_obsolete() || hosted.is_unreadable,
                        "{partition:?}: compaction failed on broker {node}: {error}"
                    );
                    hosted.is_damaged |= hosted.is_unreadable;
                    log.abandon_compaction();
                }
            },
            Some(Compaction::Written(replacement)) => {
                let Some(compacted) = log.apply_compaction(replacement)? else { return Ok(()) };
                let (end, horizon) = (compacted.first_dirty, log.reader().tombstone_horizon());
                process.dirs.write_first_dirty(replica, end)?;
                drop(writer);
                self.note(format_args!(
                    "{partition:?}: broker {node} compacts up to {end}, tombstones up to {horizon}"
                ));
                self.trace.outcome("replication/compaction");
                self.sync_changes(process, partition);
            }
        }
        Ok(())
    }

    /// Moves a log to the broker's other directory.
    fn relocate(&mut self, process: &mut Process, partition: Partition) -> Checked {
        let Some(hosted) = process.replicas.get(&partition).filter(|hosted| !hosted.is_unreadable) else {
            return Ok(());
        };
        let target = LOG_DIRS[usize::from(hosted.reader().dir().starts_with(LOG_DIRS[0]))];
        let id = Uuid(u128::from(self.workload_random.draw()).to_le_bytes());
        let mut relocation =
            process.dirs.begin_relocation(&hosted.replica.id, Path::new(target), id, Arc::default())?;
        relocation.copy.catch_up(hosted.reader(), |_| true)?;
        match process.dirs.finish_relocation(&hosted.replica, &mut relocation)? {
            Some(effects) => {
                self.note(format_args!("{partition:?}: broker {} moves its log to {target}", process.node));
                self.trace.outcome("replication/relocation");
                self.carry_out(process, partition, effects);
            }
            None => process.dirs.give_up_relocation(&relocation),
        }
        Ok(())
    }

    pub(super) fn handle_delete_records(&mut self, process: &mut Process) -> Checked {
        let Some(hosted) = process.replicas.get_mut(&Partition::Events) else { return Ok(()) };
        let wanted = match self.workload_random.below(5) {
            0 => -1,
            _ => hosted.reader().high_watermark().get() - self.workload_random.below(40) as i64,
        };
        let mut writer = hosted.replica.writer();
        let log = writer.log().expect("the log is open");
        let Ok(start) = hosted.replica.deletion_offset(log, wanted) else { return Ok(()) };
        self.note(format_args!("Events: broker {} deletes the records below {start}", process.node));
        self.history_mut(Partition::Events).allow_start(start);
        process.dirs.write_log_starts([(&hosted.replica, start)])?;
        hosted.deletion = Some(log.advance_log_start(start)?);
        Ok(())
    }

    pub(super) fn poll_deletion(&mut self, process: &mut Process) {
        let Some(hosted) = process.replicas.get_mut(&Partition::Events) else { return };
        let Some(start) = hosted.deletion.take() else { return };
        match hosted.replica.is_deletion_replicated(start) {
            Ok(true) => {
                self.note(format_args!("Events: broker {} acknowledges the deletion below {start}", process.node));
                self.trace.outcome("replication/records-deleted");
                self.history_mut(Partition::Events).require_start(hosted.replica.leader_epoch(), start);
            }
            Ok(false) => hosted.deletion = Some(start),
            Err(_) => {}
        }
    }

    /// Takes the next step for each damaged replica.
    pub(super) fn repair(&mut self, process: &mut Process) -> Checked {
        let (node, broker_epoch, now) = (process.node, process.broker_epoch, self.now(process));
        let mut partitions = self.repair_unopened(process)?;
        for (partition, hosted) in process.replicas.iter_mut().filter(|(_, hosted)| hosted.is_damaged) {
            let (state, replica) = (partition.state(&process.image), &hosted.replica);
            let repair =
                hosted.repair.get_or_insert(Repair::new(node, state.leader_epoch, is_recovery_enabled(&process.image)));
            match repair.step(state.leader, state.leader_epoch, &state.isr, &state.eligible_leader_replicas) {
                RepairStep::Wait => {}
                RepairStep::StepAside => partitions.push(hosted.key()),
                RepairStep::Discard { .. } => {
                    if replica.writer().discard_damaged(now, |end| process.dirs.write_end(replica, end))? {
                        (hosted.is_damaged, hosted.is_unreadable, hosted.repair) = (false, false, None);
                        self.has_destroyed_data = true;
                        self.note(format_args!("{partition:?}: broker {node} discards its damaged log"));
                        self.trace.outcome("replication/repaired");
                    }
                }
            }
        }
        if !partitions.is_empty() {
            let command = StepAside { broker_id: node, broker_epoch, has_records: false, partitions };
            self.submit(process, Command::StepAside(command), None);
        }
        Ok(())
    }
}
