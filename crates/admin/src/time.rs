//! Times and durations as people write them.

use std::time::Duration;

use time::{Date, Month, UtcDateTime};

const MILLIS_PER_DAY: i64 = 86_400_000;

/// Reads `500ms`, `90s`, `15m`, `1h30m`, `14d`, `2w`, or ISO 8601 (`PT1H`, `P7DT12H`).
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let millis = match text.strip_prefix(['P', 'p']) {
        Some(iso) => iso_duration(&iso.to_ascii_lowercase()),
        None => plain_duration(
            text,
            &[("ms", 1), ("w", 604_800_000), ("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)],
        ),
    };
    let millis =
        millis.ok_or_else(|| format!("'{text}' is not a duration: write 500ms, 90s, 15m, 1h30m, 14d or PT1H"))?;
    Ok(Duration::from_millis(millis))
}

fn iso_duration(text: &str) -> Option<u64> {
    let (days, time) = text.split_once('t').unwrap_or((text, ""));
    let days = match days {
        "" => 0,
        days => plain_duration(days, &[("w", 604_800_000), ("d", 86_400_000)])?,
    };
    let time = match time {
        "" => 0,
        time => plain_duration(time, &[("h", 3_600_000), ("m", 60_000), ("s", 1000)])?,
    };
    (!text.is_empty() && !text.ends_with('t')).then(|| days.checked_add(time)).flatten()
}

fn plain_duration(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let mut rest = text;
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let digits = rest.find(|char: char| !char.is_ascii_digit())?;
        let (number, after) = rest.split_at(digits);
        let number: u64 = number.parse().ok()?;
        let (unit, millis) = units.iter().find(|(unit, _)| after.starts_with(unit))?;
        total = total.checked_add(number.checked_mul(*millis)?)?;
        rest = after.get(unit.len()..)?;
    }
    (!text.is_empty()).then_some(total)
}

/// Reads a moment as milliseconds since 1970: RFC 3339 with or without time and zone (without one it is UTC),
/// the same without separators, another number as [`epoch_millis`] does, a duration before `now`, or the word "now".
pub fn parse_moment(text: &str, now: i64) -> Result<i64, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(now);
    }
    if let Ok(number) = text.parse::<i64>() {
        return compact_date(text).map_or_else(|| epoch_millis(number), Ok);
    }
    if let Some(millis) = rfc_3339(text) {
        return Ok(millis);
    }
    if let Ok(before) = parse_duration(text) {
        return Ok(now.saturating_sub(before.as_millis() as i64));
    }
    Err(format!(
        "'{text}' is not a time: write 2026-03-01T12:00:00Z, 2026-03-01, seconds or milliseconds since 1970, or 15m for 15 minutes ago"
    ))
}

/// Whether [`parse_moment`] reads this as a date without a time of day.
pub fn is_date(text: &str) -> bool {
    let text = text.trim();
    (text.len() == 8 && compact_date(text).is_some()) || (!text.contains(['T', 't', ' ']) && rfc_3339(text).is_some())
}

/// Reads a number as a time since 1970, in milliseconds or in seconds, which is what `date +%s` prints.
///
/// The two cannot be mixed up: seconds from 1973 to 5138 would be milliseconds before 1973-03-03, when nobody wrote records.
pub fn epoch_millis(number: i64) -> Result<i64, String> {
    const SECONDS: std::ops::Range<i64> = 100_000_000..100_000_000_000;
    const YEAR_10000: i64 = 253_402_300_800_000;
    if SECONDS.contains(&number) {
        return Ok(number * 1000);
    }
    if number >= YEAR_10000 {
        return Err(format!(
            "{number} milliseconds since 1970 are after the year 9999: write seconds or milliseconds, not smaller units"
        ));
    }
    Ok(number)
}

/// `20261229`, `202612291200` or `20261229120000`. As milliseconds, these would be in 1970, 1976 or 2612.
fn compact_date(digits: &str) -> Option<i64> {
    let padded = format!("{digits:0<14}");
    let part = |from: usize| padded.get(from..from + 2).unwrap_or_default();
    let text = format!("20{}-{}-{}T{}:{}:{}", part(2), part(4), part(6), part(8), part(10), part(12));
    rfc_3339(&text).filter(|_| digits.starts_with("20") && matches!(digits.len(), 8 | 12 | 14))
}

fn rfc_3339(text: &str) -> Option<i64> {
    let (date, time) = match text.find(['T', 't', ' ']) {
        Some(at) => (text.get(..at)?, text.get(at + 1..)?),
        None => (text, "00:00"),
    };
    let mut parts = date.splitn(3, '-').map(|part| number(part).filter(|_| part.len() >= 2));
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    let year = i32::try_from(year).ok().filter(|year| *year >= 1970)?;
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date(year, month, u8::try_from(day).ok()?).ok()?;
    let (time, zone_millis) = split_zone(time)?;
    let midnight = date.midnight().as_utc().unix_timestamp() * 1000;
    Some(midnight + time_of_day(time)? - zone_millis)
}

fn split_zone(time: &str) -> Option<(&str, i64)> {
    if let Some(time) = time.strip_suffix(['Z', 'z']) {
        return Some((time, 0));
    }
    let Some(at) = time.find(['+', '-']) else { return Some((time, 0)) };
    let (time, zone) = time.split_at(at);
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let digits = zone.get(1..)?.replace(':', "");
    let (hours, minutes) =
        (number(digits.get(..2)?)?, number(digits.get(2..).filter(|rest| !rest.is_empty()).unwrap_or("0"))?);
    (hours < 24 && minutes < 60).then_some((time, sign * (hours * 60 + minutes) * 60_000))
}

