//! How many letters there are by topic and reason, in bounded memory.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::letter::Letter;
use super::quiet::LetterCount;
use crate::output::{Rows, printable};
use crate::time::format_second;

/// Rows at most; further reasons are counted together.
const REASONS_MAX: usize = 1_000;
const OTHERS: (&str, &str) = ("(others)", "(other reasons)");
/// Of one cell (characters).
const CELL_MAX: usize = 200;

/// Letters of one topic with one reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Count {
    letters: u64,
    first: i64,
    last: i64,
}

/// Letters by topic and reason.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Counts(BTreeMap<(String, String), Count>);

impl Counts {
    pub(super) fn add(&mut self, letter: &Letter) {
        let mut key = (letter.topic.clone(), letter.reason());
        if self.0.len() >= REASONS_MAX && !self.0.contains_key(&key) {
            key = (OTHERS.0.to_owned(), OTHERS.1.to_owned());
        }
        let time = letter.timestamp;
        let count = self.0.entry(key).or_insert(Count { letters: 0, first: time, last: time });
        count.letters += 1;
        count.first = count.first.min(time);
        count.last = count.last.max(time);
    }

    pub(super) fn total(&self) -> u64 {
        self.0.values().map(|count| count.letters).sum()
    }

    /// The most frequent first.
    fn sorted(&self) -> Vec<(&(String, String), &Count)> {
        let mut sorted: Vec<_> = self.0.iter().collect();
        sorted.sort_by_key(|(_, count)| std::cmp::Reverse(count.letters));
        sorted
    }

    /// The same in plain numbers.
    pub(super) fn listed(&self) -> Vec<LetterCount> {
        let listed = |((topic, reason), count): (&(String, String), &Count)| {
            let Count { letters, first, last } = *count;
            LetterCount { topic: topic.clone(), reason: reason.clone(), letters, first, last }
        };
        self.sorted().into_iter().map(listed).collect()
    }

    pub(super) fn as_rows(&self) -> Rows {
        let mut rows = Rows::new(&["TOPIC", "REASON", "RECORDS", "FIRST", "LAST"]);
        for ((topic, reason), count) in self.sorted() {
            rows.push(vec![
                printable(topic, CELL_MAX),
                printable(if reason.is_empty() { "-" } else { reason }, CELL_MAX),
                count.letters.to_string(),
                format_second(count.first),
                format_second(count.last),
            ]);
        }
        rows
    }

    pub(super) fn as_json(&self) -> Value {
        let object = |((topic, reason), count): (&(String, String), &Count)| {
            json!({
                "topic": topic,
                "reason": reason,
                "letters": count.letters,
                "first_timestamp": count.first,
                "last_timestamp": count.last,
            })
        };
        self.sorted().into_iter().map(object).collect()
    }
}

/// `1 dead letter`, `2 dead letters`.
pub(super) fn letters(count: u64) -> String {
    if count == 1 { "1 dead letter".to_owned() } else { format!("{count} dead letters") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(error: &str, timestamp: i64) -> Letter {
        Letter { topic: "usage".into(), error: error.into(), timestamp, ..Letter::default() }
    }

    #[test]
    fn letters_are_counted_by_reason() {
        let mut counts = Counts::default();
        for (error, time) in [("null is wrong", 5), ("7 is wrong", 3), ("other", 9), ("8 is wrong", 4)] {
            counts.add(&letter(error, time));
        }
        let rows = counts.as_rows().render();
        let lines: Vec<&str> = rows.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "usage  it is wrong        3  1970-01-01T00:00:00Z  1970-01-01T00:00:00Z",
                "usage  other              1  1970-01-01T00:00:00Z  1970-01-01T00:00:00Z",
            ]
        );
    }

    #[test]
    fn strange_reasons_do_not_fill_the_memory() {
        let mut counts = Counts::default();
        for number in 0..3 * REASONS_MAX {
            counts.add(&letter(&format!("error{number}"), 0));
        }
        assert_eq!((counts.0.len(), counts.total()), (REASONS_MAX + 1, 3 * REASONS_MAX as u64));
    }
}
