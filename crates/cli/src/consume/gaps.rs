//! The offsets that may have had records of the requested range, and cannot be read any more.

use std::collections::BTreeSet;
use std::ops::Range;

use stream_admin::record::offsets;
use stream_client::{Client, OffsetSpec};

use super::selection::Selection;
use super::start::Partition;
use crate::error::CliError;

/// Gaps that a note names.
const NAMED_MAX: usize = 5;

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
        if let Some(time) = time {
            let shortened: Vec<Partition> = log_starts.keys().cloned().collect();
            let first = offsets(client, &shortened, OffsetSpec::At(0)).await?;
            let first_at_time = offsets(client, &shortened, OffsetSpec::At(time.max(0))).await?;
            begins_later.extend(shortened.into_iter().filter(|name| first.get(name) == first_at_time.get(name)));
        }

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
