//! CreatePartitions: a topic grows (KIP-195), unless it is a coordinator's.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};
use stream_types::ErrorCode;

use super::create_topics::{Allowance, no_available_broker, schemas_have_one_partition};
use super::placement::{Wanted, place};
use super::{ApiError, Controller, Decision, RandomSource};
use crate::config_def::MinInsyncReplicas;
use crate::image::{SCHEMAS_TOPIC, TopicImage, partition_record};
use crate::record::MetadataRecord;

/// Topics to grow.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CreatePartitions {
    /// Which, and how far.
    pub topics: Vec<NewPartitions>,
    /// Answer as if, but create nothing.
    pub validate_only: bool,
}

/// One topic to grow.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewPartitions {
    /// The topic.
    pub name: String,
    /// How many partitions it is to have then.
    pub count: i32,
    /// The brokers of each added partition; None to let the controller place them.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// One answer for each topic asked for, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CreatePartitionsReply {
    /// Name and outcome.
    pub topics: Vec<(String, Result<(), ApiError>)>,
}

impl Controller {
    /// Adds partitions to topics.
    pub fn create_partitions(
        &self,
        random: &mut dyn RandomSource,
        command: &CreatePartitions,
    ) -> Decision<CreatePartitionsReply> {
        let mut counts: HashMap<&str, usize> = HashMap::new();
        for topic in &command.topics {
            *counts.entry(&topic.name).or_default() += 1;
        }
        let mut records = Vec::new();
        let mut topics = Vec::new();
        let mut answered = HashSet::new();
        let mut allowance = Allowance::of(self);
        for topic in &command.topics {
            if !answered.insert(topic.name.as_str()) {
                continue;
            }
            // A topic that is refused uses up nothing.
            let mut left = allowance.clone();
            let outcome = if counts[topic.name.as_str()] > 1 {
                Err(ApiError::duplicate_topic(&topic.name))
            } else if self.image.is_read_only(&topic.name) {
                let message =
                    format!("topic {} is a mirror or is demoted: add partitions in the primary cluster", topic.name);
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            } else {
                self.grow_topic(random, topic, &mut left)
            };
            let outcome = outcome.map(|added| {
                allowance = left;
                if !command.validate_only {
                    records.extend(added);
                }
            });
            topics.push((topic.name.clone(), outcome));
        }
        Decision { records, reply: CreatePartitionsReply { topics } }
    }

    pub(super) fn grow_topic(
        &self,
        random: &mut dyn RandomSource,
        wanted: &NewPartitions,
        allowance: &mut Allowance,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let name = &wanted.name;
        let Some(topic) = self.image.topic(name) else {
            return Err(ApiError::unknown_topic(name));
        };
        let have = topic.partition_count();
        let Some(added) = usize::try_from(wanted.count).ok().and_then(|count| count.checked_sub(have)) else {
            let message = format!("topic {name} has {have} partitions; {} would not be an increase", wanted.count);
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        };
        if added == 0 {
            let message = format!("topic {name} already has {have} partitions");
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }
        if name == SCHEMAS_TOPIC {
            return Err(schemas_have_one_partition());
        }
        if topic.is_internal() {
            let message = format!(
                "{name} keeps its {have} partitions: which one holds the offsets of a group, or the state of a transactional id, \
                 follows from their number, and with another number they would not be found"
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        allowance.take_partitions(added)?;

        let replication_factor = topic.replication_factor();
        let new = Wanted {
            partition_count: added,
            replication_factor,
            min_insync_replicas: MinInsyncReplicas::of(&self.image, &self.config, name)
                .for_replicas(replication_factor),
            may_exceed_limits: false,
        };
        let replicas = match &wanted.assignments {
            None => place(&self.image, random, new, &mut allowance.room)?,
            Some(assignments) => {
                if assignments.len() != added {
                    let message = format!("{added} partitions are to be added, but {} are assigned", assignments.len());
                    return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
                }
                let assigned = self.assigned_more(topic, assignments)?;
                allowance.room.take_assigned(&assigned, new)?;
                assigned
            }
        };

        let mut records = Vec::new();
        for (position, replicas) in replicas.into_iter().enumerate() {
            let index = have + position;
            let partition = self.new_partition(replicas).ok_or_else(|| no_available_broker(index))?;
            let mut record = partition_record(&partition);
            record.topic_id = topic.id;
            record.partition_id = index as i32;
            records.push(record.into());
        }
        self.take_room(&mut allowance.size, &records)?;
        Ok(records)
    }

    fn assigned_more(
        &self,
        topic: &TopicImage,
        assignments: &[Vec<i32>],
    ) -> Result<Vec<Vec<stream_types::NodeId>>, ApiError> {
        let mut assigned = Vec::new();
        for (position, replicas) in assignments.iter().enumerate() {
            let index = (topic.partition_count() + position) as i32;
            assigned.push(self.checked_assignment(index, replicas, Some(topic.replication_factor()))?);
        }
        Ok(assigned)
    }
}
