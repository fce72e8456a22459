//! What earlier replays have sent, so that no dead letter is sent twice. A consumer group stores it: the metadata of each committed
//! offset has the filter of each replay, and the offset that it reached.
//!
//! - A dead letter was sent if it matches the filter of a replay that passed it, and it was neither rejected nor held back.
//! - An offset without such metadata, as `groups reset-offsets` sets it, stands for everything before it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_client::{Client, ClientError, CommittedOffset, GroupLock};
use stream_types::ErrorCode;

use super::letter::Letter;
use super::read::Range;
use crate::error::{AdminError, Tried};

/// The default group. One is enough: it has offsets for each dead-letter topic.
pub const REPLAY_GROUP: &str = "dead-letters-replay";
/// The retention of the offsets. Those of an empty group would expire after a week, and dead letters live longer.
const LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// The longest offset metadata; offset.metadata.max.bytes is 4096 by default.
const TEXT_BYTES_MAX: usize = 4_000;
/// Rejected dead letters that are tracked per partition. Everything after the last of them is sent again.
const REFUSED_MAX: usize = 100;
/// A record that was replayed this often is skipped, so that none loops for ever.
pub(super) const REPLAYS_MAX: u32 = 3;

/// Which letters a replay sends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Filter {
    /// Only records that were sent to one of these topics; none is all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) topics: Vec<String>,
    /// Only letters with this in their reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) reason: Option<String>,
    /// Only letters that were written since then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) since: Option<i64>,
    /// Also those that reached [`REPLAYS_MAX`], and damaged ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) forced: bool,
}

/// An earlier replay.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Replay {
    #[serde(flatten)]
    choice: Filter,
    /// The first offset that it did not reach.
    to: i64,
    /// Offsets of letters that were refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    refused: Vec<i64>,
    /// What it did not send because of the writer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    held: Vec<Hold>,
}

/// The letters of one writer that a replay held back in a partition.
///
/// A writer can add letters and targets at will, so neither their offsets nor their targets would fit into offset metadata.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Hold {
    /// The writer's name.
    pub(super) writer: String,
    /// The offset of the first one.
    pub(super) from: i64,
    /// The targets whose letters were sent.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) except: BTreeSet<String>,
}

/// By partition.
pub(super) type Holds = BTreeMap<i32, Vec<Hold>>;

/// The earlier replays of each partition of a dead-letter topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress(BTreeMap<i32, Vec<Replay>>);

impl Filter {
    pub(super) fn has(&self, letter: &Letter) -> bool {
        self.selects(letter) && !self.needs_force(letter)
    }

    fn selects(&self, letter: &Letter) -> bool {
        (self.topics.is_empty() || self.topics.contains(&letter.topic))
            && self.reason.as_deref().is_none_or(|reason| letter.has_reason(reason))
            && self.since.is_none_or(|since| letter.timestamp >= since)
    }

    /// Whether this filter skips a dead letter that a forced one would send.
    pub(super) fn needs_force(&self, letter: &Letter) -> bool {
        !self.forced && (letter.replays >= REPLAYS_MAX || letter.is_damaged())
    }

    /// Whether it has every letter that the other one has.
    fn covers(&self, other: &Filter) -> bool {
        let has_topics = self.topics.is_empty()
            || (!other.topics.is_empty() && other.topics.iter().all(|topic| self.topics.contains(topic)));
        has_topics
            && (self.reason.is_none() || self.reason == other.reason)
            && self.since.is_none_or(|since| other.since.is_some_and(|other| other >= since))
            && (self.forced || !other.forced)
    }
}

impl Hold {
    fn has(&self, letter: &Letter) -> bool {
        letter.offset >= self.from && letter.writer.name() == self.writer && !self.except.contains(&letter.topic)
    }

    /// Whether it has every letter that the other one has.
    fn covers(&self, other: &Hold) -> bool {
        self.writer == other.writer && self.from <= other.from && self.except.is_subset(&other.except)
    }
}

impl Replay {
    /// Whether the earlier one may be forgotten. It may not if it has sent a letter that this one held back.
    fn replaces(&self, earlier: &Replay) -> bool {
        let was_unsent = |hold: &Hold| hold.from >= earlier.to || earlier.held.iter().any(|known| known.covers(hold));
        self.choice.covers(&earlier.choice) && earlier.to <= self.to && self.held.iter().all(was_unsent)
    }
}

impl Progress {
    /// From the group's committed offsets.
    pub(super) async fn read(client: &Client, group: &str, topic: &str) -> Result<Progress, ClientError> {
        let committed = client.committed_offsets(group).await?;
        let own = committed.into_iter().filter(|((name, _), _)| name == topic);
        Ok(Progress(own.map(|((_, partition), committed)| (partition, replays(&committed))).collect()))
    }

