//! Nodes that stop, crash or lose power, also while they recover.

use stream_client::ConfigResource;
use stream_log::disk::memory::Loss;
use stream_sim::random::Random;

use super::{Fault, for_at_most};
use crate::disk::{Operation, Pause};
use crate::eventually;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, sleep_ms};

impl Run {
    pub(super) async fn crash(&self, fault: Fault, random: &mut Random) {
        let cluster = &self.cluster;
        let node = match fault {
            Fault::OrphanedLeader => {
                cluster.wait_for_partition(TOPIC, *random.pick(&PARTITIONS), |_| true).await.leader
            }
            _ => *random.pick(&cluster.nodes()),
        };
        let others: Vec<i32> = cluster.nodes().into_iter().filter(|other| *other != node).collect();
        let down = match fault {
            Fault::RestartAll | Fault::KillAll | Fault::PowerLossAll => cluster.nodes(),
            Fault::KillTwo => vec![node, *random.pick(&others)],
            _ => vec![node],
        };
        let loss = *random.pick(&[Loss::Random, Loss::Everything]);
        match fault {
            Fault::Restart | Fault::RestartAll => cluster.stop(&down).await,
            Fault::OrphanedLeader => {
                cluster.cut(&others, &down);
                sleep_ms(random.between(200, 700)).await;
                cluster.kill(&down).await;
                cluster.heal(&others, &down);
            }
            Fault::FullDiskCrash => {
                cluster.set_disk_full(node, true);
                sleep_ms(random.between(500, 3_000)).await;
                cluster.kill(&down).await;
                self.forget_unsaved_event_ids();
            }
            Fault::FailedSync => {
                cluster.fail_next_sync(node, random.pick::<&str>(&["", TOPIC, "hanzo-journal", "hanzo-metadata"]));
                for_at_most(1_000, eventually("an fsync fails", async || cluster.has_failed_sync(node))).await;
                if cluster.has_failed_sync(node) {
                    self.reach("failed fsync");
                }
                sleep_ms(random.below(400)).await;
                // Without a power loss, the page cache still shows what the disk has dropped.
                self.end_process(&down, random.chance(500).then_some(loss)).await;
            }
            _ => {
                let midway = self.pause_midway(node, 8, random);
                for_at_most(*random.pick(&[0, 500]), midway.reached()).await;
                self.end_process(&down, matches!(fault, Fault::PowerLoss | Fault::PowerLossAll).then_some(loss)).await;
            }
        }
        Box::pin(self.come_back(fault, node, &down, random)).await;
    }

    /// `node` is one of those that are down, and may fail again meanwhile.
    async fn come_back(&self, fault: Fault, node: i32, down: &[i32], random: &mut Random) {
        let cluster = &self.cluster;
        let count = cluster.nodes().len();
        sleep_ms(random.below(500)).await;
        if 2 * down.len() < count && (fault == Fault::OrphanedLeader || random.chance(300)) {
            for_at_most(4_000, self.wait_for_progress()).await;
        }
        if random.chance(250) {
            let midway = self.pause_midway(node, 24, random);
            cluster.launch(&[node]);
            for_at_most(500, midway.reached()).await;
            self.reach("interrupted recovery");
            self.end_process(&[node], (count == 1 || fault == Fault::PowerLoss).then_some(Loss::Random)).await;
        }
        // The one with the least may be back first.
        if down.len() > 1 && random.chance(500) {
            cluster.launch(&down[1..]);
            sleep_ms(random.below(2_000)).await;
            cluster.launch(&down[..1]);
        } else {
            cluster.launch(down);
        }
        cluster.wait_until_serving(down).await;
    }

    /// With two replicas, because the third broker may be needed for the quorum.
    pub(super) async fn shrink_isr(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let isr = cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() > 1).await.isr;
        let [first, last] = [isr[0], isr[1]];
        // With one, the last replica goes on alone, and has to sync. With two, the first stays eligible until its loss is known.
        let min_insync_replicas = random.between(1, 2);
        let topic = ConfigResource::topic(TOPIC);
        cluster.reassign(TOPIC, partition, &[first, last]).await;
        cluster.alter_config(&topic, &format!("min.insync.replicas={min_insync_replicas}")).await;
        self.is_idle.take();
        self.wait_for_progress().await;
        self.end_process(&[first], (min_insync_replicas == 2).then_some(Loss::Everything)).await;
        for_at_most(3_000, cluster.wait_for_partition(TOPIC, partition, |state| !state.isr.contains(&first))).await;
        if min_insync_replicas == 1 {
            let _unsynced = cluster.pause_disk(last, |operation, path, _| {
                operation == Operation::Sync && !path.to_string_lossy().contains("hanzo-metadata")
            });
            sleep_ms(random.between(300, 800)).await;
            cluster.lose_power_on(&[last], Loss::Everything).await;
        } else {
            cluster.kill(&[last]).await;
        }
        cluster.launch(&[first]);
        for_at_most(4_000, cluster.wait_until_serving(&[first])).await;
        sleep_ms(random.below(500)).await;
        cluster.launch(&[last]);
        cluster.wait_until_serving(&[first, last]).await;
        cluster.alter_config(&topic, "min.insync.replicas=2").await;
        cluster.reassign(TOPIC, partition, cluster.brokers()).await;
    }

    pub(super) async fn stay_down(&self, random: &mut Random) {
        let down = [*random.pick(self.standby.as_ref().unwrap_or(&self.cluster).brokers())];
        let millis = random.between(3_500, 5_000);
        self.is_idle.take();
        if let Some(standby) = &self.standby {
            // The standby lists no end while it copies a partition again. If that takes longer than `delete.retention.ms`, it starts
            // over until the producers pause.
            self.is_idle.set([self.plan.has(Feature::Compaction); 2]);
            let outage = async {
                self.is_idle.take();
                sleep_ms(millis).await;
            };
            return self.pass_standby(standby, &down, outage).await;
        }
        self.cluster.kill(&down).await;
        sleep_ms(millis).await;
        self.cluster.start(&down).await;
    }

    async fn end_process(&self, nodes: &[i32], power_loss: Option<Loss>) {
        match power_loss {
            Some(loss) => self.cluster.lose_power_on(nodes, loss).await,
            None => self.cluster.kill(nodes).await,
        }
    }

    /// Holds a node at one of its next changes of the disk. A random moment would rarely be between the steps of a roll or a rename.
    fn pause_midway(&self, node: i32, skipped_max: u64, random: &mut Random) -> Pause {
        let kind =
            *random.pick(&[Operation::Create, Operation::Write, Operation::Sync, Operation::Rename, Operation::Remove]);
        let mut skipped = random.below(skipped_max);
        self.cluster.pause_disk(node, move |operation, _, _| {
            operation == kind && skipped.checked_sub(1).inspect(|left| skipped = *left).is_none()
        })
    }
}
