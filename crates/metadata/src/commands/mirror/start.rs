//! `mirror start`: a topic is created and becomes a mirror in one entry, so no producer can write to it in between.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::ProducerIdsRecord;
use stream_types::mirror::{MirrorState, Truncation};
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid, planted};

use super::copies::copied_keys;
use super::{Draft, next_epoch};
use crate::commands::{ApiError, CreateTopics, NewTopic};
use crate::image::{
    HistoryPosition, MarkKey, MirrorMark, MirrorPartition, MirrorSource, MirrorTopic, SourceObservation,
    is_internal_topic, mark_record,
};
use crate::restore::unissued_producer_id;
use crate::{MetadataImage, TopicImage};

/// Topics to mirror.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct StartMirrors {
    pub source_cluster_id: String,
    /// With `--all`, the patterns of `--except`.
    pub all_except: Option<Vec<String>>,
    /// They are later topics of `--all`, which must still be in force.
    pub is_automatic: bool,
    pub topics: Vec<NewMirror>,
    /// Decide, but record nothing.
    pub validate_only: bool,
    /// What is left out from now on.
    #[serde(default)]
    pub skipped: Vec<String>,
    /// Topics that the new primary has deleted. They are set aside first.
    #[serde(default)]
    pub removed_topics: Vec<Uuid>,
    /// The source's, which is followed from now on.
    #[serde(default)]
    pub history: Option<HistoryPosition>,
}

/// One topic to mirror.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NewMirror {
    /// For an existing topic, its configuration is a list of changes.
    pub topic: NewTopic,
    /// The id and the mirror epoch of the existing topic whose logs the sender has checked.
    pub existing: Option<(Uuid, Option<i32>)>,
    pub source_topic_id: Uuid,
    pub partitions: Vec<NewMirrorPartition>,
    /// The existing topic is set aside as a whole. It has the source's records below these offsets.
    #[serde(default)]
    pub replaces: Option<Vec<Offset>>,
}

/// One of its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewMirrorPartition {
    /// `None` if the log has records, and continues after them.
    pub start_offset: Option<Offset>,
    pub observed: SourceObservation,
    pub rejoin: Option<RejoinPoint>,
}

/// Where a former primary's log parts from that of its promoted mirror.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RejoinPoint {
    /// Both have the same records below.
    pub common_end: Offset,
    /// Where copying begins.
    pub offset: Offset,
    pub log_end: Offset,
}

