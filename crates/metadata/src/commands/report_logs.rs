//! ReportLogs: a broker describes its replicas. One report has one of four effects:
//!
//! - It records the replica's log directory, like Kafka's AssignReplicasToDirs (KIP-858).
//! - From a leader, it bounds what the offline replicas can hold. A leader that cannot read its log steps down.
//! - Without a leader, it enters the log comparison, and may complete the election (KIP-966).
//! - From a sole replica whose log is lost, it begins such an election.
//!
//! Any report can also record the replica's restore point, so that the others learn it.
//!
//! A report for another partition epoch is ignored: the broker repeats it.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use stream_types::recovery::{AcceptedLoss, Election, LogPosition, RestorePoint};
use stream_types::{LeaderEpoch, NodeId, Now, Offset, PartitionEpoch, PartitionIndex, Uuid};

use super::eligible::Members;
use super::leadership::change_of;
use super::register_broker::BrokerReply;
use super::restarted_replicas::await_sole_replica;
use super::{Controller, Decision};
use crate::config_def::effective_topic_config;
use crate::image::{
    BrokerRegistration, DiskState, LeaderRecoveryState, PartitionImage, RecordLoss, ReplicaEvidence, TopicImage,
    partition_record,
};
use crate::record::MetadataRecord;
use crate::recovery::{Comparison, compare_logs};

/// The state of some replicas on one broker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportLogs {
    /// The broker.
    pub broker_id: NodeId,
    /// Its registration.
    pub broker_epoch: i64,
    /// Its replicas.
    pub partitions: Vec<LogReport>,
}

/// The state of one replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogReport {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's number.
    pub index: PartitionIndex,
    /// The partition epoch that the broker knew when it looked at the log.
    pub partition_epoch: PartitionEpoch,
    /// The log directory; `None` if the log is not readable.
    pub directory: Option<Uuid>,
    /// The extent of the log; `None` if it is not readable.
    pub position: Option<LogPosition>,
    /// From a leader: replicas that were already offline when it looked at the log.
    pub offline: Vec<NodeId>,
    /// Whether the log is not readable because its files are damaged, so that waiting for it is of no use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// Whether the log is readable, but has damaged records. It may then have lost some that it had synced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_damage: bool,
    /// Whether the operator has given up the disk of this sole replica.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    /// The log's restore point, if the metadata lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<RestorePoint>,
}

impl LogReport {
    /// The report of a sole replica whose disk was given up.
    pub fn lost(topic_id: Uuid, index: PartitionIndex, partition_epoch: PartitionEpoch) -> LogReport {
        LogReport {
            topic_id,
            index,
            partition_epoch,
            directory: None,
            position: None,
            offline: Vec::new(),
            is_damaged: false,
            has_damage: false,
            is_lost: true,
            restore_point: None,
        }
    }
}

impl Controller {
    /// Records what a broker reports, and elects the leaders that this makes possible.
    pub fn report_logs(&self, now: Now, command: &ReportLogs) -> Decision<BrokerReply> {
        let broker = match self.registration(command.broker_id, command.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => return Decision::nothing(Err(error)),
        };
        let mut records = Vec::new();
        let mut seen = HashSet::new();
        for report in command.partitions.iter().filter(|report| seen.insert((report.topic_id, report.index))) {
            let Some(topic) = self.image.topics().by_id(report.topic_id) else { continue };
            let Some(partition) = topic.partition(report.index) else { continue };
            let Some(assigned) = partition.directory_of(broker.id) else { continue };
            if partition.partition_epoch != report.partition_epoch {
                continue;
            }

            // Each recovery record replaces the previous one, so those below have to include the restore point.
            let restored = self.with_restore_point(partition, report);
            records
                .extend(restored.as_ref().map(|restored| restored.recovery.to_record(topic.id, report.index).into()));
            let partition = restored.as_ref().unwrap_or(partition);

            match report.directory {
                Some(directory) if !broker.log_dirs.contains(&directory) => {}
                Some(directory) if directory != assigned => {
                    records.extend(self.assign_directory(broker, topic, partition, report, directory));
                }
                None if report.is_lost && partition.replicas == [broker.id] => {
                    // A stale disk is no survivor, so the election records a loss even if a backup has refilled the log.
                    let mut recovery = partition.recovery.clone();
                    recovery.update(broker.id, |evidence| evidence.disk = DiskState::Stale);
                    records.push(await_sole_replica(topic.id, report.index, broker.id));
                    records.push(recovery.to_record(topic.id, report.index).into());
                }
                None if partition.leader == Some(broker.id) => {
                    let mut change = change_of(topic.id, report.index);
                    self.step_down(broker.id, false, topic, partition, &mut change);
                    records.push(change.into());
                }
                _ if partition.leader == Some(broker.id) => records.extend(self.bound_offline(partition, report)),
                _ if partition.leader.is_none() => {
                    records.extend(self.enter_comparison(now, broker.id, topic, partition, report));
                }
                _ => {}
            }
        }
        Decision { records, reply: Ok(broker.epoch) }
    }

