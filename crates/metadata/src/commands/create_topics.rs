//! CreateTopics (KIP-4, KIP-464 defaults, KIP-525 responses).
//!
//! - Each topic succeeds or fails on its own. The records of all that succeed are committed atomically.
//! - -1 partitions or replicas mean `num.partitions` and `default.replication.factor`; a manual
//!   assignment demands -1 for both.
//! - A topic for whose replicas or metadata the nodes have no room is POLICY_VIOLATION.
//! - A name twice in one request is INVALID_REQUEST, and none of them is created.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use stream_codec::Str;
use stream_codec::stored::metadata::{ConfigRecord, TopicRecord};
use stream_types::limits::PARTITIONS_PER_REQUEST_MAX;
use stream_types::{ErrorCode, NodeId, Uuid};

use super::placement::{Wanted, place};
use super::replica_limit::Room;
use super::size_limit::SizeRoom;
use super::topic_name::{can_collide, check_topic_name, metric_name};
use super::{ApiError, Controller, Decision, RandomSource, dead_letters};
use crate::config_def::{
    MinInsyncReplicas, check_topic_change, check_topic_relations, default_replication_factor, normalize, topic_key,
};
use crate::image::{ConfigResourceType, PartitionImage, SCHEMAS_TOPIC, partition_record};
use crate::record::MetadataRecord;

/// Topics to create.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CreateTopics {
    /// The requested topics.
    pub topics: Vec<NewTopic>,
    /// Validate the topics, but create none.
    pub validate_only: bool,
}

/// One topic to create.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// How many partitions; -1 for the default.
    pub partition_count: i32,
    /// How many replicas of each; -1 for the default.
    pub replication_factor: i16,
    /// Partition numbers with their brokers, the preferred leader first; empty to let the controller
    /// place them.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// Configuration keys and values.
    pub configs: Vec<(String, Option<String>)>,
    /// Whether it may exceed `hanzo.replicas.max` and `hanzo.metadata.max.bytes`: it is internal, or restored. Clients cannot set this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_exceed_limits: bool,
}

impl NewTopic {
    /// A topic with this many partitions and replicas (-1: the default), placed by the controller.
    pub fn new(name: impl Into<String>, partition_count: i32, replication_factor: i16) -> Self {
        let name = name.into();
        NewTopic {
            name,
            partition_count,
            replication_factor,
            assignments: Vec::new(),
            configs: Vec::new(),
            may_exceed_limits: false,
        }
    }
}

/// One result for each requested name, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CreateTopicsReply {
    /// Name and outcome.
    pub topics: Vec<(String, Result<CreatedTopic, ApiError>)>,
}

/// A topic as it was, or would be, created.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// Its id; zero when it was only validated.
    pub topic_id: Uuid,
    /// How many partitions it has.
    pub partition_count: i32,
    /// How many replicas each has.
    pub replication_factor: i16,
    /// Its configuration overrides. `config_def::describe_topic_values` adds the defaults.
    pub configs: BTreeMap<String, String>,
}

/// What one command may still create.
#[derive(Clone)]
pub(super) struct Allowance {
    partitions: usize,
    pub(super) room: Room,
    pub(super) size: SizeRoom,
}

impl Allowance {
    pub(super) fn of(controller: &Controller) -> Allowance {
        Allowance {
            partitions: PARTITIONS_PER_REQUEST_MAX,
            room: Room::of(&controller.image),
            size: controller.size_room(),
        }
    }

    pub(super) fn take_partitions(&mut self, count: usize) -> Result<(), ApiError> {
        if count > self.partitions {
            let message = format!("one request may create at most {PARTITIONS_PER_REQUEST_MAX} partitions");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        self.partitions -= count;
        Ok(())
    }
}

impl Controller {
    /// Validates the topics, and returns the records that create the valid ones. The image changes only when those are replayed.
    pub fn create_topics(&self, random: &mut dyn RandomSource, command: &CreateTopics) -> Decision<CreateTopicsReply> {
        let mut occurrences: HashMap<&str, usize> = HashMap::new();
        for topic in &command.topics {
            *occurrences.entry(&topic.name).or_default() += 1;
        }

        // The image does not change during a command, so these account for the command's earlier topics.
        let mut metric_names = self.metric_names(command);
        let mut allowance = Allowance::of(self);

        let mut records = Vec::new();
        let mut results = Vec::new();
        for topic in &command.topics {
            // Removed, so that a repeated name gets only one result.
            let Some(count) = occurrences.remove(topic.name.as_str()) else { continue };
            if count > 1 {
                results.push((topic.name.clone(), Err(ApiError::duplicate_topic(&topic.name))));
                continue;
            }

            let result = match self.create_topic(random, topic, &mut metric_names, &mut allowance) {
                Ok((_, created)) if command.validate_only => Ok(CreatedTopic { topic_id: Uuid::ZERO, ..created }),
                Ok((topic_records, created)) => {
                    records.extend(topic_records);
                    Ok(created)
                }
                Err(error) => Err(error),
            };
            results.push((topic.name.clone(), result));
        }

        Decision { records, reply: CreateTopicsReply { topics: results } }
    }

