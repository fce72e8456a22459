//! Counts and replays in one call each, for the console.

use std::collections::BTreeMap;

use stream_client::Client;

use super::count::{Counts, LetterCount};
use super::progress::REPLAY_GROUP;
use super::read::{Reader, Selection};
use super::replay::{Replay, ReplayOptions};
use crate::error::AdminError;

/// The newest letters of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counted {
    /// How many offsets the topic has.
    pub offsets: u64,
    /// How many of them were read.
    pub looked_at: u64,
    /// Their letters.
    pub reasons: Vec<LetterCount>,
    /// Says at which open transactions the count has stopped.
    pub blocked_note: Option<String>,
}

/// Counts the newest letters of a topic, at most so many of each partition.
///
/// # Errors
/// Why they cannot be read.
pub async fn count_letters(
    client: &Client,
    letters: &str,
    newest: i64,
    skipped_partitions: Vec<i32>,
) -> Result<Counted, AdminError> {
    let mut selection = Selection::of(letters, &[]);
    selection.skipped = skipped_partitions;
    let Some(range) = selection.range(client).await? else { return Ok(Counted::default()) };

    let last = range.last(newest);
    let mut counts = Counts::default();
    let mut reader = Reader::new(client, &selection, &last, indicatif::ProgressBar::hidden()).await?;
    while let Some(letters) = reader.next().await? {
        letters.iter().for_each(|letter| counts.add(letter));
    }

    Ok(Counted {
        offsets: range.len(),
        looked_at: last.len(),
        reasons: counts.listed(),
        blocked_note: range.blocked_note,
    })
}

/// Which dead letters to replay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LettersToReplay<'a> {
    /// The topic that holds them.
    pub letters: &'a str,
    /// Only those of this topic.
    pub topic: Option<&'a str>,
    /// Only those with this in their reason.
    pub reason: Option<&'a str>,
    /// Also those that were replayed before.
    pub again: bool,
    /// See [`ReplayOptions::force`].
    pub force: bool,
    /// See [`ReplayOptions::trusted`].
    pub trusted: &'a [String],
    /// Only those before the [`Replayed::ends`] of a preview.
    pub ends: Option<&'a BTreeMap<i32, i64>>,
}

/// What a replay does, or did.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Replayed {
    /// What is due.
    pub due: Vec<LetterCount>,
    /// The end offsets of the dead-letter topic that it covers.
    pub ends: BTreeMap<i32, i64>,
    /// Remarks, one per line.
    pub notes: Vec<String>,
    /// Those of them that name the writers whose dead letters are held back.
    pub untrusted: Vec<String>,
    /// How many were sent.
    pub sent: u64,
    /// Why some were rejected, if they were.
    pub refusal: Option<String>,
    /// What failed validation again.
    pub again: Vec<LetterCount>,
}

/// Replays dead letters, or only plans that. `before_sending` is called before the first one can be written.
///
/// # Errors
/// Why it cannot be done.
pub async fn replay_letters(
    client: &Client,
    wanted: LettersToReplay<'_>,
    executes: bool,
    before_sending: impl FnOnce(),
) -> Result<Replayed, AdminError> {
    let sources: Vec<String> = wanted.topic.map(str::to_owned).into_iter().collect();
    let mut selection = Selection::of(wanted.letters, &sources);
    selection.reason = wanted.reason.map(str::to_owned);
    selection.ends = wanted.ends.cloned();
    let options = ReplayOptions {
        selection,
        group: REPLAY_GROUP.to_owned(),
        again: wanted.again,
        force: wanted.force,
        trusted: wanted.trusted.to_vec(),
    };
    let Some(mut replay) = Replay::prepare(client, &options).await? else { return Ok(Replayed::default()) };
    let notes = replay.plan.notes(false);
    let mut replayed = Replayed {
        due: replay.plan.counts.listed(),
        ends: replay.range.ends.clone(),
        notes: notes.lines().map(str::to_owned).collect(),
        untrusted: replay.plan.untrusted.notes(false),
        ..Replayed::default()
    };
    replayed.notes.extend(replay.range.blocked_note.iter().map(|note| format!("Note: {note}")));
    if !replayed.due.is_empty() {
        replayed.notes.push(format!("Target topics: {}", replay.plan.targets()));
    }
    if executes && !replayed.due.is_empty() {
        before_sending();
        let outcome = replay.run(client, &options).await?;
        replayed.sent = outcome.sent;
        replayed.refusal = outcome.refusal;
        replayed.again = outcome.again.listed();
    }
    Ok(replayed)
}