fn time_of_day(time: &str) -> Option<i64> {
    let mut parts = time.splitn(3, ':');
    let (hour, minute) = (number(parts.next()?)?, number(parts.next()?)?);
    let (second, millis) = match parts.next() {
        None => (0, 0),
        Some(seconds) => {
            let (second, fraction) = seconds.split_once(['.', ',']).unwrap_or((seconds, "0"));
            let fraction: String = fraction.chars().chain("00".chars()).take(3).collect();
            (number(second)?, number(&fraction)?)
        }
    };
    (hour < 24 && minute < 60 && second < 61).then_some(((hour * 60 + minute) * 60 + second) * 1000 + millis)
}

fn number(text: &str) -> Option<i64> {
    let is_digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_digits)
}

/// A duration as people say it: `40 s`, `4 min`, `3 h`, `12 days`.
pub fn format_about(seconds: f64) -> String {
    let units = [(1.0, "s"), (60.0, "min"), (3600.0, "h"), (86_400.0, "days")];
    let next = units.iter().skip(1).map(|(unit, _)| unit * 1.5).chain([f64::INFINITY]);
    let (unit, name) =
        units.iter().zip(next).find(|(_, next)| seconds < *next).map_or((1.0, "s"), |((unit, name), _)| (*unit, *name));
    format!("{:.0} {name}", seconds / unit)
}

/// Writes milliseconds since 1970 as RFC 3339 in UTC; `-` for none.
pub fn format_moment(millis: i64) -> String {
    if millis < 0 {
        return "-".to_owned();
    }
    // `time` ends with the year 9999, but producers do send microseconds by mistake. The calendar repeats every 400 years.
    const CYCLE_MILLIS: i64 = 146_097 * MILLIS_PER_DAY;
    let moment = UtcDateTime::UNIX_EPOCH + time::Duration::milliseconds(millis % CYCLE_MILLIS);
    let year = i64::from(moment.year()) + millis / CYCLE_MILLIS * 400;
    let (month, day) = (u8::from(moment.month()), moment.day());
    let (hour, minute, second, millis) = moment.as_hms_milli();
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
}

/// As [`format_moment`] without milliseconds, for tables.
pub fn format_second(millis: i64) -> String {
    let text = format_moment(millis);
    text.get(..19).map_or_else(|| text.clone(), |second| format!("{second}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_duration(text: &str, millis: Option<u64>) {
        assert_eq!(parse_duration(text).ok(), millis.map(Duration::from_millis), "{text}");
    }

    #[test]
    fn durations_are_read_in_both_ways() {
        check_duration("500ms", Some(500));
        check_duration("90s", Some(90_000));
        check_duration("1h30m", Some(5_400_000));
        check_duration("14d", Some(14 * 86_400_000));
        check_duration("PT1H", Some(3_600_000));
        check_duration("P7DT12H", Some(648_000_000));
        for text in ["", "5", "m", "1x", "P", "PT", "P1H", "1h-", "99999999999999999999d", "18446744073709551615w"] {
            check_duration(text, None);
        }
    }

    #[test]
    fn durations_are_told_roughly() {
        let told: Vec<String> = [0.4, 43.0, 100.0, 238.0, 6000.0, 200_000.0].into_iter().map(format_about).collect();
        assert_eq!(told, ["0 s", "43 s", "2 min", "4 min", "2 h", "2 days"]);
    }

    fn check_moment(text: &str, millis: Option<i64>) {
        assert_eq!(parse_moment(text, 10_000_000).ok(), millis, "{text}");
    }

    #[test]
    fn moments_are_read_and_written() {
        check_moment("1970-01-01", Some(0));
        check_moment("2026-03-01T12:00:00Z", Some(1_772_366_400_000));
        check_moment("2026-03-01 14:00:00.25+02:00", Some(1_772_366_400_250));
        check_moment("2024-02-29T00:00", Some(1_709_164_800_000));
        check_moment("1772366400000", Some(1_772_366_400_000));
        check_moment("1h", Some(10_000_000 - 3_600_000));
        check_moment("1772366400", Some(1_772_366_400_000));
        check_moment("now", Some(10_000_000));
        check_moment("0", Some(0));
        check_moment("20260301", Some(1_772_323_200_000));
        check_moment("202603011200", Some(1_772_366_400_000));
        for text in
            ["2023-02-29", "2026-13-01", "2026-00-01", "2026-01-32", "soon", "", "2026-01-01T25:00", "2026-01-01Tx"]
        {
            check_moment(text, None);
        }
        // Microseconds and nanoseconds: as milliseconds they would be behind every record.
        check_moment("1772366400000000", None);
        check_moment("1772366400000000000", None);
        assert_eq!(format_moment(1_772_366_400_250), "2026-03-01T12:00:00.250Z");
        assert_eq!(format_moment(i64::MAX), "292278994-08-17T07:12:55.807Z");
        assert_eq!(format_moment(-1), "-");
        assert_eq!(format_second(1_772_366_400_250), "2026-03-01T12:00:00Z");
        assert_eq!(format_second(-1), "-");
        for day in (0..40_000).step_by(13) {
            let text = format_moment(day * MILLIS_PER_DAY + 1);
            check_moment(&text, Some(day * MILLIS_PER_DAY + 1));
        }
    }
}
