//! Numbers and times within sentences and pages.

use crate::time::format_moment;

const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];

/// Digits in groups of three.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() * 4 / 3 + 1);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// In steps of a thousand.
pub fn size(bytes: u64) -> String {
    scaled(bytes as f64, "")
}

/// The same per second.
pub fn rate(bytes: f64) -> String {
    scaled(bytes, "/s")
}

fn scaled(bytes: f64, after: &str) -> String {
    let mut rest = bytes;
    let mut unit = 0;
    while rest >= 999.5 && unit + 1 < UNITS.len() {
        rest /= 1000.0;
        unit += 1;
    }
    let digits = usize::from(unit > 0 && rest < 9.95);
    format!("{rest:.digits$} {}{after}", UNITS[unit])
}

/// Seconds in the unit that suits them: `1.2 ms`, `45 s`, `3 h`.
pub fn duration(seconds: f64) -> String {
    let units = [(86_400.0, "d"), (3_600.0, "h"), (60.0, "min"), (1.0, "s")];
    let unit = units.into_iter().find(|(unit, _)| seconds >= *unit * if *unit > 1.0 { 2.0 } else { 0.9995 });
    let (number, unit) = unit.map_or((seconds.max(0.0) * 1000.0, "ms"), |(unit, name)| (seconds / unit, name));
    let digits = usize::from(number < 9.95 && matches!(unit, "s" | "ms") && number.fract() > 0.049);
    format!("{number:.digits$} {unit}")
}

/// A [`duration`], with `at least` before it if it is a lower bound.
pub fn duration_or_more(seconds: f64, is_lower_bound: bool) -> String {
    let prefix = if is_lower_bound { "at least " } else { "" };
    format!("{prefix}{}", duration(seconds))
}

/// `2026-12-24 14:05 UTC`; empty before 1970.
pub fn minute(millis: i64) -> String {
    let text = format_moment(millis);
    let minute = text.rsplit_once(':').filter(|_| millis >= 0);
    minute.map(|(minute, _)| format!("{} UTC", minute.replace('T', " "))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_unit_that_suits_them() {
        let shown = [0.0, 0.0012, 0.25, 1.0, 2.5, 100.0, 7_000.0, 7_300.0, 100_000.0, 200_000.0].map(duration);
        let expected = ["0 ms", "1.2 ms", "250 ms", "1 s", "2.5 s", "100 s", "117 min", "2 h", "28 h", "2 d"];
        assert_eq!(shown, expected);
    }
}
