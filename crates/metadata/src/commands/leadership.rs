//! How partitions answer to brokers that come and go.

use stream_types::{NodeId, PartitionIndex, Uuid};

use super::Controller;
use crate::image::{LeaderRecoveryState, PartitionImage, TopicImage, holds};
use crate::record::MetadataRecord;
use stream_codec::stored::metadata::PartitionChangeRecord;

/// The record of no leader.
pub(super) const NO_LEADER: i32 = -1;
/// It leads as any other.
pub(super) const RECOVERED: i8 = 0;

/// A broker that leaves a partition's ISR.
#[derive(Clone, Copy)]
pub(super) struct Departure {
    pub(super) broker: NodeId,
    /// Whether it still has its records.
    pub(super) keeps: bool,
    /// The replica that it wants as the next leader.
    pub(super) successor: Option<NodeId>,
}

impl Controller {
    /// Every partition of every topic.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&TopicImage, PartitionIndex, &PartitionImage)> {
        self.image
            .topics()
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |(index, partition)| (&**topic, *index, &**partition)))
    }

    /// A broker with these log directories begins to lead: every partition that it led before gets a new leader epoch, so that
    /// what a crash took is told from what comes now, and every partition that waited for it gets it as leader. A replica among
    /// others whose directory is gone leads nothing: what it held is not there, and the others would cut theirs.
    pub(super) fn lead_again(&self, broker: NodeId, log_dirs: &[Uuid]) -> Vec<MetadataRecord> {
        let lead = |(topic, index, partition)| self.lead_partition_again(broker, log_dirs, topic, index, partition);
        self.partitions().filter_map(lead).collect()
    }

    /// [`Controller::lead_again`] for one partition.
    pub(super) fn lead_partition_again(
        &self,
        broker: NodeId,
        log_dirs: &[Uuid],
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Option<MetadataRecord> {
        let led = partition.leader == Some(broker);
        let waited = partition.leader.is_none() && partition.has_all(broker);
        let directory = partition.directory_of(broker).unwrap_or(Uuid::ZERO);
        let is_there = partition.replicas.len() == 1 || holds(log_dirs, directory);
        if !(led || waited) || !is_there {
            return None;
        }

        let mut record = change_of(topic.id, index);
        record.leader = broker.get();
        if waited && partition.isr != [broker] {
            // The others have stopped: they join again when they have caught up.
            record.isr = Some(vec![broker.get()]);
        }
        self.note_eligible(topic, partition, &mut record, None);
        Some(record.into())
    }

    /// A broker stops leading: it leaves every ISR that has another member, and what it led gets another leader that has every
    /// committed record, or none. `keeps` says whether it still has its records.
    pub(super) fn lead_no_more(&self, broker: NodeId, keeps: bool) -> Vec<MetadataRecord> {
        let steps = self.partitions().filter_map(|(topic, index, partition)| {
            let mut record = change_of(topic.id, index);
            self.step_down(broker, keeps, topic, partition, &mut record).then(|| record.into())
        });
        steps.collect()
    }

    /// Takes the broker out of one partition's ISR and leadership; whether that changes anything. The last ISR member stays if it
    /// `keeps` its records, or if it is the only replica.
    pub(super) fn step_down(
        &self,
        broker: NodeId,
        keeps: bool,
        topic: &TopicImage,
        partition: &PartitionImage,
        record: &mut PartitionChangeRecord,
    ) -> bool {
        self.depart(Departure { broker, keeps, successor: None }, topic, partition, record)
    }

    /// As [`Controller::step_down`], and prefers the successor if that has every committed record.
    pub(super) fn depart(
        &self,
        Departure { broker, keeps, successor }: Departure,
        topic: &TopicImage,
        partition: &PartitionImage,
        record: &mut PartitionChangeRecord,
    ) -> bool {
        let led = partition.leader == Some(broker);
        if !partition.has_all(broker) && !led {
            return false;
        }
        let others = |in_sync: bool| {
            let replicas = partition.replicas.iter().copied().filter(|replica| *replica != broker);
            let stay = replicas.filter(|replica| match in_sync {
                true => partition.isr.contains(replica),
                false => partition.has_all(*replica),
            });
            stay.collect::<Vec<NodeId>>()
        };
        let (mut isr, rest) = (others(true), others(false));
        if led {
            let live = |from: &[NodeId]| from.iter().copied().find(|replica| self.may_lead(*replica, partition));
            let named = successor.filter(|successor| rest.contains(successor));
            match live(named.as_slice()).or_else(|| live(&isr)).or_else(|| live(&rest)) {
                Some(next) => {
                    record.leader = next.get();
                    if !isr.contains(&next) {
                        isr = vec![next];
                    }
                }
                None => record.leader = NO_LEADER,
            }
        }
        if isr.is_empty() && !keeps && partition.replicas.len() > 1 {
            record.isr = Some(Vec::new());
        }
        if !isr.is_empty() && (isr.len() != partition.isr.len() || isr.iter().any(|one| !partition.isr.contains(one))) {
            record.isr = Some(isr.iter().map(|member| member.get()).collect());
        }
        self.note_eligible(topic, partition, record, (!keeps).then_some(broker));
        led || record.isr.is_some() || record.eligible_leader_replicas.is_some()
    }

    /// Whether a broker may lead this partition: it is there, and so is the directory that holds its replica.
    pub(super) fn may_lead(&self, broker: NodeId, partition: &PartitionImage) -> bool {
        let directory = partition.directory_of(broker).unwrap_or(Uuid::ZERO);
        self.image
            .broker(broker)
            .is_some_and(|registration| registration.is_active() && registration.has_online_dir(directory))
    }

    /// Whether a broker may lead.
    pub(super) fn is_active(&self, broker: NodeId) -> bool {
        self.image.broker(broker).is_some_and(|registration| registration.is_active())
    }

    /// A new partition with these replicas: all live ones are in sync, the first of them leads.
    pub(super) fn new_partition(&self, replicas: Vec<NodeId>) -> Option<PartitionImage> {
        let isr: Vec<NodeId> = replicas.iter().copied().filter(|replica| self.is_active(*replica)).collect();
        let leader = *isr.first()?;
        let directories = replicas.iter().map(|replica| self.only_directory(*replica)).collect();
        Some(PartitionImage {
            replicas,
            isr,
            leader: Some(leader),
            directories,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            ..PartitionImage::default()
        })
    }

    /// The directory in which a broker keeps a new partition, if it has only one that takes any; with
    /// several the broker chooses, and tells (KIP-858).
    pub(super) fn only_directory(&self, broker: NodeId) -> Uuid {
        let Some(registration) = self.image.broker(broker) else {
            return Uuid::ZERO;
        };
        let mut open = registration.log_dirs.iter().filter(|dir| !registration.cordoned_log_dirs.contains(dir));
        match (open.next(), open.next()) {
            (Some(only), None) => *only,
            _ => Uuid::ZERO,
        }
    }
}

/// A record that changes nothing yet.
pub(super) fn change_of(topic_id: Uuid, index: PartitionIndex) -> PartitionChangeRecord {
    PartitionChangeRecord { topic_id, partition_id: index.get(), ..PartitionChangeRecord::default() }
}
