//! Records that did not fit their schema. They are read and sent back by the same code as at a command line, in the name of who looks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_cli::{LetterCount, LettersToReplay, Replayed};
use stream_http::console::{DeadLetters, Effect, LetterTopic, Letters, Reason, Refused};
use stream_metadata::ConfigResource;

use super::remote::block_on;
use super::{Pages, topics};

/// Letters of each partition that are looked at.
const LOOKED_AT_MAX: i64 = 10_000;
/// How long somebody waits for it.
const WAIT_MAX: Duration = Duration::from_secs(20);

impl DeadLetters for Pages {
    fn letter_topics(&self) -> Vec<LetterTopic> {
        let rows: BTreeMap<String, u64> =
            topics::rows(&self.broker).into_iter().map(|row| (row.name, row.records)).collect();
        let image = self.broker.image();
        let mut found = BTreeMap::<String, BTreeSet<&str>>::new();
        for source in rows.keys() {
            let value = |key| image.configs().value(&ConfigResource::topic(source), key);
            let letters = value("hanzo.dead.letter.topic").unwrap_or("dead_letter").replace("{topic}", source);
            if letters == *source || !rows.contains_key(&letters) || !self.sees_topic(&letters) {
                continue;
            }
            let sources = found.entry(letters).or_default();
            if value("hanzo.validation") == Some("dead_letter") {
                sources.insert(source);
            }
        }
        let topic = |(topic, sources): (String, BTreeSet<&str>)| {
            let sources = sources.into_iter().filter(|source| self.sees_topic(source));
            let sources = sources.map(str::to_owned).collect();
            LetterTopic { records: rows.get(&topic).copied().unwrap_or(0), topic, sources }
        };
        found.into_iter().map(topic).collect()
    }

    fn letters(&self, topic: &str) -> Result<Letters, String> {
        let counted = block_on(WAIT_MAX, stream_cli::count_letters(&self.client(), topic, LOOKED_AT_MAX));
        let (records, looked_at, reasons) = counted?;
        let reasons = reasons.into_iter().map(|counted| {
            let LetterCount { topic, reason, letters, first, last } = counted;
            Reason { topic, reason, letters, first, last }
        });
        Ok(Letters { topic: topic.to_owned(), records, looked_at, reasons: reasons.collect() })
    }
}

/// Sends letters back, or says which.
pub(super) fn replay(pages: &Pages, wanted: LettersToReplay<'_>, executes: bool) -> Result<Effect, Refused> {
    let replayed = block_on(WAIT_MAX, stream_cli::replay_letters(&pages.client_within(WAIT_MAX), wanted, executes))
        .map_err(Refused::from)?;
    let Replayed { due, notes, sent, refusal, again } = replayed;
    if due.is_empty() {
        let why = if notes.is_empty() {
            "There are no such dead letters.".to_owned()
        } else {
            notes.iter().map(|note| format!("{note}.")).collect::<Vec<_>>().join(" ")
        };
        return Err(Refused::from(why));
    }
    let total: u64 = due.iter().map(|counted| counted.letters).sum();
    let line = |counted: &LetterCount| format!("{} to {}: {}", counted.letters, counted.topic, counted.reason);
    let mut effect = Effect::default();
    if executes {
        effect.says.push(format!("{sent} of {total} dead letters went back to their topics."));
        effect.warnings.extend(refusal.map(|refusal| format!("{refusal}.")));
        if !again.is_empty() {
            effect.says.push("These did not fit again, and were moved away once more:".to_owned());
            effect.says.extend(again.iter().map(line));
        }
    } else {
        effect.says.push(format!("{total} dead letters go back to their topics, to be judged again:"));
        effect.says.extend(due.iter().map(line));
        effect.says.extend(notes);
    }
    Ok(effect)
}
