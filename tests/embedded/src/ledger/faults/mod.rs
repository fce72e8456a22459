//! What happens to the machines, the network and the object store. Only [`Fault::LostSegment`] destroys the last copy of a record.

mod damage;
mod disturbances;
mod failed_disk;
mod full_disks;
mod half_alive;
mod maintenance;
mod missed;
mod objects;
mod outage;
mod repairs;
mod shrinking_isr;
mod step;

use std::time::Duration;

use stream_sim::random::Random;

use self::Fault::*;
pub(super) use self::full_disks::{ANALYTICS, HEADROOM_BYTES, RESERVE_BYTES};
pub(super) use self::step::Step;
use super::operator::Action;
use super::{Feature, PARTITIONS, Plan, Run, TOPIC, sleep_ms};
use crate::disk::Jitter;
use crate::virtual_host::is_virtual;
use crate::{eventually, retry};

/// The first three groups are the parts of an outage, which a `Step` combines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// A controlled shutdown.
    Stop,
    /// It ends with kill -9, as when it outlasts its grace period.
    InterruptedStop,
    Kill,
    PowerLoss,

    /// Instead of one.
    TwoNodes,
    AllNodes,
    /// The victim is a leader with records that its followers have not fetched.
    Orphaned,
    /// The victim goes down before it has room again.
    FilledDisk,
    FailedSync,
    /// It lasts so long that compaction and retention pass the replicas.
    LongOutage,
    /// The nodes return with other sizes and intervals.
    Reconfigured,
    /// The victim crashes during its recovery.
    InterruptedStart,

    LostDisk,
    /// The victim returns with an earlier copy of its volume.
    OldSnapshot,
    RemovedPartition,
    /// One of each partition.
    RemovedSegments,
    /// A flipped bit in a record or in a header field, or a zeroed block, in a closed segment.
    DamagedSegment,
    /// The same in the active segment.
    DamagedTail,
    /// The leader epoch of the last batch.
    DamagedEpoch,
    /// Several indexes, snapshots and checkpoints of one replica.
    DamagedDerivedFiles,

    /// Two brokers that cannot replicate from each other lead in turn.
    RivalLeaders,
    /// The replicas of a partition fail one after the other, one of them with a loss, and the first returns first.
    ShrinkingIsr,
    /// The standby is down for so long that compaction and retention pass it.
    StandbyOutage,

    /// Writes to the topic hang for long enough that a follower leaves the ISR.
    StalledDisk,
    SlowDisk,
    FullDisk,
    /// A node's next open fails for lack of descriptors, and perhaps later ones.
    FailedOpen,
    /// SIGSTOP. This and the next three can outlast a broker's session.
    Freeze,
    /// The other nodes do not reach it, but clients do.
    Isolation,
    OneWayCut,
    SilentPort,
    /// It jumps ahead, and later back.
    WrongClock,
    FailingStore,
    HangingStore,

    /// A flipped bit in each replica.
    DamagedReplicas,
    DamagedTieredIndex,
    DamagedBackup,
    /// The oldest segment of a partition that has no other replica and no backup. The operator accepts the loss.
    LostSegment,

    /// Leaders move while each broker in turn cannot write its metadata log.
    LaggingMetadata,
    /// A replica misses a DeleteRecords, and can win the election after a crash of all nodes.
    MissedDeletion,
    /// A follower stalls while there is no controller.
    MissedIsrChange,
    /// A replica loses a segment, the second has damage in the middle of it, and the intact third is down for a while.
    PartialRepair,

    /// A leader's data port is silent, and its controller port works. This and the next three last until clients are served again.
    SilentLeader,
    /// Between a leader and a follower, in both directions.
    CutLink,
    /// A follower's writes hang.
    StalledFollower,
    /// A leader may not open a closed segment.
    UnreadableSegment,

    /// Every broker's disk fills to its reserve.
    FullDisks,
    /// The same, but the headroom of the priority topics is left.
    Headroom,
    /// One of a broker's two disks fails and stays failed, perhaps through a restart.
    FailedDisk,

    /// This and the next are the operator's.
    VoterChange,
    /// One of the plan's features is turned off, and on again.
    Toggle,
}

