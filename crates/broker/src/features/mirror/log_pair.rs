//! Compares a partition's batches in both clusters. Equal offsets prove nothing, because a restored cluster assigns them again.

use std::collections::BTreeMap;
use std::ops::Range;

use stream_client::Topic;
use stream_metadata::TopicImage;
use stream_metadata::config_def::effective_topic_config;
use stream_mirror::api::Refusal;
use stream_mirror::history::{self, Evidence};
use stream_types::{LeaderEpoch, Offset, PartitionIndex};

use super::peers::LocalLog;
use super::source::Source;
use super::{Mirrors, PartitionKey};

/// One partition in both clusters.
pub(super) struct LogPair<'a> {
    pub(super) mirrors: &'a Mirrors,
    pub(super) source: &'a Source,
    /// The source's topic.
    pub(super) topic: &'a Topic,
    pub(super) own: &'a TopicImage,
    pub(super) index: i32,
}

/// The result of [`LogPair::compare`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison {
    pub(super) evidence: Evidence,
    /// The logs agree up to the very end of the range. In a compacted log, this cluster may have records after the newest equal batch
    /// that could not be compared.
    pub(super) agrees_to_end: bool,
}

/// The last result of [`LogPair::agrees`] for each partition.
pub(super) type Agreements = BTreeMap<PartitionKey, (ComparedEnd, bool)>;

/// The records below an offset are not replaced while both leaders keep their epochs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ComparedEnd {
    end: Offset,
    own_epoch: Option<LeaderEpoch>,
    source_epoch: Option<LeaderEpoch>,
}

impl LogPair<'_> {
    /// Finds the newest of these offsets at which the logs can be compared. `log` has this cluster's batch at the last one.
    pub(super) async fn compare(
        &self,
        offsets: Range<Offset>,
        mut log: Option<LocalLog>,
    ) -> Result<Comparison, Refusal> {
        let context = &self.mirrors.context;
        let is_compacted =
            effective_topic_config(&context.image(), &context.static_config, &self.topic.name).cleanup_policy.compact;
        // This log has no record from here to the end of the range.
        let mut empty_from = offsets.end;

        for offset in history::offsets_to_compare(offsets) {
            let end = offset.plus(1);
            let here = match log.take() {
                Some(log) => Some(log),
                None => self.mirrors.local_logs(vec![(self.key(), end)]).await.remove(&self.key()),
            };
            let Some(here) = here else {
                return Err(Refusal::retriable(format!("a partition of {} has no leader here", self.own.name)));
            };
            let there = self.source.batch_before(self.topic, self.index, end).await.map_err(Refusal::retriable)?;

            if let Some(evidence) = history::compare(offset, [here.batch, there], is_compacted) {
                let agrees_to_end = evidence == Evidence::Same && (!is_compacted || end == empty_from);
                return Ok(Comparison { evidence, agrees_to_end });
            }
            if here.batch.is_none() && end == empty_from {
                empty_from = offset;
            }
        }
        Ok(Comparison { evidence: Evidence::None, agrees_to_end: false })
    }

    /// Whether the logs are seen to agree at the end of these offsets, which both have. Every round needs that, so it is cached.
    pub(super) async fn agrees(&self, offsets: Range<Offset>) -> bool {
        if offsets.is_empty() {
            return true;
        }
        let compared = ComparedEnd {
            end: offsets.end,
            own_epoch: self.own.partition(PartitionIndex(self.index)).map(|partition| partition.leader_epoch),
            source_epoch: self.topic.partition(self.index).map(|partition| LeaderEpoch(partition.leader_epoch)),
        };
        let cached = self.source.agreements.lock().get(&self.key()).copied();
        if let Some((earlier, agrees)) = cached
            && earlier == compared
        {
            return agrees;
        }

        let Ok(comparison) = self.compare(offsets, None).await else { return false };
        self.source.agreements.lock().insert(self.key(), (compared, comparison.agrees_to_end));
        comparison.agrees_to_end
    }

    /// Bisects these offsets for the end of the equal records. What cannot be compared counts as different.
    pub(super) async fn common_end(&self, offsets: Range<Offset>) -> Result<Offset, Refusal> {
        let mut low = offsets.start.min(offsets.end);
        let mut high = offsets.end;
        while low < high {
            let middle = low.plus((high.get() - low.get() + 1) / 2);
            if self.compare(offsets.start..middle, None).await?.agrees_to_end {
                low = middle;
            } else {
                high = middle.plus(-1);
            }
        }
        Ok(low)
    }

    fn key(&self) -> PartitionKey {
        (self.own.id, PartitionIndex(self.index))
    }
}
