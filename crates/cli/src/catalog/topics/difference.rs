//! What differs between declared topics and those that exist: decided here, without a cluster.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::holds::release_warning;
use stream_admin::reassign::throttle::REPLICAS_KEYS;
use stream_catalog::retention_groups::GROUPS_KEY;
use stream_catalog::{ARCHIVE_GAP_KEY, DEAD_LETTER_ENABLE_KEY, TopicDeclaration, deletion_protection};
use stream_client::NewTopic;

use super::{TopicWork, config_change};
use crate::catalog::change::{Action, Change, Difference};
use crate::catalog::kind::{Comparison, Kind, Work};

/// An operator sets these on purpose, and pruning must not undo that.
const UNPRUNED_KEYS: &[&str] = &[deletion_protection::KEY, ARCHIVE_GAP_KEY, GROUPS_KEY, DEAD_LETTER_ENABLE_KEY];

/// A topic as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::catalog) struct Existing {
    pub(in crate::catalog) partitions: usize,
    /// How many replicas its partitions have: one number, unless they differ.
    pub(in crate::catalog) replication: Vec<usize>,
    pub(in crate::catalog) configs: BTreeMap<String, Setting>,
}

/// The value that counts, and where it comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::catalog) struct Setting {
    pub(in crate::catalog) value: String,
    /// Whether it was set on this topic.
    pub(in crate::catalog) is_own: bool,
    /// What counts without that.
    pub(in crate::catalog) default: Option<String>,
}

pub(super) fn compare(declared: &[TopicDeclaration], existing: &BTreeMap<String, Existing>) -> Comparison {
    let mut comparison = Comparison::default();
    for topic in declared {
        match existing.get(&topic.name) {
            None => comparison.changes.push(creation(topic)),
            Some(existing) => alterations(topic, existing, &mut comparison),
        }
    }
    let names: BTreeSet<&String> = declared.iter().map(|topic| &topic.name).collect();
    for (name, topic) in existing {
        if !names.contains(name) {
            let is_protected =
                topic.configs.get(deletion_protection::KEY).is_some_and(|key| deletion_protection::is_on(&key.value));
            let mut change =
                Change::new(Kind::Topics, Action::Delete, name, Work::Topic(TopicWork::Delete { is_protected }));
            change.dangers.extend(is_protected.then(|| format!("refused while it has {}", deletion_protection::KEY)));
            change.differences.push(Difference::new("partitions", None::<usize>, Some(topic.partitions)));
            change.is_undeclared = true;
            comparison.changes.push(change);
        }
    }
    comparison
}

/// The first topic that would need more brokers. One that has its replicas already may wait for a broker that is away.
pub(super) fn too_replicated<'a>(
    declared: &'a [TopicDeclaration],
    existing: &BTreeMap<String, Existing>,
    brokers: usize,
) -> Option<&'a TopicDeclaration> {
    declared.iter().find(|topic| {
        let wanted = topic.replication.map_or(0, |count| count as usize);
        wanted > brokers && existing.get(&topic.name).is_none_or(|existing| existing.replication != [wanted])
    })
}

/// A topic that would be new, and another whose name no cluster takes beside it: in Kafka's metrics both would be one.
pub(super) fn collision<'a>(
    declared: &'a [TopicDeclaration],
    existing: &'a BTreeMap<String, Existing>,
) -> Option<(&'a TopicDeclaration, &'a str)> {
    let in_metrics = |name: &str| name.replace('.', "_");
    let mut names: BTreeMap<String, &str> = existing.keys().map(|name| (in_metrics(name), name.as_str())).collect();
    let mut new = declared.iter().filter(|topic| !existing.contains_key(&topic.name));
    new.find_map(|topic| Some((topic, names.insert(in_metrics(&topic.name), &topic.name)?)))
}

