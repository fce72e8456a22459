//! Members of the consumer protocol (KIP-848): one group on each offsets partition, whose members join, leave and revoke slowly.
//!
//! - No two members use the same partition, unless the offsets partition has lost committed records.
//! - After the faults, the members of each group use all partitions.
//!
//! A member stops using its partitions before its session can have expired, as it must to be safe with any coordinator.

use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::group::streams::StreamsSettings;
use stream_coordinator::{
    AssignedPartition, Assignor, ClusterMetadata, ConsumerHeartbeat, ConsumerHeartbeatReply, ConsumerSettings,
    GroupCommand,
};
use stream_types::{LeaderEpoch, Uuid};

use super::config::Partition;
use super::groups::{GroupRequest, MEMBERS};
use super::process::ProcessEvent;
use super::{Event, Replication, stream_threads};
use crate::random::Random;
use crate::violation::{Checked, promise};

/// What the scenario with consumers aims for.
pub const CONSUMER_OUTCOMES: &[&str] =
    &["consumers/assigned", "consumers/fenced", "consumers/left", "consumers/response-lost", "consumers/revoked"];

const CONSUMERS: usize = 3;
pub(super) const TOPIC: &str = "consumed";
const TOPIC_ID: Uuid = Uuid([7; 16]);
pub(super) const PARTITIONS: i32 = 5;
pub(super) const SESSION_MILLIS: u64 = 2_000;
/// Shorter than a session by more than clocks drift.
pub(super) const LEASE_MILLIS: u64 = 1_500;

/// Topics that never change.
#[derive(Debug)]
pub(super) struct FixedMetadata;

impl ClusterMetadata for FixedMetadata {
    fn is_enabled(&self) -> bool {
        true
    }

