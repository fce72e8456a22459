//! A replayed record that fails again becomes a new dead letter: the next generation. Only the newest one may be sent, or the record
//! would arrive once for each.
//!
//! A letter's successor has the same target, key, value and headers, and one more replay. Equal records cannot be told apart, so they
//! are counted: each successor supersedes one letter, and first of all one that is known to be sent.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use stream_client::{Client, LetterWriter};

use super::duplicates::fingerprint;
use super::letter::{Letter, PREFIX};
use super::plan::Due;
use super::read::{Range, Reader, Selection};
use crate::error::AdminError;

/// The successors that a broker keeps in memory for its console.
const CONSOLE_SUCCESSORS_MAX: usize = 200_000;

/// The letters that have a newer generation.
#[derive(Debug, Default)]
pub(super) struct Superseded(HashSet<u64>);

/// What a letter has in common with its successor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Lineage {
    /// A hash that includes the older one's number of replays.
    content: u64,
    /// The record's, which the letters of share groups lack.
    timestamp: Option<i64>,
}

/// How many successors of each lineage have not found their predecessor yet.
#[derive(Debug, Default)]
struct Successors(BTreeMap<Lineage, u32>);

#[derive(Debug, Default)]
struct Generations {
    /// Those that no client can have forged.
    proven: Successors,
    claimed: Successors,
    /// The identities of letters that the progress does not know as sent, although their lineage has a successor.
    unsent: Vec<(u64, Lineage)>,
    superseded: Superseded,
}

impl Superseded {
    /// Reads from the start of `range` to the present end of the log, whatever the reason: a successor may have another.
    pub(super) async fn find(
        client: &Client,
        selection: &Selection,
        range: &Range,
        due: &Due,
    ) -> Result<Superseded, AdminError> {
        let all = Selection::of(selection.topic(), &selection.topics);
        let range = Range { starts: range.starts.clone(), ..due.log.clone() };
        let mut generations = Generations::default();

        scan(client, &all, &range, due, |letter| {
            generations.add_successor(letter, range.stamps.allows_everyone || letter.writer == LetterWriter::Broker);
            if selection.terminal.is_none() && generations.successors() > CONSOLE_SUCCESSORS_MAX {
                let reason = "too many have failed again for the console; select a topic, or use the command line";
                return Err(AdminError::refused("selecting dead letters", reason));
            }
            Ok(())
        })
        .await?;
        if generations.successors() == 0 {
            return Ok(Superseded::default());
        }

        scan(client, &all, &range, due, |letter| {
            generations.add_predecessor(letter, due.memory.was_sent(letter) || due.memory.is_in_doubt(letter));
            Ok(())
        })
        .await?;
        Ok(generations.finish(due.memory.is_empty()))
    }

    pub(super) fn contains(&self, letter: &Letter) -> bool {
        !self.0.is_empty() && self.0.contains(&identity(letter))
    }
}

impl Generations {
    fn successors(&self) -> usize {
        self.proven.0.len() + self.claimed.0.len()
    }

    fn add_successor(&mut self, letter: &Letter, is_proven: bool) {
        let Some(replays) = letter.replays.checked_sub(1) else { return };
        let successors = if is_proven { &mut self.proven } else { &mut self.claimed };
        *successors.0.entry(Lineage::of(letter, replays)).or_default() += 1;
    }

    /// Call it after all successors were added.
    fn add_predecessor(&mut self, letter: &Letter, was_sent: bool) {
        let lineage = Lineage::of(letter, letter.replays);
        if was_sent {
            if self.proven.take(lineage) || self.claimed.take(lineage) {
                self.superseded.0.insert(identity(letter));
            }
        } else if self.proven.find(lineage).is_some() {
            self.unsent.push((identity(letter), lineage));
        }
    }

    /// Another group may have sent a letter. But a successor can also outlive its predecessor, and must not then supersede a
    /// record that merely looks the same. So where there is progress to go by, an unsent letter needs an equal timestamp too.
    fn finish(mut self, lacks_progress: bool) -> Superseded {
        for (identity, lineage) in self.unsent {
            let is_certain = lineage.timestamp.is_some() && self.proven.0.contains_key(&lineage);
            if (is_certain || lacks_progress) && self.proven.take(lineage) {
                self.superseded.0.insert(identity);
            }
        }
        self.superseded
    }
}