impl Fault {
    /// Without [`Fault::SPECIFIC`] and [`Fault::LASTING_ON_DISKS`].
    pub const ALL: [Fault; 40] = [
        Stop,
        InterruptedStop,
        Kill,
        PowerLoss,
        TwoNodes,
        AllNodes,
        Orphaned,
        FilledDisk,
        FailedSync,
        LongOutage,
        Reconfigured,
        InterruptedStart,
        LostDisk,
        OldSnapshot,
        RemovedPartition,
        RemovedSegments,
        DamagedSegment,
        DamagedTail,
        DamagedEpoch,
        DamagedDerivedFiles,
        RivalLeaders,
        ShrinkingIsr,
        StandbyOutage,
        StalledDisk,
        SlowDisk,
        FullDisk,
        FailedOpen,
        Freeze,
        Isolation,
        OneWayCut,
        SilentPort,
        WrongClock,
        FailingStore,
        HangingStore,
        DamagedReplicas,
        DamagedTieredIndex,
        DamagedBackup,
        LostSegment,
        VoterChange,
        Toggle,
    ];
    /// Few plans can have these, so they are not drawn: each such plan ends with them.
    pub const SPECIFIC: [Fault; 8] = [
        LaggingMetadata,
        MissedDeletion,
        MissedIsrChange,
        PartialRepair,
        SilentLeader,
        CutLink,
        StalledFollower,
        UnreadableSegment,
    ];
    /// These last until the ledger has seen what must go on meanwhile. They come last in some plans.
    pub const LASTING_ON_DISKS: [Fault; 3] = [Headroom, FullDisks, FailedDisk];
    /// Crashes and restarts, power loss, network faults and full disks.
    pub const PLAIN: [Fault; 21] = [
        Stop,
        InterruptedStop,
        Kill,
        PowerLoss,
        TwoNodes,
        AllNodes,
        Orphaned,
        FilledDisk,
        LongOutage,
        InterruptedStart,
        StandbyOutage,
        ShrinkingIsr,
        RivalLeaders,
        Isolation,
        OneWayCut,
        SilentPort,
        SilentLeader,
        CutLink,
        FullDisk,
        FullDisks,
        Headroom,
    ];
    /// These deliver a request long after its sender has given up.
    pub(super) const DELAYING: [Fault; 5] = [RivalLeaders, Freeze, Isolation, OneWayCut, SilentPort];
    /// Only the scrub finds these.
    pub(super) const SILENT: [Fault; 6] =
        [DamagedReplicas, DamagedSegment, DamagedTail, DamagedEpoch, DamagedTieredIndex, DamagedBackup];

