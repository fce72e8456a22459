//! `mirror start`: a topic is created and becomes a mirror in one entry, so no producer can write to it in between.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::ProducerIdsRecord;
use stream_types::mirror::{MirrorState, Truncation};
use stream_types::{ErrorCode, LeaderEpoch, Offset, Uuid, planted};

use super::copies::copied_keys;
use super::{Draft, next_epoch};
use crate::TopicImage;
use crate::controller::{ApiError, CreateTopics, NewTopic};
use crate::image::{
    MirrorMark, MirrorPartition, MirrorSource, MirrorTopic, SourceObservation, is_internal_topic, mark_record,
};
use crate::restore::unissued_producer_id;

/// Topics to mirror.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StartMirrors {
    pub source_cluster_id: String,
    /// With `--all`, the patterns of `--except`.
    pub all_except: Option<Vec<String>>,
    /// They are later topics of `--all`, which must still be in force.
    pub is_automatic: bool,
    pub topics: Vec<NewMirror>,
    /// Decide, but record nothing.
    pub validate_only: bool,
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
        let is_outdated = |kind: i8| !is_same || (!has_mirrors && kind == MirrorMark::MOVED_GROUP);
        let marks = self.image().mirrors.marks.iter().filter(|(key, ())| is_outdated(key.0));
        let removals: Vec<_> = marks.map(|(key, ())| mark_record(key, false)).collect();
        self.write(removals);

        let unissued =
            if planted::is("a-source-producer-id-is-issued-again") { 0 } else { unissued_producer_id(self.now) };
        let next_producer_id = self.image().next_producer_id().max(unissued);
        let source = MirrorSource {
            cluster_id: start.source_cluster_id.clone(),
            all_except: start.all_except.clone().or(before.all_except.filter(|_| is_same && has_mirrors)),
            first_producer_id: next_producer_id,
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
        if before.as_ref().is_some_and(|mirror| mirror.state.is_copying()) {
            return Ok(());
        }
        if existing.as_ref().map(|topic| (topic.id, before.as_ref().map(|mirror| mirror.epoch))) != new.existing {
            return Err("it has changed here meanwhile: try again".to_owned());
        }
        match &existing {
            Some(topic) => {
                self.check_existing(topic, new)?;
                self.copy_settings(topic, new.partitions.len(), &new.topic.configs)?;
            }
            None => self.create(new)?,
        }
        let topic = self.image().topic(&new.topic.name).cloned().expect("it existed, or was just created");
        let failed = before.filter(|mirror| mirror.state == MirrorState::Failed);
        for ((index, partition), wanted) in topic.partitions.iter().zip(&new.partitions) {
            let started = self.new_partition(wanted, next_epoch(partition.leader_epoch));
            self.change_partition(topic.id, *index, |stored| match failed {
                Some(_) => stored.start_offset = wanted.start_offset.unwrap_or(stored.start_offset),
                None => *stored = started,
            });
        }
        let mirror = failed.unwrap_or_else(|| MirrorTopic {
            source_topic_id: new.source_topic_id,
            is_rejoining: new.partitions.iter().any(|partition| partition.rejoin.is_some()),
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

    fn create(&mut self, new: &NewMirror) -> Result<(), String> {
        let partition_count = i32::try_from(new.partitions.len()).unwrap_or(i32::MAX);
        let command =
            CreateTopics { topics: vec![NewTopic { partition_count, ..new.topic.clone() }], validate_only: false };
        let decision = self.controller.create_topics(self.random, &command);
        self.write(decision.records);
        decision.reply.topics.into_iter().try_for_each(|(_, created)| created.map(drop).map_err(|error| error.message))
    }

    fn check_existing(&self, topic: &TopicImage, new: &NewMirror) -> Result<(), String> {
        let (here, there) = (topic.partition_count(), new.partitions.len());
        if here > there {
            return Err(format!("it has {here} partitions here, and {there} in the source: delete it here"));
        }
        for (index, partition) in topic.partitions.keys().zip(&new.partitions) {
            let Some(RejoinPoint { common_end, .. }) = partition.rejoin else { continue };
            let tiered = self.image().tiered(topic.id, *index).map(|range| range.end);
            for (end, place) in [(tiered, "tiered"), (self.image().archived_offset(topic.id, *index), "archived")] {
                if end > Some(common_end) {
                    return Err(format!(
                        "records of partition {index} above the promotion offset {common_end} are already {place}: save them, \
                         delete the topic here, and mirror it again"
                    ));
                }
            }
        }
        Ok(())
    }
}