fn creation(topic: &TopicDeclaration) -> Change {
    let settings = topic.first_settings();
    let new = NewTopic {
        name: topic.name.clone(),
        partitions: topic.partitions.map_or(-1, |count| count as i32),
        replication_factor: topic.replication.map_or(-1, |count| count as i16),
        assignments: Vec::new(),
        configs: settings.clone().into_iter().collect(),
    };
    let mut change = Change::new(Kind::Topics, Action::Create, &topic.name, Work::Topic(TopicWork::Create(new)));
    let counts = [("partitions", topic.partitions), ("replication", topic.replication)];
    let counts = counts.into_iter().filter_map(|(key, count)| Some((key.to_owned(), count?.to_string())));
    let values = counts.chain(settings);
    change.differences = values.map(|(key, value)| Difference { key, from: None, to: Some(value) }).collect();
    change
}

fn alterations(topic: &TopicDeclaration, existing: &Existing, comparison: &mut Comparison) {
    let mut differences = Vec::new();
    let mut dangers = Vec::new();
    let mut configs = Vec::new();
    for (key, wanted) in topic.settings_over(|key| existing.configs.contains_key(key)) {
        let found = existing.configs.get(&key).map(|setting| setting.value.as_str());
        if found.is_some_and(|found| is_same(&key, found, &wanted)) {
            continue;
        }
        if key == "cleanup.policy" && wanted.contains("compact") && !found.is_some_and(|now| now.contains("compact")) {
            dangers.push("compaction keeps only the newest record of each key".to_owned());
        }
        dangers.extend(found.filter(|_| key == GROUPS_KEY).and_then(|found| release_warning(found, &wanted)));
        configs.push(config_change(&key, Some(&wanted)));
        differences.push(Difference::new(&key, found, Some(wanted)));
    }
    let wanted = topic.partitions.map(|count| count as usize);
    let partitions = wanted.filter(|count| *count > existing.partitions);
    if let Some(count) = partitions {
        differences.push(Difference::new("partitions", Some(existing.partitions), Some(count)));
        dangers.push(
            "most keys move to another partition, so per-key ordering is not preserved across the change".to_owned(),
        );
    } else if let Some(count) = wanted.filter(|count| *count < existing.partitions) {
        comparison.notes.push(format!(
            "topic {} has {} partitions, and {count} are declared; they are never reduced",
            topic.name, existing.partitions
        ));
    }
    let replication = topic.replication.filter(|count| existing.replication != [*count as usize]);
    if let Some(count) = replication {
        let now: Vec<String> = existing.replication.iter().map(usize::to_string).collect();
        differences.push(Difference::new("replication", Some(now.join(" or ")), Some(count)));
        if existing.replication.iter().any(|now| *now > count as usize) {
            dangers.push(format!("each record is on {count} broker{} only", if count == 1 { "" } else { "s" }));
        }
    }
    if !differences.is_empty() {
        let work = TopicWork::Alter {
            configs,
            partitions: partitions.map(|count| count as i32),
            replication: replication.map(|count| count as u16),
        };
        let change = Change::new(Kind::Topics, Action::Alter, &topic.name, Work::Topic(work));
        comparison.changes.push(Change { differences, dangers, ..change });
    }
    comparison.changes.extend(made_by_hand(topic, existing));
}

/// Keys that the topic has of its own and the file does not.
fn made_by_hand(topic: &TopicDeclaration, existing: &Existing) -> Option<Change> {
    let (declared, first) = (topic.settings_over(|key| existing.configs.contains_key(key)), topic.first_settings());
    let is_odd = |key: &str, setting: &Setting| {
        let mut others = setting.default.iter().chain(first.get(key));
        // A reassignment removes its own throttles when it ends.
        let is_kept = declared.contains_key(key) || REPLICAS_KEYS.contains(&key) || UNPRUNED_KEYS.contains(&key);
        setting.is_own && !is_kept && !others.any(|other| is_same(key, other, &setting.value))
    };
    let odd: Vec<_> = existing.configs.iter().filter(|(key, setting)| is_odd(key, setting)).collect();
    let configs = odd.iter().map(|(key, _)| config_change(key, None)).collect();
    let work = TopicWork::Alter { configs, partitions: None, replication: None };
    let mut change = Change::new(Kind::Topics, Action::Alter, &topic.name, Work::Topic(work));
    change.differences =
        odd.iter().map(|(key, setting)| Difference::new(key, Some(&setting.value), setting.default.as_ref())).collect();
    change.is_undeclared = true;
    (!odd.is_empty()).then_some(change)
}

