//! What earlier replays have sent, so that no dead letter is sent twice. A consumer group stores it: the metadata of each committed
//! offset has the filter of each replay, and the offset that it reached.
//!
//! - A dead letter was sent if it matches the filter of a replay that passed it, and it was neither rejected nor held back.
//! - Beyond its offset, a replay that ended early names single letters: those that it has sent, and a wave that may be stored.
//! - An offset without such metadata, as `groups reset-offsets` sets it, stands for everything before it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_client::{Client, ClientError, CommittedOffset, GroupLock};
use stream_types::ErrorCode;

use super::letter::Letter;
use super::offset_set::OffsetSet;
use super::read::Range;
use super::wave::Wave;
use crate::error::{AdminError, Tried};

/// The default group. One is enough: it has offsets for each dead-letter topic.
pub const REPLAY_GROUP: &str = "dead-letters-replay";
/// The retention of the offsets. Those of an empty group would expire after a week, and dead letters live longer.
const LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// The longest offset metadata of finished replays. offset.metadata.max.bytes is 4096 by default, and a running one needs the rest.
const TEXT_BYTES_MAX: usize = 2_500;
/// The rejected dead letters that one replay records. It stops at the next one.
pub(super) const REFUSED_MAX: usize = 100;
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
    /// Also those that reached [`REPLAYS_MAX`] by failing validation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) worn: bool,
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
    /// The letters from `to` on that are sent.
    #[serde(default, skip_serializing_if = "OffsetSet::is_empty")]
    ahead: OffsetSet,
    /// The letters that may be stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wave: Option<Wave>,
    /// It was to send everything again, and ended early. The next such replay continues it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    again: bool,
}

/// How far the running replay has come. Its partitions are those of the dead-letter topic.
#[derive(Debug, Default)]
pub(super) struct Position {
    /// By partition, the first offset that it has not passed.
    pub(super) done: BTreeMap<i32, i64>,
    /// The partitions and offsets of rejected letters.
    pub(super) refused: Vec<(i32, i64)>,
    /// The partition that it is in, and the letters of its chunk that are stored.
    pub(super) ahead: Option<(i32, OffsetSet)>,
    /// The letters of that partition that may be stored.
    pub(super) wave: Option<(i32, Wave)>,
    /// Whether it sends everything again.
    pub(super) is_again: bool,
    pub(super) is_finished: bool,
}

