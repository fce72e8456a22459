//! What a replay will send, and whether its target topics validate.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use stream_client::{Client, ConfigResource, Isolation, LetterWriter, OffsetSpec};
use stream_types::ErrorCode;

use super::count::{Counts, letters};
use super::duplicates::Duplicates;
use super::forecast::{Forecast, Purpose};
use super::generations::Superseded;
use super::letter::Letter;
use super::progress::{Filter, Holds, Progress, REPLAYS_MAX};
use super::read::{Range, Reader, Selection};
use super::resume::letters_of;
use super::untrusted::Untrusted;
use super::writers::{Verdicts, Writes};
use crate::error::{AdminError, Tried};
use crate::loss::LossCounter;
use crate::purge::holds_cluster_state;
use crate::text::{escaped, quoted};

/// What will be sent.
#[derive(Debug, Default)]
pub struct Plan {
    pub counts: Counts,
    pub topics: BTreeSet<String>,
    /// Of those in `counts`: how many were replayed before, and failed validation again.
    returned: u64,
    /// Of those in `counts`: how many an interrupted replay may have stored.
    resumed: u64,
    pub(super) forecast: Forecast,
    /// Left out, because they have a newer generation.
    superseded: u64,
    /// Left out, because they were replayed too often.
    worn: u64,
    /// Left out, because an earlier replay has sent them.
    pub(super) sent_before: u64,
    /// Left out as second copies.
    duplicates: u64,
    /// Left out, because they name an internal topic.
    internal: u64,
    /// Left out as truncated events or undecodable bodies.
    damaged: u64,
    /// Left out, because consumers wrote them.
    from_consumers: u64,
    /// Left out, because their share group does not copy records.
    without_record: u64,
    /// Left out, because their writers may not write the target.
    pub(super) untrusted: Untrusted,
    /// The users to trust that have written none of the selected letters.
    absent_writers: BTreeSet<String>,
    /// Of those in `counts`.
    pub(super) writes: Writes,
    /// The share groups whose dead letters are sent, by topic.
    share_groups: BTreeMap<String, BTreeSet<String>>,
    /// The other groups that consume those topics, as far as the user may see them.
    other_groups: BTreeSet<String>,
    /// Why some of them may be missing.
    unchecked_groups: Option<&'static str>,
}

/// Which letters are due.
#[derive(Debug, Default)]
pub struct Due {
    pub(super) choice: Filter,
    /// What was sent before.
    pub(super) memory: Progress,
    /// Why the progress of this replay cannot be saved, if it cannot.
    pub forgotten: Option<String>,
    /// Whether that is sent again.
    pub(super) is_again: bool,
    /// The dead letters before the range.
    pub(super) earlier: Duplicates,
    /// `None` until the writers are authorized, and in a cluster without an authorizer.
    pub(super) verdicts: Option<Verdicts>,
    /// The writers that the user trusts.
    pub(super) trusted: Vec<String>,
    /// The whole dead-letter topic as it is now.
    pub(super) log: Range,
    pub(super) superseded: Superseded,
    /// The partitions and offsets of the letters that this replay has sent by resuming a wave.
    pub(super) resumed: BTreeSet<(i32, i64)>,
}

impl Due {
    /// Whether a letter is sent.
    pub(super) fn has(&self, letter: &Letter) -> bool {
        letter.can_be_sent()
            && !self.superseded.contains(letter)
            && !self.resumed.contains(&(letter.partition, letter.offset))
            && !self.choice.needs_force(letter)
            && !self.was_sent(letter)
            && self.trusts(letter)
    }

    /// What the progress has to keep for a later replay.
    pub(super) fn holds(&self) -> Holds {
        self.verdicts.as_ref().map(|verdicts| verdicts.holds.clone()).unwrap_or_default()
    }

    fn trusts(&self, letter: &Letter) -> bool {
        self.verdicts.as_ref().is_none_or(|verdicts| verdicts.allows(letter))
    }

    fn was_sent(&self, letter: &Letter) -> bool {
        if self.is_again { self.memory.was_sent_again(letter) } else { self.memory.was_sent(letter) }
    }
}

