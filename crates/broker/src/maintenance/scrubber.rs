//! The thread that verifies the segments of all logs in turn, at `hanzo.scrub.bytes.per.second`.
//!
//! It reports damage as a failed read does, so the log is repaired while other replicas are still intact.

use std::sync::Arc;
use std::thread;

use stream_disk::throttle::in_background;
use stream_host::spawn_thread;
use stream_log::{Log, ScrubRange};
use stream_store::scrub::Pace;

use super::maintainer::StopSignal;
use super::rounds::on_log;
use crate::broker::Broker;
use crate::clock;
use crate::storage::partitions::Partition;

/// Starts the thread, unless the scrub is off. It ends when `signal` says so.
pub(super) fn start(broker: &Arc<Broker>, signal: &Arc<StopSignal>) {
    let Some(pace) = broker.config.disk.scrub_bytes_per_second.filter(|_| broker.config.roles.broker).map(Pace) else {
        return;
    };
    let scrubber = Scrubber { broker: Arc::clone(broker), signal: Arc::clone(signal), pace };
    if let Err(error) = spawn_thread(&broker.host, thread::Builder::new().name("scrub".into()), move || scrubber.run())
    {
        tracing::error!("cannot start the scrub thread: {error}");
    }
}

struct Scrubber {
    broker: Arc<Broker>,
    signal: Arc<StopSignal>,
    pace: Pace,
}

impl Scrubber {
    fn run(&self) {
        // At once, because nothing has verified these since the crash.
        let mut resumed = self.broker.partitions.all();
        resumed.retain(|partition| partition.reader().is_some_and(|log| log.recovered().skipped_bytes() > 0));
        if !self.pass(resumed, |log| Vec::from_iter(log.skipped_segment())) {
            return;
        }
        let mut pause = self.pace.first_pause();
        while self.signal.goes_on_after(pause) && self.pass(self.broker.partitions.all(), Log::segments_to_scrub) {
            self.broker.metrics.scrubbed.add_pass();
            pause = self.pace.pause();
        }
    }

    /// Returns false if the broker stops.
    fn pass(&self, partitions: Vec<Arc<Partition>>, select: fn(&Log) -> Vec<ScrubRange>) -> bool {
        // Weak, because a pass can take days, and a deleted partition must not live that long.
        let mut partitions: Vec<_> = partitions.into_iter().map(|partition| Arc::downgrade(&partition)).collect();
        // A broker that restarts more often than it completes a pass would otherwise never reach the last logs.
        let first = clock::random_u64() % partitions.len().max(1) as u64;
        partitions.rotate_left(first as usize);
        partitions.iter().filter_map(|partition| partition.upgrade()).all(|partition| self.scrub(&partition, select))
    }

    fn scrub(&self, partition: &Arc<Partition>, select: fn(&Log) -> Vec<ScrubRange>) -> bool {
        let Some((reader, segments)) = on_log(partition, move |log| (log.reader(), select(log))) else {
            return true;
        };
        let mut goes_on = true;
        for segment in segments {
            if partition.is_damaged() || partition.is_offline() || !goes_on {
                break;
            }
            let pace = |bytes| {
                self.broker.metrics.scrubbed.add_bytes(bytes);
                // The time of the read comes on top, so the scrub slows down on a busy disk.
                goes_on = self.signal.goes_on_after(self.pace.time_of(bytes));
                goes_on
            };
            if let Some(damage) = in_background(|| segment.scrub(&reader, pace)) {
                let replica = Arc::clone(partition);
                on_log(partition, move |log| {
                    if log.is_current(&damage) {
                        log.reader().suspect(damage.offset);
                        replica.found_damaged(&damage.to_string());
                    }
                });
            }
        }
        goes_on
    }
}