/// Whether two values mean the same: `0.50` and `0.5`, `compact,delete` and `delete, compact`.
pub(in crate::catalog) fn is_same(key: &str, one: &str, other: &str) -> bool {
    // Names of fields, subjects and topics are case-sensitive.
    if key.starts_with("hanzo.") || key.ends_with(".name") {
        return one == other;
    }
    if let (Ok(one), Ok(other)) = (one.trim().parse::<i64>(), other.trim().parse::<i64>()) {
        return one == other;
    }
    let numbers = (one.trim().parse::<f64>(), other.trim().parse::<f64>());
    if let (Ok(one), Ok(other)) = numbers {
        return one == other;
    }
    let items = |text: &str| {
        let mut items: Vec<String> = text.split(',').map(|item| item.trim().to_ascii_lowercase()).collect();
        items.sort();
        items.dedup();
        items
    };
    items(one) == items(other)
}

#[cfg(test)]
mod tests {
    use stream_catalog::Catalog;

    use super::*;

    fn existing(partitions: usize, replication: usize, own: &[(&str, &str)]) -> Existing {
        let mut configs = BTreeMap::new();
        for (key, default) in [("retention.ms", "604800000"), ("segment.ms", "604800000"), ("cleanup.policy", "delete")]
        {
            let value = own.iter().find(|(own, _)| *own == key).map(|(_, value)| *value);
            let setting = Setting {
                value: value.unwrap_or(default).to_owned(),
                is_own: value.is_some(),
                default: Some(default.to_owned()),
            };
            configs.insert(key.to_owned(), setting);
        }
        Existing { partitions, replication: vec![replication], configs }
    }

    /// What is printed for a topic `t` that is declared so.
    fn check(declared: &str, existing: Option<Existing>, expected: &[&str]) {
        let catalog = Catalog::parse(&format!("topics: {{t: {declared}}}")).expect("a catalog");
        let existing = existing.map(|existing| ("t".to_owned(), existing)).into_iter().collect();
        let comparison = compare(&catalog.all_topics(), &existing);
        let mut found = Vec::new();
        for change in &comparison.changes {
            let mark = if change.is_undeclared { "(undeclared) " } else { "" };
            found.extend(change.text().lines().map(|line| format!("{mark}{}", line.trim())));
        }
        found.extend(comparison.notes);
        assert_eq!(found, expected, "{declared}");
    }

    #[test]
    fn what_is_declared_is_made_and_what_fits_stays() {
        let all = "{partitions: 4, replication: 2, retention: 14d}";
        check(all, None, &["+ topic t: partitions 4, replication 2, retention.ms 14d"]);
        check(all, Some(existing(4, 2, &[("retention.ms", "1209600000")])), &[]);
        check("{}", None, &["+ topic t"]);
        check("{}", Some(existing(9, 3, &[])), &[]);
        // The broker's default is as good as a value of its own.
        check("{retention: 7d}", Some(existing(1, 1, &[])), &[]);
    }

    #[test]
    fn names_that_kafka_takes_for_the_same_collide() {
        let found = |topics: &str, there: &str| {
            let catalog = Catalog::parse(&format!("topics: {{{topics}}}")).expect("a catalog");
            let existing = BTreeMap::from([(there.to_owned(), existing(1, 1, &[]))]);
            collision(&catalog.topics, &existing).map(|(topic, other)| (topic.name.clone(), other.to_owned()))
        };
        let pair = |topic: &str, other: &str| Some((topic.to_owned(), other.to_owned()));
        assert_eq!(found("a.b: {}, a_b: {}", "c"), pair("a_b", "a.b"));
        assert_eq!(found("a.b: {}", "a_b"), pair("a.b", "a_b"));
        assert_eq!(found("a.b: {}, a.c: {}", "a.b"), None);
    }

