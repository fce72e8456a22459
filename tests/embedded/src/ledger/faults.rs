//! What happens to the machines. No fault destroys the last copy of a record, so the model needs no exception for one.

use std::time::Duration;

use stream_log::disk::memory::Loss;
use stream_sim::random::{Random, Stream};
use tokio::time::{sleep, timeout};

use super::{PARTITIONS, Run, TOPIC};
use crate::disk::{Jitter, Operation, Pause};
use crate::eventually;
use crate::virtual_host::is_virtual;

/// Acknowledged between two faults.
const RECORDS_PER_FAULT: i64 = 40;
/// Twice the session timeout.
const OUTAGE_MILLIS_MAX: u64 = 6_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    Restart,
    Kill,
    KillAll,
    PowerLoss,
    /// Writes to the topic hang for long enough that a follower leaves the ISR.
    StalledDisk,
    LostDisk,
    /// An operator frees space by hand, and wants the broker to lead again while it is repaired.
    RemovedSegments,
    RemovedPartition,
    /// A broker returns with an earlier copy of its volume.
    OldSnapshot,
    PowerLossAll,
    /// A flipped bit in each replica.
    DamagedReplicas,
    /// In the object store, if the plan has one.
    DamagedObject,
    FullDisk,
    /// SIGSTOP. This and the next two can outlast a broker's session, and need the virtual host.
    Freeze,
    /// The other nodes do not reach it, but clients do.
    Isolation,
    OneWayCut,
}

impl Fault {
    pub(super) const ALL: [Fault; 16] = [
        Fault::Restart,
        Fault::Kill,
        Fault::KillAll,
        Fault::PowerLoss,
        Fault::StalledDisk,
        Fault::LostDisk,
        Fault::RemovedSegments,
        Fault::RemovedPartition,
        Fault::OldSnapshot,
        Fault::PowerLossAll,
        Fault::DamagedReplicas,
        Fault::DamagedObject,
        Fault::FullDisk,
        Fault::Freeze,
        Fault::Isolation,
        Fault::OneWayCut,
    ];

    /// Whether the manual promises that a cluster of so many brokers loses nothing by it.
    pub(super) fn is_tolerated(self, brokers: usize, flush_policy: &str) -> bool {
        match self {
            Fault::PowerLossAll => brokers == 1 || flush_policy == "always",
            Fault::Isolation | Fault::OneWayCut => brokers > 1,
            _ => brokers > 1 || !self.destroys_a_copy(),
        }
    }

    fn destroys_a_copy(self) -> bool {
        matches!(
            self,
            Fault::LostDisk
                | Fault::RemovedSegments
                | Fault::RemovedPartition
                | Fault::OldSnapshot
                | Fault::DamagedReplicas
        )
    }

    fn needs_virtual_host(self) -> bool {
        matches!(self, Fault::Freeze | Fault::Isolation | Fault::OneWayCut)
    }
}

impl Run {
    pub(super) async fn inject_faults(&self, faults: &[Fault]) {
        let mut random = Random::new(self.seed(), Stream::Disk);
        for fault in faults {
            // A procedure may have left a smaller cluster than the plan's.
            let is_possible = fault.is_tolerated(self.cluster.brokers().len(), self.plan.flush_policy)
                && (is_virtual() || !fault.needs_virtual_host());
            let fault = if is_possible { fault } else { &Fault::Kill };
            for node in self.cluster.nodes() {
                let random = Random::new(random.draw(), Stream::Disk);
                self.cluster.set_jitter(node, Some(Jitter { random, path: "", per_mille: 15, millis_max: 30 }));
            }
            self.wait_for_progress().await;
            // Durability is promised for one loss at a time.
            if fault.destroys_a_copy() || *fault == Fault::PowerLoss {
                self.cluster.wait_until_healthy().await;
            }
            Box::pin(self.inject(*fault, &mut random)).await;
            if let Some(standby) = self.standby.as_ref().filter(|_| random.chance(400)) {
                standby.lose_power(1).await;
                standby.start(&[1]).await;
            }
        }
        self.cluster.nodes().into_iter().for_each(|node| self.cluster.set_jitter(node, None));
        self.wait_for_progress().await;
    }

