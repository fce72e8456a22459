//! Parses the fields of a search, and applies them to records.

use std::collections::BTreeSet;
use std::str::FromStr;

use memchr::memmem::Finder;
use serde_json::Value;
use stream_admin::selection::{Criteria, TextSearch, TimeError, TimeRange, TimeTexts};
use stream_codec::batch::{Batch, RecordView};
use stream_codec::compression::Compression;
use stream_console::{Fault, MessageQuery};
use stream_schema::{FieldPath, RecordJson, Where, parse_json};

use super::select::Location;
use crate::console::decoder::{Decoded, Decoder};

/// Larger values are not parsed for a JSON path: the tree takes many times their size (bytes).
const JSON_BYTES_MAX: usize = 1024 * 1024;
/// Steps that a path may take through one value.
const STEPS_MAX: usize = 100_000_000;
/// Longest search text (bytes).
const TEXT_BYTES_MAX: usize = 4096;
/// Longest cell of a chosen column.
const CELL_CHARS_MAX: usize = 200;

/// What the filter says about a record.
#[derive(Debug)]
pub(super) enum Verdict {
    Rejected,
    /// With its value, parsed once for the JSON filters and the columns. An error says why the columns cannot be read.
    Matches(Result<Option<RecordJson>, String>),
    /// It passes all else, and the JSON filters cannot be applied, for this reason.
    Undecided(String),
}

/// Values that a page has left out, because the JSON filters could not be applied to them.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    /// Partition and offset: a scan may read a record twice.
    records: BTreeSet<(i32, i64)>,
    /// About the first of them.
    pub(super) reason: Option<String>,
}

/// What a record has to match, and the fields to show of it.
#[derive(Debug, Default)]
pub(super) struct Filter {
    pub(super) criteria: Criteria,
    columns: Vec<FieldPath>,
    /// Whether columns have Avro decimals as numbers.
    shows_decimals: bool,
    /// Every uncompressed batch with a match contains these: the header's name and the key.
    needles: Vec<Finder<'static>>,
    /// Whether key and text are also compared with decoded payloads.
    decodes: bool,
    pub(super) skipped: Skipped,
}

impl Skipped {
    /// Their offsets in one partition.
    pub(super) fn iter_in(&self, partition: i32) -> impl Iterator<Item = i64> {
        self.records.range((partition, i64::MIN)..=(partition, i64::MAX)).map(|(_, offset)| *offset)
    }

    pub(super) fn add(&mut self, Location { partition, offset, .. }: Location, reason: &str) {
        self.records.insert((partition, offset));
        self.reason.get_or_insert_with(|| format!("partition {partition} offset {offset}: {reason}"));
    }
}

impl Filter {
    /// Durations count back from `now`. `decodes`: the topic has an Avro or Protobuf schema.
    pub(super) fn parse(query: &MessageQuery, now: i64, decodes: bool) -> Result<Filter, Vec<Fault>> {
        let search = &query.search;
        let [since, until, before] = [&search.since, &search.until, &search.before]
            .map(|text| Some(text.as_str()).filter(|text| !text.trim().is_empty()));
        let mut faults = Vec::new();
        let times = TimeRange::parse(TimeTexts { since, until, before }, now, "").unwrap_or_else(|errors| {
            faults.extend(errors.into_iter().map(|TimeError { field, reason }| Fault { field, reason }));
            TimeRange::default()
        });

        let wheres: Vec<Where> = parse_all("where", &search.wheres, &mut faults);
        let columns = parse_all("columns", &query.columns, &mut faults);
        let texts = [("text", &search.text), ("key", &search.key), ("header", &search.header)];
        for (field, _) in texts.into_iter().filter(|(_, text)| text.len() > TEXT_BYTES_MAX) {
            faults.push(Fault { field, reason: format!("a search text may be at most {TEXT_BYTES_MAX} bytes long") });
        }
        if !faults.is_empty() {
            return Err(faults);
        }

        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let criteria = Criteria {
            times,
            headers: Vec::from_iter(given(&search.header)),
            key: given(&search.key),
            text: given(&search.text).as_deref().map(TextSearch::new),
            wheres,
            ..Criteria::default()
        };

        let header_name = search.header.split('=').next().unwrap_or_default();
        let needles = [header_name, if decodes { "" } else { search.key.as_str() }];
        let finder = |text: &str| Finder::new(text).into_owned();
        Ok(Filter {
            criteria,
            columns,
            shows_decimals: query.rendering.shows_decimals,
            needles: needles.into_iter().filter(|text| !text.is_empty()).map(finder).collect(),
            decodes,
            skipped: Skipped::default(),
        })
    }

    /// False if the batch's bytes already rule out a match.
    pub(super) fn may_match(&self, batch: &Batch) -> bool {
        if !matches!(batch.header().attributes.compression(), Ok(Compression::None)) {
            return true;
        }
        self.needles.iter().all(|needle| needle.find(batch.bytes()).is_some())
            && (self.decodes || self.criteria.text.as_ref().is_none_or(|text| text.may_be_in(batch.bytes())))
    }

