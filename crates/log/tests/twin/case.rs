//! Runs the steps of one case on the twin and on the log, and reacts to failures as a broker and its operator do.

use stream_codec::batch::Batch;
use stream_disk::memory::{Fault, Loss};
use stream_log::{AppendError, AppendOrigin, Unknown};
use stream_types::Offset;

use crate::compare::Comparison;
use crate::damage::Damage;
use crate::replica::{Failure, NOW, Replica};
use crate::steps::{Settings, Share, Step, TRANSACTIONAL_PRODUCERS};
use crate::support::{checked, now};
use crate::twin::{Twin, as_sent, concatenate, has_records};

/// A case has fewer faults, and fewer batches, than this.
const ATTEMPTS_MAX: usize = 200;

pub struct Case {
    twin: Twin,
    replica: Replica,
    /// The twin was truncated there, and the log is not yet.
    diverged_at: Option<Offset>,
    pending_damage: Vec<Damage>,
    is_full_at_start: bool,
    /// The operations of the disk at which a fault is injected.
    faults: Vec<(u64, Fault)>,
    is_traced: bool,
}

impl Case {
    pub fn new(settings: Settings, is_traced: bool) -> Case {
        Case {
            twin: Twin { evicts_producers: settings.evicts_producers, ..Twin::default() },
            replica: Replica::new(settings),
            diverged_at: None,
            pending_damage: Vec::new(),
            is_full_at_start: false,
            faults: Vec::new(),
            is_traced,
        }
    }

    pub fn run(mut self, steps: &[Step]) {
        for step in steps {
            self.step(*step);
        }

        // What was derived while something was unknown must not outlive the repair, in memory or on the disk.
        self.pending_damage.clear();
        self.step(Step::RepairAll);
        self.abort_all();
        // A crash among those appends may have left a new hole.
        self.repair_all();
        let may_tear = self.has_faults_ahead();
        self.step(Step::Stop);
        assert!(may_tear || self.replica.reader().holes().is_empty(), "a repaired log has holes after a restart");
    }

    fn step(&mut self, step: Step) {
        self.trace(&step);
        match step {
            Step::Plain(count) => self.append(|twin| twin.append_plain(count)),
            Step::Produce(id) => self.append(|twin| twin.produce(id)),
            Step::Commit(id) => self.append(|twin| twin.end_transaction(id, true, 0)),
            Step::Abort(id) => self.append(|twin| twin.end_transaction(id, false, 0)),
            Step::Fence(id) => self.append(|twin| twin.end_transaction(id, false, 1)),
            Step::Gap => {
                self.twin.end = self.twin.end.plus(3);
                self.twin.has_had_gaps = true;
            }
            Step::Elect => self.twin.epoch.0 += 1,
            Step::Truncate(share) => self.truncate(share),
            Step::Roll => self.attempt(|replica| Ok(replica.log().roll_now(NOW)?)),
            Step::Sync => self.attempt(|replica| Ok(replica.log().sync_now()?)),
            Step::Acknowledge => self.attempt(Replica::acknowledge),
            Step::SyncClosed => self.attempt(Replica::sync_closed),
            Step::Checkpoint => self.attempt(Replica::write_checkpoint),
            Step::SegmentCheckpoint => self.attempt(Replica::write_segment_checkpoint),
            Step::DeleteRecords(share) => {
                let start = Offset(self.replica.reader().log_end().get() * share.0 as i64 / 100);
                self.attempt(|replica| replica.delete_records(start));
                self.twin.log_start = self.twin.log_start.max(self.replica.checkpoint.log_start);
            }
            Step::Expire => self.attempt(Replica::expire),
            Step::Compact => {
                self.replica.set_compact(true);
                self.attempt(Replica::compact);
            }
            Step::StopCompacting => self.replica.set_compact(false),
            Step::Tier => self.attempt(Replica::upload),
            Step::Restore => self.restore(),
            Step::MoveToOtherDisk => self.attempt(Replica::move_to_other_disk),
            Step::Inject(fault, distance) => {
                let at = self.replica.memory.operations() + distance;
                self.faults.push((at, fault));
                self.replica.memory.inject(at, fault);
            }
            Step::Damage(damage) => self.pending_damage.push(damage),
            Step::FillDisk => self.is_full_at_start = true,
            Step::Stop => self.restart(None),
            Step::Crash(loss) => self.restart(Some(loss)),
            Step::Fill(share, count) => self.fill(share, count),
            Step::RepairAll => self.repair_all(),
            Step::AcceptLoss => self.accept_loss(),
        }

        if self.replica.config.closed_aborts_max == 0 {
            // It reports no failure, but the power may go while it writes a file.
            self.replica.log().close_idle();
            self.handle(Ok(()));
        }
    }

