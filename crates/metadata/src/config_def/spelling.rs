//! The spellings that Kafka accepts for a fixed value, reduced to one.
//!
//! A value passes here before it is validated or stored. So readers compare with one spelling.
//! Kafka is case-sensitive for the other keys, or their parsers ignore case.

use std::borrow::Cow;
use std::collections::BTreeSet;

use stream_types::{IGNORED_TLS_VERSIONS, parse_iso_duration};

use super::key::{Check, ConfigKey, ConfigType};
use super::validate::is_duration;

/// Lists of fixed names whose rows have no check, because their readers know the names.
const NAME_LISTS: &[&str] = &[
    "group.consumer.assignors",
    "group.share.assignors",
    "group.streams.assignors",
    "sasl.enabled.mechanisms",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
];

/// The standard spelling of a value of one of Kafka's keys. Anything else is returned as it is, also an invalid value.
pub fn normalize<'a>(key: Option<&ConfigKey>, value: &'a str) -> Cow<'a, str> {
    // `plan` compares the values of our own keys as text.
    let key = key.filter(|key| !key.name.starts_with("hanzo."));
    key.and_then(|key| standard_spelling(key, value.trim())).map_or(Cow::Borrowed(value), Cow::Owned)
}

fn standard_spelling(key: &ConfigKey, value: &str) -> Option<String> {
    // Java looks up the names of algorithms in any case.
    let names: &[&str] = match key.name {
        "ssl.endpoint.identification.algorithm" => &["https"],
        "ssl.keymanager.algorithm" => &["SunX509", "NewSunX509", "PKIX"],
        "ssl.trustmanager.algorithm" => &["SunX509", "SunPKIX", "PKIX", "X509", "X.509"],
        "ssl.protocol" if value.eq_ignore_ascii_case("SSL") => return Some("TLS".to_owned()),
        "ssl.protocol" => &["TLS", "TLSv1.2", "TLSv1.3"],
        _ if key.kind == ConfigType::Boolean => &["true", "false"],
        _ => &[],
    };
    if let Some(name) = names.iter().find(|name| name.eq_ignore_ascii_case(value)) {
        return Some((*name).to_owned());
    }

    match key.check {
        Check::OffsetReset => by_duration(value),
        Check::ListOf(_) | Check::SomeOf(_) => shortened_list(key, value),
        _ if NAME_LISTS.contains(&key.name) => shortened_list(key, value),
        _ => None,
    }
}

/// The list without the entries that Kafka ignores, if it has any.
fn shortened_list(key: &ConfigKey, value: &str) -> Option<String> {
    let ignored: &[&str] = if key.name == "ssl.enabled.protocols" { IGNORED_TLS_VERSIONS } else { &[] };
    let mut entries: Vec<&str> = value.split(',').map(str::trim).collect();
    let count = entries.len();

    let mut seen = BTreeSet::new();
    entries.retain(|entry| !ignored.contains(entry) && seen.insert(*entry));

    // An empty list has a meaning of its own, so an invalid one must not become empty.
    let list = entries.join(",");
    (entries.len() < count && !list.is_empty()).then_some(list)
}

fn by_duration(value: &str) -> Option<String> {
    let text = value.strip_prefix("by_duration:")?.to_ascii_uppercase();
    if is_duration(&text) {
        return Some(format!("by_duration:{text}"));
    }
    let duration = parse_iso_duration(&text)?;
    Some(format!("by_duration:PT{}S", duration.as_secs_f64()))
}
