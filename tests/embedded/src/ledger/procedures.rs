//! The manual's procedures that replace a topic or a cluster. One runs between two rounds.
//!
//! A restore and a forced promotion may lose what was written after the last backup or copy. That is the model's only exception for
//! them: the audit before has shown that all earlier records were safe, and only the records of [`Run::load_until_disaster`] are in doubt.
//! With a continuous backup, only those of them that are younger than the lag in `cluster status`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::{OptionFuture, join_all};
use stream_client::{ConfigResource, OffsetSpec};
use stream_mirror::api::Change;
use stream_sim::random::{Random, Stream};
use stream_types::ErrorCode;

use super::model::Record;
use super::{Feature, PARTITIONS, Run, TOPIC, setup};
use crate::requests::unless;
use crate::{Cluster, Operation, PROMOTE, eventually, retry};

impl Run {
    pub(super) async fn perform(&mut self, procedure: Feature) {
        self.cluster.note(format_args!("{procedure:?}"));
        let mut random = Random::new(self.seed(), Stream::Operator);
        match procedure {
            Feature::Recreation => Box::pin(self.recreate_topic(&mut random)).await,
            Feature::Undo => Box::pin(self.undo_deletion(&mut random)).await,
            Feature::Restore => Box::pin(self.restore(&mut random)).await,
            Feature::Switchover => Box::pin(self.switch_over()).await,
            Feature::Failover => Box::pin(self.fail_over(&mut random)).await,
            other => unreachable!("{other:?} is not a procedure"),
        }
        if self.standby.is_some()
            && matches!(procedure, Feature::Restore | Feature::Switchover | Feature::Failover)
            && random.chance(500)
        {
            Box::pin(self.switch_over()).await;
        }
    }

    /// One broker may miss both steps, and return with the old topic's files.
    async fn recreate_topic(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let misses = cluster.brokers().len() > 1 && random.chance(700);
        let down = Vec::from_iter(misses.then(|| *random.pick(cluster.brokers())));
        cluster.kill(&down).await;
        delete_topic(cluster).await;
        setup::create_topic(cluster, &self.plan).await;
        cluster.start(&down).await;
        self.delete_standby_copy().await;
        self.model.borrow_mut().forget_topic();
    }

    /// The topic is deleted right after its last records and commits. One broker may crash while it is restored.
    async fn undo_deletion(&self, random: &mut Random) {
        let cluster = &self.cluster;
        if self.standby.is_some() && !self.plan.has(Feature::Continuous) {
            // It may have been a mirror. Each cluster sets tiering for itself, and backs up no records of the topic without it.
            cluster.alter_config(&ConfigResource::topic(TOPIC), "remote.storage.enable=true").await;
        }
        self.delete_while_writing(random).await;
        let report = cluster.begin_restore(TOPIC, TOPIC).await.expect("rule 2: the topic can be restored");
        let down = Vec::from_iter(random.chance(600).then(|| *random.pick(cluster.brokers())));
        tokio::time::sleep(Duration::from_millis(random.below(100))).await;
        cluster.kill(&down).await;
        cluster.start(&down).await;
        cluster.wait_for_restore(TOPIC).await;
        self.model.borrow_mut().move_to_another_cluster();
        self.model.borrow_mut().forget_event_ids();
        self.audit_records(cluster).await.unwrap_or_else(|broken| panic!("after {report:?}: {broken}"));
        self.audit_metadata(cluster).await;
        self.delete_standby_copy().await;
    }

    async fn delete_while_writing(&self, random: &mut Random) {
        self.is_over.set(false);
        let end = async {
            tokio::time::sleep(Duration::from_millis(random.between(300, 1_500))).await;
            self.is_over.set(true);
        };
        let producers = join_all(PARTITIONS.map(|partition| self.produce(partition)));
        tokio::join!(end, producers, Box::pin(self.produce_transactions()), Box::pin(self.commit_offsets()));
        // A transaction without its marker counts as open, and a standby that lags is not this procedure's subject.
        for cluster in [&self.cluster].into_iter().chain(&self.standby) {
            retry("the last records are stable", async || self.audit_records(cluster).await).await;
        }
        delete_topic(&self.cluster).await;
    }