    /// The log appends as a leader if it can, which checks its sequences and event ids. Otherwise it follows.
    fn append(&mut self, append_to_twin: impl FnOnce(&mut Twin) -> Batch) {
        let batch = append_to_twin(&mut self.twin);
        let header = *batch.header();

        if has_records(&header) && self.replica.reader().log_end() == header.base_offset {
            // A transactional batch of a client would need a coordinator's confirmation.
            let origin =
                if header.attributes.is_transactional() { AppendOrigin::Coordinator } else { AppendOrigin::Client };
            self.attempt(|replica| {
                let (epoch, is_unknown) =
                    (header.partition_leader_epoch, replica.reader().unknown().sequences.is_some());
                match replica.log().append_one(now(NOW.0), epoch, checked(as_sent(&batch)), origin) {
                    Ok(appended) => assert!(!appended.is_duplicate, "a new batch is taken for a retry: {header:?}"),
                    Err(AppendError::SequencesUnknown { .. }) if is_unknown && header.has_producer_id() => {}
                    Err(AppendError::LostTail { .. }) => {}
                    Err(AppendError::TooManyProducers) if replica.checkpoint.producer_bytes_max.is_some() => {}
                    Err(error) => return Err(error.into()),
                }
                Ok(())
            });
        }
        self.retry(Case::follow);
    }

    fn abort_all(&mut self) {
        (0..TRANSACTIONAL_PRODUCERS).for_each(|id| self.step(Step::Abort(id)));
    }

    fn truncate(&mut self, share: Share) {
        let twin = &mut self.twin;
        let floor = twin.log_start.max(twin.restored_at).max(twin.accepted_end).max(self.replica.tiered_end());
        let end = share.of(&twin.stored).map(|batch| batch.header().base_offset);
        let Some(end) = end.filter(|end| *end >= floor) else { return };

        twin.truncate(end);
        twin.epoch.0 += 1;
        self.diverged_at = Some(end);
        self.retry(Case::follow);
        self.compare();
    }

    /// A restore ends when the log is whole, and its transactions are decided.
    fn restore(&mut self) {
        self.repair_all();
        self.abort_all();
        self.retry(|case| {
            case.replica.log().sync_now()?;
            // A crash on the way may leave the mark, so the comparison that follows it must allow for both.
            case.twin.accepted_end = case.twin.end;
            Ok(case.replica.log().mark_restored()?)
        });
        self.twin.restored_at = self.twin.end;
    }

    fn fill(&mut self, share: Share, count: usize) {
        if let Some(hole) = share.of(&self.replica.reader().holes()) {
            let filled = self.replica.fill(&self.twin, hole, count);
            self.handle(filled);
            self.compare();
        }
    }

    fn repair_all(&mut self) {
        for _ in 0..ATTEMPTS_MAX {
            self.attempt(Replica::restore_tiered_state);
            let reader = self.replica.reader();
            if reader.holes().is_empty() && reader.unknown() == Unknown::default() {
                return self.compare();
            }
            self.fill(Share(0), usize::MAX);
        }
        panic!("the repair does not end: {:?}", self.replica.reader().unknown());
    }

    fn accept_loss(&mut self) {
        self.attempt(Replica::restore_tiered_state);

        // After a crash in between, the twin would not know which placeholders the log has.
        if let Some(hole) = self.replica.reader().holes().first().filter(|_| !self.has_faults_ahead()) {
            let accepted = self.replica.accept_loss(&mut self.twin, hole);
            self.handle(accepted);
            self.compare();
        }
    }

    fn has_faults_ahead(&self) -> bool {
        self.faults.iter().any(|(at, _)| *at >= self.replica.memory.operations())
    }

    /// Truncates what has diverged, and copies what the log lacks at its end.
    fn follow(&mut self) -> Result<(), Failure> {
        if let Some(end) = self.diverged_at {
            self.replica.truncate(end, self.twin.log_start)?;
            self.diverged_at = None;
        }

        let reader = self.replica.reader();
        let first = self.twin.read(reader.log_end()..self.twin.end).next().map(|batch| batch.header().base_offset);
        if let Some(first) = first.filter(|first| *first < reader.log_end()) {
            assert!(reader.log_end() == reader.log_start(), "the log ends within a batch: at {}", reader.log_end());
            self.replica.log().truncate_fully(first, NOW)?;
        }

        let records = concatenate(self.twin.read(reader.log_end()..self.twin.end));
        self.replica.log().append_replicated(now(NOW.0), &records, &[])?;
        reader.set_high_watermark(reader.log_end());
        if reader.log_start() < self.twin.log_start.min(reader.log_end()) {
            self.replica.log().advance_log_start(self.twin.log_start.min(reader.log_end()))?;
        }
        Ok(())
    }

    fn attempt(&mut self, operation: impl FnOnce(&mut Replica) -> Result<(), Failure>) {
        let result = operation(&mut self.replica);
        self.handle(result);
    }

    fn retry(&mut self, operation: impl Fn(&mut Case) -> Result<(), Failure>) {
        for _ in 0..ATTEMPTS_MAX {
            let result = operation(self);
            if self.handle(result) {
                return;
            }
        }
        panic!("an operation never succeeds: {:?}", operation(self));
    }

