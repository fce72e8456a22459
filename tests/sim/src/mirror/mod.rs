//! A primary and its standby: copying, a forced failover, the rejoin, and the planned switch back.
//!
//! Both clusters have the real controller decisions, replicas, logs, group coordinator and mirror machines. Leaders change, nodes lose
//! power, followers and metadata lag, the mirror coordinator restarts, and messages are lost, repeated and delayed.

mod copy;
mod node;
mod oracle;
mod site;
mod workload;

use stream_metadata::commands::NewTopic;
use stream_metadata::commands::mirror::{AlterMirrors, NewMirror, NewMirrorPartition, StartMirrors, Transition};
use stream_metadata::image::SourceObservation;
use stream_mirror::BatchSummary;
use stream_mirror::rejoin::PromotedTopic;
use stream_types::mirror::MirrorState;
use stream_types::{Monotonic, Now, Offset, PartitionIndex, WallMillis};

use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};
use site::Site;

/// What the seeds of this scenario have to reach.
pub const OUTCOMES: &[&str] = &[
    "mirror/lost-records",
    "mirror/aborted-transaction",
    "mirror/set-aside",
    "mirror/overtaken",
    "mirror/offsets-copied",
    "mirror/offsets-refused",
    "mirror/switched-back",
];

const TOPIC: &str = "events";
const PARTITIONS: [PartitionIndex; 2] = [PartitionIndex(0), PartitionIndex(1)];
const STEP_MILLIS: u64 = 200;
const WAIT_STEPS_MAX: usize = 2_000;

struct World<'a> {
    now: Now,
    random: Random,
    trace: &'a mut Trace,
    primary: Site,
    standby: Site,
    link: copy::Link,
    workload: workload::Workload,
    history: oracle::History,
}

pub(crate) fn run(seed: u64, trace: &mut Trace) -> Checked {
    let (mut random, now) =
        (Random::new(seed, Stream::Workload), Now { monotonic: Monotonic::default(), wall: WallMillis(1 << 40) });
    let (mut primary, standby) = (Site::new("a", now, &mut random), Site::new("b", now, &mut random));
    primary.create_topic(now);
    let (link, workload, history) = Default::default();
    let mut world = World { now, random, trace, primary, standby, link, workload, history };
    world.run_for(30)?;
    world.start_mirror()?;
    world.run_for(100)?;
    world.fail_over()?;
    world.run_for(30)?;
    world.start_mirror()?;
    world.workload.deletes_records = true;
    world.run_for(100)?;
    world.switch_back()?;
    world.run_for(20)
}

impl World<'_> {
    fn step(&mut self) -> Checked {
        let monotonic = self.now.monotonic.plus(std::time::Duration::from_millis(STEP_MILLIS));
        self.now = Now { monotonic, wall: WallMillis(self.now.wall.0 + STEP_MILLIS as i64) };
        self.primary.step(self.now, self.trace)?;
        self.standby.step(self.now, self.trace)?;
        self.record_history()?;
        self.run_clients()?;
        if self.standby.state().is_some_and(MirrorState::is_mirror) {
            self.copy()?;
            self.check_standby()?;
        }
        Ok(())
    }

    fn run_for(&mut self, steps: usize) -> Checked {
        (0..steps).try_for_each(|_| self.step())
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&World<'_>) -> bool) -> Checked {
        for _ in 0..WAIT_STEPS_MAX {
            if is_done(self) {
                return Ok(());
            }
            self.step()?;
        }
        Err(Violation(format!("never: {what}; {:?}", self.link.gate.obstacles())))
    }

    /// `mirror start`, with `--rejoin` if the standby has been the primary.
    fn start_mirror(&mut self) -> Checked {
        let is_ready =
            |site: &Site| site.topic().is_none() || PARTITIONS.iter().all(|index| site.settled_log(*index).is_some());
        self.run_until("every partition has a leader", |world| is_ready(&world.primary) && is_ready(&world.standby))?;
        let (source, own) = (self.primary.topic().expect("it was created"), self.standby.topic());
        let promoted = PromotedTopic::of(&self.primary.image, &source);
        if let Some((promoted, own)) = promoted.as_ref().zip(own.as_ref()) {
            promoted.check(&self.standby.image, own).map_err(Violation)?;
        }
        let mut partitions = Vec::new();
        for index in PARTITIONS {
            let logs = self.standby.settled_log(index).zip(self.primary.settled_log(index));
            let rejoin = promoted
                .as_ref()
                .zip(logs.as_ref())
                .map(|(promoted, (own, _))| promoted.point(index, own.log_end(), false));
            if let Some((point, (own, source))) = rejoin.zip(logs) {
                let [own, source] =
                    [own, source].map(|log| BatchSummary::before(&log, point.common_end).ok().flatten());
                promise!(!BatchSummary::differ(own, source), "partition {index} differs below {point:?}");
                self.history.rejoined(index, point.common_end);
            }
            let observed =
                SourceObservation { leader_epoch: source.partitions[&index].leader_epoch, ..Default::default() };
            partitions.push(NewMirrorPartition { start_offset: Some(Offset::ZERO), observed, rejoin });
        }
        let new = NewMirror {
            topic: NewTopic::new(TOPIC, -1, 3),
            existing: own.map(|own| (own.id, None)),
            source_topic_id: source.id,
            partitions,
            replaces: None,
        };
        let source_cluster_id = self.primary.image.cluster_id().to_owned();
        let start = StartMirrors {
            source_cluster_id,
            all_except: Some(Vec::new()),
            is_automatic: false,
            topics: vec![new],
            ..StartMirrors::default()
        };
        self.link = copy::Link::default();
        self.standby.alter(self.now, AlterMirrors::Start(start))
    }

    /// The primary goes on for a while without knowing.
    fn fail_over(&mut self) -> Checked {
        self.link.down_until = WallMillis(i64::MAX);
        self.standby.transition(self.now, Transition::Force)?;
        self.run_until("the forced promotion ends", |world| world.standby.state() == Some(MirrorState::Promoted))?;
        self.switch_roles(true)
    }

    fn switch_back(&mut self) -> Checked {
        self.standby.transition(self.now, Transition::Promote { deadline: WallMillis(i64::MAX) })?;
        self.run_for(20)?;
        self.primary.transition(self.now, Transition::Demote)?;
        self.run_until("the promotion ends", |world| world.standby.state() == Some(MirrorState::Promoted))?;
        self.trace.outcome("mirror/switched-back");
        self.switch_roles(false)
    }

    fn switch_roles(&mut self, is_forced: bool) -> Checked {
        self.check_promotion(is_forced)?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.workload = workload::Workload::default();
        Ok(())
    }
}
