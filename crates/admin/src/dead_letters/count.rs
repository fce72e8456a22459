//! Counts of dead letters by topic and reason, in bounded memory.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::letter::Letter;

/// Rows at most; further reasons are counted together.
const REASONS_MAX: usize = 1_000;
const OTHERS: (&str, &str) = ("(others)", "(other reasons)");

/// Dead letters of one topic with one reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LetterCount {
    /// The source topic.
    pub topic: String,
    /// The validation error, without the values of single records.
    pub reason: String,
    /// How many there are.
    pub letters: u64,
    /// The timestamp of the oldest.
    pub first: i64,
    /// The timestamp of the newest.
    pub last: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Count {
    letters: u64,
    first: i64,
    last: i64,
}

/// Letters by topic and reason.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counts(BTreeMap<(String, String), Count>);

impl Counts {
    pub fn add(&mut self, letter: &Letter) {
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

    pub fn total(&self) -> u64 {
        self.0.values().map(|count| count.letters).sum()
    }

    fn sorted(&self) -> Vec<(&(String, String), &Count)> {
        let mut sorted: Vec<_> = self.0.iter().collect();
        sorted.sort_by_key(|(_, count)| std::cmp::Reverse(count.letters));
        sorted
    }

    /// The most frequent first.
    pub fn listed(&self) -> Vec<LetterCount> {
        let listed = |((topic, reason), count): (&(String, String), &Count)| {
            let Count { letters, first, last } = *count;
            LetterCount { topic: topic.clone(), reason: reason.clone(), letters, first, last }
        };
        self.sorted().into_iter().map(listed).collect()
    }

    pub fn as_json(&self) -> Value {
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
pub fn letters(count: u64) -> String {
    if count == 1 { "1 dead letter".to_owned() } else { format!("{count} dead letters") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(error: &str, timestamp: i64) -> Letter {
        Letter { topic: "usage".into(), error: error.into(), timestamp, ..Letter::default() }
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