impl Successors {
    /// A missing timestamp matches any.
    fn find(&self, lineage: Lineage) -> Option<Lineage> {
        let undated = Lineage { timestamp: None, ..lineage };
        if lineage.timestamp.is_some() {
            return [lineage, undated].into_iter().find(|candidate| self.0.contains_key(candidate));
        }
        let (found, _) = self.0.range(undated..).next()?;
        (found.content == lineage.content).then_some(*found)
    }

    fn take(&mut self, lineage: Lineage) -> bool {
        let Some(found) = self.find(lineage) else { return false };
        if let Some(count @ 2..) = self.0.remove(&found) {
            self.0.insert(found, count - 1);
        }
        true
    }
}

impl Lineage {
    fn of(letter: &Letter, replays: u32) -> Lineage {
        let mut hasher = DefaultHasher::new();
        (&letter.topic, &letter.key, &letter.value, replays).hash(&mut hasher);
        if letter.key.is_none() {
            // Equal records can then be in several partitions, and a replay may have reached only one of them.
            letter.topic_partition.unwrap_or(0).hash(&mut hasher);
        }
        for header in letter.headers.iter().filter(|header| !header.key.starts_with(PREFIX.as_bytes())) {
            (&header.key, &header.value).hash(&mut hasher);
        }
        Lineage { content: hasher.finish(), timestamp: letter.record_timestamp.filter(|time| *time >= 0) }
    }
}

/// The copies of a letter that was written twice share it.
fn identity(letter: &Letter) -> u64 {
    fingerprint(letter).unwrap_or_else(|| {
        let mut hasher = DefaultHasher::new();
        (letter.partition, letter.offset).hash(&mut hasher);
        hasher.finish()
    })
}

/// Visits the first copy of each letter that a replay can send.
async fn scan(
    client: &Client,
    selection: &Selection,
    range: &Range,
    due: &Due,
    mut visit: impl FnMut(&Letter) -> Result<(), AdminError>,
) -> Result<(), AdminError> {
    let mut duplicates = due.earlier.clone();
    let mut reader = Box::pin(Reader::new(client, selection, range, indicatif::ProgressBar::hidden())).await?;
    while let Some(letters) = Box::pin(reader.next()).await? {
        for letter in &letters {
            if duplicates.insert(letter) && letter.can_be_sent() {
                visit(letter)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The indexes of the superseded ones among letters with equal content. Each has its replays, its record's timestamp, and
    /// whether the progress knows it as sent.
    fn superseded(letters: &[(u32, Option<i64>, bool)], is_proven: bool) -> Vec<usize> {
        let letter = |index: usize| {
            let (replays, record_timestamp, _) = letters[index];
            Letter { offset: index as i64, replays, record_timestamp, ..Letter::default() }
        };
        let mut generations = Generations::default();
        for index in 0..letters.len() {
            generations.add_successor(&letter(index), is_proven);
        }
        for (index, (.., was_sent)) in letters.iter().enumerate() {
            generations.add_predecessor(&letter(index), *was_sent);
        }

        let superseded = generations.finish(letters.iter().all(|(.., was_sent)| !was_sent));
        (0..letters.len()).filter(|index| superseded.contains(&letter(*index))).collect()
    }

    #[test]
    fn only_the_newest_generation_is_left() {
        for was_sent in [true, false] {
            for time in [Some(5), None] {
                let letters = [(0, time, was_sent), (1, time, was_sent), (2, Some(5), was_sent), (3, time, false)];
                assert_eq!(superseded(&letters, true), [0, 1, 2], "{letters:?}");
            }
        }
    }

    #[test]
    fn a_successor_supersedes_no_other_record() {
        // Of two equal records, the one that was sent.
        assert_eq!(superseded(&[(0, None, false), (0, None, true), (1, None, false)], true), [1]);

        // The record is of another time, the predecessor has expired, or a client has written the successor.
        assert!(superseded(&[(0, Some(4), false), (1, Some(5), false)], true).is_empty());
        assert!(superseded(&[(0, None, false), (1, None, true)], true).is_empty());
        assert!(superseded(&[(0, Some(5), false), (1, Some(5), false)], false).is_empty());
    }
}