    pub(super) fn was_sent(&self, letter: &Letter) -> bool {
        self.passed_by(letter)
            .any(|replay| replay.choice.has(letter) && !replay.held.iter().any(|hold| hold.has(letter)))
    }

    /// Whether a replay has sent it, or has reported it as skipped.
    pub(super) fn was_handled(&self, letter: &Letter) -> bool {
        self.passed_by(letter).any(|replay| replay.choice.selects(letter))
    }

    /// The replays that went past a dead letter without a rejection.
    fn passed_by(&self, letter: &Letter) -> impl Iterator<Item = &Replay> {
        let offset = letter.offset;
        let replays = self.0.get(&letter.partition).into_iter().flatten();
        replays.filter(move |replay| offset < replay.to && !replay.refused.contains(&offset))
    }

    /// The part of `log` before which every dead letter was handled, and after which none was.
    pub(super) fn partly_handled(&self, log: &Range) -> Range {
        let mut range = Range::default();
        for (&partition, &log_end) in &log.ends {
            let mut start = log.starts.get(&partition).copied().unwrap_or(log_end);
            let mut end = start;
            for replay in self.0.get(&partition).into_iter().flatten() {
                end = end.max(replay.to);
                if replay.choice.covers(&Filter::default()) {
                    start = start.max(replay.refused.iter().copied().fold(replay.to, i64::min));
                }
            }

            range.starts.insert(partition, start.min(log_end));
            range.ends.insert(partition, end.min(log_end));
        }
        range
    }

    /// Adds a replay that began at `starts` and has sent every match before `done`, except the rejected and the held ones.
    pub(super) fn with(
        &self,
        choice: &Filter,
        starts: &BTreeMap<i32, i64>,
        done: &BTreeMap<i32, i64>,
        refused: &[(i32, i64)],
        holds: &Holds,
    ) -> Progress {
        let mut memory = self.clone();
        for (partition, start) in starts {
            let replays = memory.0.entry(*partition).or_default();
            if choice.since.is_none() {
                // It began with the first letter that is left.
                replays.retain(|replay| replay.to > *start);
            }
            let Some(to) = done.get(partition).copied().filter(|to| to > start) else { continue };
            let own = refused.iter().filter(|(of, _)| of == partition);
            let held = holds.get(partition).cloned().unwrap_or_default();
            let mut replay =
                Replay { choice: choice.clone(), to, refused: own.map(|(_, offset)| *offset).collect(), held };
            replay.refused.sort_unstable();
            if let Some(first_forgotten) = replay.refused.get(REFUSED_MAX).copied() {
                replay.to = first_forgotten;
                replay.refused.truncate(REFUSED_MAX);
            }
            let is_known = |known: &Replay| {
                known.choice.covers(choice)
                    && known.to >= replay.to
                    && known.refused.is_empty()
                    && known.held.is_empty()
            };
            if !replays.iter().any(is_known) {
                replays.retain(|known| !replay.replaces(known));
                replays.push(replay);
            }
        }
        memory
    }

    /// Whether it fits into offset metadata.
    pub(super) fn fits(&self) -> bool {
        self.0.values().all(|replays| text(replays).len() <= TEXT_BYTES_MAX)
    }

    pub(super) async fn write(&self, lock: &GroupLock, group: &str, topic: &str) -> Result<(), AdminError> {
        let offset = |replays: &[Replay]| replays.iter().map(|replay| replay.to).max().unwrap_or(0);
        let committed = self.0.iter().map(|(partition, replays)| {
            let committed = CommittedOffset { offset: offset(replays), metadata: text(replays), leader_epoch: None };
            ((topic.to_owned(), *partition), committed)
        });
        let written = lock.commit(&committed.collect(), LIFE).await;
        written.tried(|| format!("committing replay progress to group '{group}'"))
    }
}

/// Whether the user may not use the group, or its id is invalid.
pub(super) fn is_unusable_group(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::InvalidGroupId))
}

fn text(replays: &[Replay]) -> String {
    serde_json::to_string(replays).expect("texts and numbers can be written")
}