    /// The source has a new id, so the standby stops, until the operator gives its copy up.
    async fn delete_standby_copy(&self) {
        let Some(standby) = &self.standby else { return };
        eventually("rule 5: the standby reports that its source is gone", async || {
            standby.mirror_status().await.is_ok_and(|status| status.topics.iter().any(|it| it.reason.is_some()))
        })
        .await;
        self.audit_records(standby).await.expect("rule 2: the standby keeps the last copy");
        delete_topic(standby).await;
    }

    /// Every volume of a cluster is lost, and one node is restored from the object store.
    async fn restore(&mut self, random: &mut Random) {
        let is_continuous = self.plan.has(Feature::Continuous);
        for cluster in [&self.cluster].into_iter().chain(&self.standby) {
            match is_continuous {
                true => cluster.wait_for_tail(cluster.brokers()).await,
                false => cluster.back_up(cluster.brokers()).await,
            }
        }
        if self.standby.is_some() {
            return Box::pin(self.restore_one_of_two(random)).await;
        }
        let safe_ends = self.load_until_disaster(random, is_continuous).await;
        self.restore_cluster().await;
        self.take_stock(safe_ends).await;
    }

    /// The cluster that was not lost keeps all its records, and is the primary afterwards.
    async fn restore_one_of_two(&mut self, random: &mut Random) {
        let story = random.below(3);
        if story == 0 {
            self.swap_clusters();
            self.cluster.kill(&self.cluster.nodes()).await;
            self.restore_cluster().await;
            self.complete_restored_standby().await;
            return self.swap_clusters();
        }
        let safe_ends = self.load_until_disaster(random, false).await;
        if story == 1 {
            self.restore_cluster().await;
            self.standby.as_ref().expect("there are two clusters").wait_for_mirror_problem("mirror-failed").await;
            self.promote_standby(Change::Force).await;
        } else {
            self.standby.as_ref().expect("there are two clusters").promote(Change::Force).await;
            self.restore_cluster().await;
            self.swap_clusters();
        }
        self.take_stock(safe_ends).await;
        self.old_primary().rejoin().await;
    }

    /// A retention group keeps it from copying an empty partition again. It must say so, and the operator then deletes the topic there.
    async fn complete_restored_standby(&self) {
        if !self.plan.has(Feature::Holds) {
            return;
        }
        retry("rule 5: the restored standby has every record, or reports that it is incomplete", async || {
            let status = self.cluster.mirror_status().await?;
            let partition = format!("{TOPIC}-");
            if status.problems.iter().any(|it| it.kind == "mirror-incomplete" && it.message.starts_with(&partition)) {
                delete_topic(&self.cluster).await;
                return Ok(());
            }
            self.audit_records(&self.cluster).await
        })
        .await;
    }

    /// Replaces the cluster that clients use.
    async fn restore_cluster(&mut self) {
        self.cluster = setup::restored_cluster(&self.plan, self.names[0], &self.scratch, self.bugs);
        self.scratch.set_source(self.names[1], &self.cluster);
        self.cluster.start_from_store(&self.scratch).await;
        self.model.borrow_mut().forget_event_ids();
    }

    /// The planned switch, which loses nothing.
    async fn switch_over(&mut self) {
        self.cluster.change_mirrors(Change::Demote).await;
        self.promote_standby(PROMOTE).await;
        self.model.borrow_mut().move_to_another_cluster();
        self.old_primary().rejoin().await;
    }

