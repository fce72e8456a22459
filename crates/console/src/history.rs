//! Charts of the last hours, for `/history` and for other pages. The parameter `hours` selects the range.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::address::Address;
use super::frame::Page;
use super::parts::missing::{Missing, banner};
use super::parts::plot::{Line, Plot, Unit, plot};
use super::parts::text::foreign;
use super::parts::time::time;
use super::{Asked, Right};

/// What can be chosen, the first where nothing is.
const RANGES_HOURS: [u32; 3] = [1, 6, 24];

/// Rates and lags over time.
pub trait History {
    /// What is kept of the last hours: 1, 6 or 24.
    fn past(&self, subject: PastOf<'_>, hours: u32) -> Past;
}

/// What a history is of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PastOf<'a> {
    /// All brokers together.
    Cluster,
    /// One broker.
    Broker(i32),
    /// A topic.
    Topic(&'a str),
    /// A group.
    Group(&'a str),
}

/// Values over the same time.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Past {
    /// The interval between values; each is the mean over its interval.
    pub step_seconds: u32,
    /// The time of the last values (milliseconds since 1970).
    pub end: i64,
    /// When the broker, or the last of the brokers, started recording (milliseconds since 1970).
    pub since: i64,
    /// Empty if there is no data.
    pub tracks: Vec<Track>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// One quantity.
#[derive(Clone, PartialEq, Debug, Default, JsonSchema, Serialize)]
pub struct Track {
    /// The quantity and its unit.
    pub name: &'static str,
    /// Oldest first; null where unknown.
    pub values: Vec<Option<f32>>,
}

/// A chart, with the label and the track of each line.
struct Drawing {
    title: &'static str,
    unit: Unit,
    lines: &'static [(&'static str, &'static str)],
}

/// The fetch tracks are not drawn: they mostly measure how long consumers choose to wait for records.
const DRAWINGS: &[Drawing] = &[
    Drawing { title: "Records in", unit: Unit::RecordsPerSecond, lines: &[("", "records_in_per_second")] },
    Drawing {
        title: "Throughput",
        unit: Unit::BytesPerSecond,
        lines: &[("In", "bytes_in_per_second"), ("Out", "bytes_out_per_second")],
    },
    Drawing {
        title: "Produce latency",
        unit: Unit::Seconds,
        lines: &[("p50", "produce_median_seconds"), ("p99", "produce_p99_seconds")],
    },
    Drawing { title: "Consumer lag", unit: Unit::Records, lines: &[("", "lag_records")] },
    Drawing { title: "Time lag", unit: Unit::Seconds, lines: &[("", "lag_seconds")] },
    Drawing { title: "Free disk", unit: Unit::Bytes, lines: &[("", "disk_free_bytes")] },
];

/// What the address asks for; none if `broker` is malformed.
fn subject(asked: &Asked) -> Option<PastOf<'_>> {
    match ["topic", "group", "broker"].map(|name| asked.address.text(name)) {
        [Some(topic), ..] => Some(PastOf::Topic(topic)),
        [_, Some(group), _] => Some(PastOf::Group(group)),
        // Scripts may add up the responses of all brokers.
        [.., None] if asked.is_json() => Some(PastOf::Broker(asked.node_id())),
        [.., None | Some("all")] => Some(PastOf::Cluster),
        [.., Some(id)] => id.parse().ok().map(PastOf::Broker),
    }
}

/// What somebody needs to see it.
pub(super) fn right(address: &Address) -> Right<'_> {
    let named = address.text("topic").map(Right::Topic).or_else(|| address.text("group").map(Right::Group));
    named.unwrap_or(Right::Cluster)
}

/// `/history`, also with `broker=N`, `topic=T` or `group=G`.
pub(crate) fn answer(asked: &Asked) -> Response {
    let Some(subject) = subject(asked) else {
        return asked.told(StatusCode::BAD_REQUEST, "The parameter broker must be a broker's id, or all.");
    };
    asked.show(&past(asked, subject), |past| {
        let title = match subject {
            PastOf::Cluster => html! { "the cluster" },
            PastOf::Broker(id) => html! { "broker " (id) },
            PastOf::Topic(name) => html! { "topic " (foreign(name)) },
            PastOf::Group(name) => html! { "group " (foreign(name)) },
        };
        let live = html! { h1 { "History of " (title) } (shown(&asked.address, subject, past)) };
        Page { title: "History".to_owned(), live, still: Html::default() }
    })
}

