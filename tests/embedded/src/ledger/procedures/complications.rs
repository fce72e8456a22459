//! Faults that belong to a procedure, because only a restore shows their effect, or because the topic does not survive them.

use stream_log::offset_checkpoint::{self, REPLICATION};
use stream_sim::random::Random;
use stream_types::Offset;

use self::Complication::{FalseStart, LostPartition, LostUploads, StalledMarker};
use super::backups::SLACK_MS;
use crate::disk::{Operation, Pause};
use crate::ledger::clients::read_log;
use crate::ledger::faults::for_at_most;
use crate::ledger::model::Fate;
use crate::ledger::{Feature, PARTITIONS, Plan, Run, TOPIC, log_name, sleep_ms};
use crate::retry;
use crate::virtual_host::is_virtual;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::ledger) enum Complication {
    /// A commit is acknowledged, and one of its markers never reaches the disk. A second restore follows.
    StalledMarker,
    /// Before a restore, the brokers run once more, and cannot replicate.
    FalseStart,
    /// Before the topic is created again, every replica of a partition loses its log.
    LostPartition,
    /// The store reorders the tail's uploads, and those in flight are lost with the volume. A second restore follows.
    LostUploads,
}

impl Complication {
    pub(in crate::ledger) const OPTIONAL: [Complication; 3] = [StalledMarker, FalseStart, LostPartition];

    pub(in crate::ledger) fn applies(self, plan: &Plan) -> bool {
        let has_transactions = plan.has(Feature::Transactions) || plan.has(Feature::Aggregator);
        let is_possible = match self {
            StalledMarker => plan.has(Feature::Restore) && plan.has(Feature::Continuous) && has_transactions,
            LostUploads => plan.has(Feature::Restore) && plan.has(Feature::Continuous),
            FalseStart => plan.has(Feature::Restore) && plan.brokers.len() > 1,
            LostPartition => plan.has(Feature::Recreation) && plan.brokers.len() > 1,
        };
        // With a standby, both procedures are about what the other cluster keeps.
        is_possible && !plan.has(Feature::Standby) && !plan.is_plain
    }
}

impl Run {
    /// An earlier procedure may have left a smaller cluster than the plan's.
    pub(super) fn is_due(&self, complication: Complication) -> bool {
        self.plan.complications.contains(&complication)
            && match complication {
                StalledMarker | LostUploads => is_virtual(),
                FalseStart => is_virtual() && self.cluster.brokers().len() > 1,
                LostPartition => !self.has_sole_replicas(),
            }
    }

    /// A disaster of its own, because the stall keeps most other transactions from being under way.
    pub(super) async fn restore_without_marker(&mut self, random: &mut Random) {
        self.wait_for_backup().await;
        let safe_ends = self.ends();
        let (offsets, _) = self.load_until(Box::pin(self.stall_marker(random))).await;
        self.restore_cluster(None).await;
        if !offsets.is_empty() {
            self.reach("stalled marker");
        }
        for (partition, offset) in PARTITIONS.into_iter().zip(offsets) {
            let values = read_log(&self.cluster, (TOPIC, partition)).await.values;
            assert!(
                values.contains_key(&offset) || offset < self.model.borrow().removable_below(partition),
                "rule 3: the restore has aborted a committed transaction, at offset {offset} of partition {partition}"
            );
        }
        self.take_stock(safe_ends, true).await;
    }

    /// The crashed nodes elect leaders and take backups, and are killed again. No follower fetches meanwhile, so the high watermarks stay
    /// below those that were backed up before.
    pub(super) async fn start_without_replication(&self) {
        let cluster = &self.cluster;
        cluster.brokers().iter().for_each(|broker| self.outdate_high_watermarks(*broker));
        let ports: Vec<_> = cluster.brokers().iter().map(|broker| cluster.ports(*broker)[0]).collect();
        ports.iter().for_each(|port| cluster.set_silent(*port, true));
        cluster.launch(&cluster.nodes());
        for_at_most(4_000, cluster.wait_until_serving(&cluster.nodes())).await;
        sleep_ms(self.plan.settings.backup_interval_ms + SLACK_MS).await;
        cluster.kill(&cluster.nodes()).await;
        ports.iter().for_each(|port| cluster.set_silent(*port, false));
        self.reach("false start");
    }

    /// The partition must get a leader by itself, and the status must name the records that are gone.
    pub(super) async fn lose_partition(&self, random: &mut Random) {
        let cluster = &self.cluster;
        let partition = *random.pick(&PARTITIONS);
        let replicas = cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas;
        cluster.stop(&replicas).await;
        replicas.iter().for_each(|replica| cluster.remove_partition(*replica, &log_name(partition)));
        cluster.start(&replicas).await;
        cluster.wait_until_healthy().await;
        // The object store may have brought some back.
        let left = read_log(cluster, (TOPIC, partition)).await.values;
        let removable_below = self.model.borrow().removable_below(partition);
        let records = self.model.borrow_mut().partition(partition).records.clone();
        let mut kept =
            records.range(removable_below..).filter(|(_, it)| it.fate == Fate::Committed && !it.is_compactable());
        if let Some((first_lost, _)) = kept.find(|(offset, _)| !left.contains_key(offset)) {
            self.wait_for_loss_note(partition, *first_lost).await;
            self.reach("lost partition");
        }
    }

    /// The status says that the partition may lack records from this offset on, or from an earlier one.
    pub(super) async fn wait_for_loss_note(&self, partition: i32, offset: i64) {
        let prefix = format!("{} from offset ", log_name(partition));
        let named_offset = |note: &String| note.split_once(&prefix)?.1.split([',', ';']).next()?.parse::<i64>().ok();
        retry(&format!("rule 5: the status names the loss of offset {offset} of partition {partition}"), async || {
            let notes = self.cluster.status(&["notes"]).await;
            if notes.iter().filter_map(named_offset).any(|from| from <= offset) { Ok(()) } else { Err(notes) }
        })
        .await;
    }

    /// Returns when the backup must have the coordinator's decision, with the transaction's offset in each partition.
    async fn stall_marker(&self, random: &mut Random) -> (Vec<i64>, Pause) {
        sleep_ms(random.between(300, 1_000)).await;
        let partition = *random.pick(&PARTITIONS);
        let leader = self.cluster.wait_for_partition(TOPIC, partition, |_| true).await.leader;
        let log = log_name(partition);
        let stall = || {
            self.cluster.note(format_args!("writes to {log} stall on {leader}"));
            self.cluster.pause_disk(leader, move |operation, path, _| {
                operation == Operation::Write && path.to_string_lossy().contains(&log)
            })
        };
        let committed = self.commit_one_transaction(random, stall).await;
        sleep_ms(self.plan.settings.tail_interval_ms + SLACK_MS).await;
        committed
    }

    /// On a crashed broker, as if its last checkpoint were old. Most plans write one too often for that.
    fn outdate_high_watermarks(&self, broker: i32) {
        self.cluster.note(format_args!("lower the offsets in {REPLICATION} on {broker}"));
        let disk = self.cluster.disk(broker);
        for partition in PARTITIONS {
            let dir = self.cluster.partition_dir(broker, &log_name(partition));
            let log_dir = dir.parent().expect("it is in a log directory");
            let mut offsets = offset_checkpoint::read(&disk, log_dir, REPLICATION).expect("a crash does not damage it");
            offsets.values_mut().for_each(|offset| *offset = Offset(offset.get() / 2));
            if !offsets.is_empty() {
                offset_checkpoint::write(&disk, log_dir, REPLICATION, &offsets).expect("the disk has power");
            }
        }
    }
}
