//! What a search asks for, read from what somebody typed.

use std::str::FromStr;

use memchr::memmem::Finder;
use serde_json::Value;
use stream_cli::parse_moment;
use stream_codec::batch::{Batch, RecordView};
use stream_codec::compression::Compression;
use stream_http::console::{Fault, Search};
use stream_schema::{Where, parse_json};

use super::reading::Reading;

/// Values that are larger are not opened for a JSON path: in memory they take many times that (bytes).
const JSON_BYTES_MAX: usize = 1024 * 1024;
/// Steps that a path may take through one value.
const STEPS_MAX: usize = 100_000_000;
/// Longest text of a condition (bytes).
const CONDITION_BYTES_MAX: usize = 4096;

/// The earliest and the latest time of records (milliseconds).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Times {
    pub(super) since: Option<i64>,
    pub(super) until: Option<i64>,
}

/// What a record has to have.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    pub(super) times: Times,
    key: Option<String>,
    header: Option<String>,
    text: Option<Finder<'static>>,
    wheres: Vec<Where>,
    /// What stands in each batch that has such a record, unless it is compressed.
    needles: Vec<Finder<'static>>,
    /// Records whose values were too large for a path.
    pub(super) unjudged: u64,
}

impl Conditions {
    /// `now` is the moment that durations count from.
    pub(super) fn parse(search: &Search, now: i64) -> Result<Conditions, Vec<Fault>> {
        let mut faults = Vec::new();
        let mut time = |field, text: &str| {
            let moment = (!text.trim().is_empty()).then(|| parse_moment(text, now)).transpose();
            moment.unwrap_or_else(|reason| {
                faults.push(Fault { field, reason });
                None
            })
        };
        let (since, until) = (time("since", &search.since), time("until", &search.until));
        if since.is_some_and(|since| until.is_some_and(|until| since > until)) {
            let reason = "this is before the time that the search begins with: exchange the two".to_owned();
            faults.push(Fault { field: "until", reason });
        }
        let mut wheres = Vec::new();
        for text in &search.wheres {
            match Where::from_str(text) {
                Ok(condition) => wheres.push(condition),
                Err(reason) => faults.push(Fault { field: "where", reason }),
            }
        }
        let texts = [("text", &search.text), ("key", &search.key), ("header", &search.header)];
        let wheres_too = search.wheres.iter().map(|text| ("where", text));
        for (field, _) in texts.into_iter().chain(wheres_too).filter(|(_, text)| text.len() > CONDITION_BYTES_MAX) {
            faults.push(Fault { field, reason: format!("at most {CONDITION_BYTES_MAX} bytes can be looked for") });
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let finder = |text: &str| Finder::new(text).into_owned();
        let header_name = search.header.split('=').next().unwrap_or_default();
        let needles = [&*search.text, &*search.key, header_name].into_iter().filter(|text| !text.is_empty());
        Ok(Conditions {
            times: Times { since, until },
            key: given(&search.key),
            header: given(&search.header),
            text: given(&search.text).as_deref().map(finder),
            wheres,
            needles: needles.map(finder).collect(),
            unjudged: 0,
        })
    }

    /// Whether a batch can have a record that is wanted, as far as that is seen without opening it.
    pub(super) fn may_be_in(&self, batch: &Batch) -> bool {
        !matches!(batch.header().attributes.compression(), Ok(Compression::None))
            || self.needles.iter().all(|needle| needle.find(batch.bytes()).is_some())
    }

    /// Whether one record can take long.
    pub(super) fn are_slow(&self) -> bool {
        !self.wheres.is_empty()
    }

    /// The cheapest questions come first.
    pub(super) fn is_wanted(&mut self, timestamp: i64, record: &RecordView, reading: &mut Reading<'_>) -> bool {
        let Times { since, until } = self.times;
        let is_in_time = since.is_none_or(|since| timestamp >= since) && until.is_none_or(|until| timestamp <= until);
        let is_key = |key: &String| record.key.as_deref() == Some(key.as_bytes());
        if !is_in_time || !self.key.as_ref().is_none_or(is_key) {
            return false;
        }
        if !self.header.as_deref().is_none_or(|wanted| has_header(record, wanted)) {
            return false;
        }
        let value = record.value.as_deref();
        let has_text = |text: &Finder<'static>| value.is_some_and(|value| text.find(value).is_some());
        self.text.as_ref().is_none_or(has_text) && (self.wheres.is_empty() || self.has_paths(record, reading))
    }

    fn has_paths(&mut self, record: &RecordView, reading: &mut Reading<'_>) -> bool {
        let Some(value) = &record.value else { return false };
        if value.len() > JSON_BYTES_MAX || self.wheres.iter().any(|path| path.steps(value.len()) > STEPS_MAX) {
            self.unjudged += 1;
            return false;
        }
        let value: Option<Value> = match reading.value(record) {
            Ok(Some(read)) => parse_json(read.json.as_bytes()),
            _ => parse_json(value),
        };
        value.is_some_and(|value| self.wheres.iter().all(|path| path.finds(&value)))
    }
}

/// `name`, or `name=value`.
fn has_header(record: &RecordView, wanted: &str) -> bool {
    record.headers.iter().any(|header| {
        let is_pair = || {
            let (name, value) = wanted.split_once('=')?;
            Some(header.key == name.as_bytes() && header.value.as_deref() == Some(value.as_bytes()))
        };
        header.key == wanted.as_bytes() || is_pair() == Some(true)
    })
}