    /// Whether one record can take long.
    pub(super) fn is_slow(&self) -> bool {
        !self.criteria.wheres.is_empty() || !self.columns.is_empty()
    }

    /// The cheapest checks come first.
    pub(super) fn check(&mut self, timestamp: i64, record: &RecordView, decoder: &mut Decoder<'_>) -> Verdict {
        let is_candidate = self.criteria.times.contains(timestamp)
            && self.criteria.has_headers(record)
            && self.has_key(record, decoder)
            && self.has_text(record, decoder);
        if !is_candidate {
            return Verdict::Rejected;
        }

        let column_steps = |bytes: usize| self.columns.iter().map(|path| path.steps(bytes)).max();
        if self.criteria.wheres.is_empty() {
            let value = if self.columns.is_empty() { Ok(None) } else { json_of(record, decoder, column_steps) };
            return Verdict::Matches(value.map(|value| value.map(|(json, _)| json)));
        }

        let filter_steps = |bytes: usize| self.criteria.wheres.iter().map(|filter| filter.steps(bytes)).max();
        match json_of(record, decoder, filter_steps) {
            Err(reason) => Verdict::Undecided(reason),
            Ok(Some((json, bytes))) if self.criteria.check_fields(&json) => {
                Verdict::Matches(check_size(bytes, column_steps(bytes)).map(|()| Some(json)))
            }
            Ok(_) => Verdict::Rejected,
        }
    }

    /// The chosen columns of a value: strings as they are, other fields as JSON. A page `cuts` long ones.
    pub(super) fn cells(&self, value: Option<&RecordJson>, cuts: bool) -> Vec<Option<String>> {
        let cell = |path: &FieldPath| {
            let mut texts = value?.texts(path, self.shows_decimals).peekable();
            let has_fields = texts.peek().is_some();
            let mut cell = String::new();
            for (index, text) in texts.enumerate() {
                cell.extend([if index > 0 { ", " } else { "" }, &text]);
                if cuts && let Some((cut, _)) = cell.char_indices().nth(CELL_CHARS_MAX) {
                    return Some(format!("{}…", &cell[..cut]));
                }
            }
            has_fields.then_some(cell)
        };
        self.columns.iter().map(cell).collect()
    }

    fn has_key(&self, record: &RecordView, decoder: &mut Decoder<'_>) -> bool {
        let is_wanted = |json: &str| self.criteria.is_decoded_key(json.as_bytes());
        self.criteria.is_stored_key(record.key.as_deref())
            || (self.decodes && decoder.key(record).ok().flatten().is_some_and(|key| key.has_form(is_wanted)))
    }

    fn has_text(&self, record: &RecordView, decoder: &mut Decoder<'_>) -> bool {
        let contains = |json: &str| self.criteria.has_text(Some(json.as_bytes()));
        self.criteria.has_text(record.value.as_deref())
            || (self.decodes && decoder.value(record).ok().flatten().is_some_and(|value| value.has_form(contains)))
    }
}

fn parse_all<T: FromStr<Err = String>>(field: &'static str, texts: &[String], faults: &mut Vec<Fault>) -> Vec<T> {
    let parse = |text: &String| text.parse().map_err(|reason| faults.push(Fault { field, reason })).ok();
    texts.iter().filter_map(parse).collect()
}

/// The parsed value and the size of its text; none if it is not JSON. `steps` is the cost of the paths for a size. An
/// error says why the value is not parsed.
fn json_of(
    record: &RecordView,
    decoder: &mut Decoder<'_>,
    steps: impl Fn(usize) -> Option<usize>,
) -> Result<Option<(RecordJson, usize)>, String> {
    let Some(stored) = &record.value else { return Ok(None) };
    let mut bytes = 0;
    let mut parse = |text: &[u8]| {
        bytes = text.len();
        check_size(bytes, steps(bytes)).map(|()| parse_json(text))
    };

    let forms = |decoded: Decoded<'_>| Ok((decoded.fields()?, decoded.fields_with_decimals(), decoded.is_protobuf()));
    let (value, with_decimals, is_protobuf) =
        match decoder.value(record).and_then(|decoded| decoded.map(forms).transpose()) {
            Ok(Some((json, with_decimals, is_protobuf))) => (parse(json.as_bytes())?, with_decimals, is_protobuf),
            Ok(None) => (parse(stored)?, None, false),
            Err(reason) => {
                // Framed JSON needs no schema.
                let object = parse(stream_schema::unframe(stored, None).1)?.filter(Value::is_object);
                (Some(object.ok_or(reason)?), None, false)
            }
        };

    // A large scale makes this form much longer than the other.
    if let Some(text) = &with_decimals {
        bytes = bytes.max(text.len());
        check_size(bytes, steps(bytes))?;
    }
    Ok(value.map(|value| (RecordJson::new(value, with_decimals.as_deref()).with_wrappers(is_protobuf), bytes)))
}

fn check_size(bytes: usize, steps: Option<usize>) -> Result<(), String> {
    if bytes > JSON_BYTES_MAX || steps > Some(STEPS_MAX) {
        return Err("the value is too large for this JSON path".to_owned());
    }
    Ok(())
}