impl Plan {
    pub(super) async fn make(
        client: &Client,
        selection: &Selection,
        range: &Range,
        due: &Due,
    ) -> Result<Plan, AdminError> {
        let mut plan = Plan::default();
        plan.absent_writers.extend(due.trusted.iter().filter(|name| *name != LetterWriter::Unknown.name()).cloned());
        Box::pin(plan.add_waves(client, selection.topic(), due)).await?;

        let mut duplicates = due.earlier.clone();
        let bar = selection.bar(range.len());
        let mut reader = Reader::new(client, selection, range, bar.clone()).await?;
        while let Some(letters) = reader.next().await? {
            for letter in &letters {
                plan.absent_writers.remove(letter.writer.name());
                if plan.forecast.is_full() {
                    plan.forecast.flush(client).await;
                }
                if duplicates.insert(letter) {
                    plan.add(letter, due);
                } else {
                    plan.duplicates += 1;
                    if let Some(groups) = plan.share_groups.get_mut(&letter.topic) {
                        groups.extend(letter.group.clone());
                    }
                }
            }
        }
        plan.forecast.flush(client).await;
        bar.finish_and_clear();

        Box::pin(plan.add_other_groups(client)).await;
        Ok(plan)
    }

    async fn add_other_groups(&mut self, client: &Client) {
        let mut counter = LossCounter::new(client);
        for (topic, own) in &self.share_groups {
            let Some(groups) = counter.groups_of(topic).await else {
                self.unchecked_groups = Some("a coordinator refused, or did not respond in time");
                return;
            };
            self.other_groups.extend(groups.into_iter().filter(|group| !own.contains(group)));
        }
        if !self.share_groups.is_empty() && !counter.sees_all_groups().await {
            self.unchecked_groups = Some("listing all needs Describe on the cluster");
        }
    }

