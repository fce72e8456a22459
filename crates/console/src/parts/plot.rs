//! Charts as SVG, with a value axis from zero and a time axis. The legend repeats the latest and the peak value of each line as text.
//! Lines differ by their dashes; colours come from the style sheet.

use std::fmt::Write;

use maud::{Html, html};

use super::figure::{count, duration, per_second, rate, size};
use super::time::iso;

/// The height of the drawing, in its own units; its width is one unit for each step. The browser stretches both.
const HEIGHT: f64 = 100.0;
/// Lines that look different.
const STYLES: [&str; 4] = ["one", "two", "three", "four"];
/// Where a value axis may end, times a power of ten. Each has a round half, for the tick in the middle.
const TOPS: [f64; 6] = [1.0, 2.0, 4.0, 6.0, 8.0, 10.0];
/// The same for durations between a minute and two days.
const TOPS_MINUTES: [f64; 12] = [2.0, 4.0, 10.0, 20.0, 40.0, 60.0, 120.0, 240.0, 480.0, 720.0, 1440.0, 2880.0];
const SECONDS_PER_DAY: f64 = 86_400.0;

/// What the values of a chart measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unit {
    Records,
    RecordsPerSecond,
    Bytes,
    BytesPerSecond,
    Seconds,
}

impl Unit {
    /// A value on the axis.
    fn tick(self, value: f64) -> String {
        match self {
            Unit::Records => count(value.round() as u64),
            Unit::RecordsPerSecond => format!("{}/s", per_second(value)),
            Unit::Bytes => size(value as u64),
            Unit::BytesPerSecond => rate(value),
            Unit::Seconds => duration(value),
        }
    }

    /// A value in the legend.
    fn text(self, value: f64) -> String {
        self.tick(value) + if self == Unit::Records { " records" } else { "" }
    }

    /// The end of an axis that holds `largest`, and whose ticks are exact.
    fn top(self, largest: f64) -> f64 {
        match self {
            Unit::Seconds if largest > 60.0 => {
                let round = TOPS_MINUTES.into_iter().map(|minutes| minutes * 60.0).find(|top| *top >= largest);
                round.unwrap_or_else(|| top(largest / SECONDS_PER_DAY) * SECONDS_PER_DAY)
            }
            Unit::Seconds => top(largest.max(0.001)),
            Unit::Records | Unit::RecordsPerSecond | Unit::Bytes | Unit::BytesPerSecond => top(largest.max(2.0)),
        }
    }
}

/// A line, with a value for each step; none where nothing is known.
pub(crate) struct Line<'a> {
    pub(crate) name: &'a str,
    pub(crate) values: &'a [Option<f32>],
}

/// Lines over the same time.
pub(crate) struct Plot<'a> {
    pub(crate) title: &'a str,
    pub(crate) lines: &'a [Line<'a>],
    pub(crate) unit: Unit,
    /// From one value to the next.
    pub(crate) step_seconds: u32,
    /// When the last value was taken (milliseconds since 1970).
    pub(crate) end: i64,
}

/// The plot with its text.
pub(crate) fn plot(plot: &Plot<'_>) -> Html {
    let steps = plot.lines.iter().map(|line| line.values.len()).max().unwrap_or(0).max(2);
    let largest = plot.lines.iter().filter_map(|line| largest(line.values)).map(|(_, value)| value);
    let top = plot.unit.top(largest.fold(0.0, f64::max));
    let start = at(plot, steps - 1);
    let words: Vec<Words> = plot.lines.iter().map(|line| words(plot, line)).collect();
    let told: Vec<String> = words.iter().map(Words::told).collect();
    html! {
        figure.plot {
            figcaption { strong { (plot.title) } }
            div.value-axis aria-hidden="true" { @for value in [top, top / 2.0, 0.0] { span { (plot.unit.tick(value)) } } }
            svg role="img" viewBox=(format!("0 0 {} {HEIGHT}", steps - 1)) preserveAspectRatio="none" {
                title { (plot.title) ": " (told.join("; ")) }
                path.grid d=(format!("M0 0H{0}M0 {1}H{0}M0 {HEIGHT}H{0}M{2} 0V{HEIGHT}", steps - 1, HEIGHT / 2.0, (steps - 1) as f64 / 2.0)) {}
                @for (line, style) in plot.lines.iter().zip(STYLES) { path.line.(style) d=(path(line.values, steps, top)) {} }
            }
            div.time-axis aria-hidden="true" {
                span { (clock(start)) }
                span { (clock(start.midpoint(plot.end))) }
                span { (clock(plot.end)) span.utc { " UTC" } }
            }
            ul {
                @for (words, style) in words.iter().zip(STYLES) {
                    li { @if plot.lines.len() > 1 { (sample(style)) } (words.text) @if let Some(at) = words.at { " at " (clock(at)) } }
                }
            }
        }
    }
}

/// How a line looks.
fn sample(style: &str) -> Html {
    html! { svg.sample viewBox="0 0 24 8" aria-hidden="true" { path.line.(style) d="M0 4H24" {} } }
}

/// The newest and the largest value, and when that was.
struct Words {
    text: String,
    at: Option<i64>,
}

