//! Selecting and reading dead letters.

use std::collections::BTreeMap;

use stream_client::{
    Client, ConfigResource, Consumer, ConsumerOptions, FetchedBatch, Isolation, OffsetSpec, StampRules, StartAt,
    wall_millis,
};
use stream_types::ErrorCode;

use super::letter::Letter;
use crate::error::{AdminError, Tried};
use crate::record::{LogEnds, blocked_note, offsets, records};
use crate::share_config::dead_letter_topics;
use crate::text::escaped;
use crate::time::parse_moment;

/// The default of `hanzo.dead.letter.topic`.
pub const DEFAULT_TOPIC: &str = "dead_letter";

/// Selects dead letters.
#[derive(Debug, Default)]
pub struct Selection {
    /// The dead-letter topic; `None` for that of the only source topic, or the default.
    pub letters: Option<String>,
    /// The source topics; empty for all.
    pub topics: Vec<String>,
    /// Text that the reason contains.
    pub reason: Option<String>,
    /// A time, as [`parse_moment`] reads it.
    pub since: Option<String>,
    /// The dead-letter topic of the only source topic or of its share groups, after [`Selection::look_up`].
    pub of_source: Option<String>,
    /// `None` if nobody watches.
    pub terminal: Option<Terminal>,
    /// Partitions that are left out, because their leaders are unavailable.
    pub skipped: Vec<i32>,
    /// The end offsets that a preview saw; `None` for those of now.
    pub ends: Option<BTreeMap<i32, i64>>,
}

/// How the command line shows progress.
#[derive(Clone, Copy, Debug)]
pub struct Terminal {
    /// A bar for this many records.
    pub bar: fn(Option<u64>) -> indicatif::ProgressBar,
    /// Shows a line.
    pub notify: fn(&str),
}

/// The part of a topic that is read: offsets by partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Range {
    /// Older letters are left out.
    pub since: Option<i64>,
    pub starts: BTreeMap<i32, i64>,
    pub ends: BTreeMap<i32, i64>,
    /// Says which of these ends are those of open transactions.
    pub blocked_note: Option<String>,
    /// Which stamps count. None does, except after [`Selection::range_with_stamps`].
    pub stamps: StampRules,
}

impl Range {
    /// The offsets between two sets of end offsets.
    pub fn between(mut starts: BTreeMap<i32, i64>, ends: BTreeMap<i32, i64>) -> Range {
        ends.keys().for_each(|partition| {
            starts.entry(*partition).or_default();
        });
        Range { starts, ends, ..Range::default() }
    }

    /// How many offsets there are; some may have no record.
    pub fn len(&self) -> u64 {
        let left = |(partition, end): (&i32, &i64)| (end - self.starts.get(partition).unwrap_or(end)).max(0);
        self.ends.iter().map(left).sum::<i64>().unsigned_abs()
    }

    /// Whether there is no offset.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Only the last `count` offsets of each partition.
    pub fn last(&self, count: i64) -> Range {
        let mut range = self.clone();
        for (partition, start) in &mut range.starts {
            let end = range.ends.get(partition).copied().unwrap_or(0);
            *start = end.saturating_sub(count).max(*start);
        }
        range
    }
}

impl Selection {
    /// Every letter of these sources.
    pub fn of(letters: &str, sources: &[String]) -> Selection {
        Selection { letters: Some(letters.to_owned()), topics: sources.to_vec(), ..Selection::default() }
    }

    /// Progress towards so many records.
    pub fn bar(&self, total: u64) -> indicatif::ProgressBar {
        self.terminal.map_or_else(indicatif::ProgressBar::hidden, |terminal| (terminal.bar)(Some(total)))
    }

    /// The topic that holds the letters.
    pub fn topic(&self) -> &str {
        self.letters.as_deref().or(self.of_source.as_deref()).unwrap_or(DEFAULT_TOPIC)
    }

