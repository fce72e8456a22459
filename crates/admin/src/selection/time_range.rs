//! A range of record timestamps.

use crate::time::{format_moment, is_date, parse_moment};

const DAY_MS: i64 = 86_400_000;

/// The timestamps that are selected (milliseconds since 1970). Both ends are included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TimeRange {
    pub since: Option<i64>,
    pub until: Option<i64>,
}

/// The ends of a range as they were typed.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeTexts<'a> {
    pub since: Option<&'a str>,
    /// The last time that is selected.
    pub until: Option<&'a str>,
    /// The first time that is not selected.
    pub before: Option<&'a str>,
}

/// An invalid end of a range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimeError {
    /// The name of the field in [`TimeTexts`].
    pub field: &'static str,
    pub reason: String,
}

impl TimeRange {
    /// Durations count back from `now`. `prefix` precedes the name of a field in an error: `--` for flags.
    pub fn parse(texts: TimeTexts<'_>, now: i64, prefix: &str) -> Result<TimeRange, Vec<TimeError>> {
        let mut errors = Vec::new();
        let mut parse = |field: &'static str, text: Option<&str>| {
            parse_moment(text?, now).map_err(|reason| errors.push(TimeError { field, reason })).ok()
        };
        let since = parse("since", texts.since);
        let until = parse("until", texts.until);
        let before = parse("before", texts.before);

        if let Some(midnight) = until.filter(|_| texts.until.is_some_and(is_date)) {
            errors.push(TimeError { field: "until", reason: ambiguous_date(midnight, prefix) });
        }
        for (field, end) in [("until", until), ("before", before)] {
            if errors.is_empty() && since.zip(end).is_some_and(|(since, end)| since > end) {
                errors.push(TimeError { field, reason: "the range ends before it starts: swap them".to_owned() });
            }
        }

        let until = until.into_iter().chain(before.map(|before| before.saturating_sub(1))).min();
        if errors.is_empty() { Ok(TimeRange { since, until }) } else { Err(errors) }
    }

    /// Whether a record with this timestamp is selected.
    pub fn contains(self, timestamp: i64) -> bool {
        self.since.is_none_or(|since| timestamp >= since) && self.until.is_none_or(|until| timestamp <= until)
    }
}

fn ambiguous_date(midnight: i64, prefix: &str) -> String {
    let [day, next_day] = [midnight, midnight + DAY_MS].map(|time| format_moment(time).replace("T00:00:00.000Z", ""));
    format!(
        "a date alone is ambiguous: write {prefix}before={next_day} to include that day, or {prefix}before={day} to \
         leave it out"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELEVEN: i64 = 1_772_362_800_000;

    fn parse(since: Option<&str>, until: Option<&str>, before: Option<&str>) -> Result<TimeRange, Vec<TimeError>> {
        TimeRange::parse(TimeTexts { since, until, before }, ELEVEN, "--")
    }

    #[test]
    fn adjacent_ranges_share_no_millisecond() {
        let earlier = parse(Some("2026-03-01T10:00Z"), None, Some("2026-03-01T11:00Z")).unwrap();
        let later = parse(Some("2026-03-01T11:00Z"), None, Some("2026-03-02")).unwrap();
        assert_eq!([ELEVEN - 1, ELEVEN].map(|time| earlier.contains(time)), [true, false]);
        assert_eq!([ELEVEN - 1, ELEVEN].map(|time| later.contains(time)), [false, true]);

        assert!(parse(None, Some("2026-03-01T11:00Z"), None).unwrap().contains(ELEVEN));
    }

    #[test]
    fn a_date_in_until_is_refused_with_both_spellings() {
        for date in ["2026-03-31", " 2026-03-31 ", "20260331"] {
            let errors = parse(Some("2026-03-01"), Some(date), None).unwrap_err();
            assert_eq!(errors.len(), 1);
            assert!(errors[0].reason.contains("--before=2026-04-01 to include"), "{errors:?}");
            assert!(errors[0].reason.contains("--before=2026-03-31 to leave"), "{errors:?}");
        }
        for time in ["2026-03-31T00:00", "2026-03-31 00:00", "202603310000", "1d", "now", "0"] {
            assert!(parse(None, Some(time), None).is_ok(), "{time}");
        }
    }

    #[test]
    fn a_range_may_be_empty_but_not_reversed() {
        assert!(!parse(Some("now"), None, Some("now")).unwrap().contains(ELEVEN));
        assert!(parse(Some("now"), Some("now"), None).unwrap().contains(ELEVEN));
        assert_eq!(parse(Some("1h"), None, Some("2h")).unwrap_err()[0].field, "before");
        assert_eq!(parse(Some("soon"), Some("later"), None).unwrap_err().len(), 2);
    }
}