impl Words {
    fn told(&self) -> String {
        let at = self.at.map(|at| format!(" at {} UTC", time_of_day(at)));
        format!("{}{}", self.text, at.unwrap_or_default())
    }
}

fn words(plot: &Plot<'_>, line: &Line<'_>) -> Words {
    let name = if line.name.is_empty() { String::new() } else { format!("{}: ", line.name) };
    let Some((index, largest)) = largest(line.values) else {
        return Words { text: format!("{name}no data yet"), at: None };
    };
    let now =
        line.values.last().copied().flatten().map_or_else(|| "unknown".to_owned(), |now| plot.unit.text(now.into()));
    let text = format!("{name}{now} now, peak {}", plot.unit.text(largest));
    Words { text, at: Some(at(plot, line.values.len() - 1 - index)) }
}

fn largest(values: &[Option<f32>]) -> Option<(usize, f64)> {
    let known = values.iter().enumerate().filter_map(|(index, value)| Some((index, f64::from((*value)?))));
    known.max_by(|(_, a), (_, b)| a.total_cmp(b))
}

/// So many steps before the end.
fn at(plot: &Plot<'_>, steps: usize) -> i64 {
    let before = i64::from(plot.step_seconds) * 1000 * i64::try_from(steps).unwrap_or(0);
    plot.end.saturating_sub(before)
}

/// `HH:MM`
fn time_of_day(millis: i64) -> String {
    iso(millis).as_deref().and_then(|text| text.get(11..16)).unwrap_or("–").to_owned()
}

/// The same for people; the script shows it in their zone.
fn clock(millis: i64) -> Html {
    html! { time.clock datetime=[iso(millis)] { (time_of_day(millis)) } }
}

/// A round number that is not smaller.
fn top(largest: f64) -> f64 {
    if !(largest > 0.0 && largest.is_finite()) {
        return 1.0;
    }
    let power = 10f64.powf(largest.log10().floor());
    let round = TOPS.into_iter().map(|top| top * power).find(|top| *top >= largest);
    round.unwrap_or(10.0 * power)
}

/// The line as a path that ends at the right; unknown values are gaps, and what is level is one stroke.
fn path(values: &[Option<f32>], steps: usize, top: f64) -> String {
    let first = steps - values.len();
    let height = |index: usize| {
        let value = f64::from(values.get(index).copied().flatten()?);
        // In tenths, so that what looks the same is the same.
        Some(((1.0 - value / top).clamp(0.0, 1.0) * HEIGHT * 10.0).round() / 10.0)
    };
    let mut path = String::new();
    for (index, _) in values.iter().enumerate() {
        let Some(here) = height(index) else { continue };
        let before = index.checked_sub(1).and_then(height);
        let after = height(index + 1);
        // Writing to a String cannot fail.
        let _ = match (before, after) {
            (None, None) => write!(path, "M{} {here}h-.1", first + index),
            (None, Some(_)) => write!(path, "M{} {here}", first + index),
            (Some(before), Some(after)) if before == here && here == after => Ok(()),
            (Some(_), _) => write!(path, "L{} {here}", first + index),
        };
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(values: &[f32]) -> Vec<Option<f32>> {
        values.iter().map(|value| Some(*value)).collect()
    }

    #[test]
    fn a_line_ends_at_the_right_and_has_gaps() {
        let values = [Some(0.0), Some(50.0), None, Some(100.0), None, Some(25.0), Some(25.0), Some(25.0)];
        assert_eq!(path(&values, 10, 100.0), "M2 100L3 50M5 0h-.1M7 75L9 75");
        assert_eq!(path(&[], 10, 100.0), "");
    }

    #[test]
    fn the_top_is_round_and_holds_everything() {
        assert_eq!([0.0, 0.7, 1.0, 1.2, 99.0, 4100.0].map(top), [1.0, 0.8, 1.0, 2.0, 100.0, 6000.0]);
        assert_eq!(
            [0.0, 50.0, 3700.0, 200_000.0].map(|value| Unit::Seconds.top(value)),
            [0.001, 60.0, 7200.0, 345_600.0]
        );
        assert_eq!([f64::NAN, f64::INFINITY, -1.0].map(top), [1.0; 3]);
    }

    #[test]
    fn what_it_shows_is_said() {
        let (first, second) = (known(&[1.0, 9.0, 3.0]), vec![None; 3]);
        let lines = [Line { name: "in", values: &first }, Line { name: "out", values: &second }];
        let unit = Unit::BytesPerSecond;
        let shown = plot(&Plot { title: "Bytes", lines: &lines, unit, step_seconds: 60, end: 3_600_000 }).into_string();
        assert!(
            shown.contains("<title>Bytes: in: 3 B/s now, peak 9 B/s at 00:59 UTC; out: no data yet</title>"),
            "{shown}"
        );
        assert!(
            shown.contains("<span>10 B/s</span><span>5 B/s</span><span>0 B/s</span>")
                && shown.contains("00:59</time></span><span>")
                && shown.contains("00:58</time></span><span>")
                && shown.contains(">01:00</time>"),
            "{shown}"
        );
        assert!(!shown.contains("style="), "the page's policy forbids it");
    }
}
