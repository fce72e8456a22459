//! The offsets that may have had records of the requested range, and cannot be read any more.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_admin::record::offsets;
use stream_client::{Client, OffsetSpec, ResourceType, wall_millis};

use super::selection::Selection;
use super::start::Partition;
use crate::error::{CliError, Tried};

/// Gaps that a note names.
const NAMED_MAX: usize = 5;
/// The records before a range count as late ones if this many times as many follow them. See [`begins_late`].
const LATE_RATIO: i64 = 100;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Gap {
    pub(crate) partition: Partition,
    pub(crate) offsets: Range<i64>,
}

#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// With any, the result is partial.
    pub(crate) missing: Vec<Gap>,
    /// Single offsets after an object of the archive. A transactional topic has a marker after nearly every object, so
    /// these get only a note.
    pub(crate) single_offsets: u64,
}

impl Gaps {
    /// The deleted offsets of the logs that do not reach back to the range. A selection without a range asks only for
    /// what the logs have.
    pub(crate) async fn of_logs(
        client: &Client,
        selection: &Selection,
        partitions: &[Partition],
    ) -> Result<Gaps, CliError> {
        let times = selection.times;
        let time = times.since.or(times.until.map(|until| until.saturating_add(1)));
        if selection.offset.is_some() || (time.is_none() && selection.until_offset.is_none()) {
            return Ok(Gaps::default());
        }

        let mut log_starts = offsets(client, partitions, OffsetSpec::Earliest).await?;
        log_starts.retain(|_, log_start| *log_start > 0);

        // A log reaches back to a time if its first record is older. An empty one has no such evidence.
        let mut begins_later = BTreeSet::new();
        let mut late = BTreeSet::new();
        if let Some(time) = time {
            let shortened: Vec<Partition> = log_starts.keys().cloned().collect();
            let first = offsets(client, &shortened, OffsetSpec::At(0)).await?;
            let first_at_time = offsets(client, &shortened, OffsetSpec::At(time.max(0))).await?;
            begins_later.extend(shortened.into_iter().filter(|name| first.get(name) == first_at_time.get(name)));

            if let Some(since) = times.since {
                let older: Vec<Partition> =
                    first.keys().filter(|name| !begins_later.contains(*name)).cloned().collect();
                for some in older.chunk_by(|left, right| left.0 == right.0) {
                    late.extend(Box::pin(begins_late(client, some, &first, since)).await?);
                }
            }
        }

        // Lateness is only a guess, so it is dropped where expiry cannot have cut the range. Retention says nothing for a
        // log without an older record, because a purge can take any.
        if let Some(since) = times.since
            && !late.is_empty()
        {
            let retaining = topics_that_retain(client, &late, since).await;
            late.retain(|(topic, _)| !retaining.contains(topic));
        }

        begins_later.append(&mut late);
        log_starts.retain(|name, log_start| begins_later.contains(name) || *log_start >= selection.end_offset());
        let missing = log_starts.into_iter().map(|(partition, log_start)| Gap { partition, offsets: 0..log_start });
        Ok(Gaps { missing: missing.collect(), single_offsets: 0 })
    }

    /// Sentences without a final period.
    pub(crate) fn notes(&self, selection: &Selection) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.missing.is_empty() {
            let places = self.places();
            notes.push(if selection.source.archive {
                format!(
                    "the result may be partial: neither the log nor the archive has {places}; 'archive verify' with \
                     digests tells whether they were committed records"
                )
            } else {
                format!(
                    "the result may be partial: the log no longer has {places}, which may have been in the range; \
                     --archive also reads the topic's archive"
                )
            });
        }

        if self.single_offsets > 0 {
            notes.push(format!(
                "single offsets without a record after an object of the archive: {}; a transaction marker or a dead \
                 letter leaves one, and so does a deleted object of one record, which 'archive verify' finds",
                self.single_offsets
            ));
        }
        notes
    }

    fn places(&self) -> String {
        let place = |Gap { partition: (topic, index), offsets }: &Gap| {
            format!("offsets {} to {} of {topic}-{index}", offsets.start, offsets.end - 1)
        };
        let mut places: Vec<String> = self.missing.iter().take(NAMED_MAX).map(place).collect();
        if self.missing.len() > NAMED_MAX {
            places.push(format!("and {} more ranges", self.missing.len() - NAMED_MAX));
        }
        places.join(", ")
    }
}

