//! Dead letters for whoever is at no terminal: the web console.

use stream_client::Client;

use super::count::Counts;
use super::memory::DEFAULT_GROUP;
use super::read::{Chosen, Reader};
use super::resend::{Replay, Wish};
use crate::error::CliError;

/// Dead letters of one topic with one reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LetterCount {
    /// Where the records were to go.
    pub topic: String,
    /// What is wrong with them, without what only one of them has.
    pub reason: String,
    /// How many there are.
    pub letters: u64,
    /// When the first one came.
    pub first: i64,
    /// When the last one came.
    pub last: i64,
}

/// Counts the newest letters of a topic, at most so many of each partition; how many offsets there were, and how many were looked at.
///
/// # Errors
/// Why they cannot be read.
pub async fn count_letters(
    client: &Client,
    letters: &str,
    newest: i64,
    skipped_partitions: Vec<i32>,
) -> Result<(u64, u64, Vec<LetterCount>), CliError> {
    let mut chosen = Chosen::of(letters, &[]);
    chosen.skipped = skipped_partitions;
    let Some(range) = chosen.range(client).await? else { return Ok((0, 0, Vec::new())) };
    let last = range.last(newest);
    let mut counts = Counts::default();
    let mut reader = Reader::new(client, &chosen, &last, indicatif::ProgressBar::hidden()).await?;
    while let Some(letters) = reader.next().await? {
        letters.iter().for_each(|letter| counts.add(letter));
    }
    Ok((range.len(), last.len(), counts.listed()))
}

/// Which letters of a topic go back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LettersToReplay<'a> {
    /// The topic that holds them.
    pub letters: &'a str,
    /// Only those of this topic.
    pub topic: Option<&'a str>,
    /// Only those with this in their reason.
    pub reason: Option<&'a str>,
    /// Also those that went back before.
    pub again: bool,
}

/// What a replay does, or did.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Replayed {
    /// What is due.
    pub due: Vec<LetterCount>,
    /// What else there is to know, in lines.
    pub notes: Vec<String>,
    /// How many were sent.
    pub sent: u64,
    /// Why some were refused, if they were.
    pub refusal: Option<String>,
    /// What did not fit again.
    pub again: Vec<LetterCount>,
}

/// Sends letters back to their topics, or only finds out which.
///
/// # Errors
/// Why it cannot be done.
pub async fn replay_letters(
    client: &Client,
    wanted: LettersToReplay<'_>,
    executes: bool,
) -> Result<Replayed, CliError> {
    let sources: Vec<String> = wanted.topic.map(str::to_owned).into_iter().collect();
    let mut chosen = Chosen::of(wanted.letters, &sources);
    chosen.reason = wanted.reason.map(str::to_owned);
    let wish = Wish { chosen: chosen.quietly(), group: DEFAULT_GROUP.to_owned(), again: wanted.again, force: false };
    let Some(mut replay) = Replay::prepare(client, &wish).await? else { return Ok(Replayed::default()) };
    let notes = replay.plan.notes(false);
    let mut replayed = Replayed {
        due: replay.plan.counts.listed(),
        notes: notes.lines().map(str::to_owned).collect(),
        ..Replayed::default()
    };
    if !replayed.due.is_empty() {
        replayed.notes.push(format!("Target topics: {}", replay.plan.targets()));
    }
    if executes && !replayed.due.is_empty() {
        let outcome = replay.run(client, &wish).await?;
        replayed.sent = outcome.sent;
        replayed.refusal = outcome.refusal;
        replayed.again = outcome.again.listed();
    }
    Ok(replayed)
}