    /// Finds the dead-letter topic if none is named. That of schema validation comes first, and the user is told of the others.
    pub async fn look_up(&mut self, client: &Client) -> Result<(), AdminError> {
        if self.letters.is_some() {
            return Ok(());
        }
        self.look_up_validation(client).await?;
        let mut others = dead_letter_topics(client, &self.topics).await;
        others.remove(self.topic());
        if others.len() == 1
            && client
                .topic(self.topic())
                .await
                .is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition))
        {
            self.of_source = others.pop_first();
        }
        if let Some(terminal) = self.terminal.filter(|_| !others.is_empty()) {
            let names = escaped(&Vec::from_iter(others).join(", "));
            (terminal.notify)(&format!(
                "note: share groups write dead letters to {names}; give such a name to read them"
            ));
        }
        Ok(())
    }

    /// Finds the dead-letter topic if only the source is named. A user who may not read its configuration gets the default.
    async fn look_up_validation(&mut self, client: &Client) -> Result<(), AdminError> {
        let ([source], None) = (self.topics.as_slice(), &self.letters) else { return Ok(()) };
        let configs = match client.describe_configs(&ConfigResource::topic(source), false).await {
            Err(error) if error.code().is_some() => return Ok(()),
            configs => configs.tried(|| format!("looking for the dead letters of topic '{source}'"))?,
        };
        let config = configs.into_iter().find(|config| config.name == "hanzo.dead.letter.topic");
        self.of_source = config.and_then(|config| config.value).map(|letters| letters.replace("{topic}", source));
        Ok(())
    }

    /// Whether it excludes some dead letters of the topic.
    pub fn is_filtered(&self) -> bool {
        !self.topics.is_empty() || self.reason.is_some() || self.since.is_some()
    }

    /// The offsets to read now. `None` if the dead-letter topic was not named and does not exist yet.
    pub async fn range(&self, client: &Client) -> Result<Option<Range>, AdminError> {
        let since = self.since()?;
        let name = self.topic();
        let tried = || format!("reading dead letters of topic '{name}'");
        let topic = match client.topic(name).await {
            Err(error) if self.letters.is_none() && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                return Ok(None);
            }
            topic => topic.tried(tried)?,
        };
        let available = topic.partitions.iter().filter(|found| !self.skipped.contains(&found.index));
        let partitions: Vec<_> = available.map(|found| (name.to_owned(), found.index)).collect();
        let by_partition = |found: BTreeMap<(String, i32), i64>| -> BTreeMap<i32, i64> {
            found.into_iter().map(|((_, partition), offset)| (partition, offset)).collect()
        };

        // A replay's progress must not pass a letter whose transaction may still commit.
        let log_ends = LogEnds::of(client, &partitions, Isolation::ReadCommitted).await?;
        let blocked_note = blocked_note(&log_ends.blocked);
        if let (Some(terminal), Some(note)) = (self.terminal, &blocked_note) {
            (terminal.notify)(&format!("note: {note}"));
        }

        let mut ends = by_partition(log_ends.offsets);
        let first = since.map_or(OffsetSpec::Earliest, OffsetSpec::At);
        let mut starts = by_partition(offsets(client, &partitions, first).await?);
        for (partition, start) in &mut starts {
            // No dead letter is that new, or none before an open transaction.
            let end = ends.get(partition).copied().unwrap_or(0);
            if !(0..end).contains(start) {
                *start = end;
            }
        }

        if let Some(previewed) = &self.ends {
            for (partition, end) in &mut ends {
                let offset = |of: &BTreeMap<i32, i64>| of.get(partition).copied().unwrap_or(0);
                *end = offset(previewed).max(offset(&starts)).min(*end);
            }
        }
        Ok(Some(Range { since, starts, ends, blocked_note, stamps: StampRules::default() }))
    }

    /// As [`Selection::range`], for a reader that tells who wrote each letter.
    pub async fn range_with_stamps(&self, client: &Client) -> Result<Option<Range>, AdminError> {
        let Some(range) = Box::pin(self.range(client)).await? else { return Ok(None) };

        let name = self.topic();
        let stamps = client.stamp_rules(name).await.tried(|| format!("reading dead letters of topic '{name}'"))?;
        Ok(Some(Range { stamps, ..range }))
    }

    fn since(&self) -> Result<Option<i64>, AdminError> {
        let since = self.since.as_deref().map(|text| parse_moment(text, wall_millis())).transpose();
        since.map_err(|reason| AdminError::usage(format!("--since: {reason}")))
    }

    fn wants(&self, letter: &Letter) -> bool {
        (self.topics.is_empty() || self.topics.contains(&letter.topic))
            && self.reason.as_deref().is_none_or(|reason| letter.has_reason(reason))
    }
}

