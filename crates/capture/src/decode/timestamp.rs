//! Times in events and envelopes, as milliseconds since 1970.

use std::ops::Range;

use serde_json::value::RawValue;
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime, UtcDateTime};

use super::{json, time_formats};

/// The years 1 to 9999, which RFC 3339 can express.
const RANGE_MS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;
/// A time that is further ahead comes from a wrong clock.
const AHEAD_MS_MAX: i64 = 23 * 3_600_000;
const TEXT_BYTES_MAX: usize = 96;

/// Reads RFC 3339, or any of the `time_formats`.
pub(crate) fn parse(text: &str, arrival_ms: i64) -> Option<i64> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    match OffsetDateTime::parse(text, &Rfc3339) {
        Ok(time) => Some(time.unix_timestamp() * 1000 + i64::from(time.millisecond())),
        Err(_) => time_formats::parse(text.trim(), arrival_ms),
    }
}

pub(super) fn of_value(value: &RawValue, arrival_ms: i64) -> Option<i64> {
    match json::string(value) {
        Some(text) => parse(&text, arrival_ms),
        None => time_formats::epoch(value.get()),
    }
}

pub(super) fn is_valid(time_ms: i64) -> bool {
    RANGE_MS.contains(&time_ms)
}

/// An event's time on this machine's clock: the client's clock is off by arrival minus time of sending.
/// `None` if the result is implausible.
pub(super) fn corrected(event_ms: i64, sent_at_ms: Option<i64>, arrival_ms: i64) -> Option<i64> {
    let time_ms = event_ms + sent_at_ms.map_or(0, |sent_at_ms| arrival_ms - sent_at_ms);
    (is_valid(time_ms) && time_ms <= arrival_ms + AHEAD_MS_MAX).then_some(time_ms)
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
