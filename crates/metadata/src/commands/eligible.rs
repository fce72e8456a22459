//! Eligible leader replicas (KIP-966): replicas outside the in-sync set that have every committed record.
//!
//! With fewer in-sync replicas than `min.insync.replicas` nothing more is committed. So whoever leaves the set then, or takes it below
//! that number by leaving, can lead as well as those that stay. Whoever may have lost records, with its power or its disk, is no such
//! replica: it moves to the last known ELR, and can only win an election by log comparison.

use stream_types::NodeId;

use super::Controller;
use super::leadership::change_of;
use crate::config_def::MinInsyncReplicas;
use crate::image::{PartitionImage, TopicImage};
use crate::record::MetadataRecord;
use stream_codec::stored::metadata::PartitionChangeRecord;

/// A partition's replicas after a change.
#[derive(Clone, Copy)]
pub(super) struct Members<'a> {
    replicas: &'a [NodeId],
    adding: &'a [NodeId],
    isr: &'a [NodeId],
}

impl Members<'_> {
    pub(super) fn of(partition: &PartitionImage) -> Members<'_> {
        Members { replicas: &partition.replicas, adding: &partition.adding_replicas, isr: &partition.isr }
    }
}

impl Controller {
    /// Adds to a change who is eligible after it. `lost` is the replica that may lack records now.
    pub(super) fn note_eligible(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        record: &mut PartitionChangeRecord,
        lost: Option<NodeId>,
    ) {
        let after = |ids: &Option<Vec<i32>>, before: &[NodeId]| -> Vec<NodeId> {
            ids.as_ref().map_or_else(|| before.to_vec(), |ids| ids.iter().copied().map(NodeId).collect())
        };
        let isr = after(&record.isr, &partition.isr);
        let replicas = after(&record.replicas, &partition.replicas);
        let adding = after(&record.adding_replicas, &partition.adding_replicas);
        let members = Members { replicas: &replicas, adding: &adding, isr: &isr };

        let mut eligible = self.eligible_after(topic, partition, members);
        let demoted = lost.filter(|lost| eligible.contains(lost));
        eligible.retain(|replica| Some(*replica) != lost);
        if eligible != partition.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(eligible.iter().map(|replica| replica.get()).collect());
        }

        let mut last_known = self.outside_stalled_isr(topic, partition, members);
        last_known.retain(|replica| partition.last_known_elr.contains(replica) || Some(*replica) == demoted);
        if last_known != partition.last_known_elr {
            record.last_known_elr = Some(last_known.iter().map(|replica| replica.get()).collect());
        }
    }

    /// The ELR of a partition once it has these members.
    pub(super) fn eligible_after(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        members: Members<'_>,
    ) -> Vec<NodeId> {
        let mut eligible = self.outside_stalled_isr(topic, partition, members);
        eligible.retain(|replica| partition.has_all(*replica));
        eligible
    }

    /// The replicas outside the ISR, if that is too small to commit records.
    fn outside_stalled_isr(
        &self,
        topic: &TopicImage,
        partition: &PartitionImage,
        Members { replicas, adding, isr }: Members<'_>,
    ) -> Vec<NodeId> {
        let outside: Vec<NodeId> = replicas.iter().copied().filter(|replica| !isr.contains(replica)).collect();
        let counted = replicas.len() - topic.unproven_replicas(partition, &outside);
        let min_insync_replicas = MinInsyncReplicas::of(&self.image, &self.config, &topic.name);
        let needed = min_insync_replicas.for_replicas(replicas.len().saturating_sub(adding.len())).min(counted);
        if isr.len() < needed { outside } else { Vec::new() }
    }

    /// Another `min.insync.replicas` is in force for these topics: leaders may commit without those that were eligible.
    pub(super) fn forget_eligible<'a>(&self, topics: impl Iterator<Item = &'a TopicImage>) -> Vec<MetadataRecord> {
        let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |(index, one)| (topic, *index, one)));
        let has_some = |one: &PartitionImage| one.leader.is_some() && one.blocks_commits();
        let forgotten = partitions.filter(|(_, _, one)| has_some(one)).map(|(topic, index, one)| {
            let last_known_elr = (!one.last_known_elr.is_empty()).then(Vec::new);
            PartitionChangeRecord {
                eligible_leader_replicas: Some(Vec::new()),
                last_known_elr,
                ..change_of(topic.id, index)
            }
            .into()
        });
        forgotten.collect()
    }
}
