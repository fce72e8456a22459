//! Which letters are meant, and reading them from where they lie.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use stream_client::{
    Client, ConfigResource, Consumer, ConsumerOptions, FetchedBatch, OffsetSpec, StartAt, wall_millis,
};
use stream_types::ErrorCode;

use super::letter::Letter;
use crate::completions;
use crate::consume::{offsets, records};
use crate::error::{CliError, Tried};
use crate::progress;
use crate::time::parse_moment;

/// Where letters go unless a topic says something else.
const DEFAULT_TOPIC: &str = "dead_letter";
/// How long nothing may come before it is looked whether the rest of a partition has no records.
const SILENCE: Duration = Duration::from_millis(100);

/// Which letters are meant.
#[derive(Debug, Default, Args)]
pub(super) struct Chosen {
    /// The dead-letter topic [default: hanzo.dead.letter.topic of the topic that --topic names, or dead_letter]
    #[arg(value_name = "DEAD_LETTER_TOPIC", add = ArgValueCandidates::new(completions::topics))]
    letters: Option<String>,
    /// Only dead letters from this source topic; may be repeated
    #[arg(long = "topic", value_name = "SOURCE", add = ArgValueCandidates::new(completions::topics))]
    pub(super) topics: Vec<String>,
    /// Only dead letters whose reason contains this text
    #[arg(long, value_name = "TEXT")]
    pub(super) reason: Option<String>,
    /// Only dead letters since this time; '1h' is an hour ago
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Where the letters are of the only source that is asked for.
    #[arg(skip)]
    of_source: Option<String>,
    /// Whether nobody watches at a terminal.
    #[arg(skip)]
    pub(super) is_quiet: bool,
    /// Partitions that are left out, because their leaders are unavailable.
    #[arg(skip)]
    pub(super) skipped: Vec<i32>,
}

/// The part of a topic that is read: offsets by partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Range {
    /// Older letters are left out.
    pub(super) since: Option<i64>,
    pub(super) starts: BTreeMap<i32, i64>,
    pub(super) ends: BTreeMap<i32, i64>,
}

impl Range {
    /// What came between two moments, whose ends of partitions are given.
    pub(super) fn between(mut starts: BTreeMap<i32, i64>, ends: BTreeMap<i32, i64>) -> Range {
        ends.keys().for_each(|partition| {
            starts.entry(*partition).or_default();
        });
        Range { since: None, starts, ends }
    }

    /// How many offsets there are; some may have no record.
    pub(super) fn len(&self) -> u64 {
        let left = |(partition, end): (&i32, &i64)| (end - self.starts.get(partition).unwrap_or(end)).max(0);
        self.ends.iter().map(left).sum::<i64>().unsigned_abs()
    }

    /// Only the last `count` offsets of each partition.
    pub(super) fn last(&self, count: i64) -> Range {
        let mut range = self.clone();
        for (partition, start) in &mut range.starts {
            let end = range.ends.get(partition).copied().unwrap_or(0);
            *start = end.saturating_sub(count).max(*start);
        }
        range
    }
}

impl Chosen {
    /// Every letter of these sources.
    pub(super) fn of(letters: &str, sources: &[String]) -> Chosen {
        Chosen { letters: Some(letters.to_owned()), topics: sources.to_vec(), ..Chosen::default() }
    }

    /// The same without progress at a terminal.
    pub(super) fn quietly(self) -> Chosen {
        Chosen { is_quiet: true, ..self }
    }

    /// Progress towards so many records.
    pub(super) fn bar(&self, total: u64) -> indicatif::ProgressBar {
        if self.is_quiet { indicatif::ProgressBar::hidden() } else { progress::records(Some(total)) }
    }

    /// The topic that holds the letters.
    pub(super) fn topic(&self) -> &str {
        self.letters.as_deref().or(self.of_source.as_deref()).unwrap_or(DEFAULT_TOPIC)
    }

    /// Looks where the letters are, if only their source is named. Who may not see its configuration gets the default.
    pub(super) async fn look_up(&mut self, client: &Client) -> Result<(), CliError> {
        let ([source], None) = (self.topics.as_slice(), &self.letters) else { return Ok(()) };
        let configs = match client.describe_configs(&ConfigResource::topic(source), false).await {
            Err(error) if error.code().is_some() => return Ok(()),
            configs => configs.tried(|| format!("looking for the dead letters of topic '{source}'"))?,
        };
        let config = configs.into_iter().find(|config| config.name == "hanzo.dead.letter.topic");
        self.of_source = config.and_then(|config| config.value).map(|letters| letters.replace("{topic}", source));
        Ok(())
    }

    /// Whether some letters of the topic are not meant.
    pub(super) fn is_filtered(&self) -> bool {
        !self.topics.is_empty() || self.reason.is_some() || self.since.is_some()
    }

