//! A topology applied to the cluster's topics: its tasks, or why it has none.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::streams_group::{Subtopology, TopicInfo};

use super::partition_counts::{self, Counts, task_count};
use super::validate::{INPUT_PARTITIONS_MAX, TASKS_MAX};
use super::{Partitions, Role, Status, StatusCode, Task, Topology, by_subtopology};
use crate::ClusterMetadata;
use crate::group::consumer::metadata::hash_topics;

/// Topics that a status names.
const NAMES_MAX: usize = 10;
/// Topics that one heartbeat creates.
const CREATIONS_MAX: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) metadata_hash: i64,
    /// Why the group is not ready.
    pub(super) problem: Option<Status>,
    pub(super) topics_to_create: Vec<TopicInfo>,
    pub(super) counts: Counts,
    /// By id. They have no tasks unless the group is ready.
    pub(super) subtopologies: BTreeMap<Str, SubtopologyTasks>,
    /// The subtopology that reads each topic.
    pub(super) readers: BTreeMap<Str, Str>,
}

#[derive(Debug, Default)]
pub(super) struct SubtopologyTasks {
    pub(super) count: i32,
    pub(super) is_stateful: bool,
    inputs: Vec<Str>,
}

/// Every topic that a topology names, some of them more than once.
pub fn topic_names(topology: &Topology) -> impl Iterator<Item = &Str> {
    topology.subtopologies.iter().flat_map(|subtopology| {
        let internal = internal_topics(subtopology).map(|topic| &topic.name);
        subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics).chain(internal)
    })
}

pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology.source_topics.iter().chain(subtopology.repartition_source_topics.iter().map(|topic| &topic.name))
}

pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

impl Layout {
    pub(super) fn new(topology: &Topology, metadata: &dyn ClusterMetadata) -> Layout {
        // Looked up once: the metadata may change meanwhile, and the hash must describe what the tasks were derived from.
        let topics: BTreeMap<&Str, _> =
            topic_names(topology).filter_map(|it| Some((it, metadata.topic(it)?))).collect();
        let mut layout = Layout { metadata_hash: hash_topics(topics.values().copied()), ..Layout::default() };
        for subtopology in &topology.subtopologies {
            layout.subtopologies.insert(subtopology.subtopology_id.clone(), SubtopologyTasks::default());
            layout.readers.extend(inputs(subtopology).map(|name| (name.clone(), subtopology.subtopology_id.clone())));
        }
        let existing = topics.into_iter().map(|(name, (_, count))| (name.clone(), count)).collect();
        layout.problem = layout.derive_tasks(topology, &existing).err();
        layout
    }

    /// Active and standby tasks together.
    pub(super) fn task_count(&self, standby_replicas: usize) -> usize {
        let copies = |tasks: &SubtopologyTasks| if tasks.is_stateful { 1 + standby_replicas } else { 1 };
        self.subtopologies.values().map(|tasks| tasks.count.unsigned_abs() as usize * copies(tasks)).sum()
    }

    pub(super) fn has_task(&self, (subtopology, partition): &Task) -> bool {
        self.subtopologies.get(subtopology).is_some_and(|tasks| (0..tasks.count).contains(partition))
    }

    /// The input partitions of the tasks of one role, which are sorted.
    pub(super) fn partitions<'a>(&self, tasks: impl IntoIterator<Item = &'a (Role, Task)>, role: Role) -> Partitions {
        let mut partitions = Partitions::new();
        for (id, numbers) in by_subtopology(tasks, role) {
            for topic in self.subtopologies.get(&id).into_iter().flat_map(|tasks| &tasks.inputs) {
                // A topic may have fewer partitions than its subtopology has tasks.
                let count = self.counts[topic];
                for number in numbers.iter().take_while(|number| **number < count) {
                    partitions.entry(topic.clone()).or_default().insert(*number);
                }
            }
        }
        partitions
    }

    fn derive_tasks(&mut self, topology: &Topology, existing: &Counts) -> Result<(), Status> {
        let sources = || topology.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&Str> = sources().filter(|name| !existing.contains_key(*name)).collect();
        if !missing.is_empty() {
            let detail = format!("Missing source topics: {}.", listed(missing.into_iter()));
            return Err(Status::new(StatusCode::MissingSourceTopics, detail));
        }
        self.counts = sources().map(|name| (name.clone(), existing[name])).collect();
        partition_counts::derive(topology, &mut self.counts)
            .and_then(|()| self.check_counts(topology, existing))
            .map_err(|detail| Status::new(StatusCode::IncorrectlyPartitionedTopics, detail))?;

        let internal = topology.subtopologies.iter().flat_map(internal_topics).map(|topic| (&topic.name, topic));
        let missing: BTreeMap<&Str, &TopicInfo> = internal.filter(|(name, _)| !existing.contains_key(*name)).collect();
        if !missing.is_empty() {
            let sized = |topic: &TopicInfo| TopicInfo { partitions: self.counts[&topic.name], ..topic.clone() };
            self.topics_to_create = missing.values().copied().take(CREATIONS_MAX).map(sized).collect();
            let detail = format!("Missing internal topics: {}.", listed(missing.into_keys()));
            return Err(Status::new(StatusCode::MissingInternalTopics, detail));
        }
        for subtopology in &topology.subtopologies {
            let tasks = SubtopologyTasks {
                count: task_count(subtopology, &self.counts),
                is_stateful: !subtopology.state_changelog_topics.is_empty(),
                inputs: inputs(subtopology).cloned().collect(),
            };
            self.subtopologies.insert(subtopology.subtopology_id.clone(), tasks);
        }
        Ok(())
    }

    fn check_counts(&self, topology: &Topology, existing: &Counts) -> Result<(), String> {
        let subtopologies = || topology.subtopologies.iter();
        let tasks: usize = subtopologies().map(|one| task_count(one, &self.counts).unsigned_abs() as usize).sum();
        let partitions: usize =
            subtopologies().flat_map(inputs).map(|it| self.counts[it].unsigned_abs() as usize).sum();
        if tasks > TASKS_MAX || partitions > INPUT_PARTITIONS_MAX {
            return Err(format!(
                "The topology has {tasks} tasks and {partitions} input partitions. The limits are {TASKS_MAX} and {INPUT_PARTITIONS_MAX}."
            ));
        }
        for TopicInfo { name, .. } in subtopologies().flat_map(internal_topics) {
            let needed = self.counts[name];
            if let Some(found) = existing.get(name).filter(|found| **found != needed) {
                return Err(format!(
                    "The internal topic {name} has {found} partitions, but the topology needs {needed}."
                ));
            }
        }
        Ok(())
    }
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a Str>) -> String {
    let more = names.len().saturating_sub(NAMES_MAX);
    let first = names.take(NAMES_MAX).map(Str::as_str).collect::<Vec<_>>().join(", ");
    if more == 0 { first } else { format!("{first} and {more} more") }
}
