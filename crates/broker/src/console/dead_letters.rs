//! Dead letters. They are counted and replayed by the code of the command line, in the user's name.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_admin::dead_letters::{Counted, LetterCount, LettersToReplay, REPLAY_GROUP, Replayed, replay_letters};
use stream_console::{DeadLetters, Effect, LetterTopic, Letters, Missing, Partial, Reason, Refused};
use stream_metadata::ConfigResource;
use stream_metadata::config_def::{DEAD_LETTER_ENABLE_KEY, DEAD_LETTER_TOPIC_KEY};
use stream_security::acl::{Operation, ResourceType};

use super::change::{admin_refusal, admit};
use super::remote::block_on;
use super::{Pages, topics};
use crate::coordinators::shards::OFFSETS_TOPIC;

/// The newest dead letters of each partition that are counted by reason.
const COUNTED_MAX: i64 = 10_000;
/// How long counting or a preview may take, and one request of a replay.
const WAIT_MAX: Duration = Duration::from_secs(20);
const REPLAY_WAIT_MAX: Duration = Duration::from_secs(60);
/// How long the list reads dead letters to count the pending ones, and how long it waits for one topic's count.
const PENDING_READ_MAX: Duration = Duration::from_secs(2);
const PENDING_WAIT_MAX: Duration = Duration::from_secs(4);

impl DeadLetters for Pages {
    fn letter_topics(&self) -> Partial<LetterTopic> {
        let image = self.broker.image();
        let mut found = BTreeMap::<String, BTreeSet<&str>>::new();
        for source in image.topics().iter().map(|topic| &*topic.name) {
            let value = |key| image.configs().value(&ConfigResource::topic(source), key);
            if value(DEAD_LETTER_ENABLE_KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
                found.entry(source.to_owned()).or_default();
            }
            let letters = value("hanzo.dead.letter.topic").unwrap_or("dead_letter").replace("{topic}", source);
            if letters == source {
                continue;
            }
            let sources = found.entry(letters).or_default();
            if value("hanzo.validation") == Some("dead_letter") && self.sees_topic(source) {
                sources.insert(source);
            }
        }
        let mut groups = BTreeMap::<&str, Vec<String>>::new();
        for (resource, config) in image.configs().iter() {
            if let Some(topic) = config.get(DEAD_LETTER_TOPIC_KEY)
                && self.broker.would_let(&self.session, Operation::Describe, ResourceType::Group, &resource.name)
            {
                groups.entry(topic.trim()).or_default().push(resource.name.to_string());
            }
        }
        let Partial { rows, mut missing } = topics::rows(self, |topic| found.contains_key(&*topic.name));
        let rows = rows.into_iter().map(|row| LetterTopic {
            groups: groups.remove(row.name.as_str()).unwrap_or_default(),
            sources: found.get(&row.name).into_iter().flatten().map(|source| (*source).to_owned()).collect(),
            topic: row.name,
            records: row.records,
            unknown_partitions: row.unknown_partitions,
            ..LetterTopic::default()
        });

        let mut rows: Vec<LetterTopic> = rows.collect();
        if let Err(why) = add_pending(self, &mut rows) {
            missing.push(Missing { broker: None, what: format!("Pending dead letters were not counted: {why}") });
        }
        Partial { rows, missing }
    }

    fn letters(&self, topic: &str) -> Result<Option<Letters>, String> {
        let Some((skipped, mut missing)) = topics::unavailable(self, topic, "Dead letters are missing from") else {
            return Ok(None);
        };
        let Counted { offsets: records, looked_at, reasons, blocked_note } =
            block_on(WAIT_MAX, stream_admin::dead_letters::count_letters(&self.client(), topic, COUNTED_MAX, skipped))?;
        missing.extend(
            blocked_note.map(|note| Missing { broker: None, what: format!("Dead letters may be missing: {note}.") }),
        );

        let reasons = reasons.into_iter().map(|counted| {
            let LetterCount { topic, reason, letters, first, last } = counted;
            Reason { topic, reason, letters, first, last }
        });
        Ok(Some(Letters { topic: topic.to_owned(), records, looked_at, reasons: reasons.collect(), missing }))
    }
}