    /// Where the letters are that are there now. None if the topic of letters is the default, and nobody has needed it yet.
    pub(super) async fn range(&self, client: &Client) -> Result<Option<Range>, CliError> {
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
        let ends = by_partition(offsets(client, &partitions, OffsetSpec::Latest).await?);
        let first = since.map_or(OffsetSpec::Earliest, OffsetSpec::At);
        let mut starts = by_partition(offsets(client, &partitions, first).await?);
        for (partition, start) in &mut starts {
            // No letter is that young.
            if *start < 0 {
                *start = ends.get(partition).copied().unwrap_or(0);
            }
        }
        Ok(Some(Range { since, starts, ends }))
    }

    fn since(&self) -> Result<Option<i64>, CliError> {
        let since = self.since.as_deref().map(|text| parse_moment(text, wall_millis())).transpose();
        since.map_err(|reason| CliError::usage(format!("--since: {reason}")))
    }

    fn wants(&self, letter: &Letter) -> bool {
        (self.topics.is_empty() || self.topics.contains(&letter.topic))
            && self.reason.as_deref().is_none_or(|reason| letter.has_reason(reason))
    }
}

/// Reads the letters of a range that are meant.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    chosen: &'a Chosen,
    since: Option<i64>,
    consumer: Consumer,
    /// Ends of partitions that are not read to the end.
    left: BTreeMap<i32, i64>,
    bar: indicatif::ProgressBar,
    /// Records that are no letters.
    pub(super) strangers: u64,
}

impl<'a> Reader<'a> {
    /// `bar` counts every record that is read.
    pub(super) async fn new(
        client: &Client,
        chosen: &'a Chosen,
        range: &Range,
        bar: indicatif::ProgressBar,
    ) -> Result<Reader<'a>, CliError> {
        // Letters may expire while others are read.
        let options = ConsumerOptions { reset: Some(StartAt::Earliest), ..ConsumerOptions::default() };
        let mut consumer = Consumer::new(client.clone(), options);
        let mut left = range.ends.clone();
        left.retain(|partition, end| range.starts.get(partition).is_some_and(|start| start < end));
        let start = |partition: &i32| {
            let start = range.starts.get(partition).copied().unwrap_or(0);
            (chosen.topic().to_owned(), *partition, StartAt::Offset(start))
        };
        let starts: Vec<_> = left.keys().map(start).collect();
        let tried = || format!("reading dead letters of topic '{}'", chosen.topic());
        consumer.assign(&starts).await.tried(tried)?;
        Ok(Reader { chosen, since: range.since, consumer, left, bar, strangers: 0 })
    }

    /// The letters of the next batch, which may be none; nothing at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Letter>>, CliError> {
        while !self.left.is_empty() {
            match tokio::time::timeout(SILENCE, self.consumer.next()).await {
                Ok(fetched) => {
                    let fetched =
                        fetched.tried(|| format!("reading dead letters of topic '{}'", self.chosen.topic()))?;
                    return self.take(&fetched).map(Some);
                }
                // The last offsets of a partition may have no record.
                Err(_) => {
                    let positions = self.consumer.positions();
                    let at = |partition: i32| positions.get(&(self.chosen.topic().to_owned(), partition)).copied();
                    self.left.retain(|partition, end| at(*partition).is_some_and(|at| at < *end));
                }
            }
        }
        Ok(None)
    }

    fn take(&mut self, fetched: &FetchedBatch) -> Result<Vec<Letter>, CliError> {
        // The consumer goes on behind the end.
        let Some(end) = self.left.get(&fetched.partition).copied() else { return Ok(Vec::new()) };
        let mut letters = Vec::new();
        for record in records(fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if !(fetched.from_offset..end).contains(&offset) {
                continue;
            }
            self.bar.inc(1);
            match Letter::read(fetched, record) {
                Some(letter) if self.since.is_some_and(|since| letter.timestamp < since) => {}
                Some(letter) if self.chosen.wants(&letter) => letters.push(letter),
                Some(_) => {}
                None => self.strangers += 1,
            }
        }
        if fetched.batch.header().next_offset().0 >= end {
            self.left.remove(&fetched.partition);
        }
        Ok(letters)
    }
}

/// What to say where there is no letter at all.
pub(super) fn none_yet(chosen: &Chosen) -> String {
    let advice = match chosen.of_source {
        Some(_) => "",
        None => "; if a topic's hanzo.dead.letter.topic names another dead-letter topic, give that name",
    };
    format!("there are no dead letters: topic '{}' does not exist yet{advice}", chosen.topic())
}

/// What to say where no letter is one of those that are looked for.
pub(super) fn none_such(chosen: &Chosen) -> String {
    match chosen.is_filtered() {
        true => format!(
            "topic '{}' has no matching dead letters; 'hanzo-stream dead-letters list' shows all",
            chosen.topic()
        ),
        false => format!("topic '{}' has no dead letters", chosen.topic()),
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
            let chosen = Chosen { topics, reason: reason.map(str::to_owned), ..Chosen::default() };
            assert_eq!(chosen.wants(&letter), expected, "{chosen:?}");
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
        let range =
            Range { since: None, starts: [(0, 5), (1, 9), (2, 9)].into(), ends: [(0, 10), (1, 9), (2, 3)].into() };
        assert_eq!(range.len(), 5);
    }
}