    #[test]
    fn letters_are_kept_for_two_weeks_unless_somebody_says_otherwise() {
        let check = |letters: &str, existing: Option<Existing>, expected: &[&str]| {
            let catalog = Catalog::parse(&format!("topics: {{t: {{}}}}\ndead_letter: {letters}")).expect("a catalog");
            let existing =
                [Some(("t".to_owned(), self::existing(1, 1, &[]))), existing.map(|found| ("t.dlq".to_owned(), found))];
            let comparison = compare(&catalog.all_topics(), &existing.into_iter().flatten().collect());
            let found: Vec<String> = comparison.changes.iter().map(Change::text).collect();
            assert_eq!(found, expected, "{letters}");
        };
        let (open, own) = ("{topic: '{topic}.dlq'}", "{topic: '{topic}.dlq', retention: 3d}");
        check(open, None, &["+ topic t.dlq: retention.ms 14d\n"]);
        check(own, None, &["+ topic t.dlq: retention.ms 3d\n"]);
        check("{topic: dead_letter}", None, &["+ topic dead_letter: retention.ms 30d\n"]);
        check(open, Some(existing(1, 1, &[("retention.ms", "1209600000")])), &[]);
        // What somebody set by hand is not shortened.
        let by_hand = existing(1, 1, &[("retention.ms", "7776000000")]);
        check(open, Some(by_hand), &["~ topic t.dlq: retention.ms 90d -> 7d\n"]);
    }

    #[test]
    fn what_differs_is_named_with_what_it_means() {
        let keys = "! most keys move to another partition, so per-key ordering is not preserved across the change";
        check("{partitions: 4}", Some(existing(2, 1, &[])), &["~ topic t: partitions 2 -> 4", keys]);
        let fewer = "topic t has 8 partitions, and 4 are declared; they are never reduced";
        check("{partitions: 4}", Some(existing(8, 1, &[])), &[fewer]);
        check("{replication: 3}", Some(existing(1, 1, &[])), &["~ topic t: replication 1 -> 3"]);
        let one = ["~ topic t: replication 3 -> 1", "! each record is on 1 broker only"];
        check("{replication: 1}", Some(existing(1, 3, &[])), &one);
        let compact =
            ["~ topic t: cleanup.policy delete -> compact", "! compaction keeps only the newest record of each key"];
        check("{config: {cleanup.policy: compact}}", Some(existing(1, 1, &[])), &compact);
    }

    #[test]
    fn a_broker_that_is_away_is_no_reason_to_refuse() {
        let catalog = Catalog::parse("topics: {a: {}, b: {replication: 3}, c: {replication: 3}}").expect("a catalog");
        let refused = |brokers, existing: &[(&str, usize)]| {
            let existing = existing.iter().map(|(name, count)| ((*name).to_owned(), self::existing(1, *count, &[])));
            too_replicated(&catalog.topics, &existing.collect(), brokers).map(|topic| topic.name.as_str())
        };
        assert_eq!(refused(3, &[]), None);
        assert_eq!(refused(2, &[]), Some("b"));
        assert_eq!(refused(2, &[("b", 3)]), Some("c"));
        assert_eq!(refused(2, &[("b", 3), ("c", 3)]), None);
        assert_eq!(refused(2, &[("b", 3), ("c", 1)]), Some("c"));
    }

    #[test]
    fn what_was_set_by_hand_is_undeclared() {
        let by_hand = existing(1, 1, &[("segment.ms", "3600000"), ("cleanup.policy", "delete")]);
        check("{}", Some(by_hand), &["(undeclared) ~ topic t: segment.ms 1h -> 7d"]);
        let comparison = compare(&[], &BTreeMap::from([("scratch".to_owned(), existing(3, 1, &[]))]));
        let texts: Vec<String> = comparison.changes.iter().map(Change::text).collect();
        assert_eq!(texts, ["- topic scratch: partitions 3\n"]);
        assert!(comparison.changes.iter().all(|change| change.is_undeclared));
    }

    #[test]
    fn values_are_compared_by_what_they_mean() {
        for (one, other) in [("0.5", "0.50"), ("compact,delete", "delete, compact"), ("TRUE", "true"), ("", "")] {
            assert!(is_same("key", one, other), "{one} {other}");
        }
        assert!(!is_same("key", "compact", "compact,delete") && !is_same("key", "1", "2"));
        assert!(!is_same("hanzo.validation.key", "teamid", "teamId"));
    }
}