    /// The faults that a feature's own code has to handle. Most of its plans have one.
    pub(super) fn aimed_at(feature: Feature) -> &'static [Fault] {
        match feature {
            Feature::Compaction => &[LongOutage],
            Feature::Standby => &[StandbyOutage],
            Feature::Retention | Feature::Holds => &[LongOutage, WrongClock, AllNodes],
            Feature::Tiering => &[LongOutage, FailingStore, HangingStore, DamagedTieredIndex],
            Feature::Continuous => &[FailingStore, HangingStore, DamagedBackup, DamagedSegment],
            Feature::Queue | Feature::Validation => &[FilledDisk],
            Feature::Transactions | Feature::Aggregator | Feature::Group | Feature::Deduplication => {
                &[ShrinkingIsr, RivalLeaders]
            }
            _ => &[],
        }
    }

    /// Whether it can happen to this plan on so many brokers, and the manual promises that nothing else is lost by it.
    pub(super) fn applies(self, plan: &Plan, brokers: usize) -> bool {
        if plan.is_plain && !Fault::PLAIN.contains(&self) {
            return false;
        }

        let is_replicated = brokers > 1 && !plan.has(Feature::Unreplicated);
        let has_other_copy = is_replicated || plan.has(Feature::Continuous);
        let has_closed_segments = plan.settings.segment_ms.is_some();
        // An election or a reassignment would end a stall, or begin it again.
        let keeps_leaders =
            is_replicated && !plan.actions.iter().any(|action| matches!(action, Action::Elect | Action::Reassign));
        match self {
            Stop | InterruptedStop | Kill | PowerLoss | FilledDisk | FailedSync | Reconfigured | InterruptedStart
            | DamagedDerivedFiles | StalledDisk | SlowDisk | FullDisk | FailedOpen | Freeze | WrongClock | Headroom => {
                true
            }
            // A full disk ends a hold.
            FullDisks => !plan.has(Feature::Holds),
            FailedDisk => plan.settings.has_two_log_dirs,
            TwoNodes | AllNodes | Orphaned | Isolation | OneWayCut | SilentPort => brokers > 1,
            FailingStore | HangingStore | DamagedBackup => plan.has_store(),
            LostDisk => brokers > 1 && has_other_copy,
            RemovedPartition | DamagedTail | DamagedEpoch => has_other_copy,
            RemovedSegments | DamagedSegment => has_other_copy && has_closed_segments,
            LongOutage | OldSnapshot | RivalLeaders | ShrinkingIsr => is_replicated,
            StandbyOutage => plan.has(Feature::Standby),
            DamagedReplicas => is_replicated && has_closed_segments,
            DamagedTieredIndex => plan.has(Feature::Tiering),
            LostSegment => !is_replicated && !plan.has_store() && has_closed_segments,
            LaggingMetadata => is_replicated && (plan.has(Feature::Transactions) || plan.has(Feature::Aggregator)),
            MissedDeletion => is_replicated && plan.actions.contains(&Action::DeleteRecords),
            MissedIsrChange => is_replicated && plan.voters.len() == 1 && !plan.actions.contains(&Action::Elect),
            // A store would have the rest of the segment, and a compacted log is copied whole.
            PartialRepair => {
                is_replicated && has_closed_segments && !plan.has_store() && !plan.has(Feature::Compaction)
            }
            // These two delay requests, which the old transaction protocol does not survive.
            SilentLeader | CutLink => keeps_leaders && !plan.settings.has_old_transactions,
            StalledFollower => keeps_leaders && plan.settings.has_old_transactions,
            // The segment has to stay where it is.
            UnreadableSegment => {
                let removing = [Feature::Compaction, Feature::Retention, Feature::Holds, Feature::Tiering];
                is_replicated && has_closed_segments && !removing.iter().any(|feature| plan.has(*feature))
            }
            VoterChange => brokers > 1 && plan.voters.len() > 1,
            Toggle => plan.has(Feature::Continuous) || maintenance::TOGGLED_ON_THE_TOPIC.iter().any(|it| plan.has(*it)),
        }
    }

    fn destroys_a_copy(self) -> bool {
        matches!(
            self,
            LostDisk
                | RemovedSegments
                | RemovedPartition
                | OldSnapshot
                | DamagedReplicas
                | DamagedSegment
                | DamagedTail
                | DamagedEpoch
                | LostSegment
                | PartialRepair
        )
    }

    fn needs_virtual_host(self) -> bool {
        matches!(
            self,
            Orphaned
                | RivalLeaders
                | Freeze
                | Isolation
                | OneWayCut
                | SilentPort
                | WrongClock
                | FailingStore
                | HangingStore
                | MissedIsrChange
                | SilentLeader
                | CutLink
                | StalledFollower
                | UnreadableSegment
                | FullDisks
                | Headroom
                | FailedDisk
        )
    }
}