    fn version(&self) -> u64 {
        0
    }

    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        [TOPIC, stream_threads::CHANGELOG].contains(&name).then_some((TOPIC_ID, PARTITIONS))
    }

    fn topic_name(&self, topic_id: Uuid) -> Option<Str> {
        (topic_id == TOPIC_ID).then(|| TOPIC.into())
    }

    fn streams_settings(&self, _: &str) -> Option<Arc<StreamsSettings>> {
        Some(Arc::new(stream_threads::settings()))
    }

    fn settings(&self, _: &str) -> Arc<ConsumerSettings> {
        Arc::new(ConsumerSettings {
            session_timeout: Duration::from_millis(SESSION_MILLIS),
            heartbeat_interval: Duration::from_millis(100),
            assignment_interval: Duration::from_millis(50),
            offloads_assignor: false,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            size_max: 100,
            allows_upgrade: true,
            allows_downgrade: true,
            regex_refresh_interval: Duration::MAX,
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Consumer {
    /// Empty until it starts.
    member_id: Str,
    epoch: i32,
    owned: BTreeSet<AssignedPartition>,
    /// What it was last told. It takes new partitions at once, and gives up the others later.
    assigned: BTreeSet<AssignedPartition>,
    lease_end: u64,
    sent_at: u64,
    /// Whether its last request had no response, so that it repeats every field.
    is_in_doubt: bool,
    in_flight: Weak<GroupRequest>,
}

impl Consumer {
    fn next_request(&mut self, random: &mut Random, millis: u64, may_leave: bool) -> ConsumerHeartbeat {
        if self.member_id.is_empty() || self.epoch > 0 && millis >= self.lease_end {
            *self = Consumer { member_id: format!("consumer-{:x}", random.draw()).into(), ..Consumer::default() };
        }
        let leaves = may_leave && self.epoch > 0 && random.chance(25);
        if leaves {
            self.assigned.clear();
        }
        if leaves || random.chance(300) {
            self.owned = self.assigned.clone();
        }
        let is_full = self.epoch == 0 || self.is_in_doubt;
        (self.sent_at, self.is_in_doubt) = (millis, true);
        ConsumerHeartbeat {
            group_id: "consumers".into(),
            member_id: if leaves { std::mem::take(&mut self.member_id) } else { self.member_id.clone() },
            member_epoch: if leaves { -1 } else { self.epoch },
            rebalance_timeout_ms: is_full.then_some(60_000),
            topics: is_full.then(|| vec![TOPIC.into()]),
            assignor: (self.epoch == 0 && random.chance(300)).then(|| "range".into()),
            owned: Some(self.owned.iter().copied().collect()),
            ..ConsumerHeartbeat::default()
        }
    }

    /// Returns what has happened.
    fn handle_response(&mut self, reply: &ConsumerHeartbeatReply) -> Option<&'static str> {
        self.is_in_doubt = false;
        let ConsumerHeartbeatReply::Accepted(accepted) = reply else {
            *self = Consumer { member_id: self.member_id.clone(), ..Consumer::default() };
            return Some("consumers/fenced");
        };
        if accepted.member_epoch < 0 {
            return Some("consumers/left");
        }
        (self.epoch, self.lease_end) = (accepted.member_epoch, self.sent_at + LEASE_MILLIS);
        self.assigned = accepted.assignment.as_ref()?.iter().copied().collect();
        self.owned.extend(&self.assigned);
        Some(if self.owned == self.assigned { "consumers/assigned" } else { "consumers/revoked" })
    }
}

impl Replication<'_> {
    /// Adds the consumers. They are not part of every run, which keeps the seeds of the plain scenario as they were recorded.
    #[must_use]
    pub fn with_consumers(mut self) -> Self {
        for (shard, group) in self.groups.iter_mut().enumerate() {
            group.consumers.resize_with(CONSUMERS, Consumer::default);
            (MEMBERS..MEMBERS + CONSUMERS)
                .for_each(|number| self.schedule.at(100, Event::WakeMember { shard, number }));
        }
        self
    }

    pub(super) fn wake_consumer(&mut self, shard: usize, number: usize) {
        let Some(coordinator) = self.find_leader(Partition::OFFSETS[shard]) else { return };
        let consumer = &mut self.groups[shard].consumers[number - MEMBERS];
        if consumer.in_flight.strong_count() > 0 {
            return;
        }
        let heartbeat = consumer.next_request(&mut self.workload_random, self.millis, self.is_storm);
        let command = GroupCommand::ConsumerHeartbeat(Box::new(heartbeat));
        let request = Rc::new(GroupRequest { shard, member: number, command });
        consumer.in_flight = Rc::downgrade(&request);
        self.send(coordinator, &[], ProcessEvent::Group(request));
    }

    pub(super) fn deliver_consumer_reply(
        &mut self,
        request: &GroupRequest,
        reply: &ConsumerHeartbeatReply,
        epoch: LeaderEpoch,
    ) -> Checked {
        let partition = Partition::OFFSETS[request.shard];
        // As in Kafka, a replaced coordinator accepts heartbeats that write nothing until it learns of its successor.
        if self.history(partition).epoch() != epoch || self.is_storm && self.workload_random.chance(50) {
            self.trace.outcome("consumers/response-lost");
            return Ok(());
        }
        if let Some(outcome) = self.groups[request.shard].consumers[request.member - MEMBERS].handle_response(reply) {
            self.trace.outcome(outcome);
        }
        let used = self.used_partitions(request.shard);
        promise!(
            used.is_sorted_by(|a, b| a < b) || self.history(partition).has_lost_records(),
            "{partition:?}: a partition is owned by two members: {:?}",
            self.groups[request.shard].consumers
        );
        Ok(())
    }

    /// A group whose members do not share exactly all partitions.
    pub(super) fn unsettled_consumers(&self) -> Option<String> {
        let mut shards = (0..self.groups.len()).filter(|shard| !self.groups[*shard].consumers.is_empty());
        let shard = shards.find(|shard| !self.used_partitions(*shard).into_iter().eq(0..PARTITIONS))?;
        Some(format!("the consumers of shard {shard} use the partitions {:?}", self.used_partitions(shard)))
    }

    /// Sorted.
    fn used_partitions(&self, shard: usize) -> Vec<i32> {
        let active = self.groups[shard].consumers.iter().filter(|consumer| self.millis < consumer.lease_end);
        let mut used: Vec<i32> = active.flat_map(|consumer| &consumer.owned).map(|(_, number)| *number).collect();
        used.sort_unstable();
        used
    }
}
