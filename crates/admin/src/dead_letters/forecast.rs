//! Which dead letters will fail validation again. A broker validates their records without storing them, many in each request.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, TrialBatch, TrialResult};
use stream_codec::batch::BatchBuilder;

use super::count::{Counts, letters};
use super::letter::Letter;
use crate::text::printable;

/// A request is sent once it has so many bytes.
const REQUEST_BYTES: usize = 1 << 20;
/// A larger letter would not fit into a request (bytes).
const LETTER_BYTES_MAX: usize = 4 << 20;
/// Of the lines of a preview.
const REASONS_SHOWN_MAX: usize = 10;
const TEXT_CHARS_MAX: usize = 250;

/// Why a letter is validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// The replay sends it.
    Due,
    /// It has failed validation so often that it is sent only if the cause is fixed.
    Worn,
}

#[derive(Debug, Default)]
pub(super) struct Forecast {
    /// The letters that are due and invalid, by their new reason.
    pub(super) failing: Counts,
    /// Those that are due, and that no broker has validated.
    pub(super) unchecked: u64,
    /// Whether a worn letter is valid now.
    pub(super) has_fixed: bool,
    /// By target topic.
    waiting: BTreeMap<String, Vec<(Letter, Purpose)>>,
    waiting_letters: usize,
    waiting_bytes: usize,
    /// The targets that accept every record.
    not_validated: BTreeSet<String>,
    /// A request has failed, so no further one is sent.
    has_failed: bool,
}

impl Forecast {
    pub(super) fn add(&mut self, letter: &Letter, purpose: Purpose) {
        if self.not_validated.contains(&letter.topic) {
            self.has_fixed |= purpose == Purpose::Worn;
        } else if self.has_failed || letter.size() > LETTER_BYTES_MAX {
            self.unchecked += u64::from(purpose == Purpose::Due);
        } else {
            self.waiting_letters += 1;
            self.waiting_bytes += letter.size();
            self.waiting.entry(letter.topic.clone()).or_default().push((letter.detached(), purpose));
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting_letters >= TrialBatch::RECORDS_MAX || self.waiting_bytes >= REQUEST_BYTES
    }

    /// Has the waiting letters validated. If that fails they count as unchecked, which stops no replay.
    pub(super) async fn flush(&mut self, client: &Client) {
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting_letters = 0;
        self.waiting_bytes = 0;
        if waiting.is_empty() {
            return;
        }

        let batches: Option<Vec<TrialBatch>> = waiting.iter().map(|(topic, letters)| batch(topic, letters)).collect();
        let results = match batches {
            Some(batches) => client.validate_records(&batches).await.ok(),
            None => None,
        };
        self.has_failed = results.is_none();

        let mut results = results.into_iter().flatten();
        for (topic, letters) in waiting {
            let result = results.next().unwrap_or(TrialResult::Unknown);
            if result == TrialResult::NotValidated {
                self.not_validated.insert(topic);
            }
            for (index, (letter, purpose)) in (0..).zip(letters) {
                self.count(letter, purpose, &result, index);
            }
        }
    }

    /// Lines for the preview.
    pub(super) fn notes(&self) -> String {
        let mut notes = String::new();
        let reasons = self.failing.listed();
        if !reasons.is_empty() {
            notes += &format!("{} of them will fail validation again:\n", self.failing.total());
        }
        for count in reasons.iter().take(REASONS_SHOWN_MAX) {
            let topic = printable(&count.topic, TEXT_CHARS_MAX);
            notes += &format!("  {} to {topic}: {}\n", count.letters, printable(&count.reason, TEXT_CHARS_MAX));
        }
        if reasons.len() > REASONS_SHOWN_MAX {
            notes += &format!("  and for {} more reasons\n", reasons.len() - REASONS_SHOWN_MAX);
        }
        if self.unchecked > 0 {
            notes += &format!("{} could not be checked against a schema in advance\n", letters(self.unchecked));
        }
        notes
    }

    /// `index` is the letter's in the batch that has this result.
    fn count(&mut self, letter: Letter, purpose: Purpose, result: &TrialResult, index: i32) {
        let fault = match result {
            TrialResult::Unknown => {
                self.unchecked += u64::from(purpose == Purpose::Due);
                return;
            }
            TrialResult::NotValidated => None,
            TrialResult::Rejected(error) => Some((String::new(), error.clone())),
            TrialResult::Faults(faults) => faults.get(&index).cloned(),
        };
        match (fault, purpose) {
            (Some((path, error)), Purpose::Due) => self.failing.add(&Letter { path, error, ..letter }),
            (None, Purpose::Worn) => self.has_fixed = true,
            _ => {}
        }
    }
}

fn batch(topic: &str, letters: &[(Letter, Purpose)]) -> Option<TrialBatch> {
    let mut builder = BatchBuilder::new();
    for (letter, _) in letters {
        builder.push(0, letter.key.as_deref(), letter.value.as_deref(), &letter.headers);
    }
    Some(TrialBatch::new(topic, &builder.build().ok()?))
}