/// The partitions, all of one topic, whose records from before `since` look late, and so do not show that the log reaches
/// back to it. Such a log has no record in the first part of the range, and in an equally long time after that far more
/// than before the range. Steady traffic, however sparse, has about one there.
async fn begins_late(
    client: &Client,
    partitions: &[Partition],
    first: &BTreeMap<Partition, i64>,
    since: i64,
) -> Result<Vec<Partition>, CliError> {
    let Some((topic, _)) = partitions.first() else { return Ok(Vec::new()) };
    let tried = || format!("looking up offsets of topic '{topic}'");

    let wanted: Vec<_> = partitions.iter().map(|(_, index)| (*index, OffsetSpec::At(since))).collect();
    let mut in_range = client.list_offsets(topic, &wanted).await.tried(tried)?;
    in_range.retain(|_, found| found.offset >= 0 && found.timestamp > since);
    if in_range.is_empty() {
        return Ok(Vec::new());
    }

    let as_long_after = |time: i64| OffsetSpec::At(time.saturating_add(time.saturating_sub(since)));
    let wanted: Vec<_> = in_range.iter().map(|(index, found)| (*index, as_long_after(found.timestamp))).collect();
    let after = client.list_offsets(topic, &wanted).await.tried(tried)?;
    let ends = offsets(client, partitions, OffsetSpec::Latest).await?;

    let is_late = |name: &Partition| {
        let start = in_range.get(&name.1)?.offset;
        let end = after.get(&name.1).map(|found| found.offset).filter(|offset| *offset >= 0);
        let end = end.or(ends.get(name).copied())?;
        Some((end - start) / LATE_RATIO >= start - first.get(name)?)
    };
    Ok(partitions.iter().filter(|name| is_late(name) == Some(true)).cloned().collect())
}

/// The topics whose retention deletes no record from `since` on. A configuration that cannot be read is no evidence.
async fn topics_that_retain(client: &Client, partitions: &BTreeSet<Partition>, since: i64) -> BTreeSet<String> {
    let mut topics: Vec<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();

    let keys = ["cleanup.policy", "retention.bytes", "retention.ms"];
    let configs = client.config_values(ResourceType::Topic, &topics, &keys).await.unwrap_or_default();
    let age_ms = wall_millis().saturating_sub(since);
    configs.into_iter().filter(|(_, config)| expires_only_older(config, age_ms)).map(|(topic, _)| topic).collect()
}

/// Whether expiry explains the deleted records, and takes only those above this age. A topic whose records never expire
/// was purged, which can take any.
fn expires_only_older(config: &BTreeMap<String, String>, age_ms: i64) -> bool {
    let number = |key: &str| config.get(key).and_then(|value| value.parse::<i64>().ok());
    config.get("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
        && number("retention.bytes").is_some_and(|bytes| bytes < 0)
        && number("retention.ms").is_some_and(|retention_ms| retention_ms >= age_ms.max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_expiry_by_time_excuses_a_late_first_record() {
        for (policy, bytes, retention_ms, expected) in [
            ("delete", "-1", "1000", true),
            ("compact,delete", "-1", "2000", true),
            ("delete", "-1", "999", false),
            ("delete", "4096", "2000", false),
            ("delete", "-1", "-1", false),
            ("compact", "-1", "2000", false),
        ] {
            let values = [("cleanup.policy", policy), ("retention.bytes", bytes), ("retention.ms", retention_ms)];
            let config = BTreeMap::from(values.map(|(key, value)| (key.to_owned(), value.to_owned())));
            assert_eq!(expires_only_older(&config, 1000), expected, "{config:?}");
        }
        assert!(!expires_only_older(&BTreeMap::new(), 1000));
    }
}