/// For the overview and a broker's page; nothing without data or permission.
pub(crate) fn of_brokers(asked: &Asked, subject: PastOf<'_>) -> Html {
    let past = past(asked, subject);
    html! { @if !past.tracks.is_empty() { (section(asked, subject, &past)) } }
}

/// For the page of a group.
pub(crate) fn group(asked: &Asked, name: &str) -> Html {
    let subject = PastOf::Group(name);
    section(asked, subject, &past(asked, subject))
}

fn section(asked: &Asked, subject: PastOf<'_>, past: &Past) -> Html {
    html! { h2 { "History" } (shown(&asked.address, subject, past)) }
}

fn past(asked: &Asked, subject: PastOf<'_>) -> Past {
    asked.visit.console.past(subject, hours(&asked.address))
}

fn hours(address: &Address) -> u32 {
    let wanted = address.number("hours").filter(|hours| RANGES_HOURS.contains(hours));
    wanted.unwrap_or(RANGES_HOURS[0])
}

/// The plots of what there is, and how far back it goes.
fn shown(address: &Address, subject: PastOf<'_>, past: &Past) -> Html {
    let hours = hours(address);
    let begin = past.end.saturating_sub(i64::from(hours) * 3_600_000);
    html! {
        (banner(&past.missing))
        p.ranges {
            "Last"
            @for range in RANGES_HOURS {
                a href=(address.with(&[("hours", &range.to_string())])) aria-current=[(range == hours).then_some("true")] {
                    @if range == 1 { "hour" } @else { (range) " hours" }
                }
            }
        }
        @if past.tracks.iter().all(|track| track.values.is_empty()) {
            @if past.missing.is_empty() { p.empty { (nothing(subject)) } }
        } @else {
            div.plots { @for drawing in DRAWINGS { (drawn(drawing, past)) } }
        }
        @if let PastOf::Broker(_) = subject { p.note { "Consumer lag covers the groups that this broker coordinates." } }
        @if subject == PastOf::Cluster { p.note { "Produce latency is that of the slowest broker, and free disk that of the fullest log directory." } }
        @if past.since > begin {
            p.note {
                "History is kept in memory, "
                @if subject == PastOf::Cluster { "so sums have a gap before the last broker" } @else { "since the broker" }
                " started at " (time(past.since)) "."
            }
        }
    }
}

/// Why there is no plot.
fn nothing(subject: PastOf<'_>) -> &'static str {
    match subject {
        PastOf::Cluster | PastOf::Broker(_) => {
            "No data yet. The first values appear a few seconds after the broker starts."
        }
        PastOf::Topic(_) => {
            "No data for this topic: it had no new records recently, or is not among the busiest topics."
        }
        PastOf::Group(_) => "No data for this group: it had no lag recently, or is not among the groups with the most.",
    }
}

fn drawn(drawing: &Drawing, past: &Past) -> Html {
    let track = |name: &str| past.tracks.iter().find(|track| track.name == name);
    let lines = drawing.lines.iter().filter_map(|(name, of)| Some(Line { name, values: &track(of)?.values }));
    let lines: Vec<Line<'_>> = lines.collect();
    let Drawing { title, unit, .. } = *drawing;
    html! { @if !lines.is_empty() { (plot(&Plot { title, lines: &lines, unit, step_seconds: past.step_seconds, end: past.end })) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &str, past: &Past) -> String {
        shown(&Address::parse("/groups/a", query), PastOf::Group("a"), past).into_string()
    }

    #[test]
    fn what_is_there_is_drawn_and_its_beginning_told() {
        let end = 100 * 3_600_000;
        let track = Track { name: "lag_records", values: vec![Some(1200.0), None, Some(3.0)] };
        let mut past = Past { step_seconds: 10, end, since: end - 60_000, tracks: vec![track], ..Past::default() };
        let young = page("hours=6&q=x", &past);
        assert!(
            young.contains("3 records now, peak 1,200 records at 03:59") && !young.contains("Free disk"),
            "{young}"
        );
        assert!(young.contains("since the broker started at <time"), "{young}");
        assert!(young.contains("href=\"/groups/a?q=x&amp;hours=24\">24 hours</a>"), "{young}");
        assert!(young.contains("aria-current=\"true\">6 hours</a>"), "{young}");
        past.since = 0;
        assert!(!page("", &past).contains("since the broker started"));
    }

    #[test]
    fn where_nothing_is_known_it_is_said() {
        let page = page("hours=7", &Past::default());
        assert!(page.contains("it had no lag recently") && page.contains("aria-current=\"true\">hour</a>"), "{page}");
    }
}