    /// The primary dies while the standby may lag. When it has rejoined, its disks must still hold what the standby lacked.
    async fn fail_over(&mut self, random: &mut Random) {
        let standby = self.standby.as_ref().expect("a failover needs a standby");
        let mut writes = random.below(60);
        let lag = standby.pause_disk(1, move |operation, path, _| {
            let is_counted = operation == Operation::Write && path.to_string_lossy().contains(TOPIC);
            writes = writes.saturating_sub(is_counted.into());
            is_counted && writes == 0
        });
        let safe_ends = self.load_until_disaster(random, false).await;
        drop(lag);
        self.promote_standby(Change::Force).await;
        let lost = self.take_stock(safe_ends).await;
        let old_primary = self.old_primary();
        old_primary.start_all().await;
        old_primary.wait_for_mirror_problem("mirror-peer-promoted").await;
        let replaced =
            old_primary.rejoin().await.plan.topics.into_iter().any(|it| it.name == TOPIC && it.replaced.is_some());
        retry("the old primary follows", async || self.audit_records(old_primary).await).await;
        for (partition, offset, record) in lost {
            let stored = |node: &i32| old_primary.stored_anywhere(*node, &format!("{TOPIC}-{partition}"));
            let mut copies: BTreeSet<_> = old_primary.brokers().iter().flat_map(stored).collect();
            copies.extend(if replaced {
                self.scratch.tiered_records(&format!("{}-store", self.names[1]))
            } else {
                Vec::new()
            });
            assert!(
                copies.contains(&(offset, record.value.clone())),
                "rule 2: the rejoin has destroyed {record:?} at offset {offset}"
            );
            self.reach("set aside");
        }
    }

    /// Runs the clients for a moment, and then kills every node. Returns where the partitions ended before, or with `trusts_lag` as
    /// long ago as the brokers have last said that their backups lag.
    async fn load_until_disaster(&self, random: &mut Random, trusts_lag: bool) -> [i64; 2] {
        let ends = || PARTITIONS.map(|partition| self.model.borrow_mut().partition(partition).end());
        let safe_ends = Cell::new(ends());
        self.is_over.set(false);
        let watch_lag = async {
            let (client, mut stable) = (self.cluster.new_client(), Vec::new());
            let wanted = PARTITIONS.map(|partition| (partition, OffsetSpec::LastStable));
            loop {
                if let Ok(found) = client.list_offsets(TOPIC, &wanted).await {
                    stable.push((Instant::now(), PARTITIONS.map(|it| found[&it].offset.min(ends()[it as usize]))));
                }
                let until = self.cluster.backed_up_until(self.cluster.brokers()).await;
                stable.iter().filter(|(time, _)| *time < until).for_each(|(_, ends)| safe_ends.set(*ends));
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let watch_lag = OptionFuture::<_>::from(trusts_lag.then(|| Box::pin(watch_lag)));
        let clients = async {
            let producers = join_all(PARTITIONS.map(|partition| self.produce(partition)));
            tokio::join!(producers, Box::pin(self.produce_transactions()), Box::pin(self.work()), watch_lag)
        };
        let _ = tokio::time::timeout(Duration::from_millis(random.between(500, 3_000)), Box::pin(clients)).await;
        self.cluster.kill(&self.cluster.nodes()).await;
        PARTITIONS.into_iter().for_each(|partition| self.note_unknown_ids(partition));
        safe_ends.get()
    }

    /// Tells the model what has survived. Returns the acknowledged records that have not.
    async fn take_stock(&self, safe_ends: [i64; 2]) -> Vec<(i32, i64, Record)> {
        let mut lost = Vec::new();
        for (partition, safe_end) in PARTITIONS.into_iter().zip(safe_ends) {
            let read = self.cluster.read(TOPIC, partition).await;
            let records = self.model.borrow_mut().survive_disaster(partition, safe_end, &read);
            lost.extend(records.into_iter().map(|(offset, record)| (partition, offset, record)));
        }
        self.model.borrow_mut().move_to_another_cluster();
        self.audit_records(&self.cluster).await.unwrap_or_else(|broken| panic!("after the disaster: {broken}"));
        self.audit_metadata(&self.cluster).await;
        lost
    }

    /// The clusters then change places.
    async fn promote_standby(&mut self, change: Change) {
        self.standby.as_ref().expect("a promotion needs a standby").promote(change).await;
        self.swap_clusters();
    }

    fn swap_clusters(&mut self) {
        std::mem::swap(self.standby.as_mut().expect("there are two clusters"), &mut self.cluster);
        self.names.reverse();
    }

    fn old_primary(&self) -> &Cluster {
        self.standby.as_ref().expect("the clusters have changed places")
    }
}

async fn delete_topic(cluster: &Cluster) {
    let delete = async || unless(ErrorCode::UnknownTopicOrPartition, cluster.client.delete_topic(TOPIC).await);
    retry("rule 4: the topic is deleted", delete).await;
}