/// Where a replay commits its progress.
#[derive(Debug)]
pub(super) struct ProgressStore<'a> {
    /// None if the user may not use the group.
    pub(super) lock: Option<&'a GroupLock>,
    pub(super) group: &'a str,
    /// The dead-letter topic.
    pub(super) topic: &'a str,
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
        self.has_topic(&letter.topic)
            && self.reason.as_deref().is_none_or(|reason| letter.has_reason(reason))
            && self.since.is_none_or(|since| letter.timestamp >= since)
    }

    fn has_topic(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|own| own == topic)
    }

    /// Whether this filter skips a dead letter that a forced one would send.
    pub(super) fn needs_force(&self, letter: &Letter) -> bool {
        let is_taken = self.worn && letter.failed_validation();
        !self.forced && (letter.is_damaged() || (letter.replays >= REPLAYS_MAX && !is_taken))
    }

    /// Whether it has every letter that the other one has.
    fn covers(&self, other: &Filter) -> bool {
        self.covers_topics(other)
            && (self.reason.is_none() || self.reason == other.reason)
            && self.since.is_none_or(|since| other.since.is_some_and(|other| other >= since))
            && (self.forced || !other.forced)
            && (self.forced || self.worn || !other.worn)
    }

    fn covers_topics(&self, other: &Filter) -> bool {
        self.topics.is_empty() || (!other.topics.is_empty() && other.topics.iter().all(|topic| self.has_topic(topic)))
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
    /// The running replay in one partition; `None` if it has not begun there.
    fn at(choice: &Filter, position: &Position, partition: i32, holds: &Holds) -> Option<Replay> {
        let to = *position.done.get(&partition)?;
        let refused = position.refused.iter().filter(|(of, _)| *of == partition);
        let ahead = position.ahead.iter().filter(|(of, _)| *of == partition).flat_map(|(_, offsets)| offsets.iter());
        let wave = position.wave.as_ref().filter(|(of, _)| *of == partition);
        Some(Replay {
            choice: choice.clone(),
            to,
            refused: refused.map(|(_, offset)| *offset).collect(),
            held: holds.get(&partition).cloned().unwrap_or_default(),
            ahead: ahead.filter(|offset| *offset >= to).collect(),
            wave: wave.map(|(_, wave)| wave.clone()),
            again: position.is_again && !position.is_finished,
        })
    }

    /// The first offset that it says nothing about.
    fn reach(&self) -> i64 {
        self.to.max(self.ahead.end()).max(self.wave.as_ref().map_or(0, |wave| wave.offsets.end()))
    }

    /// Whether it went past a dead letter without a rejection.
    fn has_passed(&self, letter: &Letter) -> bool {
        letter.offset < self.to && !self.refused.contains(&letter.offset)
    }

    fn has_sent(&self, letter: &Letter) -> bool {
        self.ahead.contains(letter.offset)
            || (self.has_passed(letter) && self.choice.has(letter) && !self.held.iter().any(|hold| hold.has(letter)))
    }

    /// Whether the earlier one may be forgotten. It may not if it has sent a letter that this one held back, or has a wave left.
    fn replaces(&self, earlier: &Replay) -> bool {
        let was_unsent =
            |hold: &Hold| hold.from >= earlier.reach() || earlier.held.iter().any(|known| known.covers(hold));
        self.choice.covers(&earlier.choice)
            && earlier.to <= self.to
            && earlier.wave.is_none()
            && self.held.iter().all(was_unsent)
    }

    /// Whether the earlier one says all that this one does.
    fn is_implied_by(&self, earlier: &Replay) -> bool {
        self.wave.is_none()
            && !self.again
            && earlier.choice.covers(&self.choice)
            && earlier.to >= self.reach()
            && earlier.refused.is_empty()
            && earlier.held.is_empty()
    }
}

impl Progress {
    /// From the group's committed offsets.
    pub(super) async fn read(client: &Client, group: &str, topic: &str) -> Result<Progress, ClientError> {
        let committed = client.committed_offsets(group).await?;
        let own = committed.into_iter().filter(|((name, _), _)| name == topic);
        Ok(Progress(own.map(|((_, partition), committed)| (partition, replays(&committed))).collect()))
    }

    /// Whether no replay is known.
    pub(super) fn is_empty(&self) -> bool {
        self.0.values().flatten().all(|replay| replay.reach() <= 0)
    }

    pub(super) fn was_sent(&self, letter: &Letter) -> bool {
        self.replays_at(letter).any(|replay| replay.has_sent(letter))
    }

    /// Whether a replay has sent it that was to send everything again, and ended early.
    pub(super) fn was_sent_again(&self, letter: &Letter) -> bool {
        self.replays_at(letter).any(|replay| replay.again && replay.has_sent(letter))
    }

    /// Whether it is in a wave that may be stored.
    pub(super) fn is_in_doubt(&self, letter: &Letter) -> bool {
        let mut waves = self.replays_at(letter).filter_map(|replay| replay.wave.as_ref());
        waves.any(|wave| wave.topic == letter.topic && wave.offsets.contains(letter.offset))
    }

    /// Whether a replay has sent it, or has reported it as skipped.
    pub(super) fn was_handled(&self, letter: &Letter) -> bool {
        self.replays_at(letter).any(|replay| {
            replay.ahead.contains(letter.offset) || (replay.has_passed(letter) && replay.choice.selects(letter))
        })
    }

