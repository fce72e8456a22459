//! Procedures that return to a known moment. The model returns there too, so nothing is in doubt: later records must be gone.

use stream_client::Election;
use stream_mirror::api::Change;
use stream_sim::random::Random;
use stream_types::WallMillis;

use crate::eventually;
use crate::ledger::model::Model;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, sleep_ms};
use crate::requests::describe;

impl Run {
    /// `restore --at`, to a lull before more records, commits and changes.
    pub(super) async fn restore_to_time(&mut self) {
        self.wait_for_backup().await;
        let time = WallMillis(stream_client::wall_millis());
        let earlier = self.model.borrow().clone();
        sleep_ms(200).await;
        Box::pin(self.play_round(&[])).await;
        self.wait_for_backup().await;
        self.cluster.kill(&self.cluster.nodes()).await;
        self.restore_cluster(Some(time)).await;
        Box::pin(self.go_back(earlier)).await;
        self.model.borrow_mut().forget_event_ids();
        self.model.borrow_mut().reset_producers();
    }

    pub(super) async fn restore_snapshots(&mut self, random: &mut Random) {
        let cluster = &self.cluster;
        let nodes = cluster.nodes();
        // The snapshot of a running node is what kill -9 leaves.
        if random.chance(500) {
            cluster.kill(&nodes).await
        } else {
            cluster.stop(&nodes).await
        }
        let snapshots: Vec<_> = nodes.iter().map(|node| cluster.copy_files(*node)).collect();
        let earlier = self.model.borrow().clone();
        cluster.start_all().await;
        Box::pin(self.play_round(&[])).await;
        cluster.lose_power_on(&nodes, stream_disk::memory::Loss::Everything).await;
        nodes.iter().zip(&snapshots).for_each(|(node, snapshot)| cluster.restore_files(*node, snapshot));
        if nodes.len() == 1 {
            cluster.restore_in_place(&self.scratch).await;
        }
        cluster.start_all().await;
        if self.plan.has_store() {
            cluster.wait_for_problem(&["store-owner"]).await;
            cluster.take_over_store().await;
            cluster.back_up(cluster.brokers()).await;
        }

        let is_restored_in_place = nodes.len() == 1;
        Box::pin(self.go_back(earlier)).await;
        if is_restored_in_place {
            self.model.borrow_mut().reset_producers();
        }
    }

    /// A broker that has missed the last records is elected while the others are down. Those must then set their records aside.
    pub(super) async fn elect_uncleanly(&mut self, random: &mut Random) {
        let cluster = &self.cluster;
        for partition in PARTITIONS {
            cluster.reassign(TOPIC, partition, cluster.brokers()).await;
            cluster.wait_for_partition(TOPIC, partition, |state| state.isr.len() == cluster.brokers().len()).await;
        }
        let stale = *random.pick(cluster.brokers());
        let others: Vec<i32> = cluster.brokers().iter().copied().filter(|broker| *broker != stale).collect();
        let earlier = self.model.borrow().clone();
        let safe_ends = self.ends();
        cluster.stop(&[stale]).await;
        self.load_for_a_moment(random, self.write()).await;
        cluster.stop(&others).await;
        cluster.start(&[stale]).await;
        for partition in PARTITIONS {
            eventually("rule 4: the stale replica is elected", async || {
                let _ = cluster.client.elect_leaders(Election::Unclean, Some(&[(TOPIC.to_owned(), partition)])).await;
                describe(&cluster.client, TOPIC, partition).await.is_ok_and(|state| state.leader == stale)
            })
            .await;
        }
        cluster.start(&others).await;
        cluster.wait_until_healthy().await;
        let tiered = self.scratch.tiered_records(&format!("{}-store", self.names[0]));
        if self.plan.has(Feature::Tiering) && self.standby.is_none() {
            // A leader with an empty local log continues behind the tiered records, and so loses less.
            return self.assert_set_aside(cluster, &tiered, self.take_stock(safe_ends, false).await);
        }
        let lost = self.model.borrow().clone().go_back(earlier.clone());
        for same in lost.chunk_by(|left, right| left.0 == right.0) {
            self.wait_for_loss_note(same[0].0, same[0].1).await;
        }
        self.assert_set_aside(cluster, &tiered, lost);
        Box::pin(self.go_back(earlier)).await;
    }

    /// A standby never follows its source into the past. It has everything, so it becomes the primary.
    async fn go_back(&mut self, mut earlier: Model) {
        if let Some(standby) = &self.standby {
            standby.wait_for_mirror_problem("mirror-failed").await;
            self.promote_standby(Change::Force).await;
            self.old_primary().rejoin().await;
            // A cluster that rejoins keeps its older records until its source's log start moves on.
            for partition in PARTITIONS {
                self.model.borrow_mut().partition(partition).deleted_below = earlier.partition(partition).deleted_below;
            }
        } else {
            self.model.borrow_mut().go_back(earlier);
        }
        self.audit_records(&self.cluster).await.unwrap_or_else(|broken| panic!("after the rollback: {broken}"));
        self.audit_metadata(&self.cluster).await;
        self.audit_totals().await;
    }
}
