//! The partition counts of internal topics. They follow Kafka's rules, or the topics of an adopted application would not fit.

use std::collections::BTreeMap;

use stream_codec::Str;
use stream_codec::stored::streams_group::{CopartitionGroup, Subtopology, TopicInfo};

use super::Topology;
use super::layout::inputs;

/// By topic name.
pub(super) type Counts = BTreeMap<Str, i32>;

/// Adds all internal topics to the counts of the source topics.
pub(super) fn derive(topology: &Topology, counts: &mut Counts) -> Result<(), String> {
    derive_repartition_counts(topology, counts)?;
    for subtopology in &topology.subtopologies {
        for group in &subtopology.copartition_groups {
            copartition(subtopology, group, counts)?;
        }
    }
    for subtopology in &topology.subtopologies {
        let tasks = task_count(subtopology, counts);
        for changelog in &subtopology.state_changelog_topics {
            let count = counts.entry(changelog.name.clone()).or_default();
            *count = tasks.max(*count);
        }
    }
    Ok(())
}

/// One task for each partition of the widest input whose count is known.
pub(super) fn task_count(subtopology: &Subtopology, counts: &Counts) -> i32 {
    inputs(subtopology).filter_map(|name| counts.get(name)).copied().max().unwrap_or(0)
}

/// A repartition topic without a count of its own gets the task count of a subtopology that writes to it. Foreign-key joins make
/// cycles, so a subtopology passes on its count as soon as one of its inputs is known.
pub(super) fn derive_repartition_counts(topology: &Topology, counts: &mut Counts) -> Result<(), String> {
    let subtopologies = &topology.subtopologies;
    let mut readers: BTreeMap<&Str, Vec<usize>> = BTreeMap::new();
    for (index, subtopology) in subtopologies.iter().enumerate() {
        for topic in &subtopology.repartition_source_topics {
            readers.entry(&topic.name).or_default().push(index);
            if topic.partitions > 0 {
                counts.insert(topic.name.clone(), topic.partitions);
            }
        }
    }
    let mut tasks: Vec<i32> = subtopologies.iter().map(|subtopology| task_count(subtopology, counts)).collect();
    let (mut waiting, mut waited): (Vec<usize>, _) = ((0..subtopologies.len()).collect(), usize::MAX);
    while waiting.len() < waited {
        waited = waiting.len();
        for writer in std::mem::take(&mut waiting) {
            let count = tasks[writer];
            if count == 0 {
                waiting.push(writer);
                continue;
            }
            for sink in &subtopologies[writer].repartition_sink_topics {
                let count = *counts.entry(sink.clone()).or_insert(count);
                readers.remove(sink).into_iter().flatten().for_each(|reader| tasks[reader] = count.max(tasks[reader]));
            }
        }
    }
    match readers.into_keys().find(|name| !counts.contains_key(*name)) {
        Some(name) => {
            Err(format!("No source topic leads to the repartition topic {name}, so it has no partition count."))
        }
        None => Ok(()),
    }
}

/// Topics that are joined need equal counts. Only those of repartition topics without a count of their own can be adjusted.
fn copartition(subtopology: &Subtopology, group: &CopartitionGroup, counts: &mut Counts) -> Result<(), String> {
    let (fixed, flexible): (Vec<&TopicInfo>, Vec<&TopicInfo>) =
        pick(&subtopology.repartition_source_topics, &group.repartition_source_topics)
            .partition(|it| it.partitions > 0);
    let count_of = |name: &Str| counts.get(name).copied().unwrap_or(0);
    let mut fixed = pick(&subtopology.source_topics, &group.source_topics).chain(fixed.iter().map(|topic| &topic.name));
    let count = match fixed.next() {
        None => flexible.iter().map(|topic| count_of(&topic.name)).max().unwrap_or(0),
        Some(first) => {
            let count = count_of(first);
            if let Some(other) = fixed.find(|other| count_of(other) != count) {
                let found = count_of(other);
                return Err(format!(
                    "The topics {first} and {other} are joined, but have {count} and {found} partitions."
                ));
            }
            count
        }
    };
    counts.extend(flexible.into_iter().map(|topic| (topic.name.clone(), count)));
    Ok(())
}

fn pick<'a, T>(items: &'a [T], indexes: &'a [i16]) -> impl Iterator<Item = &'a T> {
    indexes.iter().filter_map(|index| items.get(usize::try_from(*index).ok()?))
}
