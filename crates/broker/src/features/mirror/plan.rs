//! Reads both clusters to find where each topic of a `mirror start` begins, or why it cannot.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_client::{OffsetSpec, Topic};
use stream_metadata::config_def::effective_topic_config;
use stream_metadata::controller::NewTopic;
use stream_metadata::controller::mirror::{NewMirror, NewMirrorPartition};
use stream_metadata::image::{SCHEMAS_TOPIC, SourceObservation};
use stream_metadata::{MetadataImage, TopicImage};
use stream_mirror::api::TRUNCATED;
use stream_mirror::api::{PlannedTopic, Refusal, StartOptions};
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::{BatchSummary, SourceTopics, config};
use stream_types::mirror::MirrorState;
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

use super::peers::LocalLog;
use super::source::{Source, TopicOffsets, unreadable};
use super::{Mirrors, PartitionKey};
use crate::coordinators::internal_topics::InternalTopic;

/// What is known of some of the source's topics, and of their namesakes here.
pub(super) struct Planner<'a> {
    mirrors: &'a Mirrors,
    source: &'a Source,
    image: Arc<MetadataImage>,
    defaults: BTreeMap<String, String>,
    configs: BTreeMap<String, Result<BTreeMap<String, String>, String>>,
    starts: TopicOffsets,
    ends: TopicOffsets,
    /// With `--from`; -1 where no record is that late.
    by_time: Option<TopicOffsets>,
    /// With `--rejoin`.
    promotions: Option<BTreeMap<String, PromotedTopic>>,
    logs: BTreeMap<PartitionKey, LocalLog>,
}

/// A topic that can become a mirror.
pub(super) struct TopicPlan {
    pub(super) new: NewMirror,
    pub(super) summary: PlannedTopic,
    pub(super) skipped_configs: Vec<String>,
    /// For each partition, the offsets that `--from` leaves out.
    pub(super) skipped_offsets: Vec<std::ops::Range<Offset>>,
}