/// Stops at the first error, because every topic would wait for the same coordinator.
fn add_pending(pages: &Pages, rows: &mut [LetterTopic]) -> Result<(), String> {
    let broker = &pages.broker;
    if !broker.would_let(&pages.session, Operation::Describe, ResourceType::Group, REPLAY_GROUP) {
        return Ok(());
    }

    // Without the offsets topic there was no replay, and looking for the group would create that topic.
    let has_groups = broker.image().topic(OFFSETS_TOPIC).is_some();
    let client = pages.client();
    let deadline = broker.clock.deadline(PENDING_READ_MAX);
    for row in rows.iter_mut().filter(|row| row.unknown_partitions == 0) {
        if row.records == 0 || !has_groups {
            row.pending = Some(row.records);
            continue;
        }

        let may_read = broker.would_let(&pages.session, Operation::Read, ResourceType::Topic, &row.topic);
        let count = broker.pending_letters.count(&client, &row.topic, may_read.then_some(deadline));
        let pending = block_on(PENDING_WAIT_MAX, count)?;
        // More may have arrived since the records were counted.
        row.pending = Some(pending.letters.min(row.records));
        row.is_pending_upper_bound = pending.is_upper_bound;
    }
    Ok(())
}

/// Replays dead letters, or previews that. A replay that leaves some unsent is an error.
pub(super) fn replay(pages: &Pages, wanted: LettersToReplay<'_>, executes: bool) -> Result<Effect, Refused> {
    // The replay itself denies a user who may not describe the topic.
    if pages.sees_topic(wanted.letters)
        && let Some((_, missing)) =
            topics::unavailable(pages, wanted.letters, "Nothing is replayed, because it cannot be read from")
        && let Some(first) = missing.into_iter().next()
    {
        return Err(Refused::unavailable(first.what));
    }

    let change = executes.then(|| admit(pages)).transpose()?;
    let mut attempt = None;
    let announce = || {
        let what = format_args!("replay of topic {}", wanted.letters);
        attempt = change.as_ref().map(|change| change.attempt("Produce", what));
    };

    let (client, wait) = (pages.client_within(WAIT_MAX), if executes { REPLAY_WAIT_MAX } else { WAIT_MAX });
    let replay = async { Ok::<_, String>(replay_letters(&client, wanted, executes, announce).await) };
    let late = |why: String| match executes {
        true => format!("{why} Some dead letters may have been replayed; a new replay sends the rest."),
        false => why,
    };
    let replayed = block_on(wait, replay).map_err(|why| Refused::unavailable(late(why)))?;
    let Replayed { due, ends, notes, untrusted, sent, refusal, again } = replayed.map_err(admin_refusal)?;
    if due.is_empty() {
        let why = if notes.is_empty() {
            "There are no such dead letters.".to_owned()
        } else {
            notes.iter().map(|note| format!("{note}.")).collect::<Vec<_>>().join(" ")
        };
        return Err(Refused::from(why));
    }
    let total: u64 = due.iter().map(|counted| counted.letters).sum();
    let letters = if total == 1 { "1 dead letter".to_owned() } else { format!("{total} dead letters") };
    if let Some((change, attempt)) = change.as_ref().zip(attempt) {
        change.changed("Produce", format_args!("replay of topic {} records={sent}", wanted.letters));
        attempt.dismiss();
    }
    if let Some(refusal) = refusal {
        return Err(Refused::from(format!("Replayed only {sent} of {letters}: {refusal}.")));
    }
    let line = |counted: &LetterCount| format!("{} to {}: {}", counted.letters, counted.topic, counted.reason);
    let mut effect = Effect::default();
    if executes {
        effect.says.push(format!("Replayed {sent} of {letters}."));
        effect.says.extend(untrusted);
        if !again.is_empty() {
            effect.says.push("These failed validation again, and are new dead letters:".to_owned());
            effect.says.extend(again.iter().map(line));
        }
    } else {
        effect.says.push(format!("{letters} will be replayed:"));
        effect.says.extend(due.iter().map(line));
        effect.says.extend(notes);
        effect.pinned.insert(wanted.letters.to_owned(), ends);
    }
    Ok(effect)
}