    /// Adds what interrupted replays may have stored, whatever its reason and time: a batch cannot be resumed in part.
    async fn add_waves(&mut self, client: &Client, topic: &str, due: &Due) -> Result<(), AdminError> {
        for (partition, wave) in due.memory.waves(&due.choice) {
            for letter in letters_of(client, topic, due, (partition, &wave)).await? {
                if !due.trusts(&letter) {
                    let writer = quoted(letter.writer.name());
                    let reason = format!(
                        "an interrupted replay was sending those of {writer}, who may not write topic '{}'; trust that \
                         writer again to finish it",
                        wave.topic
                    );
                    return Err(AdminError::refused("replaying dead letters", reason));
                }

                self.resumed += 1;
                self.add_due(&letter);
                if self.forecast.is_full() {
                    self.forecast.flush(client).await;
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, letter: &Letter, due: &Due) {
        // Any writer of the dead-letter topic can name one in a header.
        if holds_cluster_state(&letter.topic) {
            self.internal += 1;
            return;
        }
        if letter.is_from_consumer {
            self.from_consumers += 1;
            return;
        }
        if letter.lacks_record() {
            self.without_record += 1;
            return;
        }
        if due.superseded.contains(letter) {
            self.superseded += 1;
            return;
        }
        if due.memory.is_in_doubt(letter) {
            // It was counted with its wave.
            return;
        }
        if due.was_sent(letter) {
            self.sent_before += 1;
            return;
        }
        if due.choice.needs_force(letter) {
            let skipped = if letter.is_damaged() { &mut self.damaged } else { &mut self.worn };
            *skipped += 1;
            if letter.failed_validation() && !letter.is_damaged() {
                self.forecast.add(letter, Purpose::Worn);
            }
            return;
        }
        if !due.trusts(letter) {
            self.untrusted.add(letter);
            return;
        }
        self.add_due(letter);
    }

    fn add_due(&mut self, letter: &Letter) {
        self.forecast.add(letter, Purpose::Due);
        self.writes.add(letter);
        self.returned += u64::from(letter.replays > 0);
        self.counts.add(letter);
        self.topics.insert(letter.topic.clone());
        if let Some(group) = &letter.group {
            self.share_groups.entry(letter.topic.clone()).or_default().insert(group.clone());
        }
    }

    /// Remarks below the table.
    pub fn notes(&self, has_flags: bool) -> String {
        let flag = |text: &'static str| if has_flags { text } else { "" };
        let mut notes = String::new();
        if self.returned > 0 {
            notes += &format!("{} of them came back from an earlier replay\n", self.returned);
        }
        if self.resumed > 0 {
            notes += &format!("{} of them finish an interrupted replay\n", self.resumed);
        }
        notes += &self.forecast.notes();
        if self.superseded > 0 {
            notes += &format!("{} skipped: a replay has made newer ones of them\n", letters(self.superseded));
        }
        if self.sent_before > 0 {
            let sent = letters(self.sent_before);
            notes += &format!("{sent} skipped: already replayed{}\n", flag("; --again sends them again"));
        }
        if self.worn > 0 {
            let worn = letters(self.worn);
            let flag = if has_flags { "; --force sends them again" } else { "; the option Force sends them again" };
            notes += &format!("{worn} skipped: already replayed {REPLAYS_MAX} times{flag}\n");
        }
        if self.damaged > 0 {
            let flag = flag("; --force sends them as they are");
            notes += &format!("{} skipped: truncated or undecodable{flag}\n", letters(self.damaged));
        }
        if self.from_consumers > 0 {
            let count = letters(self.from_consumers);
            notes += &format!("{count} skipped: written by consumers, without the header dead_letter.topic\n");
        }
        if self.without_record > 0 {
            let count = letters(self.without_record);
            notes += &format!("{count} skipped: no copy of the record (errors.deadletterqueue.copy.record.enable)\n");
        }
        for note in self.untrusted.notes(has_flags) {
            notes += &format!("{note}\n");
        }
        for writer in &self.absent_writers {
            notes += &format!("the trusted writer {} has written none of them\n", escaped(writer));
        }
        if !self.share_groups.is_empty() {
            let names: Vec<String> = self.other_groups.iter().map(|group| escaped(group)).collect();
            let others = if names.is_empty() { String::new() } else { format!(", also {}", names.join(", ")) };
            notes += &format!("every group that consumes the target topics gets these records again{others}\n");
        }
        if let Some(reason) = self.unchecked_groups {
            notes += &format!("not all of those groups could be checked: {reason}\n");
        }
        if self.duplicates > 0 {
            notes += &format!("{} skipped: duplicates\n", letters(self.duplicates));
        }
        if self.internal > 0 {
            notes += &format!("{} skipped: replay never writes to internal topics\n", letters(self.internal));
        }
        notes
    }

    /// A trusted writer without letters, if those of another one are held back. Without the latter it is no sign of a mistake: a
    /// script trusts a writer also on the days on which it has none.
    pub fn mistyped_writer(&self) -> Option<&str> {
        if self.untrusted.is_empty() { None } else { self.absent_writers.first().map(String::as_str) }
    }

    /// Whether dead letters of share groups go to this topic.
    pub fn is_queue(&self, topic: &str) -> bool {
        self.share_groups.contains_key(topic)
    }

    /// Every topic that the replay writes to. `counts` may omit some, because its rows are limited.
    pub fn targets(&self) -> String {
        let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        names.join(", ")
    }

    pub fn as_json(&self) -> Value {
        json!({
            "letters": self.counts.as_json(),
            "returned": self.returned,
            "resumed": self.resumed,
            "will_fail": self.forecast.failing.as_json(),
            "unchecked": self.forecast.unchecked,
            "superseded": self.superseded,
            "left_out": self.worn,
            "sent_before": self.sent_before,
            "duplicates": self.duplicates,
            "internal": self.internal,
            "damaged": self.damaged,
            "from_consumers": self.from_consumers,
            "without_record": self.without_record,
            "untrusted": self.untrusted.as_json(),
            "other_groups": self.other_groups,
            "targets": self.topics,
        })
    }
}

/// A target topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Destination {
    pub(super) partitions: i32,
    /// Whether it validates records; `None` if the user may not read its configuration.
    pub validates: Option<bool>,
    /// Also if the user may not read its configuration.
    pub(super) may_deduplicate: bool,
    /// Its dead-letter topic.
    letters: Option<String>,
}

impl Destination {
    /// Fails if the plan has not seen the topic, because the dead letters were replaced since.
    pub(super) fn of<'a>(
        destinations: &'a BTreeMap<String, Destination>,
        topic: &str,
    ) -> Result<&'a Destination, AdminError> {
        destinations.get(topic).ok_or_else(|| {
            let reason = format!("topic '{topic}' was not in the preview; run the replay again");
            AdminError::refused("replaying dead letters", reason)
        })
    }
}

