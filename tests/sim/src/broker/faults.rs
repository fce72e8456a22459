//! What goes wrong: power, errors and shortages of the disk.

use stream_disk::memory::{Fault, Loss};

use super::{Broker, Event};
use crate::trace::Trace;
use crate::violation::Checked;

impl Broker {
    pub(super) fn schedule_fault(&mut self) {
        let after = self.disk_random.between(1, 2 * self.config.crash_every);
        self.schedule.at(self.millis + after, Event::DiskFault);
    }

    pub(super) fn disk_fault(&mut self, trace: &mut Trace) -> Checked {
        self.schedule_fault();
        let operation = self.disk.operations() + self.disk_random.below(20);
        match self.disk_random.below(10) {
            0..=5 => self.disk.inject(operation, Fault::PowerLoss),
            6 => {
                self.is_disk_bad = true;
                self.disk.inject(operation, Fault::Io);
            }
            7 | 8 if !self.is_short => self.begin_shortage(trace),
            _ => {
                let loss = *self.disk_random.pick(&[Loss::Random, Loss::Everything, Loss::Nothing]);
                self.crash(loss, trace);
            }
        }
        Ok(())
    }

    fn begin_shortage(&mut self, trace: &mut Trace) {
        self.is_short = true;
        if self.disk_random.chance(500) {
            self.disk.set_capacity(Some(0));
            trace.outcome("disk/full");
        } else {
            self.disk.set_descriptors(false);
            trace.outcome("disk/no-descriptors");
        }
        let after = self.disk_random.between(10, 1_500);
        self.schedule.at(self.millis + after, Event::Plenty);
    }

    pub(super) fn end_shortage(&mut self) {
        self.is_short = false;
        self.disk.set_capacity(None);
        self.disk.set_descriptors(true);
    }

    pub(super) fn crash(&mut self, loss: Loss, trace: &mut Trace) {
        self.host = None;
        self.disconnect();
        self.disk.crash(loss);
        self.is_disk_bad = false;
        trace.note(format_args!("{} power loss, {loss:?}", self.millis));
        trace.outcome("disk/power-loss");
        let down = self.disk_random.between(1, 300);
        self.schedule.at(self.millis + down, Event::Start);
    }

    /// Connections die with the process.
    pub(super) fn disconnect(&mut self) {
        for producer in &mut self.producers {
            producer.send_again(&mut self.network_random, self.millis, false);
        }
        for member in &mut self.members {
            member.reconnect(&mut self.network_random, self.millis);
        }
    }
}
