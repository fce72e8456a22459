//! The records of mirror topics. Each replaces the previous one of its key; -1 stands for none.

use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::metadata::{
    MirrorMarkRecord, MirrorPartitionRecord, MirrorSourceRecord, MirrorTopicRecord, PartitionEpochsRecord,
};
use stream_types::mirror::{MirrorState, Promotion, Truncation};
use stream_types::{LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, Uuid, WallMillis};

use super::{
    HistoryPosition, MetadataImage, MirrorPartition, MirrorSource, MirrorTopic, PartitionImage, SourceObservation,
    TopicImage,
};
use crate::{MetadataError, MetadataRecord};

impl MetadataImage {
    pub(super) fn replay_mirror_source(&mut self, record: &MirrorSourceRecord) {
        Arc::make_mut(&mut self.mirrors).source = MirrorSource {
            cluster_id: record.cluster_id.to_string(),
            all_except: record.is_all.then(|| record.except.iter().map(Str::to_string).collect()),
            first_producer_id: record.first_producer_id,
            epoch: record.epoch,
            history: (record.term_offset >= 0)
                .then_some(HistoryPosition { term_id: record.term_id, offset: record.term_offset }),
        };
    }

    pub(super) fn replay_mirror_topic(&mut self, record: &MirrorTopicRecord) -> Result<(), MetadataError> {
        let topic_id = record.topic_id;
        let topic = Arc::clone(self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?);
        if record.state == -1 {
            self.remove_mirror(&topic);
            return Ok(());
        }
        let invalid = MetadataError::BadField { record: "MirrorTopic", field: "state", value: record.state.into() };
        let mirror = MirrorTopic {
            state: MirrorState::from_code(record.state).ok_or(invalid)?,
            epoch: record.epoch,
            source_topic_id: record.source_topic_id,
            reason: record.reason.to_string(),
            is_rejoining: record.is_rejoining,
            started_at: WallMillis(record.started_at),
            deadline: WallMillis(record.deadline),
            promoted_at: (record.promoted_at >= 0).then_some(WallMillis(record.promoted_at)),
            copied_keys: record.copied_keys.iter().map(Str::to_string).collect(),
        };
        Arc::make_mut(&mut self.mirrors).topics.insert(topic_id, mirror);
        Ok(())
    }

    pub(super) fn replay_mirror_partition(&mut self, record: &MirrorPartitionRecord) -> Result<(), MetadataError> {
        let index = PartitionIndex(record.partition_id);
        self.existing_partition(record.topic_id, index)?;
        Arc::make_mut(&mut self.mirrors).partitions.insert((record.topic_id, index), MirrorPartition::of(record));
        Ok(())
    }

    pub(super) fn replay_mirror_mark(&mut self, record: &MirrorMarkRecord) {
        let (marks, key) = (&mut Arc::make_mut(&mut self.mirrors).marks, (record.kind, record.name.to_string()));
        if record.is_set {
            marks.insert(key, ());
        } else {
            marks.remove(&key);
        }
    }

    pub(super) fn replay_partition_epochs(&mut self, record: &PartitionEpochsRecord) -> Result<(), MetadataError> {
        let index = PartitionIndex(record.partition_id);
        let mut partition = self.existing_partition(record.topic_id, index)?.clone();
        partition.leader_epoch = partition.leader_epoch.max(LeaderEpoch(record.leader_epoch));
        partition.partition_epoch = PartitionEpoch(partition.partition_epoch.get().saturating_add(1));
        Arc::make_mut(&mut self.topics).set_partition(record.topic_id, index, partition);
        Ok(())
    }

    pub(super) fn remove_mirror(&mut self, topic: &TopicImage) {
        if self.mirror(topic.id).is_some() {
            let mirrors = Arc::make_mut(&mut self.mirrors);
            mirrors.topics.remove(&topic.id);
            for index in topic.partitions.keys() {
                mirrors.partitions.remove(&(topic.id, *index));
            }
        }
    }

    pub(super) fn mirror_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let mirrors = &self.mirrors;
        let source = (mirrors.source != MirrorSource::default()).then(|| mirrors.source.to_record());
        source
            .into_iter()
            .chain(mirrors.topics.iter().map(|(id, mirror)| mirror.to_record(*id)))
            .chain(mirrors.partitions.iter().map(|((id, index), partition)| partition.to_record(*id, *index)))
            .chain(mirrors.marks.iter().map(|(key, ())| mark_record(key, true)))
    }

    fn existing_partition(&self, topic_id: Uuid, partition: PartitionIndex) -> Result<&PartitionImage, MetadataError> {
        let topic = self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?;
        let unknown = || MetadataError::UnknownPartition { topic: topic.name.to_string(), partition };
        topic.partition(partition).map(|found| &**found).ok_or_else(unknown)
    }
}

