//! Streams groups under virtual time: assignments, deadlines, and loads of compacted or truncated logs.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::streams_group::{Subtopology, TopicInfo};
use stream_coordinator::group::streams::*;
use stream_coordinator::{
    ClusterMetadata, ConsumerSettings, CoordinatorRecord, GroupCommand, GroupConfig, GroupReply, Groups, Machine, Step,
};
use stream_types::{Now, Offset, Uuid};

const SESSION: Duration = Duration::from_secs(45);
const REBALANCE: Duration = Duration::from_secs(10);
const INITIAL_DELAY: Duration = Duration::from_secs(3);
const RETENTION: Duration = Duration::from_secs(3600);

/// Every topic exists, with this many partitions.
#[derive(Clone, Copy, Debug)]
struct Cluster {
    partitions: i32,
    standby_replicas: usize,
}

impl ClusterMetadata for Cluster {
    fn share_settings(&self, _: &str) -> stream_coordinator::share::ShareSettings {
        unreachable!("these tests have no share groups")
    }

    fn version(&self) -> u64 {
        0
    }

    fn topic(&self, _: &str) -> Option<(Uuid, i32)> {
        Some((Uuid([1; 16]), self.partitions))
    }

    fn topic_name(&self, _: Uuid) -> Option<Str> {
        None
    }

    fn settings(&self, _: &str) -> Arc<ConsumerSettings> {
        unreachable!("these tests have no consumer groups")
    }

    fn streams_settings(&self, _: &str) -> Arc<StreamsSettings> {
        Arc::new(StreamsSettings {
            session_timeout: SESSION,
            heartbeat_interval: Duration::ZERO,
            assignment_interval: Duration::ZERO,
            initial_rebalance_delay: INITIAL_DELAY,
            task_offset_interval: Duration::ZERO,
            acceptable_recovery_lag: 0,
            standby_replicas: self.standby_replicas,
            size_max: 100,
            required_tags: Vec::new(),
        })
    }
}

/// One group with a stateless subtopology 0 and a stateful subtopology 1. The first letter of a member id is its process.
struct Bench {
    cluster: Cluster,
    groups: Groups<()>,
    log: Vec<CoordinatorRecord>,
    now: Now,
}

impl Bench {
    fn new(partitions: i32, standby_replicas: usize) -> Bench {
        Bench::load(Cluster { partitions, standby_replicas }, Vec::new())
    }

    fn load(cluster: Cluster, records: Vec<CoordinatorRecord>) -> Bench {
        let config = GroupConfig {
            session_timeout_min: SESSION,
            session_timeout_max: SESSION,
            initial_rebalance_delay: Duration::ZERO,
            size_max: 100,
            offset_metadata_bytes_max: 100,
            offsets_retention: Some(RETENTION),
            offsets_retention_check_interval: RETENTION,
        };
        let groups = Groups::new(Arc::new(config), 1).with_metadata(Arc::new(cluster));
        let mut bench = Bench { cluster, groups, log: Vec::new(), now: Now::default() };
        bench.apply(Step { records, ..Step::new() });
        let step = bench.groups.loaded(bench.now);
        bench.apply(step);
        bench
    }

    fn apply(&mut self, mut step: Step<()>) -> Option<GroupReply> {
        for record in step.records {
            self.groups.replay(Offset(self.log.len() as i64), &record.key, record.value.as_ref()).unwrap();
            self.log.push(record);
        }
        step.replies.pop().map(|((), reply)| reply)
    }

    fn advance(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic.plus(time);
        self.now.wall.0 += time.as_millis() as i64;
        let step = self.groups.tick(self.now);
        self.apply(step);
    }

    fn submit(&mut self, command: StreamsCommand) -> StreamsReply {
        let step = self.groups.handle(self.now, GroupCommand::Streams(command), ());
        let Some(GroupReply::Streams(reply)) = self.apply(step) else { panic!("no reply") };
        reply
    }

    fn send(&mut self, member: &str, member_epoch: i32, fields: StreamsHeartbeat) -> Accepted {
        let request = StreamsHeartbeat { group_id: "app".into(), member_id: member.into(), member_epoch, ..fields };
        validate(&request).unwrap();
        match self.submit(StreamsCommand::Heartbeat(Box::new(request))) {
            StreamsReply::Heartbeat(Ok(accepted)) => accepted,
            other => panic!("{other:?}"),
        }
    }