fn replays(committed: &CommittedOffset) -> Vec<Replay> {
    let everything =
        || Replay { choice: Filter { forced: true, ..Filter::default() }, to: committed.offset, ..Replay::default() };
    serde_json::from_str(&committed.metadata).unwrap_or_else(|_| vec![everything()])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(topic: &str, error: &str, offset: i64) -> Letter {
        Letter { topic: topic.into(), error: error.into(), offset, timestamp: offset * 10, ..Letter::default() }
    }

    fn choice(topics: &[&str], reason: Option<&str>) -> Filter {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Filter { topics, reason: reason.map(str::to_owned), ..Filter::default() }
    }

    /// After a replay that came up to an offset of partition 0, kept and read again.
    fn after(memory: &Progress, choice: &Filter, to: i64, refused: &[i64]) -> Progress {
        let refused: Vec<(i32, i64)> = refused.iter().map(|offset| (0, *offset)).collect();
        let memory = memory.with(choice, &[(0, 0)].into(), &[(0, to)].into(), &refused, &Holds::new());
        let read = |replays: &Vec<Replay>| {
            replays_of(&text(replays), replays.iter().map(|replay| replay.to).max().unwrap_or(0))
        };
        Progress(memory.0.iter().map(|(partition, replays)| (*partition, read(replays))).collect())
    }

    fn replays_of(metadata: &str, offset: i64) -> Vec<Replay> {
        replays(&CommittedOffset { offset, metadata: metadata.to_owned(), leader_epoch: None })
    }

    #[test]
    fn only_what_was_chosen_and_reached_was_sent() {
        let memory = after(&Progress::default(), &choice(&["usage"], Some("ten")), 10, &[4]);
        for (letter, expected) in [
            (letter("usage", "\"ten\" is wrong", 3), true),
            (letter("usage", "\"ten\" is wrong", 10), false),
            (letter("usage", "\"ten\" is wrong", 4), false),
            (letter("usage", "null is wrong", 3), false),
            (letter("audit", "\"ten\" is wrong", 3), false),
            (Letter { replays: REPLAYS_MAX, ..letter("usage", "\"ten\" is wrong", 3) }, false),
            (Letter { partition: 1, ..letter("usage", "\"ten\" is wrong", 3) }, false),
        ] {
            assert_eq!(memory.was_sent(&letter), expected, "{letter:?}");
        }
        // The refused one was sent later.
        assert!(after(&memory, &choice(&["usage"], Some("ten")), 5, &[]).was_sent(&letter("usage", "ten", 4)));
    }

    #[test]
    fn a_wider_replay_takes_the_place_of_narrower_ones() {
        let mut memory = Progress::default();
        for reason in ["a", "b", "c"] {
            memory = after(&memory, &choice(&["usage"], Some(reason)), 10, &[]);
        }
        memory = after(&memory, &choice(&["audit"], None), 10, &[]);
        assert_eq!(memory.0[&0].len(), 4);
        memory = after(&memory, &choice(&["usage"], None), 12, &[]);
        assert_eq!(memory.0[&0].len(), 2);
        assert_eq!(after(&memory, &choice(&["usage"], Some("a")), 11, &[]), memory);
        // Letters that are gone need no memory.
        let gone = memory.with(&choice(&["usage"], None), &[(0, 20)].into(), &[(0, 20)].into(), &[], &Holds::new());
        assert_eq!(gone.0[&0], []);
    }

    #[test]
    fn held_letters_stay_due_and_sent_ones_stay_sent() {
        let replay = |memory: &Progress, to: i64, from: i64, except: &[&str]| {
            let except = except.iter().map(|topic| (*topic).to_owned()).collect();
            let holds = Holds::from([(0, vec![Hold { writer: "unknown".into(), from, except }])]);
            memory.with(&Filter::default(), &[(0, 0)].into(), &[(0, to)].into(), &[], &holds)
        };

        // The second replay has no letter for `usage` left, so only the first one knows that it was sent.
        let mut memory = replay(&Progress::default(), 10, 5, &["usage"]);
        for to in [20, 30, 40] {
            memory = replay(&memory, to, 5, &[]);
        }
        assert_eq!(memory.0[&0].len(), 2);
        assert!(memory.was_sent(&letter("billing", "", 4)));
        assert!(!memory.was_sent(&letter("billing", "", 5)));
        assert!(memory.was_sent(&letter("usage", "", 7)));

        // The writer is trusted.
        memory = after(&memory, &Filter::default(), 40, &[]);
        assert_eq!(memory.0[&0].len(), 1);
        assert!(memory.was_sent(&letter("billing", "", 5)));
    }

    #[test]
    fn a_plain_offset_stands_for_everything_before_it() {
        for metadata in ["", "written by a consumer"] {
            let memory = Progress([(0, replays_of(metadata, 5))].into());
            assert!(memory.was_sent(&letter("usage", "", 4)) && !memory.was_sent(&letter("usage", "", 5)));
        }
    }

    #[test]
    fn what_is_remembered_has_a_limit() {
        let refused: Vec<i64> = (0..200).map(|number| number * 2).collect();
        let memory = after(&Progress::default(), &choice(&["usage"], None), 1_000, &refused);
        assert!(memory.fits());
        assert!(memory.was_sent(&letter("usage", "", 199)) && !memory.was_sent(&letter("usage", "", 198)));
        assert!(!memory.was_sent(&letter("usage", "", 200)), "it is sent again, and not lost");
        let long = after(&memory, &choice(&["usage"], Some(&"x".repeat(TEXT_BYTES_MAX))), 2_000, &[]);
        assert!(!long.fits());
    }
}
