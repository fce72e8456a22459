//! What administrators and members learn about a whole group: StreamsGroupDescribe 0 and 1, statuses, and query endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::streams_group::Endpoint;

use super::{
    DescribedStreamsGroup, DescribedStreamsMember, EndpointPartitions, Endpoints, Member, Role, Soft, Status,
    StatusCode, StreamsGroup, Tasks, Transition,
};

/// The state that only streams groups have: topics are missing, or have the wrong partition counts.
pub(in crate::group) const NOT_READY: &str = "NotReady";

impl StreamsGroup {
    pub(in crate::group) fn state(&self) -> &'static str {
        let group = &self.durable;
        if group.members.is_empty() {
            "Empty"
        } else if self.soft.layout.problem.is_some() {
            NOT_READY
        } else if group.epoch() > group.target_epoch() {
            "Assigning"
        } else if group.members.keys().all(|member_id| group.is_reconciled(member_id)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(super) fn describe(&self) -> DescribedStreamsGroup {
        let mut topology = self.durable.topology.clone().unwrap_or_default();
        for subtopology in &mut topology.subtopologies {
            for topic in subtopology.repartition_source_topics.iter_mut().chain(&mut subtopology.state_changelog_topics)
            {
                topic.partitions = self.soft.layout.counts.get(&topic.name).copied().unwrap_or(topic.partitions);
            }
        }
        let mut statuses: Vec<Status> = self.soft.statuses().filter(|_| self.has_members()).collect();
        if let Some((reason, _)) = &self.soft.creation_failure {
            Status::add_creation_failure(&mut statuses, reason);
        }
        DescribedStreamsGroup {
            state: self.state(),
            group_epoch: self.durable.epoch(),
            assignment_epoch: self.durable.target_epoch(),
            topology,
            statuses,
            members: self.durable.members.iter().map(|(id, member)| self.describe_member(id, member)).collect(),
        }
    }

    fn describe_member(&self, member_id: &Str, member: &Member) -> DescribedStreamsMember {
        let (assignment, target) = (self.durable.assignment(member_id), self.durable.target(member_id));
        let progress = self.soft.progress.get(member_id);
        DescribedStreamsMember {
            member_id: member_id.clone(),
            member_epoch: assignment.epoch,
            member: member.clone(),
            assignment: assignment.assigned.keys().cloned().collect(),
            target: target.clone(),
            partitions: self.soft.layout.partitions(assignment.assigned.keys(), Role::Active),
            target_partitions: self.soft.layout.partitions(target, Role::Active),
            task_offsets: progress.map(|progress| progress.offsets.clone()).unwrap_or_default(),
            task_end_offsets: progress.map(|progress| progress.end_offsets.clone()).unwrap_or_default(),
        }
    }
}

impl Status {
    /// Adds why the missing internal topics could not be created.
    pub fn add_creation_failure(statuses: &mut [Status], reason: &str) {
        for status in statuses.iter_mut().filter(|status| status.code == StatusCode::MissingInternalTopics) {
            status.detail = format!("{} {reason}", status.detail);
        }
    }
}

impl Soft {
    /// Those that apply to every member.
    pub(super) fn statuses(&self) -> impl Iterator<Item = Status> {
        let shutdown = self.shutdown_by.iter().map(|member_id| {
            Status::new(
                StatusCode::ShutdownApplication,
                format!("Member {member_id} has asked the application to shut down."),
            )
        });
        self.layout.problem.iter().cloned().chain(shutdown)
    }
}

impl Transition<'_> {
    /// The epoch is random, so that a member does not take that of a former coordinator for current.
    pub(super) fn endpoints(&mut self) -> (i32, Endpoints) {
        if let Some(known) = &self.soft.endpoints {
            return known.clone();
        }
        let mut outdated: BTreeMap<(Str, u16), Tasks> = BTreeMap::new();
        for (member_id, member) in &self.group().members {
            let key = member.user_endpoint.clone().map(|endpoint| (endpoint.host, endpoint.port));
            if let Some(key) = key.filter(|key| !self.soft.endpoint_entries.contains_key(key)) {
                outdated.entry(key).or_default().extend(self.group().assignment(member_id).assigned.keys().cloned());
            }
        }
        for ((host, port), tasks) in outdated {
            let [active, standby] = [Role::Active, Role::Standby].map(|role| self.soft.layout.partitions(&tasks, role));
            let entry = EndpointPartitions { endpoint: Endpoint { host: host.clone(), port }, active, standby };
            self.soft.endpoint_entries.insert((host, port), Arc::new(entry));
        }
        let endpoints = self.soft.endpoint_entries.values().cloned().collect();
        // Epoch 0 stands for no endpoints, so that a group without them never sends the list.
        let epoch =
            if self.soft.endpoint_entries.is_empty() { 0 } else { (self.random.next() as i32 & i32::MAX).max(1) };
        self.soft.endpoints.insert((epoch, endpoints)).clone()
    }
}
