//! Values of configurations as people write them: `retention.ms=7d`, `retention.bytes=41GB`.

use stream_catalog::parse_size;

use crate::text::bytes;
use crate::time::parse_duration;

const CENTURY: u64 = 100 * 365 * 86_400_000;

/// Reads `KEY=VALUE`.
pub fn key_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("write KEY=VALUE".to_owned()),
    }
}

/// Reads `KEY=VALUE`; a duration or a size becomes a number in the key's unit.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_and_value(text)?;
    let is_number = value.trim().parse::<i64>().is_ok();
    let number = match unit(&key) {
        _ if is_number => None,
        Some(Unit::Millis) => parse_duration(&value).ok().map(|duration| duration.as_millis().to_string()),
        Some(Unit::Bytes) => parse_size(&value).map(|size| size.to_string()),
        None => None,
    };
    Ok((key, number.unwrap_or(value)))
}

/// A duration or size in parentheses, to follow its number; empty for other values.
pub fn meaning(key: &str, value: Option<&str>) -> String {
    let Some(number) = value.and_then(|value| value.parse::<u64>().ok()) else { return String::new() };
    match unit(key) {
        Some(Unit::Millis) if (1000..CENTURY).contains(&number) => format!(" ({})", duration(number)),
        Some(Unit::Bytes) if (1000..1 << 60).contains(&number) => format!(" ({})", bytes(number as i64)),
        _ => String::new(),
    }
}

/// For a retention under a second, which is rather a number of days or hours without its unit.
pub fn tiny_retention_warning(key: &str, value: &str) -> Option<String> {
    let millis: u64 = value.trim().parse().ok()?;
    let topic_key = key.strip_prefix("log.").unwrap_or(key);
    (matches!(topic_key, "retention.ms" | "local.retention.ms") && (1..1000).contains(&millis))
        .then(|| format!("{key}={millis} keeps records for {millis} milliseconds; for days, write {millis}d"))
}

/// Whether the key takes a duration or a size.
pub(crate) fn has_unit(key: &str) -> bool {
    unit(key).is_some()
}

enum Unit {
    Millis,
    Bytes,
}

/// Kafka's keys say their unit.
fn unit(key: &str) -> Option<Unit> {
    if key.ends_with(".ms") {
        return Some(Unit::Millis);
    }
    (key.ends_with(".bytes") || key.ends_with("_byte_rate")).then_some(Unit::Bytes)
}

/// The same duration as `parse_duration` reads it, exactly.
fn duration(millis: u64) -> String {
    let mut rest = millis;
    let mut text = String::new();
    for (name, unit) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)] {
        if rest >= unit {
            text.push_str(&format!("{}{name}", rest / unit));
            rest %= unit;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str) {
        let read = setting(text).map(|(key, value)| format!("{key}={value}"));
        assert_eq!(read.as_deref(), Ok(expected), "{text}");
    }

    #[test]
    fn durations_and_sizes_become_numbers_where_the_key_wants_one() {
        check("retention.ms=7d", "retention.ms=604800000");
        check("retention.ms=-1", "retention.ms=-1");
        check("retention.ms=soon", "retention.ms=soon");
        check("retention.bytes=41GB", "retention.bytes=41000000000");
        check("segment.bytes=1.5 gib", "segment.bytes=1610612736");
        check("producer_byte_rate=10MB", "producer_byte_rate=10000000");
        check("retention.bytes=1e3B", "retention.bytes=1e3B");
        check("retention.bytes=é", "retention.bytes=é");
        check("cleanup.policy=7d", "cleanup.policy=7d");
    }

    #[test]
    fn numbers_are_told_as_people_write_them() {
        assert_eq!(meaning("retention.ms", Some("604800000")), " (7d)");
        assert_eq!(meaning("retention.ms", Some("5400500")), " (1h30m500ms)");
        assert_eq!(meaning("retention.bytes", Some("41000000000")), " (41 GB)");
        for (key, value) in [
            ("retention.ms", Some("-1")),
            ("flush.ms", Some("9223372036854775807")),
            ("x", Some("5000")),
            ("a.ms", None),
        ] {
            assert_eq!(meaning(key, value), "");
        }
    }

    #[test]
    fn a_retention_without_its_unit_gets_a_warning() {
        assert!(tiny_retention_warning("retention.ms", "14").is_some_and(|warning| warning.ends_with("write 14d")));
        assert!(tiny_retention_warning("log.retention.ms", "14").is_some());
        for (key, value) in [("retention.ms", "-1"), ("retention.ms", "1209600000"), ("flush.ms", "14")] {
            assert_eq!(tiny_retention_warning(key, value), None);
        }
    }

    #[test]
    fn pairs_need_an_equals_sign_and_a_key() {
        assert_eq!(key_and_value("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(key_and_value("a="), Ok(("a".to_owned(), String::new())));
        assert!(key_and_value("a").is_err());
        assert!(key_and_value("=b").is_err());
    }
}
