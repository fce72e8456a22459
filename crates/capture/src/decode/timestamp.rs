//! Times in events and envelopes, as milliseconds since 1970.

use std::ops::Range;

use serde_json::value::RawValue;
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime, UtcDateTime};

use super::json;

/// The years 1 to 9999, which RFC 3339 can express.
const RANGE_MS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;
/// A time that is further ahead comes from a wrong clock.
const AHEAD_MS_MAX: i64 = 23 * 3_600_000;
const TEXT_BYTES_MAX: usize = 64;

/// Reads RFC 3339, also with `+0200` as the zone, without a zone (UTC) or without a time.
pub(crate) fn parse(text: &str) -> Option<i64> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    let exact = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok();
    let with_colon = || {
        let (hours, minutes) = text.split_at_checked(text.len().checked_sub(2)?)?;
        exact(&format!("{hours}:{minutes}"))
    };
    let time = exact(text).or_else(|| exact(&format!("{text}Z"))).or_else(with_colon);
    let time = time.or_else(|| exact(&format!("{text}T00:00:00Z")))?;
    Some(time.unix_timestamp() * 1000 + i64::from(time.millisecond()))
}

pub(super) fn of_value(value: &RawValue) -> Option<i64> {
    parse(&json::string(value)?)
}

pub(super) fn is_valid(time_ms: i64) -> bool {
    RANGE_MS.contains(&time_ms)
}

/// An event's time on this machine's clock: the client's clock is off by arrival minus time of sending.
pub(super) fn corrected(event_ms: Option<i64>, sent_at_ms: Option<i64>, arrival_ms: i64) -> i64 {
    let skew_ms = sent_at_ms.map_or(0, |sent_at_ms| arrival_ms - sent_at_ms);
    let time_ms = event_ms.map(|event_ms| event_ms + skew_ms);
    time_ms.filter(|time_ms| is_valid(*time_ms) && *time_ms <= arrival_ms + AHEAD_MS_MAX).unwrap_or(arrival_ms)
}

/// Appends `"2026-01-26T10:30:00.000Z"`, with the quotes.
pub(super) fn write(time_ms: i64, output: &mut Vec<u8>) {
    let time = UtcDateTime::UNIX_EPOCH + Duration::milliseconds(time_ms.clamp(RANGE_MS.start, RANGE_MS.end - 1));
    let (year, month, day) = time.to_calendar_date();
    let (hour, minute, second, millisecond) = time.as_hms_milli();
    let mut text = *b"\"0000-00-00T00:00:00.000Z\"";
    let mut put = |digits: Range<usize>, mut number: u32| {
        for digit in text[digits].iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
    };
    put(1..5, year.unsigned_abs());
    put(6..8, u8::from(month).into());
    put(9..11, day.into());
    put(12..14, hour.into());
    put(15..17, minute.into());
    put(18..20, second.into());
    put(21..24, millisecond.into());
    output.extend_from_slice(&text);
}
