//! Numbers for people.

use maud::{Html, html};
pub(crate) use stream_admin::figure::{count, duration, rate, size};

/// `3 partitions`, `1 partition`.
pub(crate) fn many(number: usize, one: &str, several: &str) -> String {
    format!("{} {}", count(number as u64), if number == 1 { one } else { several })
}

/// Records each second.
pub(crate) fn per_second(number: f64) -> String {
    if number > 0.0 && number < 9.95 { format!("{number:.1}") } else { count(number.round() as u64) }
}

/// What a number of milliseconds or bytes is in a configuration; none where it says it itself.
pub(crate) fn meaning(key: &str, value: &str) -> Option<String> {
    let number: u64 = value.parse().ok()?;
    if key.ends_with(".bytes") && number >= 1000 {
        return (number < i64::MAX as u64).then(|| size(number));
    }
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let (millis, unit) = units.into_iter().find(|(millis, _)| number >= *millis && number.is_multiple_of(*millis))?;
    key.ends_with(".ms").then(|| format!("{}\u{a0}{unit}", count(number / millis)))
}

/// A figure with its name.
pub(crate) fn figure(name: &str, value: &str, note: &Html) -> Html {
    html! {
        div.figure {
            dt { (name) }
            dd { strong { (value) } " " span.note { (note) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_say_what_they_come_to() {
        let meanings =
            [("retention.ms", "1209600000"), ("segment.bytes", "1073741824"), ("flush.ms", "9223372036854775807")];
        let meanings = meanings.map(|(key, value)| meaning(key, value));
        assert_eq!(meanings, [Some("14\u{a0}d".into()), Some("1.1 GB".into()), None]);
        assert_eq!([meaning("retention.bytes", "-1"), meaning("min.insync.replicas", "86400000")], [None, None]);
    }

    #[test]
    fn numbers_can_be_read() {
        assert_eq!(
            ["0", "999", "1,000", "12,345,678"],
            [0, 999, 1000, 12_345_678].map(count).each_ref().map(|s| s.as_str())
        );
        assert_eq!([size(0), size(999), size(1500), size(41_000_000_000)], ["0 B", "999 B", "1.5 kB", "41 GB"]);
        assert_eq!([per_second(0.0), per_second(0.42), per_second(1234.5)], ["0", "0.4", "1,235"]);
        assert_eq!([many(1, "topic", "topics"), many(2, "topic", "topics")], ["1 topic", "2 topics"]);
    }
}