    /// Brings the log back into service after a failure. Returns whether there was none.
    fn handle(&mut self, result: Result<(), Failure>) -> bool {
        let is_offline = self.replica.reader().offline().is_some() || !self.replica.memory.has_power();
        match result {
            Ok(()) if !is_offline => return true,
            Err(Failure::NoSpace) if !is_offline => {}
            Err(Failure::Damage(_)) if !is_offline => self.attempt(Replica::isolate),
            failure => {
                self.assert_fault_was_injected(&failure);
                self.restart(Some(Loss::Random));
            }
        }
        false
    }

    /// Each restart for a failed disk uses up one fault, so a log that fails by itself does not pass.
    fn assert_fault_was_injected(&mut self, failure: &Result<(), Failure>) {
        let operations = self.replica.memory.operations();
        let fault = self.faults.iter().position(|(at, _)| *at <= operations);
        let reason = match failure {
            Err(Failure::Disk(reason) | Failure::Damage(reason)) => reason.as_str(),
            _ => "it is offline",
        };
        self.faults.swap_remove(fault.unwrap_or_else(|| panic!("the log fails without a fault: {reason}")));
    }

    /// Stops the log, cleanly or by a `crash`, damages its files, starts it and compares it with the twin.
    fn restart(&mut self, crash: Option<Loss>) {
        let reader = self.replica.reader();
        let loss = crash.or_else(|| self.replica.close().err().map(|_| Loss::Random));
        self.replica.crash(loss.unwrap_or(Loss::Everything));

        let mut damage = std::mem::take(&mut self.pending_damage);
        if self.diverged_at.is_some() && self.replica.compactions > 0 {
            damage.retain(|damage| !damage.may_shorten_log());
        }
        let may_have_gaps = self.twin.has_had_gaps || self.replica.compactions > 0 || self.replica.config.compact;
        self.replica.damage(&damage, &reader, may_have_gaps);
        let is_damaged = damage.iter().any(|damage| damage.may_shorten_log());
        let durable = if is_damaged { self.replica.checkpoint.recovery_point } else { reader.batches_synced_offset() };

        self.trace(&"start");
        self.start();
        self.trace(&"scrub");
        let end = self.replica.reader().log_end();
        assert!(end >= durable.min(self.diverged_at.unwrap_or(durable)), "synced records are cut off: from {end}");

        self.retry(|case| case.replica.scrub());
        self.find_divergence();
        self.retry(Case::follow);
        self.compare();
    }

    /// A follower that does not know the epoch of its last offset fetches with an older one, and is truncated.
    fn find_divergence(&mut self) {
        let reader = self.replica.reader();
        let last = self.twin.read(reader.log_end()..self.twin.end).next().map(|batch| *batch.header());
        if let Some(last) = last.filter(|last| last.record_count == 0 && last.base_offset < reader.log_end()) {
            // It has lost a placeholder that spans its recovery point.
            self.diverged_at = Some(last.base_offset);
        }

        let Some(unknown) = reader.unknown().epochs.pop().filter(|last| last.end == reader.log_end()) else { return };
        let expected = self.twin.read(unknown.clone()).last().map(|last| last.header().partition_leader_epoch);
        if unknown.start >= reader.local_start() && reader.latest_epoch() < expected {
            self.diverged_at = Some(unknown.start.min(self.diverged_at.unwrap_or(unknown.start)));
        }
    }

    fn start(&mut self) {
        if std::mem::take(&mut self.is_full_at_start) {
            self.replica.memory.set_capacity(Some(0));
        }

        for _ in 0..ATTEMPTS_MAX {
            // A crash has cleared the disk's faults. Those that are still ahead strike during the start.
            let operations = self.replica.memory.operations();
            for (at, fault) in self.faults.iter().filter(|(at, _)| *at > operations) {
                self.replica.memory.inject(*at, *fault);
            }

            let mut result = self.replica.open();
            self.replica.memory.set_capacity(None);
            if result.is_ok() {
                result = self.replica.reject_unissued_epoch(self.twin.epoch);
            }
            if let Err(Failure::Damage(reason)) = &result {
                result = self.replica.isolate_unopened(&reason.clone()).and(Err(Failure::NoSpace));
            }

            match result {
                Ok(()) if self.replica.memory.has_power() => return,
                Err(Failure::NoSpace) if self.replica.memory.has_power() => self.replica.log = None,
                failure => {
                    self.assert_fault_was_injected(&failure);
                    self.replica.crash(Loss::Random);
                }
            }
        }
        panic!("the log never opens: {:?}", self.replica.open());
    }

    /// Prints the log as it is before the `next` thing happens.
    fn trace(&self, next: &dyn std::fmt::Debug) {
        if self.is_traced {
            println!("    {}\n{next:?}", self.replica);
        }
    }

    fn compare(&self) {
        self.trace(&"compare");
        let was_compacted = self.replica.compactions > 0;
        Comparison { twin: &self.twin, log: &self.replica.reader(), was_compacted }.check();
    }
}