/// The topics of a plan. Each has to exist.
pub(super) async fn destinations(
    client: &Client,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, Destination>, AdminError> {
    let mut destinations = BTreeMap::new();
    for name in topics {
        let topic = client.topic(name).await.tried(|| format!("replaying dead letters to topic '{name}'"))?;
        let configs = client.describe_configs(&ConfigResource::topic(name), false).await.unwrap_or_default();
        let value =
            |key: &str| configs.iter().find(|config| config.name == key).and_then(|config| config.value.clone());
        let destination = Destination {
            partitions: topic.partitions.len() as i32,
            // The key is listed only where it is set.
            validates: (!configs.is_empty()).then(|| value("hanzo.validation").is_some_and(|value| value != "off")),
            may_deduplicate: configs.is_empty() || value("hanzo.dedup.id").is_some_and(|id| !id.is_empty()),
            letters: value("hanzo.dead.letter.topic").map(|letters| letters.replace("{topic}", name)),
        };
        destinations.insert(name.clone(), destination);
    }
    Ok(destinations)
}

/// Finds the records of a replay that were dead-lettered again: new dead letters that have been replayed.
#[derive(Debug)]
pub(super) struct Watch {
    sources: Vec<String>,
    /// Where each dead-letter topic ended before the replay.
    ends: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Watch {
    pub(super) async fn begin(
        client: &Client,
        letters: &str,
        destinations: &BTreeMap<String, Destination>,
    ) -> Result<Watch, AdminError> {
        let mut ends = BTreeMap::new();
        for destination in destinations.values() {
            let letters = destination.letters.as_deref().unwrap_or(letters);
            if !ends.contains_key(letters) {
                ends.insert(letters.to_owned(), end(client, letters).await?);
            }
        }
        Ok(Watch { sources: destinations.keys().cloned().collect(), ends })
    }

    /// The broker stores dead letters before it responds to the producer, so all are there by now.
    pub(super) async fn finish(self, client: &Client) -> Result<Counts, AdminError> {
        let mut again = Counts::default();
        for (letters, starts) in self.ends {
            let selection = Selection::of(&letters, &self.sources);
            let range = Range::between(starts, end(client, &letters).await?);

            // The broker writes its letters outside transactions, and a consumer's open one must not hide them.
            let bar = indicatif::ProgressBar::hidden();
            let mut reader =
                Reader::with_isolation(client, &selection, &range, bar, Isolation::ReadUncommitted).await?;
            while let Some(letters) = reader.next().await? {
                letters
                    .iter()
                    .filter(|letter| letter.replays > 0 && !letter.is_from_consumer && letter.group.is_none())
                    .for_each(|letter| again.add(letter));
            }
        }
        Ok(again)
    }
}

/// The end of each partition; none where the topic does not exist yet.
async fn end(client: &Client, topic: &str) -> Result<BTreeMap<i32, i64>, AdminError> {
    match client.list_all_offsets(topic, OffsetSpec::Latest).await {
        Ok(found) => Ok(found.into_iter().map(|(partition, found)| (partition, found.offset)).collect()),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(BTreeMap::new()),
        Err(error) => Err(error).tried(|| format!("looking for new dead letters in topic '{topic}'")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_came_back_too_often_is_left_out() {
        let letter =
            |replays| Letter { topic: "usage".into(), error: "null is wrong".into(), replays, ..Letter::default() };
        let notes = |is_forced| {
            let mut plan = Plan::default();
            let due = Due { choice: Filter { forced: is_forced, ..Filter::default() }, ..Due::default() };
            (0..=REPLAYS_MAX).for_each(|replays| plan.add(&letter(replays), &due));
            (plan.counts.total(), plan.notes(true))
        };
        let left_out = "1 dead letter skipped: already replayed 3 times; --force sends them again\n";
        assert_eq!(notes(false), (3, format!("2 of them came back from an earlier replay\n{left_out}")));
        assert_eq!(notes(true), (4, "3 of them came back from an earlier replay\n".to_owned()));
    }
}