    fn replays_at(&self, letter: &Letter) -> std::slice::Iter<'_, Replay> {
        self.0.get(&letter.partition).map(Vec::as_slice).unwrap_or_default().iter()
    }

    /// The waves to the filter's topics that may be stored, each with its partition of the dead-letter topic.
    pub(super) fn waves(&self, choice: &Filter) -> Vec<(i32, Wave)> {
        let mut waves = Vec::new();
        for (partition, replays) in &self.0 {
            let left = replays.iter().filter_map(|replay| replay.wave.as_ref());
            waves.extend(left.filter(|wave| choice.has_topic(&wave.topic)).map(|wave| (*partition, wave.clone())));
        }
        waves
    }

    /// Ends the doubt about a wave: its letters are sent, except those at the `rejected` offsets.
    pub(super) fn settle(&mut self, partition: i32, wave: &Wave, rejected: &[i64]) {
        for replay in self.0.get_mut(&partition).into_iter().flatten() {
            if replay.wave.as_ref() == Some(wave) {
                replay.wave = None;
                replay.ahead.extend(wave.offsets.iter().filter(|offset| !rejected.contains(offset)));
            }
        }
    }

    /// The part of `log` before which every dead letter was handled, and after which none was.
    pub(super) fn partly_handled(&self, log: &Range) -> Range {
        let mut range = Range::default();
        for (&partition, &log_end) in &log.ends {
            let mut start = log.starts.get(&partition).copied().unwrap_or(log_end);
            let mut end = start;
            for replay in self.0.get(&partition).into_iter().flatten() {
                end = end.max(replay.reach());
                if replay.choice.covers(&Filter::default()) {
                    start = start.max(replay.refused.iter().copied().fold(replay.to, i64::min));
                }
            }

            range.starts.insert(partition, start.min(log_end));
            range.ends.insert(partition, end.min(log_end));
        }
        range
    }

    /// Adds a replay that began at `starts`, and has sent every match before its position, except the rejected and the held ones.
    pub(super) fn with(
        &self,
        choice: &Filter,
        starts: &BTreeMap<i32, i64>,
        position: &Position,
        holds: &Holds,
    ) -> Progress {
        let mut memory = self.clone();
        for (partition, start) in starts {
            let replays = memory.0.entry(*partition).or_default();
            if choice.since.is_none() {
                // It began with the first letter that is left.
                replays.retain(|replay| replay.reach() > *start);
            }
            if position.is_finished {
                for earlier in replays.iter_mut().filter(|earlier| choice.covers_topics(&earlier.choice)) {
                    earlier.again = false;
                }
            }

            let Some(mut replay) = Replay::at(choice, position, *partition, holds) else { continue };
            if replay.reach() <= *start || replays.iter().any(|earlier| replay.is_implied_by(earlier)) {
                continue;
            }

            // What a forgotten replay has sent beyond this one's offset stays sent.
            let (replaced, kept): (Vec<Replay>, Vec<Replay>) =
                std::mem::take(replays).into_iter().partition(|earlier| replay.replaces(earlier));
            let to = replay.to;
            replay
                .ahead
                .extend(replaced.iter().flat_map(|earlier| earlier.ahead.iter()).filter(|offset| *offset >= to));
            *replays = kept;
            replays.push(replay);
        }
        memory
    }

    /// Whether it would fit into offset metadata after a replay of the whole range.
    pub(super) fn has_room_for(&self, choice: &Filter, range: &Range, holds: &Holds) -> bool {
        let position = Position { done: range.ends.clone(), is_finished: true, ..Position::default() };
        let mut memory = self.clone();
        for (partition, wave) in self.waves(choice) {
            memory.settle(partition, &wave, &[]);
        }

        let memory = memory.with(choice, &range.starts, &position, holds);
        memory.0.values().all(|replays| text(replays).len() <= TEXT_BYTES_MAX)
    }
}

