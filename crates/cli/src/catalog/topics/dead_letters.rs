//! Dead-letter topics: those in use are never pruned, and a new one is as durable as its sources.

use std::collections::{BTreeMap, BTreeSet};

use stream_catalog::{DEAD_LETTER_KEY, DEFAULT_DEAD_LETTER_TOPIC, DeadLetter, TopicDeclaration, VALIDATION_KEY};

use super::Existing;

/// The topics that receive dead letters, now or after `apply`, from a topic that stays.
pub(super) fn in_use<'a>(
    declared: &'a [TopicDeclaration],
    existing: &BTreeMap<String, Existing>,
    exceptions: impl Iterator<Item = &'a String>,
) -> BTreeSet<String> {
    let current = |topic: &str, key: &str| Some(existing.get(topic)?.configs.get(key)?.value.clone());
    let mut pending: Vec<String> = Vec::new();
    for topic in declared {
        let settings = topic.settings_over(|_| true);
        pending.extend(target(&topic.name, |key| settings.get(key).cloned()));
        pending.extend(target(&topic.name, |key| settings.get(key).cloned().or_else(|| current(&topic.name, key))));
    }
    for name in declared.iter().map(|topic| &topic.name).chain(exceptions) {
        pending.extend(target(name, |key| current(name, key)));
    }
    let mut targets = BTreeSet::new();
    // A dead-letter topic may have one itself.
    while let Some(name) = pending.pop() {
        if targets.insert(name.clone()) {
            pending.extend(target(&name, |key| current(&name, key)));
        }
    }
    targets
}

/// Gives new dead-letter topics without `replication` the highest replication factor of their sources.
pub(super) fn inherit_replication(
    section: &DeadLetter,
    declared: &mut [TopicDeclaration],
    existing: &BTreeMap<String, Existing>,
) {
    let mut factors: BTreeMap<String, u32> = BTreeMap::new();
    for source in declared.iter() {
        let current = || existing.get(&source.name)?.replication.last().map(|count| *count as u32);
        let factor = factors.entry(section.topic.of(&source.name)).or_default();
        *factor = source.replication.or_else(current).unwrap_or(0).max(*factor);
    }
    for topic in declared.iter_mut().filter(|topic| topic.has_dead_letters && !existing.contains_key(&topic.name)) {
        topic.replication = topic.replication.or(factors.get(&topic.name).copied().filter(|factor| *factor > 1));
    }
}

fn target(topic: &str, setting: impl Fn(&str) -> Option<String>) -> Option<String> {
    if setting(VALIDATION_KEY)? != "dead_letter" {
        return None;
    }
    Some(setting(DEAD_LETTER_KEY).as_deref().unwrap_or(DEFAULT_DEAD_LETTER_TOPIC).replace("{topic}", topic))
}