    async fn inject(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let broker = *random.pick(cluster.brokers());
        let mut down = vec![*random.pick(&cluster.nodes())];
        match fault {
            Fault::Restart => cluster.stop(&down).await,
            Fault::Kill => {
                let _midway = self.pause_midway(down[0], random).await;
                cluster.kill(&down).await;
            }
            Fault::PowerLoss => {
                let _midway = self.pause_midway(down[0], random).await;
                cluster.lose_power(down[0]).await;
            }
            Fault::KillAll => {
                down = cluster.nodes();
                cluster.kill(&down).await;
            }
            Fault::PowerLossAll => {
                down = cluster.nodes();
                cluster.lose_power_on(&down, Loss::Random).await;
            }
            Fault::RemovedPartition => {
                down = vec![broker];
                self.stop_spare(broker).await;
                cluster.remove_partition(broker, &format!("{TOPIC}-{}", random.pick(&PARTITIONS)));
            }
            Fault::OldSnapshot => {
                down = vec![broker];
                cluster.stop(&down).await;
                let snapshot = cluster.copy_files(broker);
                cluster.start(&down).await;
                self.wait_for_progress().await;
                self.stop_spare(broker).await;
                cluster.restore_files(broker, &snapshot);
            }
            Fault::DamagedReplicas => return self.damage_replicas(random).await,
            Fault::DamagedObject => return self.damage_tiered_index(random).await,
            Fault::FullDisk => return self.fill_disk(Some(broker), random.below(OUTAGE_MILLIS_MAX)).await,
            Fault::Freeze => {
                cluster.freeze(down[0]);
                sleep(Duration::from_millis(random.below(OUTAGE_MILLIS_MAX))).await;
                return cluster.thaw(down[0]);
            }
            Fault::Isolation | Fault::OneWayCut => {
                let others: Vec<i32> = cluster.nodes().into_iter().filter(|node| *node != down[0]).collect();
                match fault {
                    Fault::Isolation => cluster.isolate(down[0]),
                    _ => cluster.cut(&down, &[*random.pick(&others)]),
                }
                sleep(Duration::from_millis(random.below(OUTAGE_MILLIS_MAX))).await;
                return cluster.heal_network();
            }
            Fault::LostDisk => {
                down = vec![broker];
                cluster.kill(&down).await;
                cluster.replace_disk(broker);
                assert!(!cluster.problems().await.is_empty(), "rule 5: the status is healthy without broker {broker}");
            }
            Fault::StalledDisk => {
                cluster.note(format_args!("the disk of {broker} stalls"));
                let _pause = cluster.pause_disk(broker, |operation, path, _| {
                    operation == Operation::Write && path.to_string_lossy().contains(TOPIC)
                });
                return sleep(Duration::from_millis(random.below(3500))).await;
            }
            Fault::RemovedSegments => return self.remove_segments(broker, random).await,
        }
        sleep(Duration::from_millis(random.below(800))).await;
        cluster.start(&down).await;
    }

    async fn remove_segments(&self, broker: i32, random: &mut Random) {
        let cluster = &self.cluster;
        self.is_quiet.set(random.chance(700));
        self.stop_spare(broker).await;
        for partition in PARTITIONS {
            cluster.remove_oldest_segment(broker, &format!("{TOPIC}-{partition}"));
        }
        let random = Random::new(random.draw(), Stream::Disk);
        cluster.set_jitter(broker, Some(Jitter { random, path: TOPIC, per_mille: 500, millis_max: 30 }));
        cluster.start(&[broker]).await;
        let elections = async {
            loop {
                for partition in PARTITIONS {
                    // Refused for as long as the replica is not in sync.
                    let _ = cluster.try_to_elect(TOPIC, partition, broker).await;
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        let _ = timeout(Duration::from_secs(4), elections).await;
        self.is_quiet.set(false);
    }

    /// Holds a node at one of its next changes of the disk. A random moment would rarely be between the steps of a roll or a rename.
    async fn pause_midway(&self, node: i32, random: &mut Random) -> Pause {
        let kind =
            *random.pick(&[Operation::Create, Operation::Write, Operation::Sync, Operation::Rename, Operation::Remove]);
        let mut skipped = random.below(8);
        let pause = self.cluster.pause_disk(node, move |operation, _, _| {
            operation == kind && skipped.checked_sub(1).inspect(|left| skipped = *left).is_none()
        });
        let _ = timeout(Duration::from_secs(1), pause.reached()).await;
        pause
    }

    /// Stops a broker whose records the others have too.
    async fn stop_spare(&self, broker: i32) {
        self.cluster.wait_until_healthy().await;
        self.cluster.stop(&[broker]).await;
    }

    async fn wait_for_progress(&self) {
        let ends = || PARTITIONS.map(|partition| self.model.borrow_mut().partition(partition).end());
        let before = ends();
        eventually("rule 4: writes resume", async || {
            ends().iter().zip(before).all(|(end, before)| *end >= before + RECORDS_PER_FAULT)
        })
        .await;
    }
}