/// Reads the selected dead letters of a range.
#[derive(Debug)]
pub struct Reader<'a> {
    selection: &'a Selection,
    since: Option<i64>,
    stamps: StampRules,
    consumer: Consumer,
    ends: BTreeMap<i32, i64>,
    bar: indicatif::ProgressBar,
    /// Records that are no dead letters.
    pub skipped_records: u64,
}

impl<'a> Reader<'a> {
    /// Reads the committed letters of a range that ends at a last stable offset. `bar` counts every record that is read.
    pub async fn new(
        client: &Client,
        selection: &'a Selection,
        range: &Range,
        bar: indicatif::ProgressBar,
    ) -> Result<Reader<'a>, AdminError> {
        Reader::with_isolation(client, selection, range, bar, Isolation::ReadCommitted).await
    }

    pub(super) async fn with_isolation(
        client: &Client,
        selection: &'a Selection,
        range: &Range,
        bar: indicatif::ProgressBar,
        isolation: Isolation,
    ) -> Result<Reader<'a>, AdminError> {
        // Letters may expire while others are read.
        let options = ConsumerOptions { reset: Some(StartAt::Earliest), isolation, ..ConsumerOptions::default() };
        let mut consumer = Consumer::new(client.clone(), options);

        let topic = selection.topic();
        let mut ends = range.ends.clone();
        ends.retain(|partition, end| range.starts.get(partition).is_some_and(|start| start < end));
        consumer.set_ends(ends.iter().map(|(partition, end)| ((topic.to_owned(), *partition), *end)).collect());

        let starts = range.starts.iter().filter(|(partition, _)| ends.contains_key(partition));
        let starts: Vec<_> =
            starts.map(|(partition, start)| (topic.to_owned(), *partition, StartAt::Offset(*start))).collect();
        consumer.assign(&starts).await.tried(|| format!("reading dead letters of topic '{topic}'"))?;
        Ok(Reader {
            selection,
            since: range.since,
            stamps: range.stamps.clone(),
            consumer,
            ends,
            bar,
            skipped_records: 0,
        })
    }

    /// The letters of the next batch, which may be none; nothing at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<Letter>>, AdminError> {
        let fetched = self.consumer.next_before_end().await;
        let fetched = fetched.tried(|| format!("reading dead letters of topic '{}'", self.selection.topic()))?;
        fetched.map(|fetched| self.take(&fetched)).transpose()
    }

    fn take(&mut self, fetched: &FetchedBatch) -> Result<Vec<Letter>, AdminError> {
        let end = self.ends.get(&fetched.partition).copied().unwrap_or(0);

        let mut letters = Vec::new();
        for record in records(fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if !(fetched.from_offset..end).contains(&offset) {
                continue;
            }
            self.bar.inc(1);
            let writer = self.stamps.writer(fetched.partition, offset, &record.headers);
            match Letter::read(fetched, record) {
                Some(letter) if self.since.is_some_and(|since| letter.timestamp < since) => {}
                Some(letter) if self.selection.wants(&letter) => letters.push(Letter { writer, ..letter }),
                Some(_) => {}
                None => self.skipped_records += 1,
            }
        }
        Ok(letters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_found_as_they_are_printed() {
        let letter = Letter {
            topic: "usage".into(),
            path: "/items/3/n".into(),
            error: "\"ten\" is not of type \"integer\"".into(),
            ..Letter::default()
        };
        let check = |topics: &[&str], reason: Option<&str>, expected: bool| {
            let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
            let selection = Selection { topics, reason: reason.map(str::to_owned), ..Selection::default() };
            assert_eq!(selection.wants(&letter), expected, "{selection:?}");
        };
        check(&[], None, true);
        check(&["orders", "usage"], None, true);
        check(&["orders"], None, false);
        check(&[], Some("/items/3/n: \"ten\" is not"), true);
        check(&[], Some("/items/*/n: it is not of type \"INTEGER\""), true);
        check(&["usage"], Some("required"), false);
    }

    #[test]
    fn a_range_knows_its_length() {
        let range = Range::between([(0, 5), (1, 9), (2, 9)].into(), [(0, 10), (1, 9), (2, 3)].into());
        assert_eq!(range.len(), 5);
    }
}
