//! The effective retention of a topic, before and after a change of its own configuration or of a broker's.

use stream_catalog::TIERING_KEY;
use stream_catalog::retention_groups::{GROUPS_KEY, MAX_BYTES_KEY};
use stream_client::{ConfigChange, ConfigEntry, ConfigOperation, ConfigSource};

/// The topic keys that decide retention, with the broker key behind each and Kafka's default.
const KEYS: [(&str, &str, &str); 3] = [
    ("cleanup.policy", "log.cleanup.policy", "delete"),
    ("retention.ms", "log.retention.ms", "604800000"),
    ("retention.bytes", "log.retention.bytes", "-1"),
];

/// Which records a topic keeps. The default keeps all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Retention {
    /// `retention.ms`, where it has an effect.
    pub millis: Option<i64>,
    /// `retention.bytes`, where it has an effect.
    pub bytes: Option<i64>,
    /// Whether only the newest record of each key is kept.
    pub compacts: bool,
    /// Whether records that are only in tiered storage are kept.
    pub is_tiered: bool,
}

/// Whose configuration is changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigLevel {
    /// The topic's.
    Topic,
    /// One broker's.
    Broker,
    /// The default of all brokers.
    Cluster,
}

impl ConfigLevel {
    /// Sources with lower numbers take precedence.
    fn source(self) -> ConfigSource {
        ConfigSource(match self {
            ConfigLevel::Topic => 1,
            ConfigLevel::Broker => 2,
            ConfigLevel::Cluster => 3,
        })
    }
}

impl Retention {
    /// No record is kept.
    pub const NOTHING: Retention = Retention { millis: None, bytes: Some(0), compacts: false, is_tiered: false };

    /// Whether changing this topic or broker key can delete records.
    pub fn depends_on(key: &str) -> bool {
        [GROUPS_KEY, MAX_BYTES_KEY].contains(&key)
            || KEYS.iter().any(|(topic_key, broker_key, _)| key == *topic_key || key == *broker_key)
    }

    /// Of a topic with this configuration, after `changes`.
    pub fn after(entries: &[ConfigEntry], level: ConfigLevel, changes: &[ConfigChange]) -> Retention {
        Retention::of(|key| effective_value(entries.iter().find(|entry| entry.name == key)?, level, changes))
    }

    /// From the effective value of each topic key.
    pub fn of(value: impl Fn(&str) -> Option<String>) -> Retention {
        let [policy, millis, bytes] = KEYS.map(|(key, _, default)| value(key).unwrap_or_else(|| default.to_owned()));
        let policy = policy.to_ascii_lowercase();
        let limit = |text: String| text.trim().parse().ok().filter(|limit| *limit >= 0 && policy.contains("delete"));
        let is_tiered = value(TIERING_KEY).is_some_and(|text| is_true(&text));
        Retention { millis: limit(millis), bytes: limit(bytes), compacts: policy.contains("compact"), is_tiered }
    }

    /// Whether it gives up the records that `before` keeps only in tiered storage.
    pub fn drops_tier_of(self, before: Retention) -> bool {
        before.is_tiered && !self.is_tiered
    }

    /// Whether its limits or its compaction can delete a record that those of `other` keep.
    pub fn keeps_less_than(self, other: Retention) -> bool {
        let is_less = |one: Option<i64>, other: Option<i64>| one.unwrap_or(i64::MAX) < other.unwrap_or(i64::MAX);
        is_less(self.millis, other.millis) || is_less(self.bytes, other.bytes) || (self.compacts && !other.compacts)
    }
}

/// Whether these changes turn tiering off, if the topic has it.
pub fn disables_tiering(changes: &[ConfigChange]) -> bool {
    changes.iter().any(|change| change.name == TIERING_KEY && !change.value.as_deref().is_some_and(is_true))
}

/// The value that a topic key has after `changes`; none if the broker reports no value to fall back to.
pub fn effective_value(entry: &ConfigEntry, level: ConfigLevel, changes: &[ConfigChange]) -> Option<String> {
    let key = match level {
        ConfigLevel::Topic => entry.name.as_str(),
        _ => KEYS.iter().find(|(key, ..)| *key == entry.name).map_or("", |(_, broker_key, _)| broker_key),
    };
    let mut value = entry.value.clone();
    if entry.source.0 < level.source().0 {
        return value;
    }
    for change in changes.iter().filter(|change| change.name == key) {
        let (current, given) = (items(value.as_deref()), items(change.value.as_deref()));
        let others = || current.iter().filter(|item| !given.contains(item));
        value = match change.operation {
            ConfigOperation::Set => change.value.clone(),
            ConfigOperation::Delete => inherited_value(entry, level),
            ConfigOperation::Append => Some(others().chain(&given).copied().collect::<Vec<_>>().join(",")),
            ConfigOperation::Subtract => Some(others().copied().collect::<Vec<_>>().join(",")),
        };
    }
    value
}

