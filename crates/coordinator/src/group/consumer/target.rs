//! The target assignment: when it is computed, from what, and how it is stored.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use stream_codec::Str;
use stream_types::{Now, Uuid};

use super::metadata::ConsumerSettings;
use super::record::Record;
use super::transition::as_millis;
use super::{Durable, TargetEpoch, Transition};
use crate::assignor::{Assignor, GroupSpec, MemberSpec, Partitions};
use crate::group::Groups;
use crate::{GroupReply, Step};

/// Assignments up to this [cost](GroupSpec::cost) take about a millisecond, and are computed in the machine.
const INLINE_COST_MAX: usize = 10_000;
/// A job whose result has not arrived by then is given out again.
const JOB_TIMEOUT: Duration = Duration::from_secs(30);

/// The computation of a target assignment.
#[derive(Clone, PartialEq, Debug)]
pub struct AssignmentJob {
    id: u64,
    group_id: Str,
    epoch: i32,
    assignor: Assignor,
    member_ids: Vec<Str>,
    spec: GroupSpec,
}

/// The result of an [`AssignmentJob`].
#[derive(Clone, PartialEq, Debug)]
pub struct ComputedAssignment {
    job_id: u64,
    group_id: Str,
    epoch: i32,
    targets: Vec<(Str, Partitions)>,
}

impl AssignmentJob {
    /// Runs the assignor.
    pub fn run(self) -> ComputedAssignment {
        let targets = self.member_ids.into_iter().zip(self.assignor.assign(&self.spec)).collect();
        ComputedAssignment { job_id: self.id, group_id: self.group_id, epoch: self.epoch, targets }
    }
}

impl<Token> Groups<Token> {
    /// Stores the result of a job, unless the group no longer waits for it.
    pub(in crate::group) fn store_assignment(
        &mut self,
        now: Now,
        computed: ComputedAssignment,
        token: Token,
        step: &mut Step<Token>,
    ) {
        let group_id = computed.group_id.clone();
        let job = self.consumer_group(&group_id).and_then(|group| group.soft.job);
        if job.is_some_and(|(id, _)| id == computed.job_id) {
            self.transition(now, &group_id, step, |transition| transition.store_target(computed));
        }
        step.replies.push((token, GroupReply::StoreAssignment));
    }
}

impl Durable {
    /// The assignor that most members ask for. The order of the configuration breaks ties.
    pub(super) fn assignor(&self, settings: &ConsumerSettings) -> Assignor {
        let votes = |name| self.members.values().filter(|member| member.assignor.as_deref() == Some(name)).count();
        let assignors = settings.assignors.iter().copied();
        assignors.min_by_key(|assignor| Reverse(votes(assignor.name()))).unwrap_or(Assignor::Uniform)
    }
}

impl Transition<'_> {
    /// Brings the target up to the group epoch, unless the last one is too recent. A large assignment is returned as a job.
    pub(super) fn update_target_when_due(&mut self) -> Option<Box<AssignmentJob>> {
        let group = self.group();
        if group.target_epoch() >= group.epoch()
            || self.soft.job.is_some_and(|(_, lost_at)| self.now.monotonic < lost_at)
        {
            return None;
        }
        let age_ms = group.target_epoch.map(|target| self.now.wall.0.saturating_sub(target.timestamp.0));
        let interval_ms = i64::from(as_millis(self.settings.assignment_interval));
        // The interval saves revocations, and a sole member has none to fear.
        if group.members.len() > 1 && age_ms.is_some_and(|age_ms| (0..interval_ms).contains(&age_ms)) {
            return None;
        }
        let mut job = self.job();
        if self.settings.offloads_assignor && job.spec.cost() > INLINE_COST_MAX {
            job.id = self.random.next();
            self.soft.job = Some((job.id, self.now.monotonic.plus(JOB_TIMEOUT)));
            return Some(Box::new(job));
        }
        self.store_target(job.run());
        None
    }

    /// Brings the target up to the group epoch.
    pub(super) fn update_target(&mut self) {
        if self.group().target_epoch() < self.group().epoch() {
            self.store_target(self.job().run());
        }
    }

    fn job(&self) -> AssignmentJob {
        let group = self.group();
        let mut topics: Vec<((Uuid, i32), &Str)> =
            group.index.topics.keys().filter_map(|name| Some((self.metadata.topic(name)?, name))).collect();
        topics.sort_unstable();
        let topic_indexes: BTreeMap<&Str, usize> = topics.iter().map(|(_, name)| *name).zip(0..).collect();
        // Static members come first and by instance id, so that their ranges survive a restart.
        let mut members: Vec<_> = group.members.iter().collect();
        members.sort_by_key(|(_, member)| (member.instance_id.is_none(), member.instance_id.as_ref()));

        let mut spec = GroupSpec { topics: topics.iter().map(|(topic, _)| *topic).collect(), ..GroupSpec::default() };
        let mut subscriptions = BTreeMap::new();
        for (member_id, member) in &members {
            let subscription = *subscriptions.entry((&member.topics, &member.regex)).or_insert_with(|| {
                let names = member.topics.iter().chain(group.regex_topics(member));
                let mut indexes: Vec<usize> = names.filter_map(|name| topic_indexes.get(name).copied()).collect();
                indexes.sort_unstable();
                indexes.dedup();
                spec.subscriptions.push(indexes);
                spec.subscriptions.len() - 1
            });
            let previous = group.targets.get(*member_id).cloned().unwrap_or_default();
            spec.members.push(MemberSpec { subscription, previous });
        }
        AssignmentJob {
            id: 0,
            group_id: self.group_id.clone(),
            epoch: group.epoch(),
            assignor: group.assignor(&self.settings),
            member_ids: members.into_iter().map(|(member_id, _)| member_id.clone()).collect(),
            spec,
        }
    }

    fn store_target(&mut self, computed: ComputedAssignment) {
        assert!(computed.epoch > self.group().target_epoch());
        self.soft.job = None;
        let group = self.group();
        if group.assignments.keys().all(|member_id| group.is_reconciled(member_id)) {
            self.soft.rebalances = self.soft.rebalances.saturating_add(1);
        }
        for (member_id, target) in computed.targets {
            let group = self.group();
            if group.members.contains_key(&member_id) && group.targets.get(&member_id) != Some(&target) {
                self.write(Record::Target(member_id, Some(target)));
            }
        }
        self.write(Record::TargetEpoch(Some(TargetEpoch { epoch: computed.epoch, timestamp: self.now.wall })));
    }
}