impl ProgressStore<'_> {
    pub(super) async fn write(&self, progress: &Progress) -> Result<(), AdminError> {
        let Some(lock) = self.lock else { return Ok(()) };

        let mut offsets = BTreeMap::new();
        for (partition, replays) in &progress.0 {
            let offset = replays.iter().map(|replay| replay.to).max().unwrap_or(0);
            let committed = CommittedOffset { offset, metadata: text(replays), leader_epoch: None };
            offsets.insert((self.topic.to_owned(), *partition), committed);
        }
        let written = Box::pin(lock.commit(&offsets, LIFE)).await;
        written.tried(|| format!("committing replay progress to group '{}'", self.group))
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

    fn finished(to: i64) -> Position {
        Position { done: [(0, to)].into(), is_finished: true, ..Position::default() }
    }

    /// After a replay that came up to an offset of partition 0.
    fn after(memory: &Progress, choice: &Filter, to: i64, refused: &[i64]) -> Progress {
        let refused = refused.iter().map(|offset| (0, *offset)).collect();
        stored(memory, choice, &Position { refused, ..finished(to) })
    }

    /// With a replay at this position, written and read again.
    fn stored(memory: &Progress, choice: &Filter, position: &Position) -> Progress {
        let memory = memory.with(choice, &[(0, 0)].into(), position, &Holds::new());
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
        let gone = memory.with(&choice(&["usage"], None), &[(0, 20)].into(), &finished(20), &Holds::new());
        assert_eq!(gone.0[&0], []);
    }

    #[test]
    fn held_letters_stay_due_and_sent_ones_stay_sent() {
        let replay = |memory: &Progress, to: i64, from: i64, except: &[&str]| {
            let except = except.iter().map(|topic| (*topic).to_owned()).collect();
            let holds = Holds::from([(0, vec![Hold { writer: "unknown".into(), from, except }])]);
            memory.with(&Filter::default(), &[(0, 0)].into(), &finished(to), &holds)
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
        let range = Range::between([(0, 0)].into(), [(0, 2_000)].into());
        let refused: Vec<i64> = (0..REFUSED_MAX as i64).map(|number| number * 2).collect();
        let memory = after(&Progress::default(), &choice(&["usage"], None), 1_000, &refused);
        assert!(memory.was_sent(&letter("usage", "", 199)));
        assert!(!memory.was_sent(&letter("usage", "", 198)));

        assert!(memory.has_room_for(&choice(&["audit"], None), &range, &Holds::new()));
        let long = choice(&["usage"], Some(&"x".repeat(TEXT_BYTES_MAX)));
        assert!(!memory.has_room_for(&long, &range, &Holds::new()));
    }

    #[test]
    fn a_wave_stays_until_a_replay_of_its_topic_settles_it() {
        let offsets = [3, 64, 70].into_iter().collect();
        let wave = Wave { topic: "usage".into(), partitions: 2, offsets, producer_id: 7, run: None };
        let position = Position {
            done: [(0, 3)].into(),
            ahead: Some((0, [2, 4].into_iter().collect())),
            wave: Some((0, wave.clone())),
            ..Position::default()
        };
        let usage = choice(&["usage"], None);
        let memory = stored(&Progress::default(), &usage, &position);
        let sent = |memory: &Progress| -> Vec<i64> {
            (0..80).filter(|offset| memory.was_sent(&letter("usage", "", *offset))).collect()
        };
        assert_eq!(sent(&memory), [0, 1, 2, 4]);
        assert!(memory.is_in_doubt(&letter("usage", "", 64)));

        let mut memory = after(&memory, &choice(&["audit"], None), 100, &[]);
        assert!(memory.waves(&choice(&["audit"], None)).is_empty());
        assert_eq!(memory.waves(&usage), [(0, wave.clone())]);

        // The next replay stops early too, and takes over what the first one has sent.
        memory.settle(0, &wave, &[64]);
        let memory = stored(&memory, &usage, &Position { done: [(0, 5)].into(), ..Position::default() });
        assert_eq!(sent(&memory), [0, 1, 2, 3, 4, 70]);
        assert_eq!(memory.0[&0].len(), 2);
    }

    #[test]
    fn a_replay_of_everything_is_continued_until_it_has_finished() {
        let usage = choice(&["usage"], None);
        let memory = after(&Progress::default(), &usage, 10, &[]);
        let interrupted = Position { done: [(0, 4)].into(), is_again: true, ..Position::default() };
        let memory = stored(&memory, &usage, &interrupted);
        assert!(memory.was_sent_again(&letter("usage", "", 3)));
        assert!(!memory.was_sent_again(&letter("usage", "", 4)));

        let memory = stored(&memory, &usage, &Position { is_again: true, ..finished(10) });
        assert!(!memory.was_sent_again(&letter("usage", "", 3)));
    }
}