pub(crate) fn mark_record((kind, name): &(i8, String), is_set: bool) -> MetadataRecord {
    MirrorMarkRecord { kind: *kind, name: name.into(), is_set }.into()
}

impl MirrorSource {
    pub(crate) fn to_record(&self) -> MetadataRecord {
        MetadataRecord::from(MirrorSourceRecord {
            cluster_id: Str::from(&self.cluster_id),
            is_all: self.all_except.is_some(),
            except: self.all_except.iter().flatten().map(Str::from).collect(),
            first_producer_id: self.first_producer_id,
            epoch: self.epoch,
            term_id: self.history.map_or(Uuid::ZERO, |position| position.term_id),
            term_offset: self.history.map_or(-1, |position| position.offset),
        })
    }
}

impl MirrorTopic {
    pub(crate) fn to_record(&self, topic_id: Uuid) -> MetadataRecord {
        MetadataRecord::from(MirrorTopicRecord {
            topic_id,
            state: self.state as i8,
            epoch: self.epoch,
            source_topic_id: self.source_topic_id,
            reason: Str::from(&self.reason),
            is_rejoining: self.is_rejoining,
            started_at: self.started_at.0,
            deadline: self.deadline.0,
            promoted_at: self.promoted_at.map_or(-1, |at| at.0),
            copied_keys: self.copied_keys.iter().map(Str::from).collect(),
        })
    }
}

impl MirrorPartition {
    fn of(record: &MirrorPartitionRecord) -> MirrorPartition {
        let offset = |value: i64| (value >= 0).then_some(Offset(value));
        MirrorPartition {
            start_offset: Offset(record.start_offset),
            first_epoch: LeaderEpoch(record.first_epoch),
            copy_began: WallMillis(record.copy_began),
            copy_window_ms: record.copy_window_ms,
            observed: SourceObservation {
                end: Offset(record.source_end),
                leader_epoch: LeaderEpoch(record.source_epoch),
                seen_at: WallMillis(record.seen_at),
                complete: offset(record.complete_end).map(|end| (WallMillis(record.complete_at), end)),
            },
            missed: offset(record.missed_start).zip(offset(record.missed_end)),
            missed_count: record.missed_count,
            truncation: offset(record.truncation_offset).map(|offset| Truncation {
                leader_epoch: LeaderEpoch(record.truncation_epoch),
                offset,
                valid_end: Offset(record.valid_end),
                previous_end: Offset(record.previous_end),
            }),
            copied_end: offset(record.copied_end),
            promotion: offset(record.promotion_offset)
                .map(|offset| Promotion { offset, leader_epoch: LeaderEpoch(record.promotion_epoch) }),
        }
    }

    pub(crate) fn to_record(self, topic_id: Uuid, index: PartitionIndex) -> MetadataRecord {
        let MirrorPartition { observed, missed, truncation, promotion, .. } = self;
        MetadataRecord::from(MirrorPartitionRecord {
            topic_id,
            partition_id: index.get(),
            start_offset: self.start_offset.get(),
            first_epoch: self.first_epoch.get(),
            copy_began: self.copy_began.0,
            copy_window_ms: self.copy_window_ms,
            source_end: observed.end.get(),
            source_epoch: observed.leader_epoch.get(),
            seen_at: observed.seen_at.0,
            complete_at: observed.complete.map_or(-1, |(at, _)| at.0),
            complete_end: observed.complete.map_or(-1, |(_, end)| end.get()),
            missed_start: missed.map_or(-1, |(start, _)| start.get()),
            missed_end: missed.map_or(-1, |(_, end)| end.get()),
            missed_count: self.missed_count,
            truncation_epoch: truncation.map_or(-1, |it| it.leader_epoch.get()),
            truncation_offset: truncation.map_or(-1, |it| it.offset.get()),
            valid_end: truncation.map_or(-1, |it| it.valid_end.get()),
            previous_end: truncation.map_or(-1, |it| it.previous_end.get()),
            copied_end: self.copied_end.map_or(-1, Offset::get),
            promotion_offset: promotion.map_or(-1, |it| it.offset.get()),
            promotion_epoch: promotion.map_or(-1, |it| it.leader_epoch.get()),
        })
    }
}
