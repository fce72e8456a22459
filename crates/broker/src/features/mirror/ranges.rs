//! Compares where the logs of both clusters begin and end, to name what either would lose.

use std::collections::BTreeMap;
use std::ops::Range;

use stream_client::{OffsetSpec, Topic};
use stream_metadata::TopicImage;
use stream_metadata::config_def::retention_groups::{GROUPS_KEY, group_names};
use stream_mirror::status::{Round, Unshared, missing_records};
use stream_mirror::{SourceTopics, Survey};
use stream_types::mirror::MirrorState;
use stream_types::{ErrorCode, Offset, PartitionIndex, TopicPartition, Uuid, WallMillis};

use super::Mirrors;
use super::log_pair::LogPair;
use super::source::{Configs, Source};

impl Mirrors {
    /// What only one cluster has of each topic that has failed, if both tell, and agree where their logs overlap.
    pub(super) async fn compare_failed(&self, source: &Source) -> Result<BTreeMap<Uuid, Unshared>, String> {
        let image = self.context.image();
        let mut found = BTreeMap::new();
        for (own, mirror) in image.mirrors().filter(|(_, mirror)| mirror.state == MirrorState::Failed) {
            let Some(topic) = source.topics(Some(&[&own.name])).await?.pop() else { continue };
            let is_gone = topic.error_code == ErrorCode::UnknownTopicOrPartition.code()
                || !SourceTopics::is_same(mirror.source_topic_id, topic.id);
            let there = if is_gone { Some(Vec::new()) } else { source.ranges(&topic).await? };
            let Some((here, there)) = self.local_ranges(own).await.zip(there) else { continue };

            let mut agrees = true;
            for (index, (here, there)) in (0..).zip(here.iter().zip(&there)) {
                let logs = LogPair { mirrors: self, source, topic: &topic, own, index };
                agrees = agrees && logs.agrees(here.start.max(there.start)..here.end.min(there.end)).await;
            }
            if !agrees {
                continue;
            }

            let range = |all: &[Range<Offset>], index: usize| all.get(index).cloned().unwrap_or_default();
            let unshared: &mut Unshared = found.entry(own.id).or_default();
            (0..here.len().max(there.len()))
                .for_each(|index| unshared.add(&range(&here, index), &range(&there, index)));
        }
        Ok(found)
    }

    /// The offsets of each partition here; `None` unless all have a leader.
    pub(super) async fn local_ranges(&self, topic: &TopicImage) -> Option<Vec<Range<Offset>>> {
        let keys = || topic.partitions.keys().map(|index| (topic.id, *index));
        let logs = self.local_logs(keys().map(|key| (key, Offset::ZERO)).collect()).await;
        keys().map(|key| logs.get(&key).map(|log| log.start..log.end)).collect()
    }
}

impl Source {
    /// The same in the source.
    pub(super) async fn ranges(&self, topic: &Topic) -> Result<Option<Vec<Range<Offset>>>, String> {
        let topics = std::slice::from_ref(topic);
        let starts = self.offsets(topics, OffsetSpec::Earliest).await?.remove(&topic.name);
        let ends = self.offsets(topics, OffsetSpec::Latest).await?.remove(&topic.name);
        Ok(starts.zip(ends).map(|(starts, ends)| starts.into_iter().zip(ends).map(|(start, end)| start..end).collect()))
    }

    /// For each partition, an offset below which its records are due for the retention in `config`, which is the source's.
    pub(super) async fn unexpired_starts(
        &self,
        topic: &Topic,
        config: &BTreeMap<String, String>,
        now: WallMillis,
    ) -> Result<Vec<Offset>, String> {
        let value = |key: &str| config.get(key).map_or("", String::as_str);
        let expires = value("cleanup.policy").contains("delete") && group_names(value(GROUPS_KEY)).is_empty();
        let mut starts = None;
        if let Some(retention_ms @ 0..) = value("retention.ms").parse::<i64>().ok().filter(|_| expires) {
            let oldest = OffsetSpec::At(now.0.saturating_sub(retention_ms).max(0));
            starts = self.offsets(std::slice::from_ref(topic), oldest).await?.remove(&topic.name);
        }
        let all_expired = |start: Offset| if start < Offset::ZERO { Offset(i64::MAX) } else { start };
        Ok(starts.unwrap_or_else(|| vec![Offset::ZERO; topic.partitions.len()]).into_iter().map(all_expired).collect())
    }

    /// A topic rejoins without the source's oldest records if those have expired. Reports it if they are needed after all: the source's
    /// retention was raised, or a group has yet to read them.
    pub(super) async fn check_rejoined_starts(
        &self,
        topics: &[Topic],
        configs: &Configs,
        survey: &mut Survey,
        round: &mut Round,
    ) -> Result<(), String> {
        let image = std::sync::Arc::clone(&survey.image);
        // Read before the source's starts, which they follow.
        let own_starts = |topic: &Topic| {
            let own = image.topic(&topic.name)?;
            let start = |index: &PartitionIndex| {
                let stored = image.mirror_partition(own.id, *index);
                let has_rejoined = stored.first_epoch.get() == 0 && stored.truncation.is_some();
                round.progress.get(own, *index).filter(|_| has_rejoined).map_or(Offset::ZERO, |it| it.log_start)
            };
            let starts: Vec<Offset> = own.partitions.keys().map(start).collect();
            starts.iter().any(|start| *start > Offset::ZERO).then_some((own.id, starts))
        };
        let (rejoined, own): (Vec<Topic>, Vec<_>) =
            topics.iter().filter_map(|topic| own_starts(topic).map(|own| (topic.clone(), own))).unzip();
        let mut all_starts = self.offsets(&rejoined, OffsetSpec::Earliest).await?;
        for (topic, (topic_id, own_starts)) in rejoined.iter().zip(own) {
            let name = &topic.name;
            let Some((starts, Ok(config))) = all_starts.remove(name).zip(configs.get(name)) else {
                survey
                    .topic_errors
                    .entry(name.clone())
                    .or_insert(format!("the start of {name} in the source is unknown"));
                continue;
            };
            if starts.iter().zip(&own_starts).all(|(start, own)| own <= start) {
                continue;
            }
            let unexpired = self.unexpired_starts(topic, config, survey.began.wall).await?;
            for (index, ((start, unexpired), own)) in (0..).zip(starts.into_iter().zip(unexpired).zip(own_starts)) {
                let partition = TopicPartition::new(name.clone(), PartitionIndex(index));
                let positions = survey.source_groups.values().filter_map(|group| group.offsets.get(&partition));
                let needed = positions
                    .map(|it| it.offset)
                    .filter(|offset| *offset >= start)
                    .fold(unexpired.max(start), Offset::min);
                if needed < own {
                    let error = format!("{partition} {}", missing_records(name, (needed, own)));
                    survey.topic_errors.entry(name.clone()).or_insert(error);
                    round.incomplete.insert(topic_id);
                }
            }
        }
        Ok(())
    }
}