    /// `state` has partitions of subtopology 1 with their offsets.
    fn join(&mut self, member: &str, state: &[(i32, i64)]) -> Accepted {
        let subtopology =
            |id: &str| Subtopology { subtopology_id: id.into(), source_topics: vec![id.into()], ..Default::default() };
        let state_changelog_topics = vec![TopicInfo { name: "changelog".into(), ..Default::default() }];
        let subtopologies = vec![subtopology("0"), Subtopology { state_changelog_topics, ..subtopology("1") }];
        let fields = StreamsHeartbeat {
            rebalance_timeout_ms: Some(REBALANCE.as_millis() as i32),
            topology: Some(Topology { epoch: 0, subtopologies }),
            owned: Some(Tasks::new()),
            process_id: Some(member[..1].into()),
            task_offsets: Some(state.iter().map(|(partition, offset)| (("1".into(), *partition), *offset)).collect()),
            ..Default::default()
        };
        self.send(member, 0, fields)
    }

    fn describe(&mut self) -> DescribedStreamsGroup {
        match self.submit(StreamsCommand::Describe("app".into())) {
            StreamsReply::Describe(Ok(group)) => group,
            other => panic!("{other:?}"),
        }
    }

    /// Every member revokes, confirms that, and then takes what the others have released.
    fn settle(&mut self) -> Vec<DescribedStreamsMember> {
        self.advance(INITIAL_DELAY);
        for _ in 0..4 {
            for member in self.describe().members {
                let fields = StreamsHeartbeat { owned: Some(member.assignment), ..Default::default() };
                match member.member_epoch {
                    0 => self.join(&member.member_id, &[]),
                    epoch => self.send(&member.member_id, epoch, fields),
                };
            }
        }
        let group = self.describe();
        assert_eq!(group.state, if group.members.is_empty() { "Empty" } else { "Stable" });
        assert_eq!(group.assignment_epoch, group.group_epoch);
        self.check_assignment(&group.members);
        group.members
    }

    fn check_assignment(&self, members: &[DescribedStreamsMember]) {
        let Some(least) = members.iter().map(|member| tasks(member, Role::Active).len()).min() else { return };
        assert!(members.iter().all(|member| tasks(member, Role::Active).len() <= least + 1), "{members:#?}");
        let processes: BTreeSet<_> = members.iter().map(|member| &member.member.process_id).collect();
        let (mut copies, mut open) = (BTreeMap::new(), BTreeSet::new());
        for member in members {
            for (role, task) in &member.assignment {
                assert!(open.insert((&member.member.process_id, task)), "{members:#?}");
                *copies.entry((*role, task.0.as_str(), task.1)).or_insert(0) += 1;
            }
        }
        let standbys = self.cluster.standby_replicas.min(processes.len() - 1);
        let expected = (0..self.cluster.partitions).flat_map(|n| {
            [((Role::Active, "0", n), 1), ((Role::Active, "1", n), 1), ((Role::Standby, "1", n), standbys)]
        });
        assert_eq!(copies, expected.filter(|(_, count)| *count > 0).collect());
    }

    /// The newest record of each key, in the order of the keys.
    fn compacted(&self) -> Vec<CoordinatorRecord> {
        let newest: BTreeMap<_, _> = self.log.iter().map(|record| (&record.key, record)).collect();
        newest.into_values().filter(|record| record.value.is_some()).cloned().collect()
    }
}

fn tasks(member: &DescribedStreamsMember, role: Role) -> BTreeSet<Task> {
    member.assignment.iter().filter(|(found, _)| *found == role).map(|(_, task)| task.clone()).collect()
}

fn stateful(member: &DescribedStreamsMember) -> Vec<i32> {
    by_subtopology(&member.assignment, Role::Active).remove("1").unwrap_or_default()
}