impl<'a> Planner<'a> {
    pub(super) async fn read(
        mirrors: &'a Mirrors,
        source: &'a Source,
        topics: &[Topic],
        options: &StartOptions,
    ) -> Result<Planner<'a>, String> {
        let image = mirrors.context.image();
        let (mut promotions, mut by_time, mut wanted) = (None::<BTreeMap<_, _>>, None, Vec::new());
        if options.rejoin {
            promotions =
                Some(source.promotions().await?.into_iter().map(|topic| (topic.name.clone(), topic)).collect());
        }
        let starts = source.offsets(topics, OffsetSpec::Earliest).await?;
        // Before the lookup by time: if that finds nothing, no record below these ends is late enough.
        let ends = source.offsets(topics, OffsetSpec::Latest).await?;
        if let Some(timestamp) = options.from_timestamp {
            by_time = Some(source.offsets(topics, OffsetSpec::At(timestamp)).await?);
        }
        for own in topics.iter().filter_map(|topic| image.topic(&topic.name)) {
            let promoted = promotions.as_ref().and_then(|all| all.get(&*own.name));
            wanted.extend(
                own.partitions
                    .keys()
                    .map(|index| ((own.id, *index), promoted.map_or(Offset::ZERO, |it| it.copied_end(*index)))),
            );
        }
        let (configs, logs) = (source.configs(topics).await?, mirrors.local_logs(wanted).await);
        let defaults = config::defaults(&image, &mirrors.context.static_config);
        Ok(Planner { mirrors, source, image, defaults, configs, starts, ends, by_time, promotions, logs })
    }

    /// Exempts compacted topics from `--from`: their old records are current values.
    pub(super) fn keep_compacted_whole(&mut self) {
        let Some(by_time) = &mut self.by_time else { return };
        for (name, starts) in &self.starts {
            let policy = self.configs.get(name).and_then(|config| config.as_ref().ok()?.get("cleanup.policy"));
            if policy.is_some_and(|policy| policy.contains("compact")) {
                by_time.insert(name.clone(), starts.clone());
            }
        }
    }

    pub(super) async fn plan(&self, topic: &Topic) -> Result<TopicPlan, Refusal> {
        let (context, name, own) = (&self.mirrors.context, &topic.name, self.image.topic(&topic.name));
        let offline = || Refusal::retriable(format!("a partition of {name} has no leader in the source"));
        let mut partitions = self.new_partitions(topic).ok_or_else(offline)?;
        let copy =
            config::compare(&self.image, &self.defaults, name, self.configs.get(name).cloned().ok_or_else(offline)??);
        if let Some(own) = own {
            self.continue_logs(topic, own, &mut partitions).await?;
        }
        let mut summary = PlannedTopic { name: name.clone(), partitions: partitions.len(), ..PlannedTopic::default() };
        summary.configs = copy.changes.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        for (index, partition) in (0..).map(PartitionIndex).zip(&partitions) {
            let own_end = own.and_then(|own| self.logs.get(&(own.id, index))).map(|log| log.end);
            let first =
                partition.rejoin.map(|point| point.offset).or(partition.start_offset).or(own_end).unwrap_or_default();
            summary.records += (partition.observed.end.get() - first.get()).max(0);
            summary.set_aside_records +=
                partition.rejoin.map_or(0, |point| point.log_end.get() - point.common_end.get());
        }
        let settings =
            if name == SCHEMAS_TOPIC { InternalTopic::Schemas.settings(context) } else { context.default_topic(name) };
        let skipped = |(start, it): (&Offset, &NewMirrorPartition)| {
            *start..it.start_offset.filter(|_| it.rejoin.is_none()).unwrap_or(*start)
        };
        let skipped_offsets = self.starts.get(name).into_iter().flatten().zip(&partitions).map(skipped).collect();
        let new = NewMirror {
            topic: NewTopic { configs: copy.changes, ..settings },
            existing: own.map(|own| (own.id, self.image.mirror(own.id).map(|mirror| mirror.epoch))),
            source_topic_id: topic.id,
            partitions,
        };
        Ok(TopicPlan { new, summary, skipped_configs: copy.skipped, skipped_offsets })
    }

    /// As for a topic that is new here.
    fn new_partitions(&self, topic: &Topic) -> Option<Vec<NewMirrorPartition>> {
        // Records of any age need their schemas.
        let starts = self.by_time.as_ref().filter(|_| topic.name != SCHEMAS_TOPIC).unwrap_or(&self.starts);
        let seen_at = self.mirrors.context.clock.wall();
        let partitions = topic.partitions.iter().zip(starts.get(&topic.name)?).zip(self.ends.get(&topic.name)?);
        let partitions = partitions.map(|((partition, start), end)| NewMirrorPartition {
            start_offset: Some(if *start < Offset::ZERO { *end } else { *start }),
            observed: SourceObservation {
                end: *end,
                leader_epoch: LeaderEpoch(partition.leader_epoch),
                seen_at,
                complete: None,
            },
            rejoin: None,
        });
        Some(partitions.collect())
    }

    /// An existing topic has to be empty, a failed mirror of the same topic, or the former primary of a rejoin.
    async fn continue_logs(
        &self,
        topic: &Topic,
        own: &TopicImage,
        partitions: &mut [NewMirrorPartition],
    ) -> Result<(), Refusal> {
        let logs: Option<Vec<LocalLog>> =
            own.partitions.keys().map(|index| self.logs.get(&(own.id, *index)).copied()).collect();
        let logs = logs.ok_or_else(|| Refusal::retriable(format!("a partition of {} has no leader here", own.name)))?;
        if let Some(failed) = self.image.mirror(own.id).filter(|mirror| mirror.state == MirrorState::Failed) {
            if !SourceTopics::is_same(failed.source_topic_id, topic.id) {
                return Err("it mirrors an earlier topic of this name: delete it here, or promote it with --force"
                    .to_owned()
                    .into());
            }
            if failed.reason.contains(TRUNCATED) {
                self.check_last_batches(topic, own, &logs).await?;
            }
            partitions
                .iter_mut()
                .zip(&logs)
                .filter(|(_, log)| log.end > Offset::ZERO)
                .for_each(|(it, _)| it.start_offset = None);
            return Ok(());
        }
        let promoted = match self.promotions.as_ref().map(|all| all.get(&topic.name)) {
            Some(Some(promoted)) => promoted.check(&self.image, own).map(|()| promoted),
            Some(None) => {
                Err("it already has records here, and the source's topic is not a promoted mirror".to_owned())
            }
            None if logs.iter().all(|log| log.start == log.end) => {
                Err("it has had records here, whose offsets are used up: delete it".to_owned())
            }
            None => Err("it already has records here: delete it, or use --rejoin on a former primary".to_owned()),
        };
        match promoted {
            Ok(promoted) => self.rejoin(topic, promoted, &logs, partitions).await,
            Err(_) if logs.iter().all(|log| log.end == Offset::ZERO) => Ok(()),
            Err(reason) => Err(reason.into()),
        }
    }

    /// After a divergence, a batch that cannot be compared counts as different.
    async fn check_last_batches(&self, topic: &Topic, own: &TopicImage, logs: &[LocalLog]) -> Result<(), Refusal> {
        for (index, log) in (0..).zip(logs).filter(|(_, log)| log.start < log.end) {
            let key = (own.id, PartitionIndex(index));
            let here = self.mirrors.local_logs(vec![(key, log.end)]).await.get(&key).and_then(|log| log.batch);
            let header = self.source.header_at(topic, index, log.end.plus(-1)).await.map_err(unreadable)?;
            let there = header.and_then(|header| BatchSummary::of(&header.ok()?, log.end));
            if here.and(there).is_none() || BatchSummary::differ(here, there) {
                return Err(format!("{TRUNCATED}, and lacks the last record of partition {index}").into());
            }
        }
        Ok(())
    }

    async fn rejoin(
        &self,
        topic: &Topic,
        promoted: &PromotedTopic,
        logs: &[LocalLog],
        partitions: &mut [NewMirrorPartition],
    ) -> Result<(), Refusal> {
        let is_compacted = effective_topic_config(&self.image, &self.mirrors.context.static_config, &topic.name)
            .cleanup_policy
            .compact;
        for ((index, log), partition) in (0..).zip(logs).zip(partitions) {
            let point = promoted.point(PartitionIndex(index), log.end, is_compacted);
            let (end, last) = (point.common_end, point.common_end.plus(-1));
            if partition.observed.end < end {
                return Err(format!(
                    "the source has lost records of partition {index} below the promotion offset {end}"
                )
                .into());
            }
            if log.batch.is_some() {
                let header = self
                    .source
                    .header_at(topic, index, last)
                    .await
                    .map_err(|error| Refusal::retriable(unreadable(error)))?;
                if BatchSummary::differ(log.batch, header.and_then(|header| BatchSummary::of(&header.ok()?, end))) {
                    return Err(format!("the clusters have different records at offset {last} of partition {index}, below the promotion offset").into());
                }
            }
            partition.start_offset = Some(log.start.min(point.offset));
            partition.observed.complete = (point.offset == end).then_some((promoted.promoted_at, end));
            partition.rejoin = Some(point);
        }
        Ok(())
    }
}