impl Run {
    pub(super) async fn inject_faults(&self, steps: &[Step]) {
        let mut random = self.new_random();
        self.wait_for_progress().await;
        for step in steps {
            let step = &step.restricted(&self.plan, self.cluster.brokers().len(), |fault| self.is_possible(fault));
            for node in self.cluster.nodes() {
                self.cluster.set_jitter(
                    node,
                    Some(Jitter { random: self.new_random(), path: "", per_mille: 15, millis_max: 30 }),
                );
            }
            self.is_idle.set([false, self.plan.settings.has_idle_partition]);
            if self.plan.retry_limit.is_some() {
                self.wait_for_resumption().await;
            } else {
                // The next fault may then meet clients that have not recovered yet.
                self.wait_for_progress().await;
            }
            Box::pin(self.compare_state()).await;
            self.prepare_for(step, &mut random).await;
            self.cluster.note(format_args!("{step:?}; idle: {:?}", self.is_idle.get()));
            Box::pin(self.inject_step(step)).await;
            self.keeps_replicas.set(false);

            // Now, because a producer's next batch would correct its state.
            let may_lose_state = step.destroys_a_copy() || step.has(DamagedDerivedFiles);
            self.may_be_repairing.set(self.may_be_repairing.get() || may_lose_state);
            Box::pin(self.compare_state()).await;

            // A batch that is retried after a restore may be stored twice.
            let is_restored = self.has_sole_replicas() && (step.has(LostDisk) || step.has(RemovedPartition));
            self.lost_responses.set([!is_restored; 2]);
            if is_restored {
                self.is_idle.take();
                self.wait_for_progress().await;
            }
            if let Some(standby) = self.standby.as_ref().filter(|_| random.chance(300)) {
                standby.lose_power(1).await;
                standby.start(&[1]).await;
            }
        }
        self.cluster.nodes().into_iter().for_each(|node| self.cluster.set_jitter(node, None));
        self.is_idle.take();
        self.wait_for_resumption().await;
    }

    async fn wait_for_resumption(&self) {
        tokio::join!(self.wait_for_progress(), self.wait_for_each_client("after the fault"));
    }