#[test]
fn assignments_stay_complete_and_balanced_and_survive_compaction() {
    let members = ["a1", "b1", "a2", "c1", "a3", "d1", "b2"];
    for (partitions, standby_replicas) in [(1, 2), (2, 0), (3, 1), (7, 2), (12, 1)] {
        let mut bench = Bench::new(partitions, standby_replicas);
        for (index, member) in members.iter().chain(&members).enumerate() {
            match index < members.len() {
                true => bench.join(member, &[]),
                false => bench.send(member, -1, StreamsHeartbeat::default()),
            };
            assert_eq!(Bench::load(bench.cluster, bench.compacted()).describe(), bench.describe());
            bench.settle();
            let written = bench.log.len();
            bench.settle();
            assert_eq!(bench.log.len(), written, "the heartbeats of a stable group write nothing");
        }
        bench.advance(RETENTION);
        assert_eq!(bench.compacted(), [], "an empty group without offsets expires");
    }
}

#[test]
fn every_prefix_of_the_log_loads_and_settles() {
    let mut bench = Bench::new(3, 1);
    for member in ["a1", "b1", "a2"] {
        bench.join(member, &[]);
        bench.settle();
    }
    for member in ["a1", "b1", "a2"] {
        bench.send(member, -1, StreamsHeartbeat::default());
    }
    for length in 1..=bench.log.len() {
        Bench::load(bench.cluster, bench.log[..length].to_vec()).settle();
    }
}

#[test]
fn a_new_process_takes_a_part_of_each_subtopology_and_nothing_else_moves() {
    let mut bench = Bench::new(6, 0);
    bench.join("a", &[]);
    bench.join("b", &[]);
    let before = bench.settle();
    bench.join("c", &[]);
    let after = bench.settle();
    assert!(before.iter().zip(&after).all(|(before, after)| after.assignment.is_subset(&before.assignment)));
    assert!(after.iter().all(|member| stateful(member).len() == 2), "{after:#?}");
}

#[test]
fn few_tasks_are_spread_over_processes() {
    let mut bench = Bench::new(1, 0);
    for member in ["a1", "a2", "b1", "b2"] {
        bench.join(member, &[]);
        bench.settle();
    }
    let busy = bench.settle().into_iter().filter(|member| !member.assignment.is_empty());
    assert_eq!(busy.map(|member| member.member.process_id).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn restarted_processes_get_the_tasks_whose_newest_state_they_have() {
    let mut bench = Bench::new(4, 0);
    let first = bench.join("a", &[(0, 5), (2, 90), (3, 90)]);
    assert_eq!((first.statuses[0].code, first.tasks), (StatusCode::AssignmentDelayed, Some(Tasks::new())));
    bench.join("b", &[(0, 90), (1, 90), (3, 5)]);
    assert_eq!(bench.settle().iter().map(stateful).collect::<Vec<_>>(), [[2, 3], [0, 1]]);

    bench.send("b", -1, StreamsHeartbeat::default());
    bench.settle();
    bench.join("b", &[(0, 90), (1, 90)]);
    assert!(stateful(&bench.settle()[1]).starts_with(&[0, 1]));
}

#[test]
fn a_standby_takes_over() {
    let mut bench = Bench::new(3, 1);
    for member in ["a", "b", "c"] {
        bench.join(member, &[]);
    }
    let before = bench.settle();
    bench.send("c", -1, StreamsHeartbeat::default());
    for (before, after) in before.iter().zip(bench.settle()) {
        let has_state = |partition| before.assignment.iter().any(|(_, task)| *task == ("1".into(), partition));
        assert!(stateful(&after).into_iter().all(has_state), "{before:#?} {after:#?}");
    }
}

#[test]
fn deadlines_remove_members_also_after_a_load() {
    let mut live = Bench::new(2, 0);
    live.join("a", &[]);
    let epoch = live.settle()[0].member_epoch;
    live.join("b", &[]);
    assert_eq!(live.send("a", epoch, StreamsHeartbeat::default()).tasks.unwrap().len(), 2);
    for mut bench in [Bench::load(live.cluster, live.compacted()), live] {
        bench.advance(REBALANCE / 2);
        assert_eq!(bench.send("a", epoch, StreamsHeartbeat::default()).member_epoch, epoch);
        bench.advance(REBALANCE / 2);
        assert_eq!(bench.settle().into_iter().map(|member| member.member_id).collect::<Vec<_>>(), ["b"]);
        bench.advance(SESSION);
        let group = bench.describe();
        assert_eq!((group.state, group.assignment_epoch), ("Empty", group.group_epoch));
    }
}
