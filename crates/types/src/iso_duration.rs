//! ISO 8601 durations, as Java's `Duration.parse` reads them.

use std::time::Duration;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Reads `PnDTnHnMn.nS` in any case. The whole and each part may have a sign, but the sum must not be negative.
pub fn parse_iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let parts = text.strip_prefix(['+', '-']).unwrap_or(&text).strip_prefix('P')?;
    if parts.is_empty() || parts.ends_with('T') {
        return None;
    }

    let (days, mut time) = parts.split_once('T').unwrap_or((parts, ""));
    let mut nanos: i128 = 0;
    if !days.is_empty() {
        nanos += whole_nanos(days.strip_suffix('D')?)? * 86_400;
    }
    for (unit, seconds) in [('H', 3600), ('M', 60)] {
        if let Some((number, rest)) = time.split_once(unit) {
            nanos += whole_nanos(number)? * seconds;
            time = rest;
        }
    }
    if !time.is_empty() {
        nanos += fractional_nanos(time.strip_suffix('S')?)?;
    }

    nanos *= sign(&text);
    Some(Duration::new(u64::try_from(nanos / NANOS_PER_SECOND).ok()?, u32::try_from(nanos % NANOS_PER_SECOND).ok()?))
}

fn whole_nanos(seconds: &str) -> Option<i128> {
    Some(i128::from(seconds.parse::<i64>().ok()?) * NANOS_PER_SECOND)
}

fn fractional_nanos(seconds: &str) -> Option<i128> {
    let (whole, fraction) = seconds.split_once(['.', ',']).unwrap_or((seconds, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let fraction: i128 = format!("{fraction:0<9}").parse().ok()?;
    Some(whole_nanos(whole)? + sign(whole) * fraction)
}

fn sign(text: &str) -> i128 {
    if text.starts_with('-') { -1 } else { 1 }
}
