//! ElectLeaders: preferred (KIP-183) and unclean (KIP-460) elections on demand.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use stream_types::{ErrorCode, Now, PartitionIndex, TopicPartition};

use super::leadership::change_of;
use super::{ApiError, Controller, Decision};
use crate::image::{PartitionImage, TopicImage};
use crate::record::MetadataRecord;
use crate::recovery::compare_logs;

/// Which election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ElectionType {
    /// The first replica leads again.
    Preferred,
    /// The most complete live replica leads a partition that has no leader, even if that loses records.
    Unclean,
}

/// Partitions that want a leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ElectLeaders {
    /// Which election.
    pub election: ElectionType,
    /// Which partitions; None for all.
    pub partitions: Option<Vec<TopicPartition>>,
}

/// One answer for each partition. Where all were asked for, only those that had something to decide.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ElectLeadersReply {
    /// Partition and outcome.
    pub partitions: Vec<PartitionElection>,
}

/// The outcome for one partition.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartitionElection {
    /// The partition.
    pub partition: TopicPartition,
    /// Why no leader was elected, if none was.
    pub error: Option<ApiError>,
}

impl Controller {
    /// Elects leaders.
    pub fn elect_leaders(&self, now: Now, command: &ElectLeaders) -> Decision<ElectLeadersReply> {
        let mut records = Vec::new();
        let mut partitions = Vec::new();
        let all = command.partitions.is_none();
        let every: Vec<TopicPartition> = match all {
            true => self.partitions().map(|(topic, index, _)| TopicPartition::new(&*topic.name, index)).collect(),
            false => Vec::new(),
        };
        let mut answered = HashSet::new();
        for partition in command.partitions.as_ref().unwrap_or(&every) {
            if !answered.insert(partition) {
                continue;
            }
            let error = match self.elect(now, command.election, partition) {
                Ok(elected) => {
                    records.extend(elected);
                    None
                }
                Err(error) if all && error.code == ErrorCode::ElectionNotNeeded => continue,
                Err(error) => Some(error),
            };
            partitions.push(PartitionElection { partition: partition.clone(), error });
        }
        Decision { records, reply: ElectLeadersReply { partitions } }
    }

    fn elect(
        &self,
        now: Now,
        election: ElectionType,
        wanted: &TopicPartition,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let found = self.image.topic(&wanted.topic).and_then(|topic| Some((topic, topic.partition(wanted.partition)?)));
        let Some((topic, partition)) = found else {
            let message = format!("partition {wanted} does not exist");
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        match election {
            ElectionType::Preferred => Ok(vec![self.elect_preferred(topic, wanted.partition, partition)?]),
            ElectionType::Unclean => match partition.leader {
                None => self.elect_most_complete(now, topic, wanted.partition, partition),
                Some(leader) => {
                    let message = format!("{wanted} has a leader: broker {leader}");
                    Err(ApiError::new(ErrorCode::ElectionNotNeeded, message))
                }
            },
        }
    }

    fn elect_preferred(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Result<MetadataRecord, ApiError> {
        let preferred = partition.replicas.first().copied();
        if preferred.is_some() && partition.leader == preferred {
            let message = format!("the preferred replica of {}-{index} leads already", topic.name);
            return Err(ApiError::new(ErrorCode::ElectionNotNeeded, message));
        }
        let Some(preferred) =
            preferred.filter(|broker| partition.isr.contains(broker) && self.may_lead(*broker, partition))
        else {
            let message = format!("the preferred replica of {}-{index} is not in sync or not available", topic.name);
            return Err(ApiError::new(ErrorCode::PreferredLeaderNotAvailable, message));
        };

        let is_slow = |replica| self.candidates.slow.contains(&(replica, topic.id, index));
        let is_slower = is_slow(preferred) && partition.leader.is_some_and(|leader| !is_slow(leader));
        if is_slower || self.candidates.obstructed.contains(&(preferred, topic.id, index)) {
            let message =
                format!("the preferred replica of {}-{index} is unreachable, slow, or cannot read its log", topic.name);
            return Err(ApiError::new(ErrorCode::PreferredLeaderNotAvailable, message));
        }

        let mut record = change_of(topic.id, index);
        record.leader = preferred.get();
        Ok(record.into())
    }

    /// Ends the wait for unavailable replicas.
    fn elect_most_complete(
        &self,
        now: Now,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let comparison = compare_logs(&self.image, partition);
        let unavailable = |message| ApiError::new(ErrorCode::EligibleLeadersNotAvailable, message);
        if let Some(broker) = comparison.unreported.first() {
            let message = format!("broker {broker} has not reported its log of {}-{index} yet; retry", topic.name);
            return Err(unavailable(message));
        }
        let records = self.elect_best(now, topic, index, partition, &comparison);
        records.ok_or_else(|| unavailable(format!("no replica of {}-{index} is available", topic.name)))
    }
}
