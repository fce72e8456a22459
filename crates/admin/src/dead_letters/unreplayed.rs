//! Counts the records that a topic has acknowledged, but that are dead letters instead of being in its log.

use stream_client::{Client, ConfigEntry};

use super::count::letters;
use super::duplicates::Duplicates;
use super::generations::Superseded;
use super::letter::Letter;
use super::plan::Due;
use super::progress::{Progress, REPLAY_GROUP};
use super::read::{Range, Reader, Selection, Terminal};
use crate::error::{AdminError, Tried};
use crate::selection::TimeRange;
use crate::text::quoted;
use crate::time::format_moment;

/// A letter is written when its record arrives. It is looked for this long before the record's timestamp, because the
/// producer's clock may be ahead (milliseconds).
const CLOCK_LEAD_MS_MAX: i64 = 86_400_000;

/// The records whose dead letters are counted.
#[derive(Clone, Copy, Debug)]
pub struct SourceRange<'a> {
    pub topic: &'a str,
    /// The topic's configuration. Without one, it has the default dead-letter topic.
    pub configs: &'a [ConfigEntry],
    /// Empty for all.
    pub partitions: &'a [i32],
    pub times: TimeRange,
}

/// The dead letters of a range that no replay has sent.
#[derive(Debug)]
pub struct Unreplayed {
    /// None if they cannot be read.
    pub count: Option<u64>,
    /// A sentence without a final period, unless the count is zero.
    pub note: Option<String>,
}

impl Unreplayed {
    /// Never fails: a user who may not read dead letters still gets the figures of the topic.
    pub async fn of(client: &Client, source: SourceRange<'_>) -> Unreplayed {
        let count = match Box::pin(count(client, source)).await {
            Ok(count) => count,
            Err(error) => return Unreplayed::unknown(&error.to_string()),
        };

        let note = (count > 0).then(|| {
            format!(
                "{} of this range, acknowledged and not replayed, so not included; see hanzo-stream dead-letters \
                 replay --dry-run --topic={}",
                letters(count),
                quoted(source.topic)
            )
        });
        Unreplayed { count: Some(count), note }
    }

    /// No count, and a note with the reason.
    pub fn unknown(reason: &str) -> Unreplayed {
        Unreplayed { count: None, note: Some(format!("dead letters were not counted: {reason}")) }
    }
}

impl SourceRange<'_> {
    fn has(&self, letter: &Letter) -> bool {
        // What a consumer or a share group has given up on is in the topic.
        let was_diverted = !letter.is_from_consumer && letter.group.is_none();
        let is_in_partitions =
            self.partitions.is_empty() || letter.topic_partition.is_none_or(|index| self.partitions.contains(&index));
        was_diverted && is_in_partitions && self.times.contains(letter.record_timestamp.unwrap_or(letter.timestamp))
    }
}

async fn count(client: &Client, source: SourceRange<'_>) -> Result<u64, AdminError> {
    let config = source.configs.iter().find(|config| config.name == "hanzo.dead.letter.topic");
    let since = source.times.since.filter(|since| *since > CLOCK_LEAD_MS_MAX);
    let selection = Selection {
        topics: vec![source.topic.to_owned()],
        of_source: config.and_then(|config| config.value.as_ref()).map(|name| name.replace("{topic}", source.topic)),
        since: since.map(|since| format_moment(since - CLOCK_LEAD_MS_MAX)),
        // Only commands count, so the console's limit on generations does not apply.
        terminal: Some(Terminal { bar: |_| indicatif::ProgressBar::hidden(), notify: |_| {} }),
        ..Selection::default()
    };
    let Some(range) = Box::pin(selection.range_with_stamps(client)).await? else { return Ok(0) };

    // The replay group needs a permission of its own, so it is read only if there is a letter.
    if !Box::pin(has_letter(client, source, &selection, &range)).await? {
        return Ok(0);
    }
    let due = Box::pin(earlier_replays(client, &selection, &range)).await?;

    // A record counts once, however many copies and generations of its letter there are.
    let mut duplicates = due.earlier.clone();
    let mut reader = Reader::new(client, &selection, &range, indicatif::ProgressBar::hidden()).await?;
    let mut count = 0;
    while let Some(found) = reader.next().await? {
        for letter in &found {
            let is_newest = duplicates.insert(letter) && !due.superseded.contains(letter);
            count += u64::from(is_newest && source.has(letter) && !due.memory.was_sent(letter));
        }
    }
    Ok(count)
}

async fn has_letter(
    client: &Client,
    source: SourceRange<'_>,
    selection: &Selection,
    range: &Range,
) -> Result<bool, AdminError> {
    let mut reader = Reader::new(client, selection, range, indicatif::ProgressBar::hidden()).await?;
    while let Some(found) = reader.next().await? {
        if found.iter().any(|letter| source.has(letter)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Which letters of a range were sent, or have a newer generation. The range must reach to the end of the log.
async fn earlier_replays(client: &Client, selection: &Selection, range: &Range) -> Result<Due, AdminError> {
    let progress = Progress::read(client, REPLAY_GROUP, selection.topic()).await;
    let memory = progress.tried(|| format!("reading the offsets of group '{REPLAY_GROUP}'"))?;
    let earlier = Box::pin(Duplicates::before(client, selection, range)).await?;

    let mut due = Due { memory, earlier, log: range.clone(), ..Due::default() };
    due.superseded = Box::pin(Superseded::find(client, selection, range, &due)).await?;
    Ok(due)
}
