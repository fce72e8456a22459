//! When a promotion loses no record and rewinds no group.
//!
//! Until a source is demoted, its records and offsets keep moving. Those differences are no obstacles of their own then, so that a dry
//! run before the demotion shows only what would outlast it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_metadata::commands::mirror::{TopicTransition, Transition};
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::mirror::MirrorState;
use stream_types::{Monotonic, Offset, TopicPartition, Uuid, WallMillis};

use crate::api::NOT_DEMOTED;
use crate::status::STALLED_MILLIS;
use crate::{ClusterProgress, SourceEnd, SourceGroup, Survey};

/// How long the ends of a source have to stand still, if it cannot be demoted.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// Longer than Kafka's default timeout of a transaction.
const HANGING_TIME: Duration = Duration::from_secs(120);

/// Follows the surveys, also before a promotion is requested.
#[derive(Debug, Default)]
pub struct PromotionGate {
    /// The source's ends, and when they were first read.
    ends: BTreeMap<Uuid, (Vec<Offset>, Monotonic)>,
    obstacles: BTreeMap<Uuid, Vec<String>>,
    /// The first offset of each partition's oldest open transaction in the source, and when that was first read.
    open_transactions: BTreeMap<TopicPartition, (Offset, Monotonic)>,
}

impl PromotionGate {
    /// What kept each topic from a promotion in the last survey.
    pub fn obstacles(&self) -> &BTreeMap<Uuid, Vec<String>> {
        &self.obstacles
    }

    /// The source's partitions whose oldest transaction has been open for long.
    pub fn hanging_transactions(&self, now: Monotonic) -> Vec<String> {
        let hanging = self.open_transactions.iter().filter(|(_, (_, since))| now.since(*since) >= HANGING_TIME);
        hanging.map(|(partition, (offset, _))| format!("{partition} from offset {offset}")).collect()
    }

    /// Returns the topics whose leaders may stop. That takes two surveys without an obstacle, because a listing misses the groups of a
    /// coordinator that moves meanwhile. The topics of one command stop together.
    pub fn review(&mut self, now: Monotonic, survey: &Survey, progress: &ClusterProgress) -> Vec<TopicTransition> {
        let before = std::mem::take(&mut self.obstacles);
        self.ends.retain(|id, _| survey.image.mirror(*id).is_some_and(|mirror| mirror.state.is_copying()));
        self.note_open_transactions(now, survey);
        let mut of_groups = group_obstacles(survey);
        for (topic, mirror) in survey.topics() {
            let mut obstacles = Vec::from_iter(survey.topic_errors.get(&*topic.name).cloned());
            match survey.ends.get(&topic.id) {
                Some(ends) => {
                    let recent_writes = self.recent_writes(now, survey, topic.id, ends);
                    let is_writable = survey.awaits_demotion(topic.id);
                    obstacles.extend(if is_writable { Some(NOT_DEMOTED.to_owned()) } else { recent_writes });
                    obstacles.extend(record_obstacle(topic, ends, progress, is_expected_to_move(survey, topic.id)));
                }
                None => obstacles.push("its end in the source is unknown".to_owned()),
            }
            obstacles.extend(mirror.is_rejoining.then(|| "its rejoin is not complete".to_owned()));
            obstacles.extend(of_groups.remove(&*topic.name).into_iter().flatten().chain(survey.group_errors.clone()));
            self.obstacles.insert(topic.id, obstacles);
        }
        let promoting = || survey.topics().filter(|(_, mirror)| mirror.state == MirrorState::Promoting);
        let is_clear = |id| [&before, &self.obstacles].iter().all(|all| all.get(&id).is_some_and(Vec::is_empty));
        let blocked: BTreeSet<_> =
            promoting().filter(|(topic, _)| !is_clear(topic.id)).map(|(_, it)| it.deadline).collect();
        let ready = promoting().filter(|(_, mirror)| !blocked.contains(&mirror.deadline));
        let stop = |id| Transition::Stop { ends: self.ends[&id].0.clone() };
        ready
            .map(|(topic, mirror)| TopicTransition {
                topic_id: topic.id,
                epoch: Some(mirror.epoch),
                transition: stop(topic.id),
            })
            .collect()
    }

    fn note_open_transactions(&mut self, now: Monotonic, survey: &Survey) {
        let before = std::mem::take(&mut self.open_transactions);
        for (topic, _) in survey.topics() {
            let ends = topic.partitions.keys().zip(survey.ends.get(&topic.id).into_iter().flatten());
            for (index, end) in ends.filter(|(_, end)| end.last_stable < end.high_watermark) {
                let partition = TopicPartition::new(&*topic.name, *index);
                let known = before.get(&partition).filter(|(offset, _)| *offset == end.last_stable);
                self.open_transactions.insert(partition, known.copied().unwrap_or((end.last_stable, now)));
            }
        }
    }

