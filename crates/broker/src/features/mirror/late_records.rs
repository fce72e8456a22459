//! Watches the source for a day after a promotion, for records of a producer that was not moved. A standby watches for as long as it
//! is one, because a switch would leave those records behind.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{OffsetSpec, Topic};
use stream_metadata::image::MirrorTopic;
use stream_mirror::{BatchSummary, SourceTopics};
use stream_types::mirror::MirrorState;
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid, WallMillis};

use super::source::{Source, unreadable};
use super::{Mirrors, PartitionKey};

const WATCH_MILLIS: i64 = 24 * 60 * 60 * 1000;

#[derive(Default)]
pub(super) struct LateRecords {
    counts: BTreeMap<Uuid, i64>,
    /// The promotions after which the source has become a mirror of this cluster, so that its logs grow with ours.
    rejoined: BTreeSet<(Uuid, Option<WallMillis>)>,
}

pub(super) fn is_watched(mirror: &MirrorTopic, now: WallMillis) -> bool {
    mirror.state == MirrorState::Promoted && mirror.promoted_at.is_some_and(|at| now.0 - at.0 < WATCH_MILLIS)
}

impl LateRecords {
    /// The source's offsets beyond the copied ends, by topic.
    pub(super) fn counts(&self) -> BTreeMap<Uuid, i64> {
        self.counts.clone()
    }

    /// Returns the source's error for a topic that it denies to the mirror. That must not hold up the other topics.
    pub(super) async fn check(&mut self, mirrors: &Mirrors, source: &Source) -> Result<Option<String>, String> {
        let (image, now) = (mirrors.context.image(), mirrors.context.clock.wall());
        let is_standby = source.is_ours && image.mirror_source().all_except.is_some();
        let is_due =
            |it: &MirrorTopic| is_watched(it, now) || (is_standby && !it.state.is_mirror() && it.promoted_at.is_some());
        let watched =
            image.mirrors().filter(|(topic, it)| is_due(it) && !self.rejoined.contains(&(topic.id, it.promoted_at)));
        let watched: BTreeMap<&str, _> = watched.map(|(topic, mirror)| (&*topic.name, (topic.id, mirror))).collect();
        let names: Vec<&str> = watched.keys().copied().collect();
        let topics = source.topics(Some(&names)).await?;
        let (ends, mut counts) = (source.offsets(&topics, OffsetSpec::Latest).await?, BTreeMap::new());
        for topic in &topics {
            let Some((&(id, mirror), ends)) = watched.get(&*topic.name).zip(ends.get(&topic.name)) else { continue };
            let (mut count, mut grown) = (0, None);
            for (index, end) in
                (0..).map(PartitionIndex).zip(ends).filter(|_| SourceTopics::is_same(mirror.source_topic_id, topic.id))
            {
                let late = end.get() - image.mirror_partition(id, index).copied_end.unwrap_or_default().get();
                if late > 0 {
                    (count, grown) = (count + late, Some((index, *end)));
                }
            }
            let Some((index, end)) = grown else { continue };
            match is_copy(mirrors, source, topic, (id, index), end).await? {
                Some(true) => _ = self.rejoined.insert((id, mirror.promoted_at)),
                Some(false) => _ = counts.insert(id, count),
                None => counts.extend(self.counts.get_key_value(&id)),
            }
            if counts.contains_key(&id) && !self.counts.contains_key(&id) {
                tracing::warn!("the mirror of {} is promoted, but its source has later records", topic.name);
            }
        }
        self.counts = counts;
        let denied = topics.into_iter().find(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed.code());
        Ok(denied.and_then(|topic| topic.checked().err()).map(unreadable))
    }
}

/// Whether the source's last batch is this cluster's; `None` if that cannot be told.
async fn is_copy(
    mirrors: &Mirrors,
    source: &Source,
    topic: &Topic,
    key: PartitionKey,
    end: Offset,
) -> Result<Option<bool>, String> {
    let Some(own) = mirrors.local_logs(vec![(key, end)]).await.remove(&key) else { return Ok(None) };
    if own.end < end {
        return Ok(Some(false));
    }
    let other = source.batch_before(topic, key.1.get(), end).await?;
    Ok(own.batch.and(other).map(|_| !BatchSummary::differ(own.batch, other)))
}
