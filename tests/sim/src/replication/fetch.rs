//! Follower fetches. Each broker has one request in flight to each other broker, for all partitions that it follows there.

use bytes::Bytes;
use stream_log::{LogReader, ReadBound, ReadError, SetAsideReason};
use stream_partition::FetchedPartition;
use stream_replica::{FetchOrigin, FetchPosition, FetchResult};
use stream_types::{NodeId, Offset};

use super::config::Partition;
use super::oracle::Extent;
use super::process::{Process, ProcessEvent};
use super::tiering::TierEvent;
use super::{Event, REQUEST_TIMEOUT_MILLIS, Replication};
use crate::storage::verified;
use crate::violation::{Checked, Violation, promise};

/// `replica.fetch.max.bytes`
const FETCH_BYTES_MAX: usize = 2_000;

/// A follower's connection to one leader.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    /// The number of the last request. Responses to earlier ones are dropped.
    number: u64,
    waits_until: u64,
}

#[derive(Debug)]
pub(super) struct FetchRequest {
    follower: NodeId,
    life: u64,
    broker_epoch: i64,
    number: u64,
    partitions: Vec<(Partition, FetchPosition)>,
}

impl Replication<'_> {
    pub(super) fn send_fetch(&mut self, process: &mut Process, leader: NodeId) {
        let pause = self.network_random.between(4, 40);
        self.after(pause, process, ProcessEvent::SendFetch { leader });
        let fetcher = process.fetchers.entry(leader).or_default();
        if self.millis < fetcher.waits_until {
            return;
        }
        let healthy = process.replicas.iter().filter(|(_, hosted)| !hosted.is_damaged);
        let positions = healthy.filter_map(|(partition, hosted)| Some((*partition, hosted.replica.next_fetch()?)));
        let partitions: Vec<_> = positions.filter(|(_, position)| position.leader == leader).collect();
        if partitions.is_empty() {
            return;
        }
        *fetcher = Fetcher { number: fetcher.number + 1, waits_until: self.millis + REQUEST_TIMEOUT_MILLIS };
        let (follower, life, broker_epoch) = (process.node, process.life, process.broker_epoch);
        let request = FetchRequest { follower, life, broker_epoch, number: fetcher.number, partitions };
        self.send(leader, &[follower, leader], ProcessEvent::Fetch(request));
    }

    pub(super) fn handle_fetch(&mut self, process: &mut Process, request: FetchRequest) -> Checked {
        let FetchRequest { follower, life, broker_epoch, number, .. } = request;
        let now = self.now(process).monotonic;
        let registered = process.image.broker(follower).map_or(-1, |broker| broker.epoch);
        // Requests overtake each other here, as if each had its own connection.
        let origin = FetchOrigin { node: follower, broker_epoch, connection: number };
        let mut partitions = Vec::new();
        for (partition, position) in request.partitions {
            let Some(hosted) = process.replicas.get_mut(&partition) else { continue };
            let Ok((diverging, effects)) = hosted.replica.record_follower_fetch(now, origin, registered, position)
            else {
                partitions.push((
                    partition,
                    FetchedPartition {
                        position,
                        answer: FetchResult::NotLeader,
                        records: Bytes::new(),
                        samples: Vec::new(),
                    },
                ));
                continue;
            };
            let (answer, records) = match diverging {
                Some(end) => (FetchResult::Diverging { end, log_start: hosted.reader().log_start() }, Bytes::new()),
                None if (hosted.reader().log_start()..hosted.reader().local_start())
                    .contains(&position.fetch_offset) =>
                {
                    let moved = TierEvent::Moved { position, log_start: hosted.reader().log_start() };
                    self.send(follower, &[follower, process.node], moved.into());
                    (FetchResult::NotLeader, Bytes::new())
                }
                None => read(hosted.reader(), position.fetch_offset).or_else(|violation| {
                    hosted.is_damaged = true;
                    if hosted.is_unreadable { Ok((FetchResult::NotLeader, Bytes::new())) } else { Err(violation) }
                })?,
            };
            let is_sent =
                records.is_empty() || process.image.may_replicate_to(partition.state(&process.image), follower);
            let (answer, records) = if is_sent { (answer, records) } else { (FetchResult::NotLeader, Bytes::new()) };
            if diverging.is_none() && hosted.replica.needs_isr_review() {
                process.proposer.review(hosted.key());
            }
            let samples = hosted.replica.samples_for(now, follower, position.fetch_offset);
            partitions.push((partition, FetchedPartition { position, answer, records, samples }));
            self.carry_out(process, partition, effects);
        }
        if let Some(arrival) = self.travel(&[follower, process.node]) {
            let event = ProcessEvent::FetchResponse { leader: process.node, number, partitions };
            self.schedule.at(arrival, Event::Process { node: follower, life, event });
        }
        Ok(())
    }

    pub(super) fn handle_fetch_response(
        &mut self,
        process: &mut Process,
        leader: NodeId,
        number: u64,
        partitions: Vec<(Partition, FetchedPartition)>,
    ) -> Checked {
        let Some(fetcher) = process.fetchers.get_mut(&leader).filter(|fetcher| fetcher.number == number) else {
            return Ok(());
        };
        fetcher.waits_until = 0;
        partitions.iter().try_for_each(|(partition, response)| self.follow(process, *partition, response))
    }

    fn follow(&mut self, process: &mut Process, partition: Partition, response: &FetchedPartition) -> Checked {
        let Some(hosted) = process.replicas.get(&partition) else { return Ok(()) };
        let (node, replica, reader, answer) = (process.node, &hosted.replica, hosted.reader(), response.answer);
        let history = self.history(partition);
        let held = match answer {
            FetchResult::Diverging { log_start, .. }
                if history.counts(response.position.current_leader_epoch) && !hosted.is_unreadable =>
            {
                Some(history.held_by(reader)?).filter(|held| *held > log_start)
            }
            _ => None,
        };
        let mut passed_over = match answer {
            FetchResult::Diverging { log_start, .. } | FetchResult::OutOfRange { log_start, .. } => {
                history.passed_over_in(reader, log_start)?
            }
            _ => Vec::new(),
        };
        let before = Extent::of(reader);
        let mut writer = replica.writer();
        let followed = writer.follow(self.now(process), response, |end| process.dirs.write_end(replica, end));
        let set_aside = writer.log().expect("the log is open").take_set_aside();
        drop(writer);
        if hosted.is_unreadable && followed.as_ref().is_err_and(|error| error.is_damage()) {
            process.replicas.entry(partition).and_modify(|hosted| hosted.is_damaged = true);
            return Ok(());
        }
        let (_, effects) = followed.map_err(|error| {
            Violation(format!("{partition:?}: broker {node} with {before} cannot follow {answer:?}: {error}"))
        })?;
        if replica.has_unsaved_log_start() {
            process.dirs.save_log_starts([replica])?;
        }
        let after = Extent::of(reader);
        if after.end < before.end || after.start > before.end {
            self.note(format_args!("{partition:?}: broker {node} truncates {before} to {after} after {answer:?}"));
            self.trace.outcome("replication/truncated");
        }
        promise!(
            Some(after.end) >= held,
            "{partition:?}: broker {node} truncated committed records: {before} to {after}"
        );
        let state = partition.state(self.control.image());
        if after.end > before.end
            && !response.records.is_empty()
            && response.position.current_leader_epoch == state.leader_epoch
            && let Some(bound) = state.recovery.of(node).bound
        {
            promise!(after.end <= bound.end_offset, "{partition:?}: broker {node} has {after}, beyond its bound");
        }
        // A damaged epoch that no checkpoint knew makes the log diverge.
        let has_wrong_epoch = self.machine(node).has_damaged_files && before.last_epoch > state.leader_epoch;
        passed_over.retain(|(offset, _)| *offset >= after.end);
        self.audit_set_aside(partition, node, passed_over, &set_aside)?;
        for reason in set_aside.into_iter().map(|set_aside| set_aside.reason) {
            promise!(
                reason != SetAsideReason::Committed || self.history(partition).has_lost_records() || has_wrong_epoch,
                "{partition:?}: broker {node} reports a loss of committed records, but none were lost"
            );
            if reason == SetAsideReason::MissedTombstones {
                self.trace.outcome("replication/missed-tombstones");
                self.has_destroyed_data = true;
            }
        }
        self.carry_out(process, partition, effects);
        Ok(())
    }
}

fn read(reader: &LogReader, offset: Offset) -> Result<(FetchResult, Bytes), Violation> {
    let (high_watermark, log_start) = (reader.high_watermark(), reader.log_start());
    match reader.read(offset, FETCH_BYTES_MAX, ReadBound::LogEnd, true) {
        Ok(slice) => {
            let records = verified(reader, offset, &slice).map_err(Violation)?;
            Ok((
                FetchResult::Records { high_watermark, log_start, tombstone_horizon: reader.tombstone_horizon() },
                records,
            ))
        }
        // A Fetch response has no log end offset.
        Err(ReadError::OffsetOutOfRange { .. }) => {
            Ok((FetchResult::OutOfRange { log_start, log_end: high_watermark }, Bytes::new()))
        }
        Err(error) => Err(Violation(format!("a leader cannot read its log: {error}"))),
    }
}