    fn recent_writes(&mut self, now: Monotonic, survey: &Survey, id: Uuid, ends: &[SourceEnd]) -> Option<String> {
        let ends: Vec<Offset> = ends.iter().map(|end| end.high_watermark).collect();
        let since = self.ends.get(&id).filter(|(known, _)| *known == ends).map_or(now, |(_, since)| *since);
        self.ends.insert(id, (ends, since));
        let quiet_time = survey.quiet_times.get(&id).copied().unwrap_or(QUIET_TIME);
        (survey.began.monotonic.since(since) < quiet_time && !survey.demoted.contains(&id)).then(|| {
            format!(
                "its end in the source has not stood still for {} s yet: stop any producers",
                quiet_time.as_secs_f32()
            )
        })
    }
}

/// Returns to Mirroring the promotions whose command is gone.
pub fn expired_promotions(image: &MetadataImage, now: WallMillis) -> Vec<TopicTransition> {
    let expired = image
        .mirrors()
        .filter(|(_, it)| matches!(it.state, MirrorState::Promoting | MirrorState::Stopping) && now > it.deadline);
    expired
        .map(|(topic, it)| TopicTransition {
            topic_id: topic.id,
            epoch: Some(it.epoch),
            transition: Transition::Cancel,
        })
        .collect()
}

/// Once a promotion is requested, every difference is named.
fn is_expected_to_move(survey: &Survey, id: Uuid) -> bool {
    survey.awaits_demotion(id) && survey.image.mirror(id).is_some_and(|mirror| mirror.state == MirrorState::Mirroring)
}

fn record_obstacle(
    topic: &TopicImage,
    ends: &[SourceEnd],
    progress: &ClusterProgress,
    is_moving: bool,
) -> Option<String> {
    if ends.len() != topic.partition_count() {
        return Some(format!("it has {} partitions in the source, and {} here", ends.len(), topic.partition_count()));
    }
    topic.partitions.keys().zip(ends).find_map(|(index, end)| {
        let problem = match progress.get(topic, *index) {
            None => "has no leader here".to_owned(),
            Some(crate::Progress { error: Some(error), .. }) => format!("is not being copied: {error}"),
            Some(crate::Progress { missing: Some(missing), .. }) => {
                crate::status::missing_records(&topic.name, *missing)
            }
            Some(own) if is_moving && own.lag_ms < STALLED_MILLIS => return None,
            Some(_) if end.last_stable < end.high_watermark => {
                format!("has an open transaction in the source, from offset {}", end.last_stable)
            }
            Some(own) if own.high_watermark != end.high_watermark => {
                format!("ends at offset {} in the source, and at {} here", end.high_watermark, own.high_watermark)
            }
            Some(own) if own.verified_epoch != Some(end.leader_epoch) => {
                "is not compared with the source yet".to_owned()
            }
            Some(own) if own.has_open_transaction => "has an open transaction here".to_owned(),
            Some(_) => return None,
        };
        Some(format!("partition {index} {problem}"))
    })
}

/// By topic, at most one for each group.
fn group_obstacles(survey: &Survey) -> BTreeMap<&str, Vec<String>> {
    let mut obstacles: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (id, group) in &survey.source_groups {
        let (has_moved, mut reported) = (survey.has_moved(id), None);
        for partition in group.offsets.keys() {
            let own = survey.local_offset(id, partition).map(|own| own.offset);
            let is_moving =
                survey.image.topic(&partition.topic).is_some_and(|topic| is_expected_to_move(survey, topic.id));
            if reported != Some(&partition.topic)
                && (group.has_members || has_moved || !is_moving)
                && let Some(problem) = group_obstacle(group, has_moved, partition, own)
            {
                obstacles.entry(&partition.topic).or_default().push(format!("group '{id}' {problem}"));
                reported = Some(&partition.topic);
            }
        }
    }
    obstacles
}

fn group_obstacle(
    group: &SourceGroup,
    has_moved: bool,
    partition: &TopicPartition,
    own: Option<Offset>,
) -> Option<String> {
    let source = group.offsets[partition].offset;
    let offsets = || {
        format!("offset {source} of {partition} there, {} here", own.map_or("none".to_owned(), |own| own.to_string()))
    };
    if group.has_members && !has_moved {
        Some("has members in the source: stop them".to_owned())
    } else if group.is_unstable {
        Some("has offsets in an open transaction in the source".to_owned())
    } else if has_moved {
        (own < Some(source)).then(|| {
            format!("is ahead in the source, and is not copied since it was used here ({}): let it catch up here, or copy it again with 'mirror resume'", offsets())
        })
    } else {
        (own != Some(source)).then(|| format!("is not copied yet ({})", offsets()))
    }
}
