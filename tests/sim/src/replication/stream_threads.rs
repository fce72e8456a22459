//! Members of streams groups (KIP-1071): on each offsets partition, four threads in three processes join, leave and revoke slowly.
//!
//! - No task is active twice, or open twice in one process, unless the offsets partition has lost committed records.
//! - After the faults, every task has one active owner and one standby.

use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::streams_group::{Subtopology, TopicInfo};
use stream_coordinator::GroupCommand;
use stream_coordinator::group::streams::{
    Role, StreamsCommand, StreamsHeartbeat, StreamsReply, StreamsSettings, Task, Tasks, Topology,
};
use stream_types::LeaderEpoch;

use super::config::Partition;
use super::consumers::{LEASE_MILLIS, PARTITIONS, SESSION_MILLIS, TOPIC};
use super::groups::{GroupRequest, MEMBERS};
use super::process::ProcessEvent;
use super::{Event, Replication};
use crate::random::Random;
use crate::violation::{Checked, promise};

/// What the scenario with stream threads aims for.
pub const STREAMS_OUTCOMES: &[&str] = &["streams/assigned", "streams/left", "streams/response-lost", "streams/revoked"];

pub(super) const CHANGELOG: &str = "changelog";
/// The process of each thread.
const PROCESSES: [&str; 4] = ["a", "a", "b", "c"];

pub(super) fn settings() -> StreamsSettings {
    StreamsSettings {
        session_timeout: Duration::from_millis(SESSION_MILLIS),
        heartbeat_interval: Duration::from_millis(100),
        assignment_interval: Duration::from_millis(50),
        initial_rebalance_delay: Duration::from_millis(100),
        task_offset_interval: Duration::MAX,
        acceptable_recovery_lag: 0,
        standby_replicas: 1,
        size_max: 100,
        required_tags: Vec::new(),
    }
}

fn topology() -> Topology {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![TOPIC.into()],
        state_changelog_topics: vec![TopicInfo { name: CHANGELOG.into(), ..TopicInfo::default() }],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![subtopology] }
}

#[derive(Debug, Default)]
pub(super) struct StreamThread {
    /// Empty until it starts.
    member_id: Str,
    epoch: i32,
    owned: Tasks,
    /// What it was last told. It opens new tasks at once, and closes the others later.
    assigned: Tasks,
    /// It stops its tasks before its session can have expired.
    lease_end: u64,
    sent_at: u64,
    in_flight: Weak<GroupRequest>,
}

impl StreamThread {
    fn next_request(&mut self, random: &mut Random, millis: u64, may_leave: bool) -> StreamsHeartbeat {
        if self.member_id.is_empty() || self.epoch > 0 && millis >= self.lease_end {
            *self = StreamThread { member_id: format!("thread-{:x}", random.draw()).into(), ..StreamThread::default() };
        }
        let leaves = may_leave && self.epoch > 0 && random.chance(25);
        if leaves {
            self.assigned.clear();
        }
        if leaves || random.chance(300) {
            self.owned = self.assigned.clone();
        }
        self.sent_at = millis;
        StreamsHeartbeat {
            group_id: "application".into(),
            member_id: if leaves { std::mem::take(&mut self.member_id) } else { self.member_id.clone() },
            member_epoch: if leaves { -1 } else { self.epoch },
            rebalance_timeout_ms: Some(60_000),
            topology: (self.epoch == 0).then(topology),
            owned: Some(self.owned.clone()),
            ..StreamsHeartbeat::default()
        }
    }

    /// Returns what has happened.
    fn handle_response(&mut self, reply: &StreamsReply) -> Option<&'static str> {
        let StreamsReply::Heartbeat(Ok(accepted)) = reply else {
            *self = StreamThread { member_id: self.member_id.clone(), ..StreamThread::default() };
            return None;
        };
        if accepted.member_epoch < 0 {
            return Some("streams/left");
        }
        (self.epoch, self.lease_end) = (accepted.member_epoch, self.sent_at + LEASE_MILLIS);
        self.assigned = accepted.tasks.clone()?;
        self.owned.extend(self.assigned.iter().cloned());
        Some(if self.owned == self.assigned { "streams/assigned" } else { "streams/revoked" })
    }
}

impl Replication<'_> {
    /// Adds the stream threads, in place of consumers.
    #[must_use]
    pub fn with_stream_threads(mut self) -> Self {
        for (shard, group) in self.groups.iter_mut().enumerate() {
            group.threads.resize_with(PROCESSES.len(), StreamThread::default);
            (MEMBERS..MEMBERS + PROCESSES.len())
                .for_each(|number| self.schedule.at(100, Event::WakeMember { shard, number }));
        }
        self
    }

    pub(super) fn wake_stream_thread(&mut self, shard: usize, number: usize) {
        let Some(coordinator) = self.find_leader(Partition::OFFSETS[shard]) else { return };
        let thread = &mut self.groups[shard].threads[number - MEMBERS];
        if thread.in_flight.strong_count() > 0 {
            return;
        }
        let mut heartbeat = thread.next_request(&mut self.workload_random, self.millis, self.is_storm);
        heartbeat.process_id = Some(PROCESSES[number - MEMBERS].into());
        let command = GroupCommand::Streams(StreamsCommand::Heartbeat(Box::new(heartbeat)));
        let request = Rc::new(GroupRequest { shard, member: number, command });
        thread.in_flight = Rc::downgrade(&request);
        self.send(coordinator, &[], ProcessEvent::Group(request));
    }

    pub(super) fn deliver_streams_reply(
        &mut self,
        request: &GroupRequest,
        reply: &StreamsReply,
        epoch: LeaderEpoch,
    ) -> Checked {
        let partition = Partition::OFFSETS[request.shard];
        // As in Kafka, a replaced coordinator accepts heartbeats that write nothing until it learns of its successor.
        if self.history(partition).epoch() != epoch || self.is_storm && self.workload_random.chance(50) {
            self.trace.outcome("streams/response-lost");
            return Ok(());
        }
        if let Some(outcome) = self.groups[request.shard].threads[request.member - MEMBERS].handle_response(reply) {
            self.trace.outcome(outcome);
        }
        if self.history(partition).has_lost_records() {
            return Ok(());
        }
        let (mut active, mut open, threads) = (BTreeSet::new(), BTreeSet::new(), &self.groups[request.shard].threads);
        for (process, (role, task)) in self.open_tasks(request.shard) {
            promise!(*role != Role::Active || active.insert(task), "task {task:?} has two active owners: {threads:?}");
            promise!(open.insert((process, task)), "task {task:?} is open twice in process {process}: {threads:?}");
        }
        Ok(())
    }

    /// A group in which some task does not have exactly one active owner and one standby.
    pub(super) fn unsettled_stream_threads(&self) -> Option<String> {
        (0..self.groups.len()).filter(|shard| !self.groups[*shard].threads.is_empty()).find_map(|shard| {
            let open: Vec<_> = self.open_tasks(shard).map(|(_, task)| task).collect();
            let is_settled = open.len() == 2 * PARTITIONS as usize && BTreeSet::from_iter(&open).len() == open.len();
            (!is_settled).then(|| format!("the stream threads of shard {shard} run {open:?}"))
        })
    }

    /// Each with its process.
    fn open_tasks(&self, shard: usize) -> impl Iterator<Item = (&str, &(Role, Task))> {
        let running =
            self.groups[shard].threads.iter().zip(PROCESSES).filter(|(thread, _)| self.millis < thread.lease_end);
        running.flat_map(|(thread, process)| thread.owned.iter().map(move |task| (process, task)))
    }
}