    fn create_topic(
        &self,
        random: &mut dyn RandomSource,
        topic: &NewTopic,
        metric_names: &mut HashMap<String, String>,
        allowance: &mut Allowance,
    ) -> Result<(Vec<MetadataRecord>, CreatedTopic), ApiError> {
        self.check_new_name(&topic.name, metric_names)?;

        let configs = checked_configs(topic)?;
        self.change_tiering(&topic.name, &configs)?;
        self.check_dedup(&configs)?;
        self.check_archive(&topic.name, &configs)?;

        let mut left = allowance.clone();
        let partitions = self.new_partitions_of(random, topic, &configs, &mut left)?;

        let first = partitions.first().expect("a validated topic has at least one partition");
        let created = CreatedTopic {
            topic_id: self.new_topic_id(random),
            partition_count: partitions.len() as i32,
            replication_factor: first.replicas.len() as i16,
            configs,
        };
        let records = creation_records(&topic.name, &created, &partitions);
        if !topic.may_exceed_limits {
            self.take_room(&mut left.size, &records)?;
        }

        // Nothing fails from here on, so a rejected topic uses up neither partitions nor a name.
        *allowance = left;
        if can_collide(&topic.name) {
            metric_names.insert(metric_name(&topic.name), topic.name.clone());
        }
        Ok((records, created))
    }

    fn check_new_name(&self, name: &str, metric_names: &HashMap<String, String>) -> Result<(), ApiError> {
        check_topic_name(name)?;

        if self.image.topic(name).is_some() {
            let message = format!("topic {name} already exists");
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
        }

        if can_collide(name)
            && let Some(other) = metric_names.get(&metric_name(name))
        {
            let message = format!("topic {name} collides with topic {other}: '.' and '_' are the same in metric names");
            return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
        }
        Ok(())
    }

    /// The existing topics that a new name can collide with, keyed by their name in metrics. Empty if no requested name can collide.
    fn metric_names(&self, command: &CreateTopics) -> HashMap<String, String> {
        if !command.topics.iter().any(|topic| can_collide(&topic.name)) {
            return HashMap::new();
        }

        let topics = self.image.topics().iter().filter(|topic| can_collide(&topic.name));
        topics.map(|topic| (metric_name(&topic.name), topic.name.to_string())).collect()
    }

    fn new_partitions_of(
        &self,
        random: &mut dyn RandomSource,
        topic: &NewTopic,
        configs: &BTreeMap<String, String>,
        allowance: &mut Allowance,
    ) -> Result<Vec<PartitionImage>, ApiError> {
        if topic.name == SCHEMAS_TOPIC && (topic.partition_count > 1 || topic.assignments.len() > 1) {
            return Err(schemas_have_one_partition());
        }

        let min_insync_replicas = MinInsyncReplicas::of_values(&self.image, &self.config, configs);
        let wanted = |partition_count, replication_factor| Wanted {
            partition_count,
            replication_factor,
            min_insync_replicas: min_insync_replicas.for_replicas(replication_factor),
            may_exceed_limits: topic.may_exceed_limits,
        };

        // The limit is checked before the placement, which allocates by the client's partition count.
        let replicas = if topic.assignments.is_empty() {
            let partition_count = self.partition_count(topic)?;
            allowance.take_partitions(partition_count)?;
            place(&self.image, random, wanted(partition_count, self.replication_factor(topic)?), &mut allowance.room)?
        } else {
            allowance.take_partitions(topic.assignments.len())?;
            let assigned = self.manual_assignment(topic)?;
            allowance.room.take_assigned(&assigned, wanted(assigned.len(), assigned[0].len()))?;
            assigned
        };

        let mut partitions = Vec::new();
        for (index, replicas) in replicas.into_iter().enumerate() {
            partitions.push(self.new_partition(replicas).ok_or_else(|| no_available_broker(index))?);
        }
        Ok(partitions)
    }

    fn partition_count(&self, topic: &NewTopic) -> Result<usize, ApiError> {
        let count = match topic.partition_count {
            -1 if topic.name == SCHEMAS_TOPIC => 1,
            -1 => self.config.effective_number(&self.image, "num.partitions").unwrap_or(1),
            count => count.into(),
        };
        if count < 1 {
            let message = format!("a topic cannot have {count} partitions; give at least 1, or -1 for the default");
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }

        usize::try_from(count)
            .map_err(|_| ApiError::new(ErrorCode::InvalidPartitions, format!("{count} partitions are too many")))
    }