    /// The partition with the reported restore point, if that is new.
    fn with_restore_point(&self, partition: &PartitionImage, report: &LogReport) -> Option<PartitionImage> {
        let point = report.restore_point.filter(|point| self.image.is_new_restore_point(partition, *point))?;

        let mut restored = partition.clone();
        restored.recovery.restore_point = Some(point);
        Some(restored)
    }

    fn assign_directory(
        &self,
        broker: &BrokerRegistration,
        topic: &TopicImage,
        partition: &PartitionImage,
        report: &LogReport,
        directory: Uuid,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        let mut change = change_of(topic.id, report.index);
        let lost_directory = partition.directory_of(broker.id).is_some_and(|old| !broker.has_online_dir(old));
        if lost_directory && partition.leader != Some(broker.id) {
            // The new directory makes the replica electable, but may not hold the log that was in sync.
            self.step_down(broker.id, false, topic, partition, &mut change);
            let is_empty = report.position.is_none_or(|position| position.end_offset == Offset::ZERO);
            let mut recovery = partition.recovery.clone();
            recovery.update(broker.id, |evidence| {
                evidence.disk = evidence.disk.min(if is_empty { DiskState::Stale } else { DiskState::Unverified });
                (evidence.has_reported, evidence.position) = (false, None);
            });
            if recovery != partition.recovery {
                records.push(recovery.to_record(topic.id, report.index).into());
            }
        }
        let assignments = partition.replicas.iter().zip(&partition.directories);
        change.directories =
            Some(assignments.map(|(id, old)| if *id == broker.id { directory } else { *old }).collect());
        records.push(change.into());
        records
    }

    fn bound_offline(&self, partition: &PartitionImage, report: &LogReport) -> Option<MetadataRecord> {
        let mut recovery = partition.recovery.clone();
        for replica in partition.replicas.iter().copied().filter(|replica| !partition.isr.contains(replica)) {
            let is_offline =
                report.offline.contains(&replica) && self.image.offline_replicas(partition).any(|id| id == replica);
            recovery.update(replica, |evidence| {
                // The leader has outlived this replica's crash, so the replica no longer shows where the log ended.
                evidence.end_witness();
                evidence.bound = evidence.bound.or(report.position.filter(|_| is_offline));
            });
        }
        (recovery != partition.recovery).then(|| recovery.to_record(report.topic_id, report.index).into())
    }

    fn enter_comparison(
        &self,
        now: Now,
        replica: NodeId,
        topic: &TopicImage,
        partition: &PartitionImage,
        report: &LogReport,
    ) -> Vec<MetadataRecord> {
        let mut reported = partition.clone();
        reported
            .recovery
            .update(replica, |evidence| (evidence.has_reported, evidence.position) = (true, report.position));
        if report.has_damage {
            reported.recovery.update(replica, ReplicaEvidence::end_witness);
        }
        if report.is_damaged && compare_logs(&self.image, &reported).has_survivor {
            reported.recovery.update(replica, |evidence| evidence.disk = DiskState::Stale);
        }
        let comparison = compare_logs(&self.image, &reported);
        let accepts_loss =
            || effective_topic_config(&self.image, &self.config, &topic.name).unclean_leader_election_enable;
        if comparison.unreported.is_empty()
            && (comparison.awaited.is_empty() || accepts_loss())
            && let Some(records) = self.elect_best(now, topic, report.index, &reported, &comparison)
        {
            return records;
        }
        if reported.recovery == partition.recovery {
            return Vec::new();
        }
        vec![reported.recovery.to_record(topic.id, report.index).into()]
    }

