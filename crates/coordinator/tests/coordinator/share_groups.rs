//! Share groups where a real broker is hard to steer: interrupted jobs, timers, logs of earlier releases, and many members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::share::{
    JobOutcome, ShareChange, ShareCommand, ShareHeartbeat, ShareReply, ShareSettings, StateJob,
};
use stream_coordinator::{
    ClusterMetadata, CommitOffsets, CommitPartition, CommitTopic, ConsumerSettings, CoordinatorRecord, GroupCommand,
    GroupConfig, GroupReply, GroupType, Groups, Machine, Step,
};
use stream_types::share::StateOperation;
use stream_types::{ErrorCode, Now, Offset, Uuid};

const TASKS: Uuid = Uuid([1; 16]);
const SESSION: Duration = Duration::from_secs(45);

/// One topic with this many partitions.
#[derive(Debug)]
struct Cluster(i32);

impl ClusterMetadata for Cluster {
    fn streams_settings(&self, _: &str) -> Arc<stream_coordinator::group::streams::StreamsSettings> {
        unreachable!("these tests have no streams groups")
    }

    fn version(&self) -> u64 {
        0
    }

    fn topic(&self, _: &str) -> Option<(Uuid, i32)> {
        Some((TASKS, self.0))
    }

    fn topic_name(&self, _: Uuid) -> Option<Str> {
        Some("tasks".into())
    }

    fn settings(&self, _: &str) -> Arc<ConsumerSettings> {
        unreachable!("these tests have no consumer groups")
    }

    fn share_settings(&self, _: &str) -> ShareSettings {
        ShareSettings {
            session_timeout: SESSION,
            heartbeat_interval: SESSION / 9,
            assignment_interval: Duration::ZERO,
            size_max: 200,
        }
    }
}

struct Shard {
    machine: Groups<()>,
    log: Vec<CoordinatorRecord>,
    jobs: Vec<StateJob>,
    now: Now,
}

impl Shard {
    /// Without `partitions`, as an early release that serves only classic groups.
    fn load(log: &[CoordinatorRecord], partitions: Option<i32>) -> Shard {
        let config = GroupConfig {
            session_timeout_min: SESSION,
            session_timeout_max: SESSION,
            initial_rebalance_delay: Duration::ZERO,
            size_max: 1,
            offset_metadata_bytes_max: 0,
            offsets_retention: Some(Duration::ZERO),
            offsets_retention_check_interval: SESSION,
        };
        let mut machine = Groups::new(Arc::new(config), 1);
        if let Some(partitions) = partitions {
            machine = machine.with_metadata(Arc::new(Cluster(partitions)));
        }

        let mut shard = Shard { machine, log: Vec::new(), jobs: Vec::new(), now: Now::default() };
        shard.run(|_, _| Step { records: log.to_vec(), ..Step::new() });
        shard.run(Machine::loaded);
        shard
    }

    fn run(&mut self, decide: impl FnOnce(&mut Groups<()>, Now) -> Step<()>) -> Option<GroupReply> {
        let step = decide(&mut self.machine, self.now);
        for record in step.records {
            self.machine
                .replay(Offset(self.log.len() as i64), &record.key, record.value.as_ref())
                .expect("its own record");
            self.log.push(record);
        }
        self.jobs.extend(step.requests);
        step.replies.into_iter().next().map(|(_, reply)| reply)
    }

    fn share(&mut self, command: ShareCommand) -> Option<GroupReply> {
        self.run(|machine, now| machine.handle(now, GroupCommand::Share("workers".into(), Box::new(command)), ()))
    }

    fn join(&mut self, member: usize) -> Result<Vec<i32>, ErrorCode> {
        let join = ShareHeartbeat {
            member_id: member.to_string().into(),
            topics: Some(vec!["tasks".into()]),
            ..Default::default()
        };
        match self.share(ShareCommand::Heartbeat(join)) {
            Some(GroupReply::Share(Ok(ShareReply::Heartbeat(accepted)))) => {
                Ok(accepted.assignment.iter().flatten().map(|it| it.1).collect())
            }
            Some(GroupReply::Share(Err(rejection))) => Err(rejection.error),
            other => panic!("{other:?}"),
        }
    }

    /// Ends the only job, and returns its last operation.
    fn end_job(&mut self, outcome: JobOutcome) -> StateOperation {
        assert_eq!(self.jobs.len(), 1);
        self.share(ShareCommand::JobEnded(outcome));
        let job = self.jobs.remove(0);
        let (_, operation) = job.operations().last().expect("an operation");
        operation.clone()
    }

    fn wait(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic.plus(time);
        self.run(Machine::tick);
    }