impl Draft<'_> {
    pub(super) fn start(&mut self, start: &StartMirrors) -> Result<(), ApiError> {
        let (image, source) = (self.image(), self.image().mirror_source());
        if start.is_automatic && source.all_except.is_none() {
            return Ok(());
        }
        let has_mirrors = image.mirrors().any(|(_, mirror)| mirror.state.is_mirror());
        if has_mirrors && source.cluster_id != start.source_cluster_id {
            let message = format!(
                "topics are mirrored from cluster {}: promote or delete them before you change the source",
                source.cluster_id
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        if !start.is_automatic {
            self.set_source(start, has_mirrors);
        }
        self.skip(&start.skipped, true);
        start.removed_topics.iter().for_each(|id| self.remove_topic(*id));
        for new in &start.topics {
            if let Err(reason) = self.start_topic(new) {
                self.refused.push((new.topic.name.clone(), reason));
            }
        }
        if start.validate_only {
            self.records.clear();
        }
        Ok(())
    }

    fn set_source(&mut self, start: &StartMirrors, has_mirrors: bool) {
        let before = self.image().mirror_source().clone();
        let is_same = before.cluster_id == start.source_cluster_id;
        // What an earlier source has left is this cluster's own now, and a new mirror copies every group.
        let stale = if has_mirrors { Default::default() } else { self.image().removed_copies() };
        let is_outdated = |key: &MarkKey| match key.0 {
            MirrorMark::SKIPPED => !is_same && !before.cluster_id.is_empty(),
            MirrorMark::MOVED_GROUP | MirrorMark::PROMOTED_SOURCE | MirrorMark::REMOVED => !is_same || !has_mirrors,
            _ => !is_same || stale.contains(key),
        };
        let marks = self.image().mirrors.marks.iter().filter(|(key, ())| is_outdated(key));
        let removals: Vec<_> = marks.map(|(key, ())| mark_record(key, false)).collect();
        self.write(removals);

        let unissued =
            if planted::is("a-source-producer-id-is-issued-again") { 0 } else { unissued_producer_id(self.now) };
        let next_producer_id = self.image().next_producer_id().max(unissued);
        let source = MirrorSource {
            cluster_id: start.source_cluster_id.clone(),
            all_except: start.all_except.clone().or(before.all_except.filter(|_| is_same && has_mirrors)),
            first_producer_id: next_producer_id,
            epoch: if is_same { before.epoch } else { 0 },
            history: start.history,
        };
        self.write([ProducerIdsRecord { next_producer_id, ..Default::default() }.into(), source.to_record()]);
    }

    fn start_topic(&mut self, new: &NewMirror) -> Result<(), String> {
        let existing = self.image().topic(&new.topic.name).cloned();
        let before = existing.as_ref().and_then(|topic| self.image().mirror(topic.id)).cloned();
        if is_internal_topic(&new.topic.name) {
            return Err("it is an internal topic".to_owned());
        }
        if existing.as_ref().is_some_and(|topic| self.image().is_restoring(topic.id)) {
            return Err("it is being restored here".to_owned());
        }
        if before.as_ref().is_some_and(|mirror| mirror.state.is_copying()) && new.replaces.is_none() {
            return Ok(());
        }
        if existing.as_ref().map(|topic| (topic.id, before.as_ref().map(|mirror| mirror.epoch))) != new.existing {
            return Err("it has changed here meanwhile: try again".to_owned());
        }
        match (&existing, &new.replaces) {
            (Some(topic), Some(common_ends)) => self.replace(topic, new, common_ends)?,
            (Some(topic), None) => {
                self.check_existing(topic, new)?;
                self.copy_settings(topic, new.partitions.len(), &new.topic.configs)?;
            }
            (None, _) => _ = self.create(&new.topic, new.partitions.len())?,
        }
        let topic = self.image().topic(&new.topic.name).cloned().expect("it existed, or was just created");
        let failed = before.filter(|mirror| mirror.state == MirrorState::Failed && new.replaces.is_none());
        for ((index, partition), wanted) in topic.partitions.iter().zip(&new.partitions) {
            let started = self.new_partition(wanted, next_epoch(partition.leader_epoch));
            self.change_partition(topic.id, *index, |stored| match failed {
                Some(_) => {
                    stored.start_offset = wanted.start_offset.unwrap_or(stored.start_offset);
                    // The sender has compared the logs, so a restore of the source is no news any more.
                    stored.observed = SourceObservation { complete: stored.observed.complete, ..wanted.observed };
                }
                None => *stored = started,
            });
            if wanted.rejoin.is_some_and(|point| point.offset == Offset::ZERO)
                && partition.recovery.lost_beginning.is_some()
            {
                // The log is copied again, with all that the source has.
                let mut recovery = partition.recovery.clone();
                recovery.lost_beginning = None;
                self.write([recovery.to_record(topic.id, *index).into()]);
            }
        }
        let mirror = failed.unwrap_or_else(|| MirrorTopic {
            source_topic_id: new.source_topic_id,
            is_rejoining: new.replaces.is_some() || new.partitions.iter().any(|partition| partition.rejoin.is_some()),
            started_at: self.now,
            ..MirrorTopic::new(MirrorState::Mirroring)
        });
        let copied_keys = copied_keys(&mirror.copied_keys, &new.topic.configs);
        self.set_state(
            &topic,
            MirrorTopic { state: MirrorState::Mirroring, reason: String::new(), copied_keys, ..mirror },
            next_epoch,
        );
        Ok(())
    }

    fn new_partition(&self, wanted: &NewMirrorPartition, leader_epoch: LeaderEpoch) -> MirrorPartition {
        MirrorPartition {
            start_offset: wanted.start_offset.unwrap_or_default(),
            first_epoch: if wanted.rejoin.is_some() { LeaderEpoch(0) } else { leader_epoch },
            copy_began: self.now,
            observed: wanted.observed,
            truncation: wanted.rejoin.map(|RejoinPoint { common_end, offset, log_end }| Truncation {
                leader_epoch,
                offset,
                valid_end: common_end,
                previous_end: log_end,
            }),
            ..MirrorPartition::default()
        }
    }

    pub(super) fn create(&mut self, topic: &NewTopic, partition_count: usize) -> Result<Uuid, String> {
        let partition_count = i32::try_from(partition_count).unwrap_or(i32::MAX);
        let command =
            CreateTopics { topics: vec![NewTopic { partition_count, ..topic.clone() }], validate_only: false };
        let mut decision = self.controller.create_topics(self.random, &command);
        self.write(decision.records);
        let (_, created) = decision.reply.topics.pop().expect("each topic has a result");
        created.map(|created| created.topic_id).map_err(|error| error.message)
    }

    fn check_existing(&self, topic: &TopicImage, new: &NewMirror) -> Result<(), String> {
        let (here, there) = (topic.partition_count(), new.partitions.len());
        if here > there {
            return Err(format!("it has {here} partitions here, and {there} in the source: add the others there"));
        }
        for (index, partition) in topic.partitions.keys().zip(&new.partitions) {
            // The sender replaces such a topic if it can, so an upload has just ended.
            if let Some(place) = partition.rejoin.and_then(|point| point.stored_beyond(self.image(), topic.id, *index))
            {
                return Err(format!(
                    "records of partition {index} that have to be set aside are already {place}; try again"
                ));
            }
        }
        Ok(())
    }
}

impl RejoinPoint {
    /// Says "tiered" or "archived" if the object store has records that the truncation would invalidate.
    pub fn stored_beyond(self, image: &MetadataImage, topic_id: Uuid, index: PartitionIndex) -> Option<&'static str> {
        let is_tiered = image.tiered(topic_id, index).is_some_and(|range| range.end > self.offset);
        let is_archived = image.archived_offset(topic_id, index) > Some(self.common_end);
        is_tiered.then_some("tiered").or(is_archived.then_some("archived"))
    }
}
