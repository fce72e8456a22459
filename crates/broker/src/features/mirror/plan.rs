//! Reads both clusters to find where each topic of a `mirror start` begins, or why it cannot.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_client::{OffsetSpec, Topic};
use stream_metadata::commands::NewTopic;
use stream_metadata::commands::mirror::{NewMirror, NewMirrorPartition};
use stream_metadata::image::{SCHEMAS_TOPIC, SourceObservation};
use stream_metadata::{ConfigResource, MetadataImage, TopicImage};
use stream_mirror::api::{PlannedTopic, Refusal, StartOptions};
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::{SourceTopics, config};
use stream_types::mirror::{FailureCause, MirrorState};
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

use super::peers::LocalLog;
use super::rejoin::Replacement;
use super::review::replication_factor;
use super::source::{Configs, Source, TopicOffsets};
use super::{Mirrors, PartitionKey};
use crate::coordinators::internal_topics::InternalTopic;

/// What is known of some of the source's topics, and of their namesakes here.
pub(super) struct Planner<'a> {
    pub(super) mirrors: &'a Mirrors,
    pub(super) source: &'a Source,
    pub(super) image: Arc<MetadataImage>,
    defaults: BTreeMap<String, String>,
    pub(super) configs: Configs,
    pub(super) starts: TopicOffsets,
    ends: TopicOffsets,
    /// With `--from`; -1 where no record is that late.
    by_time: Option<TopicOffsets>,
    /// With `--rejoin`.
    promotions: Option<BTreeMap<String, PromotedTopic>>,
    logs: BTreeMap<PartitionKey, LocalLog>,
    /// The source's history lacks what this cluster last saw of it.
    pub(super) is_source_restored: bool,
    /// With `--copy-again`.
    replaces_failed: bool,
}

/// A topic that can become a mirror.
pub(super) struct TopicPlan {
    pub(super) new: NewMirror,
    pub(super) summary: PlannedTopic,
    pub(super) skipped_configs: Vec<String>,
    /// For each partition, the offsets that `--from` leaves out.
    pub(super) skipped_offsets: Vec<std::ops::Range<Offset>>,
    /// The keys that a rejoin removes.
    pub(super) removed_keys: Vec<String>,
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
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let (configs, logs) = (source.configs(&names).await?, mirrors.local_logs(wanted).await);
        let defaults = config::defaults(&image, &mirrors.context.static_config);
        Ok(Planner {
            mirrors,
            source,
            image,
            defaults,
            configs,
            starts,
            ends,
            by_time,
            promotions,
            logs,
            is_source_restored: false,
            replaces_failed: options.copy_again,
        })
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

    /// With `is_removed`, the topic of that name here is about to be set aside.
    pub(super) async fn plan(&self, topic: &Topic, is_removed: bool) -> Result<TopicPlan, Refusal> {
        let (name, own) = (&topic.name, self.image.topic(&topic.name).filter(|_| !is_removed));
        let offline = || Refusal::retriable(format!("a partition of {name} has no leader in the source"));
        let mut partitions = self.new_partitions(topic).ok_or_else(offline)?;
        let values = self.configs.get(name).cloned().ok_or_else(offline)??;
        let promoted = self.promotions.as_ref().and_then(|all| all.get(name)).filter(|_| own.is_some());
        let is_set = |key: &&String| self.image.configs().value(&ConfigResource::topic(name), key).is_some();
        let removed_keys =
            promoted.iter().flat_map(|it| &it.removed_keys).filter(is_set).filter(|key| !values.contains_key(*key));
        let removed_keys: Vec<String> = removed_keys.cloned().collect();
        // A new topic has none of its namesake's keys.
        let empty = is_removed.then(MetadataImage::default);
        let mut copy = config::compare(empty.as_ref().unwrap_or(&self.image), &self.defaults, name, values);
        copy.changes.extend(removed_keys.iter().map(|key| (key.clone(), None)));

        let mut summary = PlannedTopic { name: name.clone(), partitions: partitions.len(), ..PlannedTopic::default() };
        summary.configs = copy.changes.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        let replacement = match own {
            Some(own) => self.continue_logs(topic, own, &mut partitions, &mut summary).await?,
            None => None,
        };
        for (index, partition) in (0..).map(PartitionIndex).zip(&partitions) {
            let log = own.and_then(|own| self.logs.get(&(own.id, index)));
            let copy_start = partition.rejoin.map(|point| point.offset).max(partition.start_offset);
            summary.records +=
                (partition.observed.end.get() - copy_start.or(log.map(|it| it.end)).unwrap_or_default().get()).max(0);
            let copied_end = promoted.map_or(Offset::ZERO, |it| it.copied_end(index));
            summary.has_replaced_partitions |= (partition.rejoin.zip(log))
                .is_some_and(|(point, log)| point.common_end <= log.start && log.start < log.end.min(copied_end));
            summary.set_aside_records += match (&replacement, log) {
                (Some(_), Some(log)) => log.end.get() - log.start.get(),
                _ => partition
                    .rejoin
                    .zip(log)
                    .map_or(0, |(point, log)| log.end.get() - point.common_end.max(log.start).get()),
            };
        }
        let skipped = |(start, it): (&Offset, &NewMirrorPartition)| {
            *start..it.start_offset.filter(|_| it.rejoin.is_none()).unwrap_or(*start)
        };
        let skipped_offsets = self.starts.get(name).into_iter().flatten().zip(&partitions).map(skipped).collect();
        summary.replaced = replacement.as_ref().map(|it| it.reason.clone());
        let new = NewMirror {
            topic: NewTopic { configs: copy.changes, ..self.settings(topic) },
            existing: own.map(|own| (own.id, self.image.mirror(own.id).map(|mirror| mirror.epoch))),
            source_topic_id: topic.id,
            partitions,
            replaces: replacement.map(|it| it.common_ends),
        };
        Ok(TopicPlan { new, summary, skipped_configs: copy.skipped, skipped_offsets, removed_keys })
    }

