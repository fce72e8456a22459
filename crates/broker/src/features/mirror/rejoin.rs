//! Compares a topic that has records here with its source, for a rejoin or to resume a failed mirror.

use std::ops::Range;

use stream_client::Topic;
use stream_metadata::TopicImage;
use stream_metadata::commands::mirror::NewMirrorPartition;
use stream_metadata::config_def::{TopicConfig, effective_topic_config};
use stream_mirror::api::{Divergence, PlannedTopic, Refusal};
use stream_mirror::history::{self, Evidence};
use stream_mirror::rejoin::{ComparedLogs, PromotedTopic};
use stream_mirror::status::copy_again_advice;
use stream_types::mirror::FailureCause;
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

use super::log_pair::{Comparison, LogPair};
use super::peers::{LocalLog, PeerQuery};
use super::plan::Planner;

/// The topic here is set aside as a whole, and a new one copies the source from its beginning.
pub(super) struct Replacement {
    pub(super) reason: String,
    /// Where its partitions part from the source's.
    pub(super) common_ends: Vec<Offset>,
}

impl Planner<'_> {
    /// A source that was truncated or restored must be seen to have the newest records of every partition.
    pub(super) async fn check_history(
        &self,
        topic: &Topic,
        own: &TopicImage,
        failure: Option<FailureCause>,
        logs: &[LocalLog],
    ) -> Result<(), Refusal> {
        // A later `mirror start` may have accepted the new history for other topics, so the epochs are a reason to compare too.
        let has_skipped = own.partitions.keys().zip(&topic.partitions).any(|(index, partition)| {
            let known = self.image.mirror_partition(own.id, *index).observed.leader_epoch;
            self.source.is_ours && history::was_restored(known, LeaderEpoch(partition.leader_epoch), None)
        });
        let cause = match failure {
            Some(cause @ (FailureCause::Truncated | FailureCause::Restored)) => cause.phrase(),
            _ if has_skipped || self.is_source_restored => FailureCause::Restored.phrase(),
            _ => return Ok(()),
        };

        for (index, log) in (0..).zip(logs).filter(|(_, log)| log.start < log.end) {
            if self.compare(topic, own, index, log.start..log.end, None).await?.evidence != Evidence::Same {
                let advice = copy_again_advice(&topic.name);
                return Err(format!("{cause}, and lacks the last record of partition {index}: {advice}").into());
            }
        }
        Ok(())
    }

    /// For `--copy-again`. The archive goes on where the logs part, so that it gets the source's other records at those offsets.
    pub(super) async fn replace_failed(
        &self,
        topic: &Topic,
        own: &TopicImage,
        logs: &[LocalLog],
    ) -> Result<Replacement, Refusal> {
        let mut common_ends = Vec::new();
        // A restored source may have fewer partitions.
        for (index, log) in (0..).zip(logs).take(topic.partitions.len()) {
            let archived = self.image.archived_offset(own.id, PartitionIndex(index)).unwrap_or_default();
            let pair = LogPair { mirrors: self.mirrors, source: self.source, topic, own, index };
            let start = log.start.max(self.source_start(topic, index));
            common_ends.push(pair.common_end(start..log.end.min(archived)).await?);
        }
        Ok(Replacement { reason: "its mirror has failed".to_owned(), common_ends })
    }

    /// Sets where each partition rejoins, unless the topic has to be replaced.
    pub(super) async fn rejoin(
        &self,
        topic: &Topic,
        own: &TopicImage,
        promoted: &PromotedTopic,
        logs: &[LocalLog],
        partitions: &mut [NewMirrorPartition],
        summary: &mut PlannedTopic,
    ) -> Result<Option<Replacement>, Refusal> {
        let (config, mut rejoined, mut stored) = (self.config(topic), Vec::new(), None);
        let unexpired_starts = self.unexpired_starts(topic, logs).await?;
        for ((index, log), (partition, unexpired_start)) in (0..).zip(logs).zip(partitions.iter().zip(unexpired_starts))
        {
            let source = self.source_start(topic, index)..partition.observed.end;
            let common_end = promoted.copied_end(PartitionIndex(index)).min(log.end);
            let comparison = self.compare(topic, own, index, log.start..common_end, Some(*log)).await?;
            let logs = ComparedLogs {
                evidence: comparison.evidence,
                own: log.start..log.end,
                source,
                source_epoch: LeaderEpoch(topic.partition(index).map_or(0, |partition| partition.leader_epoch)),
                unexpired_start,
                is_compacted: config.cleanup_policy.compact,
            };
            let (point, start_offset) = promoted.decide(PartitionIndex(index), &logs)?;
            let first_own = point.common_end.max(log.start);
            // A log that begins after the copied records has none that the source could have.
            let is_proved = comparison.agrees_to_end || common_end <= log.start;
            summary.divergences.push(Divergence {
                topic_id: own.id.to_string(),
                partition: index,
                broker: own.partition(PartitionIndex(index)).and_then(|it| it.leader).map(|leader| leader.get()),
                offset: is_proved.then_some(first_own.get()),
                has_records: first_own < log.end,
            });

            stored = stored.or(point.stored_beyond(&self.image, own.id, PartitionIndex(index)));
            let mut partition =
                NewMirrorPartition { start_offset: Some(start_offset), rejoin: Some(point), ..*partition };
            partition.observed.complete =
                (point.offset > Offset::ZERO).then_some((promoted.promoted_at, point.common_end));
            rejoined.push(partition);
        }
        let torn = self.torn_transactions(own, &rejoined).await?;
        let is_tiered =
            |(index, first, _): &(_, Offset, _)| self.image.tiered(own.id, *index).is_some_and(|it| it.end > *first);
        stored = stored.or(torn.iter().any(is_tiered).then_some("tiered"));
        if let Some(place) = stored {
            let common_ends: Vec<Offset> = rejoined.iter().filter_map(|it| Some(it.rejoin?.common_end)).collect();
            // The controller matches them to the partitions by position.
            assert_eq!(common_ends.len(), rejoined.len(), "each compared partition has a common end");
            return Ok(Some(Replacement {
                reason: format!("records that have to go are already {place}"),
                common_ends,
            }));
        }
        partitions[..rejoined.len()].copy_from_slice(&rejoined);
        summary.set_aside_records += torn.iter().map(|(.., count)| count).sum::<i64>();
        Ok(None)
    }

    /// The partitions in which this cluster has committed transactions that the source has aborted, because it never got their markers.
    /// Each comes with their first offset, and the number of their records that both clusters have.
    async fn torn_transactions(
        &self,
        own: &TopicImage,
        partitions: &[NewMirrorPartition],
    ) -> Result<Vec<(PartitionIndex, Offset, i64)>, Refusal> {
        let points = own.partitions.keys().zip(partitions).filter_map(|(index, it)| Some((*index, it.rejoin?)));
        let truncated = points.filter(|(_, point)| point.common_end > Offset::ZERO && point.common_end < point.log_end);
        let truncated: Vec<_> = truncated.map(|(index, point)| ((own.id, index), point.common_end)).collect();
        if truncated.is_empty() {
            return Ok(Vec::new());
        }
        let responses = self.mirrors.call_all(PeerQuery::Torn(truncated.clone())).await;
        let found: std::collections::BTreeMap<_, _> = responses.into_iter().flat_map(|it| it.torn).collect();
        if found.len() < truncated.len() {
            return Err(Refusal::retriable(format!("a partition of {} cannot be read here", own.name)));
        }
        Ok(found
            .into_iter()
            .filter_map(|((_, index), torn)| torn.map(|(first, count)| (index, first, count)))
            .collect())
    }

    /// As [`LogPair::compare`], for those of the offsets that the source has not deleted.
    async fn compare(
        &self,
        topic: &Topic,
        own: &TopicImage,
        index: i32,
        offsets: Range<Offset>,
        log: Option<LocalLog>,
    ) -> Result<Comparison, Refusal> {
        let logs = LogPair { mirrors: self.mirrors, source: self.source, topic, own, index };
        logs.compare(offsets.start.max(self.source_start(topic, index))..offsets.end, log).await
    }

    /// The source's first offsets that it means to keep, if this cluster lacks any that it has. The retention here may be outdated.
    async fn unexpired_starts(&self, topic: &Topic, logs: &[LocalLog]) -> Result<Vec<Offset>, Refusal> {
        let lacks_some = (0..).zip(logs).any(|(index, log)| self.source_start(topic, index) < log.start);
        let Some(Ok(config)) = self.configs.get(&topic.name).filter(|_| lacks_some) else {
            return Ok(vec![Offset::ZERO; logs.len()]);
        };
        self.source.unexpired_starts(topic, config, self.mirrors.context.clock.wall()).await.map_err(Refusal::retriable)
    }

    fn source_start(&self, topic: &Topic, index: i32) -> Offset {
        self.starts
            .get(&topic.name)
            .and_then(|starts| starts.get(usize::try_from(index).ok()?))
            .copied()
            .unwrap_or_default()
    }

    fn config(&self, topic: &Topic) -> TopicConfig {
        effective_topic_config(&self.image, &self.mirrors.context.static_config, &topic.name)
    }
}