/// The value that counts once the one at `level` is removed.
pub fn inherited_value(entry: &ConfigEntry, level: ConfigLevel) -> Option<String> {
    let mut below = entry.synonyms.iter().filter(|synonym| synonym.source.0 > level.source().0);
    let (name, value) = below.find_map(|synonym| Some((&synonym.name, synonym.value.as_ref()?)))?;
    // `retention.ms` falls back to `log.retention.hours`, which is reported in its own unit.
    let unit_ms = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.clone()),
    };
    value.trim().parse::<i64>().ok().map(|count| count.saturating_mul(unit_ms).max(-1).to_string())
}

fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

fn items(list: Option<&str>) -> Vec<&str> {
    list.unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use stream_client::ConfigSynonym;

    use super::ConfigOperation::{Append, Delete, Set, Subtract};
    use super::*;

    /// A key with its synonyms: name, value and source.
    fn entry(name: &str, synonyms: &[(&str, &str, i8)]) -> ConfigEntry {
        let synonym = |(name, value, source): &(&str, &str, i8)| ConfigSynonym {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            source: ConfigSource(*source),
        };
        ConfigEntry {
            name: name.to_owned(),
            value: Some(synonyms[0].1.to_owned()),
            source: ConfigSource(synonyms[0].2),
            is_read_only: false,
            is_sensitive: false,
            documentation: None,
            synonyms: synonyms.iter().map(synonym).collect(),
        }
    }

    fn after(entry: ConfigEntry, level: ConfigLevel, key: &str, operation: ConfigOperation, value: &str) -> Retention {
        let change = ConfigChange { name: key.to_owned(), operation, value: Some(value.to_owned()) };
        Retention::after(&[entry], level, &[change])
    }

    #[test]
    fn a_cleared_key_takes_the_inherited_value_in_its_own_unit() {
        let cleared = |synonyms| after(entry("retention.ms", synonyms), ConfigLevel::Topic, "retention.ms", Delete, "");
        assert_eq!(cleared(&[("retention.ms", "-1", 1), ("log.retention.hours", "2", 4)]).millis, Some(7_200_000));
        assert_eq!(cleared(&[("retention.ms", "9", 1), ("log.retention.hours", "-1", 4)]).millis, None);
        assert_eq!(cleared(&[("retention.ms", "-1", 1)]).millis, Some(604_800_000));
    }

    #[test]
    fn limits_count_only_with_the_delete_policy() {
        let policy = |own, operation, value| {
            let entry = entry("cleanup.policy", &[("cleanup.policy", own, 1), ("log.cleanup.policy", "delete", 5)]);
            let retention = after(entry, ConfigLevel::Topic, "cleanup.policy", operation, value);
            (retention.millis.is_some(), retention.compacts)
        };
        assert_eq!(policy("compact", Delete, ""), (true, false));
        assert_eq!(policy("compact", Append, "delete"), (true, true));
        assert_eq!(policy("compact, delete", Subtract, "delete"), (false, true));
    }

    #[test]
    fn a_broker_key_changes_only_topics_that_inherit_it() {
        let millis = |synonyms| {
            after(entry("retention.ms", synonyms), ConfigLevel::Cluster, "log.retention.ms", Set, "5").millis
        };
        assert_eq!(millis(&[("log.retention.ms", "100", 4)]), Some(5));
        assert_eq!(millis(&[("retention.ms", "100", 1)]), Some(100));
    }

    #[test]
    fn only_what_keeps_less_costs_something() {
        let retention = |millis, bytes| Retention { millis, bytes, compacts: false, is_tiered: false };
        assert!(retention(Some(1), None).keeps_less_than(retention(None, None)));
        assert!(retention(Some(9), Some(1)).keeps_less_than(retention(Some(1), None)));
        assert!(!retention(None, None).keeps_less_than(retention(Some(1), Some(1))));
        assert!(!retention(Some(1), Some(1)).keeps_less_than(retention(Some(1), Some(1))));
        assert!(Retention { compacts: true, ..Retention::default() }.keeps_less_than(retention(Some(1), None)));
    }
}