    fn replication_factor(&self, topic: &NewTopic) -> Result<usize, ApiError> {
        let factor = match topic.replication_factor {
            -1 => default_replication_factor(&self.image, &self.config),
            factor => factor.into(),
        };

        match usize::try_from(factor) {
            Ok(factor) if factor > 0 => Ok(factor),
            _ => {
                let message =
                    format!("a replication factor of {factor} is invalid; give at least 1, or -1 for the default");
                Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
            }
        }
    }

    /// Validates a manual assignment, and returns each partition's replicas.
    fn manual_assignment(&self, topic: &NewTopic) -> Result<Vec<Vec<NodeId>>, ApiError> {
        if topic.partition_count != -1 || topic.replication_factor != -1 {
            let what = if topic.partition_count != -1 { "partition count" } else { "replication factor" };
            let message = format!("with a manual assignment the {what} must be -1");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }

        let mut by_index: BTreeMap<i32, &[i32]> = BTreeMap::new();
        for (index, replicas) in &topic.assignments {
            by_index.insert(*index, replicas);
        }
        let is_consecutive = by_index.keys().copied().eq(0..topic.assignments.len() as i32);
        if !is_consecutive {
            let message = "the partitions of a manual assignment must be numbered from 0 on without gaps or repeats";
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }

        let mut assigned: Vec<Vec<NodeId>> = Vec::new();
        for (index, replicas) in by_index {
            let replicas = self.checked_assignment(index, replicas, assigned.first().map(Vec::len))?;
            assigned.push(replicas);
        }
        Ok(assigned)
    }

    /// Checks one partition's manual assignment; every partition must have as many replicas as the
    /// others.
    pub(super) fn checked_assignment(
        &self,
        index: i32,
        replicas: &[i32],
        replication_factor: Option<usize>,
    ) -> Result<Vec<NodeId>, ApiError> {
        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        if replicas.is_empty() {
            return invalid(format!("the manual assignment of partition {index} names no broker"));
        }

        let mut seen = HashSet::new();
        for replica in replicas {
            if !seen.insert(replica) {
                return invalid(format!("the manual assignment of partition {index} names broker {replica} twice"));
            }
            if self.image.broker(NodeId(*replica)).is_none() {
                return invalid(format!(
                    "the manual assignment of partition {index} names broker {replica}, which is not registered"
                ));
            }
        }

        if let Some(expected) = replication_factor
            && expected != replicas.len()
        {
            return invalid(format!(
                "the manual assignment of partition {index} has {} replicas, the other partitions have {expected}",
                replicas.len()
            ));
        }

        Ok(replicas.iter().copied().map(NodeId).collect())
    }

    fn new_topic_id(&self, random: &mut dyn RandomSource) -> Uuid {
        loop {
            let mut bytes = [0; 16];
            random.fill(&mut bytes);
            let id = Uuid::from_random(bytes);
            if !id.is_zero() && id != Uuid::METADATA_TOPIC && self.image.topics().by_id(id).is_none() {
                return id;
            }
        }
    }
}

fn creation_records(topic_name: &str, created: &CreatedTopic, partitions: &[PartitionImage]) -> Vec<MetadataRecord> {
    // The TopicRecord comes first, because replay rejects a partition of an unknown topic.
    let topic_id = created.topic_id;
    let mut records = vec![TopicRecord { name: Str::from(topic_name), topic_id }.into()];

    for (name, value) in &created.configs {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::Topic.code(),
            resource_name: Str::from(topic_name),
            name: name.into(),
            value: Some(value.into()),
        };
        records.push(record.into());
    }

    for (index, partition) in partitions.iter().enumerate() {
        let mut record = partition_record(partition);
        record.topic_id = topic_id;
        record.partition_id = index as i32;
        records.push(record.into());
    }
    records
}

pub(super) fn schemas_have_one_partition() -> ApiError {
    let message = format!("{SCHEMAS_TOPIC} must have one partition: the schema registry reads no other");
    ApiError::new(ErrorCode::InvalidPartitions, message)
}

pub(super) fn no_available_broker(index: usize) -> ApiError {
    let message = format!("no broker of the manual assignment of partition {index} is available");
    ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
}

fn checked_configs(topic: &NewTopic) -> Result<BTreeMap<String, String>, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidConfig, message);
    let mut configs = BTreeMap::new();
    for (name, value) in &topic.configs {
        let Some(value) = value else {
            return Err(invalid(format!("configuration {name} has no value")));
        };
        let value = normalize(topic_key(name), value).into_owned();
        check_topic_change(name, &value).map_err(invalid)?;
        if configs.insert(name.clone(), value).is_some() {
            let message = format!("configuration {name} is given more than once");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
    }

    if topic.name == SCHEMAS_TOPIC {
        // Retention must never delete a schema, even if a replication tool or auto-creation makes this topic.
        configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
    }

    check_topic_relations(&configs).map_err(invalid)?;
    dead_letters::check(&topic.name, &configs)?;
    Ok(configs)
}
