//! Nodes go down and return. The step says what comes before, how they stop, what is damaged meanwhile, and how they
//! start. Everything but the stop itself happens to one of them, the *victim*.

use std::path::Path;

use stream_disk::memory::Loss;
use stream_sim::random::Random;

use super::Fault::*;
use super::{Step, for_at_most};
use crate::disk::{Jitter, Operation, Pause};
use crate::eventually;
use crate::ledger::{PARTITIONS, Run, TOPIC, sleep_ms};

impl Run {
    pub(super) async fn outage(&self, step: &Step, random: &mut Random) {
        let cluster = &self.cluster;
        let (victim, partition) = self.pick_victim(step, random).await;
        let others: Vec<i32> = cluster.nodes().into_iter().filter(|other| *other != victim).collect();
        let mut down = vec![victim];
        if step.has(AllNodes) {
            down.extend(&others);
        } else if step.has(TwoNodes) {
            down.push(*random.pick(&others));
        }

        let snapshot = if step.has(OldSnapshot) { Some(self.take_snapshot(victim).await) } else { None };
        self.weaken(step, victim, &others, random).await;
        self.stop_nodes(step, &down, random).await;
        if step.has(Orphaned) {
            cluster.heal(&others, &[victim]);
        }
        if step.has(FilledDisk) {
            self.forget_unsaved_event_ids();
        }

        if let Some(snapshot) = snapshot {
            cluster.restore_files(victim, &snapshot);
        }
        let damaged = self.damage(step, victim, partition, random);
        if step.has(Reconfigured) {
            cluster.change_settings(&self.plan.settings.redrawn(random).of_storage());
        }
        self.stay_down(step, &down, random).await;

        self.start_nodes(step, &down, random).await;
        if step.damages_files() {
            // It must not lead before it can serve what it has lost.
            let elections = PARTITIONS.map(|partition| self.insist_on_leader(victim, partition));
            for_at_most(*random.pick(&[1_000, 4_000]), futures_util::future::join_all(elections)).await;
            // On a disk that stayed so slow, it would never catch up.
            cluster.set_jitter(victim, None);
        }
        for damaged in &damaged {
            self.wait_for_repair(victim, partition, damaged).await;
        }
    }

    /// A node, and the partition whose files are damaged on it.
    async fn pick_victim(&self, step: &Step, random: &mut Random) -> (i32, i32) {
        let partition = *random.pick(&PARTITIONS);
        if step.has(Orphaned) {
            (self.cluster.wait_for_partition(TOPIC, partition, |state| state.leader >= 0).await.leader, partition)
        } else if step.damages_files() {
            self.pick_replica(random).await
        } else {
            (*random.pick(&self.cluster.nodes()), partition)
        }
    }

    /// What the victim goes through while it still runs.
    async fn weaken(&self, step: &Step, victim: i32, others: &[i32], random: &mut Random) {
        let cluster = &self.cluster;
        if step.has(FilledDisk) {
            cluster.set_disk_full(victim, true);
            sleep_ms(random.between(500, 3_000)).await;
        }
        if step.has(Orphaned) {
            cluster.cut(others, &[victim]);
            sleep_ms(random.between(200, 700)).await;
        }
        if step.has(FailedSync) {
            cluster.fail_next_sync(victim, random.pick::<&str>(&["", TOPIC, "hanzo-journal", "hanzo-metadata"]));
            for_at_most(1_000, eventually("an fsync fails", async || cluster.has_failed_sync(victim))).await;
            if cluster.has_failed_sync(victim) {
                self.reach("failed fsync");
            }
            sleep_ms(random.below(400)).await;
        }
    }

    /// The victim is the first of `down`, and its disk decides the moment of a crash.
    async fn stop_nodes(&self, step: &Step, down: &[i32], random: &mut Random) {
        let cluster = &self.cluster;
        if step.has(Stop) {
            return cluster.stop(down).await;
        }
        if step.cuts_power_of_several() && random.chance(600) {
            return self.cut_power_before_syncs(step, down, random).await;
        }

        let midway = self.pause_midway(down[0], 8, random);
        if step.has(InterruptedStop) {
            tokio::select! {
                biased;
                () = cluster.stop(down) => return,
                () = midway.reached() => self.reach("interrupted stop"),
            }
        } else {
            for_at_most(*random.pick(&[0, 500]), midway.reached()).await;
        }
        let loss = *random.pick(&[Loss::Random, Loss::Everything]);
        self.end_process(down, step.has(PowerLoss).then_some(loss)).await;
    }

    /// Syncs are so quick here that a power loss rarely falls between one and an acknowledgement that came too early. So they are held first.
    async fn cut_power_before_syncs(&self, step: &Step, down: &[i32], random: &mut Random) {
        // What only a lost disk has synced is gone too.
        let held = if step.has(LostDisk) { &down[1..] } else { down };
        let is_sync_of_records = |operation, path: &Path, is_done: bool| {
            operation == Operation::Sync && !is_done && !path.to_string_lossy().contains("hanzo-metadata")
        };
        let _pauses: Vec<Pause> = held.iter().map(|node| self.cluster.pause_disk(*node, is_sync_of_records)).collect();

        sleep_ms(random.between(100, 500)).await;
        self.end_process(down, Some(Loss::Everything)).await;
    }

    async fn stay_down(&self, step: &Step, down: &[i32], random: &mut Random) {
        let has_quorum = 2 * down.len() < self.cluster.nodes().len();
        if step.has(LostDisk) && has_quorum {
            let problems = self.cluster.problems().await;
            assert!(!problems.is_empty(), "rule 5: the status is healthy without broker {}", down[0]);
        }

        if step.has(LongOutage) {
            self.is_idle.take();
            sleep_ms(random.between(3_500, 5_000)).await;
        }
        sleep_ms(random.below(500)).await;
        if has_quorum && (step.has(Orphaned) || random.chance(300)) {
            for_at_most(4_000, self.wait_for_progress()).await;
        }
    }

    async fn start_nodes(&self, step: &Step, down: &[i32], random: &mut Random) {
        let cluster = &self.cluster;
        let (victim, others) = down.split_at(1);
        if step.has(InterruptedStart) {
            let midway = self.pause_midway(down[0], 24, random);
            cluster.launch(victim);
            for_at_most(500, midway.reached()).await;
            self.reach("interrupted recovery");
            // In a cluster, only a step with a power loss has waited until the other replicas can make up for one.
            let loses_power = cluster.nodes().len() == 1 || step.has(PowerLoss);
            self.end_process(victim, loses_power.then_some(Loss::Random)).await;
        }

        // A slow repair meets more elections and requests.
        if step.damages_files() && random.chance(500) {
            let jitter = Jitter { random: self.new_random(), path: TOPIC, per_mille: 500, millis_max: 30 };
            cluster.set_jitter(down[0], Some(jitter));
        }

        // The one with the least may be back first, or last.
        let (first, last) = *random.pick(&[(down, &[][..]), (victim, others), (others, victim)]);
        cluster.launch(first);
        if !others.is_empty() && !last.is_empty() {
            sleep_ms(random.below(2_000)).await;
        }
        cluster.launch(last);
        cluster.wait_until_serving(down).await;
    }

    pub(super) async fn end_process(&self, nodes: &[i32], power_loss: Option<Loss>) {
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