    /// Makes the most complete log the leader and the only ISR member; `None` if no replica can lead.
    pub(super) fn elect_best(
        &self,
        now: Now,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        comparison: &Comparison,
    ) -> Option<Vec<MetadataRecord>> {
        let (leader, position) = comparison.best?;
        // Restored metadata can be older than the logs. Only a whole PartitionRecord can skip leader epochs.
        let positions = partition.replicas.iter().filter_map(|replica| partition.recovery.of(*replica).position);
        let last_epoch = positions.map(|position| position.last_epoch).fold(partition.leader_epoch, Ord::max);
        let mut after = PartitionImage {
            leader: Some(leader),
            isr: vec![leader],
            leader_epoch: LeaderEpoch(last_epoch.get().saturating_add(1)),
            partition_epoch: PartitionEpoch(partition.partition_epoch.get().checked_add(1)?),
            eligible_leader_replicas: Vec::new(),
            last_known_elr: Vec::new(),
            ..partition.clone()
        };
        if comparison.awaited.is_empty() && comparison.has_survivor {
            // A log from before a loss may bring back committed records that the ELR lacks.
            if partition.recovery.loss.is_none_or(|loss| loss.leader_epoch <= position.last_epoch) {
                after.eligible_leader_replicas = self.eligible_after(topic, partition, Members::of(&after));
            }
        } else {
            after.leader_recovery_state = LeaderRecoveryState::Recovering;
            // A leader without a log continues after the tiered records.
            let is_wiped = position.end_offset == Offset::ZERO;
            let tiered = self.image.tiered(topic.id, index).filter(|range| is_wiped && range.start < range.end);
            let (leader_epoch, end_offset) =
                (after.leader_epoch, tiered.map_or(position.end_offset, |range| range.end));
            let loss = RecordLoss::after(partition.recovery.loss, leader_epoch, end_offset, now.wall);
            after.recovery.loss = Some(loss);
            after.recovery.archive_gap = self.image.archive_gap_after(topic, index, loss);
            // A lost disk whose backup has no records restarts at its last offset. No deletion has put the log start there.
            let skipped = comparison.deleted_below..position.start_offset;
            if position.start_offset == position.end_offset && !skipped.is_empty() {
                after.recovery.lose_beginning(skipped);
            }
        }
        let missed_start = Some(comparison.deleted_below).filter(|start| *start > position.start_offset);
        let earlier_start = partition.recovery.election.map(|election| election.log_start);
        let log_start = missed_start.max(earlier_start).unwrap_or(Offset::ZERO).min(position.end_offset);
        after.recovery.election =
            (partition.replicas.len() > 1).then_some(Election { leader_epoch: after.leader_epoch, log_start });
        // If the winner may still have the records that were given up, it is the others that differ from it there.
        let given_up = partition.recovery.of(leader).accepted_loss;
        let given_up = given_up.map(|loss| AcceptedLoss { leader_epoch: after.leader_epoch, ..loss });
        for replica in &partition.replicas {
            after.recovery.update(*replica, |evidence| {
                evidence.disk = DiskState::Unverified;
                given_up.into_iter().for_each(|loss| evidence.accept_loss(loss));
            });
        }
        self.image.expire_evidence(&mut after);
        let mut record = partition_record(&after);
        (record.topic_id, record.partition_id) = (topic.id, index.get());
        Some(vec![record.into(), after.recovery.to_record(topic.id, index).into()])
    }
}
