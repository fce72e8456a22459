//! The share partition on its leader. This gives the production machine what `server/share` does.

use std::time::Duration;

use stream_partition::share::{
    AcknowledgeType, Acknowledgement, Demand, LogBatch, ShareConfig, SharePartition, Version,
};
use stream_types::share::{StateOperation, StateResult};
use stream_types::{LeaderEpoch, Offset};

use super::{LOCK_MILLIS, ShareEvent, each, unreadable};
use crate::replication::config::Partition;
use crate::replication::process::Process;
use crate::replication::{REQUEST_TIMEOUT_MILLIS, Replication};
use crate::violation::Checked;

const CONFIG: ShareConfig = ShareConfig {
    lock_duration: Duration::from_millis(LOCK_MILLIS),
    delivery_count_limit: 4,
    locks_max: 60,
    allows_renewal: true,
    backoff: Duration::from_millis(10),
    backoff_max: Duration::from_millis(30),
    has_dead_letters: true,
};

#[derive(Debug, Default)]
pub(super) struct Queue {
    epoch: LeaderEpoch,
    pub(super) machine: Option<SharePartition>,
    /// The calls in flight, each with its number and its deadline.
    state_call: Option<(u64, u64)>,
    dead_letter_call: Option<(u64, u64, Vec<Offset>)>,
    unconfirmed: Vec<(Version, Offset)>,
}

impl Replication<'_> {
    pub(in crate::replication) fn poll_queue(&mut self, process: &mut Process) -> Checked {
        let (queue, hosted) = (process.share.queue.take(), process.replicas.get(&self.source()));
        let mut queue = match (hosted.map_or(LeaderEpoch::NONE, |hosted| hosted.replica.leader_epoch()), queue) {
            // As if its metadata were late, a former leader goes on writing until the share coordinator fences it.
            (LeaderEpoch::NONE, Some(queue)) if queue.machine.is_some() => queue,
            (LeaderEpoch::NONE, _) => return Ok(()),
            (epoch, queue) => queue.filter(|queue| queue.epoch == epoch).unwrap_or(Queue { epoch, ..Queue::default() }),
        };
        let epoch = queue.epoch;
        let has_timed_out = queue.state_call.take_if(|(_, deadline)| *deadline <= self.millis).is_some();
        let deadline = self.millis + REQUEST_TIMEOUT_MILLIS;
        let mut operation =
            queue.state_call.is_none().then_some(StateOperation::Read { leader_epoch: epoch, truncation: None });
        if let Some(machine) = &mut queue.machine {
            if has_timed_out {
                self.trace.outcome("queues/write-repeated");
                machine.end_write(false);
            }
            machine.expire(self.now(process).monotonic);
            operation = machine.begin_write().map(StateOperation::Write);
            for (_, offset) in queue.unconfirmed.extract_if(.., |(version, _)| machine.may_confirm(*version)) {
                self.confirm(epoch, offset)?;
            }
            let due: Vec<Offset> =
                machine.dead_letters(Offset::ZERO).flat_map(|letter| each(&letter.offsets)).collect();
            if !due.is_empty()
                && queue.dead_letter_call.as_ref().is_none_or(|(_, deadline, _)| *deadline <= self.millis)
            {
                let number =
                    self.call(process, Partition::DeadLetters, |call| ShareEvent::AppendDeadLetters(call, due.clone()));
                queue.dead_letter_call = Some((number, deadline, due));
            }
        }
        if let Some(operation) = operation {
            let number = self.call(process, Partition::ShareState, |call| ShareEvent::Operate(call, operation));
            queue.state_call = Some((number, deadline));
        }
        process.share.queue = Some(queue);
        Ok(())
    }

    pub(super) fn handle_state_response(&mut self, process: &mut Process, number: u64, result: StateResult) {
        let Some(queue) = &mut process.share.queue else { return };
        if queue.state_call.take_if(|(pending, _)| *pending == number).is_none() {
            return;
        }
        match (result, &mut queue.machine) {
            (Err(_), _) => {
                self.trace.outcome("queues/fenced");
                process.share.queue = None;
            }
            (Ok(_), Some(machine)) => machine.end_write(true),
            (Ok(Some(stored)), None) => {
                self.note(format_args!("broker {} loads {stored:?}", process.node));
                let log_end = process.replicas[&self.source()].reader().log_end();
                if queue.machine.insert(SharePartition::load(CONFIG, &stored, log_end)).counts().archiving > 0 {
                    self.trace.outcome("queues/archiving-resumed");
                }
            }
            // In place of the group coordinator.
            (Ok(None), None) => {
                let initialize =
                    StateOperation::Initialize { state_epoch: 1, start_offset: Offset::ZERO, is_reset: false };
                self.call(process, Partition::ShareState, |call| ShareEvent::Operate(call, initialize));
            }
        }
    }

    pub(super) fn acquire(&mut self, process: &mut Process, demand: Demand) -> Checked {
        let now = self.now(process).monotonic;
        let Some(Queue { epoch, machine: Some(machine), .. }) = &mut process.share.queue else { return Ok(()) };
        let led = process.replicas.get(&self.source()).filter(|hosted| hosted.replica.is_leading());
        let Some((from, hosted)) = machine.next_offset().zip(led) else { return Ok(()) };
        let (slice, aborted) = hosted.reader().read_committed(from, 1000, true).map_err(unreadable)?;
        let batches: Vec<_> = slice
            .headers(from, u64::MAX)
            .map_err(unreadable)?
            .iter()
            .map(|header| LogBatch::of(header, &aborted))
            .collect();
        let acquisition = machine.acquire(now, &demand, from, &batches);
        if acquisition.count == 0 {
            return Ok(());
        }
        if acquisition.is_isolated {
            self.trace.outcome("queues/isolated");
        }
        self.note(format_args!("member {} acquires {:?} in epoch {epoch}", demand.owner, acquisition.ranges));
        self.deliver_records(*epoch, demand.owner, &acquisition)
    }

    pub(super) fn acknowledge(&mut self, process: &mut Process, owner: &str, acknowledgements: &[Acknowledgement]) {
        let now = self.now(process).monotonic;
        let Some(Queue { machine: Some(machine), unconfirmed, .. }) = &mut process.share.queue else { return };
        let Ok(version) = machine.acknowledge(now, owner, acknowledgements) else {
            return self.trace.outcome("queues/stale-acknowledgement");
        };
        for accepted in
            acknowledgements.iter().filter(|acknowledgement| acknowledgement.kind == AcknowledgeType::Accept)
        {
            self.members.accepted.insert(accepted.offsets.start);
            unconfirmed.push((version, accepted.offsets.start));
        }
    }

    pub(super) fn finish_dead_letters(&mut self, process: &mut Process, number: u64) {
        let Some(Queue { machine: Some(machine), dead_letter_call, .. }) = &mut process.share.queue else { return };
        if let Some((.., offsets)) = dead_letter_call.take_if(|(pending, ..)| *pending == number) {
            self.trace.outcome("queues/dead-letter");
            offsets.into_iter().for_each(|offset| machine.dead_letters_written(offset..offset.plus(1)));
        }
    }
}
