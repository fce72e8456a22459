//! What operators and the broker itself do with logs: checkpoints, retention, compaction, deletions and clean stops.

use stream_types::Offset;

use super::host::DATA_PARTITIONS;
use super::{Broker, Event};
use crate::trace::Trace;
use crate::violation::Checked;

impl Broker {
    pub(super) fn maintain(&mut self, trace: &mut Trace) -> Checked {
        let mut has_moved = false;
        self.with_host(trace, |host, now| {
            has_moved = host.finish_relocation(now)?;
            Ok(())
        })?;
        if has_moved {
            trace.outcome("broker/relocation");
        }
        let index = self.workload_random.below(DATA_PARTITIONS as u64 + 1) as usize;
        match self.workload_random.below(20) {
            12..=13 => self.delete_records(trace),
            14..=15 => {
                let mut has_moved = false;
                self.with_host(trace, |host, now| {
                    has_moved = host.expire(now, index)?;
                    Ok(())
                })?;
                if has_moved {
                    trace.outcome("broker/retention");
                }
                Ok(())
            }
            16 => self.with_host(trace, |host, _| host.checkpoint_journals()),
            17..=18 => self.with_host(trace, |host, _| host.clean_up()),
            19 if self.is_storm && self.workload_random.chance(200) => self.recreate(trace),
            19 => self.with_host(trace, |host, _| host.begin_relocation(index)),
            0..=3 => {
                trace.outcome("broker/checkpoint");
                self.with_host(trace, |host, _| host.write_checkpoints())
            }
            4..=6 => {
                trace.outcome("broker/roll");
                self.with_host(trace, |host, now| host.roll(now, index))
            }
            7..=10 => {
                let mut is_compacted = false;
                self.with_host(trace, |host, now| {
                    is_compacted = host.compact(now)?;
                    Ok(())
                })?;
                if is_compacted {
                    trace.outcome("broker/compaction");
                }
                Ok(())
            }
            _ if self.is_storm => self.stop(trace),
            _ => Ok(()),
        }
    }

    fn delete_records(&mut self, trace: &mut Trace) -> Checked {
        let Some(host) = &self.host else { return Ok(()) };
        let index = self.workload_random.below(DATA_PARTITIONS as u64) as usize;
        let reader = host.partition(index).reader();
        let most = reader.high_watermark().0 - reader.log_start().0;
        let offset = reader.log_start().plus(self.workload_random.below(most as u64 / 3 + 1) as i64);
        // Whatever is answered, they may be gone from now on.
        self.oracle.may_begin_at(index, offset);
        let mut start = None;
        self.with_host(trace, |host, _| {
            start = host.delete_records(index, offset)?;
            Ok(())
        })?;
        if let Some(start) = start {
            trace.outcome("broker/records-deleted");
            self.oracle.begins_at(index, start);
        }
        Ok(())
    }

    /// Deletes the data topic and creates it again, whether the broker runs or not. Clients begin anew.
    fn recreate(&mut self, trace: &mut Trace) -> Checked {
        trace.outcome("broker/topic-recreated");
        self.metadata.recreate();
        trace.note(format_args!("{} topic {}", self.millis, self.metadata.incarnation));
        self.oracle.recreated();
        self.consumed = vec![Offset::ZERO; DATA_PARTITIONS];
        for producer in &mut self.producers {
            producer.begin_anew(&mut self.network_random, self.millis);
        }
        let metadata = self.metadata.clone();
        self.with_host(trace, |host, now| host.recreate(&metadata, now))
    }

    /// A controlled shutdown and a new start.
    fn stop(&mut self, trace: &mut Trace) -> Checked {
        let now = self.now();
        let Some(host) = self.host.take() else { return Ok(()) };
        match host.stop(now) {
            Ok(released) => {
                self.disconnect();
                trace.note(format_args!("{} stopped", self.millis));
                trace.outcome("broker/clean-restart");
                self.release(released, trace)?;
                let down = self.disk_random.between(1, 50);
                self.schedule.at(self.millis + down, Event::Start);
                Ok(())
            }
            Err(down) => self.down(&down, trace),
        }
    }
}
