//! The dead letters that a replay holds back, counted by writer for its preview.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use stream_client::LetterWriter;
use stream_types::limits::TOPIC_NAME_CHARS_MAX;

use super::count::letters;
use super::letter::Letter;
use crate::text::{escaped, printable, quoted};

/// Targets that a line names.
const TARGETS_SHOWN_MAX: usize = 10;

/// By the writer's name.
#[derive(Debug, Default)]
pub(super) struct Untrusted(BTreeMap<String, Held>);

#[derive(Debug, Default)]
struct Held {
    letters: u64,
    targets: BTreeSet<String>,
}

impl Untrusted {
    pub(super) fn add(&mut self, letter: &Letter) {
        let held = self.0.entry(letter.writer.name().to_owned()).or_default();
        held.letters += 1;
        held.targets.insert(letter.topic.clone());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A line for each writer.
    pub(super) fn notes(&self, has_flags: bool) -> Vec<String> {
        let mut notes = Vec::new();
        for (writer, held) in &self.0 {
            let (shown, targets) = (escaped(writer), held.shown_targets());
            let reason = if writer == LetterWriter::Unknown.name() {
                format!("no stamp shows who wrote them for {targets}")
            } else {
                format!("their writer {shown}, or you, may not write {targets}")
            };
            let remedy = if has_flags {
                format!("--trust {} sends them", quoted(writer))
            } else {
                format!("to send them, trust the writer {shown}")
            };
            notes.push(format!("{} skipped: {reason}; {remedy}", letters(held.letters)));
        }
        notes
    }

    pub(super) fn as_json(&self) -> Value {
        let object = |(writer, held): (&String, &Held)| json!({ "writer": writer, "letters": held.letters, "targets": held.targets });
        self.0.iter().map(object).collect()
    }
}

impl Held {
    fn shown_targets(&self) -> String {
        let first = self.targets.iter().take(TARGETS_SHOWN_MAX);
        let names: Vec<String> = first.map(|target| printable(target, TOPIC_NAME_CHARS_MAX)).collect();
        match self.targets.len() - names.len() {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        }
    }
}