    fn group_type(&mut self) -> Option<GroupType> {
        let reply = self.run(|machine, now| machine.handle(now, GroupCommand::TypeOf("workers".into()), ()));
        if let Some(GroupReply::TypeOf(found)) = reply { found } else { panic!("{reply:?}") }
    }
}

#[test]
fn a_partition_is_assigned_only_with_state_and_every_prefix_of_the_log_recovers() {
    let mut shard = Shard::load(&[], Some(1));
    assert_eq!(shard.join(0), Ok(vec![]));
    shard.end_job(JobOutcome::Failed(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(shard.join(0), Ok(vec![]));
    shard.wait(Duration::from_secs(1));
    assert!(matches!(
        shard.end_job(JobOutcome::Committed),
        StateOperation::Initialize { start_offset: Offset(-1), .. }
    ));
    assert_eq!(shard.join(0), Ok(vec![0]));

    let mut shard = Shard::load(&shard.log, Some(2));
    assert!(matches!(shard.end_job(JobOutcome::Committed), StateOperation::Initialize { start_offset: Offset(0), .. }));
    shard.wait(SESSION);
    assert_eq!(shard.group_type(), Some(GroupType::Share), "it outlives its members");
    assert_eq!(shard.share(ShareCommand::Change(ShareChange::DeleteGroup)), None);
    assert_eq!(shard.join(0), Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(Shard::load(&shard.log, Some(2)).jobs, shard.jobs, "the deletion is resumed");
    assert!(matches!(shard.end_job(JobOutcome::Committed), StateOperation::Delete { .. }));
    assert_eq!((shard.group_type(), Shard::load(&shard.log, Some(2)).group_type()), (None, None));

    for length in 0..shard.log.len() {
        let mut loaded = Shard::load(&shard.log[..length], Some(2));
        while loaded.join(0) != Ok(vec![0, 1]) {
            loaded.end_job(JobOutcome::Committed);
        }
    }
}

#[test]
fn a_group_catches_up_with_newer_state() {
    let mut shard = Shard::load(&[], Some(1));
    let reset = ShareCommand::Change(ShareChange::Reset(BTreeMap::from([((TASKS, 0), Offset(3))])));
    shard.share(reset.clone());
    shard.end_job(JobOutcome::Fenced(40));
    shard.share(reset);
    assert!(matches!(
        shard.end_job(JobOutcome::Committed),
        StateOperation::Initialize { state_epoch: 41.., is_reset: true, .. }
    ));
}

#[test]
fn a_classic_group_that_took_the_id_before_the_upgrade_wins() {
    let mut kafka = Shard::load(&[], Some(1));
    assert_eq!(kafka.join(0), Ok(vec![]));
    let mut old = Shard::load(&kafka.log, None);
    assert_eq!((old.group_type(), old.join(0)), (None, Err(ErrorCode::UnsupportedVersion)));
    assert_eq!(Shard::load(&old.log, Some(1)).group_type(), Some(GroupType::Share));

    let topics =
        vec![CommitTopic { name: "tasks".into(), topic_id: TASKS, partitions: vec![CommitPartition::default()] }];
    let commit = CommitOffsets { group_id: "workers".into(), topics, ..CommitOffsets::default() };
    old.run(|machine, now| machine.handle(now, GroupCommand::CommitOffsets(commit), ()));
    let mut upgraded = Shard::load(&old.log, Some(1));
    assert!(matches!(upgraded.end_job(JobOutcome::Committed), StateOperation::Delete { .. }));
    assert_eq!((upgraded.group_type(), upgraded.machine.committed_offsets().count()), (Some(GroupType::Classic), 1));
    assert_eq!(Shard::load(&upgraded.log, Some(1)).log, upgraded.log, "the share group is gone for good");
}

#[test]
fn every_member_has_work_and_partitions_have_equally_many_members() {
    for partitions in [1usize, 2, 3, 7, 12] {
        let mut shard = Shard::load(&[], Some(partitions as i32));
        shard.share(ShareCommand::Change(ShareChange::Subscribe(TASKS)));
        shard.end_job(JobOutcome::Committed);
        for members in 1..=26 {
            let assigned: Vec<Vec<i32>> = (0..members).rev().flat_map(|member| shard.join(member)).collect();
            let least = assigned.iter().map(Vec::len).min().unwrap_or(0);
            assert!(least > 0 && assigned.iter().all(|one| one.len() <= least + 1), "{assigned:?}");
            for partition in 0..partitions as i32 {
                assert_eq!(
                    assigned.iter().filter(|one| one.contains(&partition)).count(),
                    members.div_ceil(partitions)
                );
            }
        }
    }
}