    /// Until the end of this step, a replicated topic has every broker as a replica. All are in sync when this returns.
    async fn keep_all_replicas(&self) {
        let cluster = &self.cluster;
        self.keeps_replicas.set(true);

        // The operator's last action ends in this lull, and a slow new replica catches up.
        self.is_idle.set([true; 2]);
        cluster.wait_until_healthy().await;
        sleep_ms(300).await;
        if self.has_sole_replicas() {
            let have_ended = async || cluster.client.reassignments().await.is_ok_and(|moving| moving.is_empty());
            eventually("rule 4: reassignments end", have_ended).await;
        } else {
            for partition in PARTITIONS {
                cluster.reassign(TOPIC, partition, cluster.brokers()).await;
                cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() == cluster.brokers().len()).await;
            }
        }
        self.is_idle.take();
    }

    fn is_possible(&self, fault: Fault) -> bool {
        (self.plan.is_allowed(self.cluster.brokers().len()) || !fault.destroys_a_copy())
            && (is_virtual() || !fault.needs_virtual_host())
    }

    async fn prepare_for(&self, step: &Step, random: &mut Random) {
        // Durability is promised for one loss at a time.
        let loses_writes = [PowerLoss, FailedSync, ShrinkingIsr].iter().any(|fault| step.has(*fault));
        if step.destroys_a_copy() || (loses_writes && self.cluster.brokers().len() > 1) {
            self.cluster.wait_until_healthy().await;
        }
        if self.plan.is_upgraded && step.cuts_power_of_several() {
            self.upgrade().await;
        }
        if step.destroys_a_copy() && self.has_sole_replicas() && !step.has(LostSegment) {
            self.is_idle.set([true; 2]);
            self.wait_for_backup().await;
            self.model.borrow_mut().forget_event_ids();
        } else if random.chance(500) {
            let idle = *random.pick(&[[true, false], [false, true], [true, true]]);
            self.is_idle.set([idle[0], idle[1] || self.plan.settings.has_idle_partition]);
            sleep_ms(random.below(800)).await;
        }
    }

    /// The outage and the other faults begin in any order, at most a second apart.
    async fn inject_step(&self, step: &Step) {
        let is_alone = step.faults().count() == 1;
        let wait_for_moment = async || {
            let random = &mut self.new_random();
            if !is_alone && random.chance(500) {
                sleep_ms(random.below(1_000)).await;
            }
        };
        let outage = async {
            if step.is_outage() {
                wait_for_moment().await;
                Box::pin(self.outage(step, &mut self.new_random())).await;
            }
        };
        let others = step.faults().filter(|fault| !fault.is_part_of_outage()).map(async |fault| {
            wait_for_moment().await;
            self.inject(fault, is_alone).await;
        });
        tokio::join!(futures_util::future::join_all(others), outage);

        // Only now, so that the end of one fault does not end what another one suspends.
        if step.damages_files() || step.has(WrongClock) || step.has(Toggle) {
            self.resume_event_ids().await;
        }
    }

    async fn inject(&self, fault: Fault, is_alone: bool) {
        let random = &mut self.new_random();
        match fault {
            StalledDisk | SlowDisk | FullDisk | FailedOpen | Freeze | Isolation | OneWayCut | SilentPort
            | WrongClock => Box::pin(self.disturb(fault, random)).await,
            FailingStore | HangingStore => Box::pin(self.disturb_store(fault, random)).await,
            ShrinkingIsr => Box::pin(self.shrink_isr(random)).await,
            StandbyOutage => Box::pin(self.pass_standby(random)).await,
            RivalLeaders => Box::pin(self.alternate_leaders(random)).await,
            LaggingMetadata => Box::pin(self.outrun_metadata(random)).await,
            MissedDeletion => Box::pin(self.miss_deletion(random)).await,
            MissedIsrChange => Box::pin(self.miss_isr_change(random)).await,
            SilentLeader | CutLink | StalledFollower => Box::pin(self.stall_replication(fault, random)).await,
            UnreadableSegment => Box::pin(self.deny_segment()).await,
            FullDisks => Box::pin(self.fill_to_reserve(random)).await,
            Headroom => Box::pin(self.fill_to_headroom(random)).await,
            FailedDisk => Box::pin(self.fail_disk(random)).await,
            DamagedReplicas => Box::pin(self.damage_replicas(random)).await,
            PartialRepair => Box::pin(self.repair_partially(random)).await,
            DamagedTieredIndex => Box::pin(self.damage_tiered_index(random)).await,
            DamagedBackup => self.damage_backup(random),
            LostSegment => Box::pin(self.lose_segment(random)).await,
            VoterChange => Box::pin(self.change_voters(random)).await,
            Toggle => Box::pin(self.toggle_feature(is_alone, random)).await,
            part => unreachable!("{part:?} is part of an outage"),
        }
    }

    pub(super) fn has_sole_replicas(&self) -> bool {
        self.cluster.brokers().len() == 1 || self.plan.has(Feature::Unreplicated)
    }

    async fn active_controller(&self) -> i32 {
        retry("rule 4: the quorum has a leader", async || self.cluster.client.describe_quorum().await).await.leader_id
    }

    /// In the partitions that are not idle.
    async fn wait_for_progress(&self) {
        let wanted = self.ends().map(|end| end + self.plan.settings.records_per_fault);
        let has_progress = |index: usize| self.is_idle.get()[index] || self.ends()[index] >= wanted[index];
        eventually("rule 4: writes resume", async || has_progress(0) && has_progress(1)).await;
    }
}

/// Gives up without an error.
pub(super) async fn for_at_most(millis: u64, work: impl Future) {
    let _ = tokio::time::timeout(Duration::from_millis(millis), Box::pin(work)).await;
}