    /// Without `default.replication.factor`, a topic gets as many replicas as it has in the source, and at least the default.
    fn settings(&self, topic: &Topic) -> NewTopic {
        let context = &self.mirrors.context;
        if topic.name == SCHEMAS_TOPIC {
            return InternalTopic::Schemas.settings(context);
        }
        let mut settings = context.default_topic(&topic.name);
        if settings.replication_factor < 0 {
            let replicas = replication_factor(topic).min(self.image.brokers().count());
            settings.replication_factor = context.replication_factor_of_at_least(replicas);
        }
        settings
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

    /// An existing topic has to be empty, a mirror of the same topic that has failed or is incomplete, or the former primary of a rejoin.
    async fn continue_logs(
        &self,
        topic: &Topic,
        own: &TopicImage,
        partitions: &mut [NewMirrorPartition],
        summary: &mut PlannedTopic,
    ) -> Result<Option<Replacement>, Refusal> {
        let logs: Option<Vec<LocalLog>> =
            own.partitions.keys().map(|index| self.logs.get(&(own.id, *index)).copied()).collect();
        let logs = logs.ok_or_else(|| Refusal::retriable(format!("a partition of {} has no leader here", own.name)))?;
        let new_copy = |reason: &str| {
            Some(Replacement { reason: reason.to_owned(), common_ends: logs.iter().map(|log| log.end).collect() })
        };
        if self.image.mirror(own.id).is_some_and(|mirror| mirror.state.is_copying()) {
            return Ok(new_copy("it lacks records of the source"));
        }
        if let Some(failed) = self.image.mirror(own.id).filter(|mirror| mirror.state == MirrorState::Failed) {
            if !SourceTopics::is_same(failed.source_topic_id, topic.id) {
                let reason = "it mirrors an earlier topic of this name".to_owned();
                return Ok(Some(Replacement { reason, common_ends: Vec::new() }));
            }
            if self.replaces_failed {
                return self.replace_failed(topic, own, &logs).await.map(Some);
            }
            self.check_history(topic, own, failed.cause(), &logs).await?;
            if failed.cause() == Some(FailureCause::NeedsNewCopy) {
                return Ok(new_copy("it may have missed tombstones or markers"));
            }
            partitions
                .iter_mut()
                .zip(&logs)
                .filter(|(_, log)| log.end > Offset::ZERO)
                .for_each(|(it, _)| it.start_offset = None);
            return Ok(None);
        }
        let promoted = match self.promotions.as_ref().map(|all| all.get(&topic.name)) {
            Some(Some(promoted)) => promoted.check(&self.image, own).map(|()| promoted),
            Some(None) => {
                Err("it already has records here, and the source's topic is not a promoted mirror".to_owned())
            }
            None if logs.iter().all(|log| log.start == log.end) => {
                Err("it has had records here, whose offsets are used up: delete it".to_owned())
            }
            None => Err("it already has records here: on a former primary use --rejoin, and otherwise check that this is the right cluster".to_owned()),
        };
        match promoted {
            Ok(promoted) => self.rejoin(topic, own, promoted, &logs, partitions, summary).await,
            Err(_) if logs.iter().all(|log| log.end == Offset::ZERO) => Ok(None),
            Err(reason) => Err(reason.into()),
        }
    }
}
