//! The spellings of a time that PostHog accepts besides RFC 3339: a number since 1970, or a date, a time of day and a zone.
//!
//! The time of day defaults to midnight, and the zone to UTC. A missing year or date is that of the arrival.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Weekday};

const YEAR_FIRST: &[&str] = &["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%Y-%B-%d", "%Y %B %d", "%Y年%m月%d日"];
/// `%Y` also matches two digits, so `%y` comes before it.
const YEAR_LAST: &[&str] = &["%m/%d/%y", "%m/%d/%Y", "%m.%d.%y", "%m.%d.%Y", "%d %B %y", "%d %B %Y"];
const MONTH_NAME_FIRST: &[&str] = &["%B %d %y", "%B %d %Y"];
const TIMES: &[&str] = &["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%.f %p", "%I:%M %p", "%H时%M分%S秒"];
/// With their hours east of UTC. Other abbreviations than those of RFC 2822 are ambiguous.
const ZONES: &[(&str, i64)] = &[
    ("", 0),
    ("Z", 0),
    ("UT", 0),
    ("UTC", 0),
    ("GMT", 0),
    ("EDT", -4),
    ("EST", -5),
    ("CDT", -5),
    ("CST", -6),
    ("MDT", -6),
    ("MST", -7),
    ("PDT", -7),
    ("PST", -8),
];

/// Milliseconds since 1970.
pub(super) fn parse(text: &str, arrival_ms: i64) -> Option<i64> {
    if let Some(time_ms) = epoch(text) {
        return Some(time_ms);
    }
    let text = normalized(text);
    if let Some(time_ms) = date_and_time(&text) {
        return Some(time_ms);
    }
    let today = DateTime::from_timestamp_millis(arrival_ms).filter(|_| text.contains(':'))?.date_naive();
    time_on(today, &text).or_else(|| date_and_time(&format!("{} {text}", today.year())))
}

/// The number of digits gives the unit: seconds, milliseconds, microseconds or nanoseconds.
pub(super) fn epoch(text: &str) -> Option<i64> {
    const MILLISECOND_DIGITS: usize = 13;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = whole.bytes().chain(fraction.bytes()).chain(*b"000");
    let is_epoch = matches!(whole.len(), 10 | 13 | 16 | 19) && digits.clone().all(|byte| byte.is_ascii_digit());
    is_epoch.then(|| digits.take(MILLISECOND_DIGITS).fold(0, |number, digit| number * 10 + i64::from(digit - b'0')))
}

/// Without weekday, punctuation between words, and a zone's name in brackets. A decimal comma becomes a point.
fn normalized(text: &str) -> String {
    let text = text.replace('日', "日 ");
    let words = text.split(['[', '(']).next().unwrap_or_default().split_whitespace();
    let words = words.map(|word| word.trim_end_matches([',', '.']));
    let words: Vec<&str> = words.filter(|word| *word != "at" && word.parse::<Weekday>().is_err()).collect();
    words.join(" ").replace(',', ".")
}

fn date_and_time(text: &str) -> Option<i64> {
    let formats = match leading_digits(text) {
        0 => MONTH_NAME_FIRST,
        1 | 2 => YEAR_LAST,
        4 => YEAR_FIRST,
        6 if text.contains(':') => &["%y%m%d"],
        8 => &["%Y%m%d"],
        _ => return None,
    };
    let dates = formats.iter().filter_map(|format| NaiveDate::parse_and_remainder(text, format).ok());
    // A space in a format also matches nothing, which would make "May 2025" the 20th of May.
    let has_day = |rest: &str| formats != MONTH_NAME_FIRST || text[..text.len() - rest.len()].matches(' ').count() == 2;
    dates
        .filter(|(_, rest)| leading_digits(rest) == 0 && has_day(rest))
        .find_map(|(date, rest)| time_on(date, rest.strip_prefix(['T', 't', ' ']).unwrap_or(rest)))
}

/// `text` has the time of day and the zone, which are both optional.
fn time_on(date: NaiveDate, text: &str) -> Option<i64> {
    let in_zone = |(time, zone): (NaiveTime, &str)| {
        Some(date.and_time(time).and_utc().timestamp_millis() - zone_minutes(zone.trim())? * 60_000)
    };
    let formats = match leading_digits(text) {
        0 => return in_zone((NaiveTime::MIN, text)),
        2 if text.len() == 2 => return time_on(date, &format!("{text}:00")),
        4 => &["%H%M"],
        6 => &["%H%M%S%.f"],
        _ => TIMES,
    };
    formats.iter().filter_map(|format| NaiveTime::parse_and_remainder(text, format).ok()).find_map(in_zone)
}

/// East of UTC: `PST`, `+03`, `-03:30`, `GMT+0300`, or Go's `+0300 MSK`.
fn zone_minutes(zone: &str) -> Option<i64> {
    let named =
        |name: &str| ZONES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, hours)| hours * 60);
    let Some((name, offset)) = zone.split_once(['+', '-']) else { return named(zone) };
    let digits = offset.split(' ').next()?.replacen(':', "", 1);
    let number: i64 = digits.parse().ok().filter(|_| leading_digits(&digits) == digits.len())?;
    let (hours, minutes) = match digits.len() {
        2 => (number, 0),
        4 => (number / 100, number % 100),
        _ => return None,
    };
    let sign = if zone[name.len()..].starts_with('-') { -1 } else { 1 };
    (named(name) == Some(0) && hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}
