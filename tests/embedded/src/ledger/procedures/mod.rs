//! The manual's procedures that replace a topic or a cluster. One runs between two rounds.
//!
//! A restore and a forced promotion may lose what was written after the last backup or copy. That is the model's only exception for
//! them: the audit before has shown that all earlier records were safe, and only the records of [`Run::load_until_disaster`] are in doubt.

mod backups;
mod complications;
mod rollbacks;

use std::collections::BTreeSet;

use stream_client::ConfigResource;
use stream_mirror::api::{Change, ChangeRequest};
use stream_sim::random::Random;
use stream_types::ErrorCode;

pub(super) use self::complications::Complication;
use super::clients::read_log;
use super::faults::for_at_most;
use super::model::Record;
use super::{Feature, Run, TOPIC, log_name, setup, sleep_ms};
use crate::requests::unless;
use crate::{Cluster, Operation, PROMOTE, eventually, retry};

impl Run {
    pub(super) async fn perform(&mut self, procedure: Feature) {
        self.cluster.note(format_args!("{procedure:?}"));
        let mut random = self.new_random();
        match procedure {
            Feature::Recreation => Box::pin(self.recreate_topic(&mut random)).await,
            Feature::Undo => Box::pin(self.undo_deletion(&mut random)).await,
            Feature::Restore => Box::pin(self.restore(&mut random)).await,
            Feature::RestoreToTime => Box::pin(self.restore_to_time()).await,
            Feature::Snapshot => Box::pin(self.restore_snapshots(&mut random)).await,
            Feature::UncleanElection => Box::pin(self.elect_uncleanly(&mut random)).await,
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
        if self.is_due(Complication::LostPartition) {
            Box::pin(self.lose_partition(&mut self.new_random())).await;
        }
        let misses = !self.has_sole_replicas() && random.chance(700);
        let down = Vec::from_iter(misses.then(|| *random.pick(cluster.brokers())));
        cluster.kill(&down).await;
        delete_topic(cluster).await;
        setup::create_topic(cluster, &self.plan).await;
        cluster.start(&down).await;
        self.delete_standby_copy().await;
        self.model.borrow_mut().forget_topic();
        self.restart_totals().await;
    }

    /// The topic is deleted right after its last records and commits. One broker may crash while it is restored.
    async fn undo_deletion(&self, random: &mut Random) {
        let cluster = &self.cluster;
        if self.standby.is_some() && !self.plan.has(Feature::Continuous) {
            // It may have been a mirror. Each cluster sets tiering for itself, and backs up no records of the topic without it.
            cluster.alter_config(&ConfigResource::topic(TOPIC), "remote.storage.enable=true").await;
        }
        self.load_for_a_moment(random, async { tokio::join!(Box::pin(self.write()), Box::pin(self.read())) }).await;
        self.audit_reads();
        delete_topic(cluster).await;
        let report = cluster.begin_restore(TOPIC, TOPIC).await.expect("rule 2: the topic can be restored");
        let down = Vec::from_iter(random.chance(600).then(|| *random.pick(cluster.brokers())));
        sleep_ms(random.below(100)).await;
        cluster.kill(&down).await;
        cluster.start(&down).await;
        cluster.wait_for_restore(TOPIC).await;
        self.model.borrow_mut().move_to_another_cluster();
        self.model.borrow_mut().forget_event_ids();
        // A restored topic is filled and opened as a mirror is.
        self.model.borrow_mut().promoted();
        self.audit_records(cluster).await.unwrap_or_else(|broken| panic!("{broken}, after {report:?}"));
        self.audit_metadata(cluster).await;
        self.delete_standby_copy().await;
    }

    /// Runs clients until they have ended in good order, and every copy has their records.
    async fn load_for_a_moment(&self, random: &mut Random, clients: impl Future) {
        self.begin_load();
        let end = async {
            sleep_ms(random.between(300, 1_500)).await;
            self.is_over.set(true);
        };
        tokio::join!(end, Box::pin(clients));
        // A transaction without its marker counts as open, and a standby that lags is not this procedure's subject.
        for cluster in self.clusters() {
            retry("the last records are stable", async || self.audit_records(cluster).await).await;
        }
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

    /// A retention group keeps a standby that has missed tombstones from starting over. It must say so, and the operator names the topic.
    pub(super) async fn restart_held_mirror(&self, standby: &Cluster) {
        if !(self.plan.has(Feature::Holds) && self.plan.has(Feature::Compaction)) {
            return;
        }
        let topics = standby.mirror_status().await.map(|status| status.topics).unwrap_or_default();
        if topics.iter().filter_map(|it| it.reason.as_ref()).any(|reason| reason.contains("holds its records")) {
            let _ = standby.try_to_change_mirrors(&by_name(Change::Start(Default::default()))).await;
        }
    }

    /// A standby that has lagged by more than `delete.retention.ms` may be copying the topic again when its source dies. `--force` must
    /// then refuse it until the operator names it, and none of its records is safe. Returns the ends that are.
    async fn force_second_copy(&self, safe_ends: [i64; 2]) -> [i64; 2] {
        let Some(standby) = self.standby.as_ref().filter(|_| self.plan.has(Feature::Compaction)) else {
            return safe_ends;
        };
        let preview = ChangeRequest { is_dry_run: true, ..ChangeRequest::new(None, Change::Force) };
        if !standby.try_to_change_mirrors(&preview).await.is_err_and(|error| error.contains("is being copied again")) {
            return safe_ends;
        }
        retry("rule 4: the topic is promoted", async || standby.try_to_change_mirrors(&by_name(Change::Force)).await)
            .await;
        [0; 2]
    }

    /// The planned switch, which loses nothing.
    async fn switch_over(&mut self) {
        self.cluster.change_mirrors(Change::Demote).await;
        self.promote_standby(PROMOTE).await;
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
        let safe_ends = self.ends();
        self.load_until_disaster(random, async {}).await;
        drop(lag);
        let safe_ends = self.force_second_copy(safe_ends).await;
        self.promote_standby(Change::Force).await;
        let lost = self.take_stock(safe_ends, false).await;
        let old_primary = self.old_primary();
        old_primary.start_all().await;
        old_primary.wait_for_mirror_problem("mirror-peer-promoted").await;
        abort_pending_offsets(old_primary).await;
        let replaced =
            old_primary.rejoin().await.plan.topics.into_iter().any(|it| it.name == TOPIC && it.replaced.is_some());
        retry("the old primary follows", async || self.audit_records(old_primary).await).await;
        let tiered =
            if replaced { self.scratch.tiered_records(&format!("{}-store", self.names[1])) } else { Vec::new() };
        self.assert_set_aside(old_primary, &tiered, lost);
    }

    /// Records that have left the topic are still on a disk of this cluster, or among `tiered`.
    fn assert_set_aside(&self, cluster: &Cluster, tiered: &[(i64, String)], lost: Vec<(i32, i64, Record)>) {
        for same in lost.chunk_by(|left, right| left.0 == right.0) {
            let stored = |node: &i32| cluster.stored_anywhere(*node, &log_name(same[0].0));
            let copies: BTreeSet<_> = cluster.brokers().iter().flat_map(stored).chain(tiered.iter().cloned()).collect();
            for (_, offset, record) in
                same.iter().filter(|(_, _, record)| !self.model.borrow().may_have_expired(record))
            {
                assert!(
                    copies.contains(&(*offset, record.value.clone())),
                    "rule 2: destroyed: {record:?} at offset {offset}"
                );
            }
            self.reach("set aside");
        }
    }

    /// Runs the clients and `watch` for a moment, and then kills every node.
    async fn load_until_disaster(&self, random: &mut Random, watch: impl Future) {
        // `watch` may end early.
        let watch = futures_util::future::join(Box::pin(watch), std::future::pending::<()>());
        self.load_until(for_at_most(random.between(500, 3_500), watch)).await;
    }

    /// The same until `last_moments` has ended.
    async fn load_until<T>(&self, last_moments: impl Future<Output = T>) -> T {
        let before = self.model.borrow().clone();
        self.begin_load();
        self.is_before_disaster.set(true);
        let clients = async { tokio::join!(Box::pin(self.write()), Box::pin(self.process())) };
        let result = tokio::select! {
            biased;
            _ = Box::pin(clients) => unreachable!("the round is not over"),
            result = Box::pin(last_moments) => result,
        };
        self.cluster.kill(&self.cluster.nodes()).await;
        self.is_before_disaster.set(false);
        // The group may return to any of its commits since.
        let mut model = self.model.borrow_mut();
        model.commits = before.commits;
        model.totals = before.totals;
        result
    }

    /// Tells the model what has survived. Returns the acknowledged records that have not.
    async fn take_stock(&self, safe_ends: [i64; 2], is_atomic: bool) -> Vec<(i32, i64, Record)> {
        let reads = [read_log(&self.cluster, (TOPIC, 0)).await, read_log(&self.cluster, (TOPIC, 1)).await];
        if is_atomic {
            assert_eq!(self.model.borrow().torn_transaction(&reads), None, "rule 3: a transaction is partial");
        } else {
            self.restart_totals().await;
        }
        let mut lost = Vec::new();
        for (read, safe_end) in reads.iter().zip(safe_ends) {
            let records = self.model.borrow_mut().survive_disaster(safe_end, read);
            lost.extend(records.into_iter().map(|(offset, record)| (read.partition, offset, record)));
        }
        self.model.borrow_mut().move_to_another_cluster();
        self.audit_records(&self.cluster).await.unwrap_or_else(|broken| panic!("after the disaster: {broken}"));
        self.audit_metadata(&self.cluster).await;
        self.audit_totals().await;
        lost
    }

    /// The clusters then change places.
    async fn promote_standby(&mut self, change: Change) {
        self.standby.as_ref().expect("a promotion needs a standby").promote(change).await;
        self.model.borrow_mut().promoted();
        self.model.borrow_mut().move_to_another_cluster();
        if self.plan.has(Feature::Tiering) {
            // Its replicas may have copied records from the source's tier, which has no append times.
            self.model.borrow_mut().forget_event_ids();
        }
        self.swap_clusters();
    }

    fn swap_clusters(&mut self) {
        std::mem::swap(self.standby.as_mut().expect("there are two clusters"), &mut self.cluster);
        self.names.reverse();
        self.model.borrow_mut().swap_clusters();
    }

    fn old_primary(&self) -> &Cluster {
        self.standby.as_ref().expect("the clusters have changed places")
    }
}

fn by_name(change: Change) -> ChangeRequest {
    ChangeRequest::new(Some(vec![TOPIC.to_owned()]), change)
}

async fn delete_topic(cluster: &Cluster) {
    let delete = async || unless(ErrorCode::UnknownTopicOrPartition, cluster.client.delete_topic(TOPIC).await);
    retry("rule 4: the topic is deleted", delete).await;
}

/// A rejoin waits for the transactions that hold a group's offsets. `cluster transactions abort` saves their timeout.
async fn abort_pending_offsets(cluster: &Cluster) {
    let client = cluster.new_client();
    retry("rule 4: transactions are aborted", async || {
        for listed in client.list_transactions(&Default::default()).await? {
            let partitions = client.describe_transaction(&listed.transactional_id).await?.partitions;
            if partitions.iter().any(|(topic, _)| topic == "__consumer_offsets") {
                client.fence_producer(&listed.transactional_id).await?;
            }
        }
        Ok::<_, stream_client::ClientError>(())
    })
    .await;
}
