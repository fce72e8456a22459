//! Parses the fields of a search, and applies them to records.

use std::collections::BTreeSet;
use std::str::FromStr;

use memchr::memmem::Finder;
use serde_json::Value;
use stream_admin::record::has_header;
use stream_admin::time::parse_moment;
use stream_codec::batch::{Batch, RecordView};
use stream_codec::compression::Compression;
use stream_console::{Fault, MessageQuery};
use stream_schema::{FieldPath, MissHint, RecordJson, Where, parse_json};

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

/// The earliest and the latest timestamp (milliseconds).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Times {
    pub(super) since: Option<i64>,
    pub(super) until: Option<i64>,
}

/// Values that the JSON filters could not be applied to.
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
    pub(super) times: Times,
    key: Option<String>,
    header: Option<String>,
    text: Option<Finder<'static>>,
    wheres: Vec<Where>,
    columns: Vec<FieldPath>,
    /// Whether columns have Avro decimals as numbers.
    shows_decimals: bool,
    /// Every uncompressed batch with a match contains these.
    needles: Vec<Finder<'static>>,
    /// Whether key and text are also compared with decoded payloads.
    decodes: bool,
    pub(super) skipped: Skipped,
    hint: MissHint,
}

impl Skipped {
    /// Their offsets in one partition.
    pub(super) fn iter_in(&self, partition: i32) -> impl Iterator<Item = i64> {
        self.records.range((partition, i64::MIN)..=(partition, i64::MAX)).map(|(_, offset)| *offset)
    }

    fn add(&mut self, Location { partition, offset, .. }: Location, reason: &str) {
        self.records.insert((partition, offset));
        self.reason.get_or_insert_with(|| format!("partition {partition} offset {offset}: {reason}"));
    }
}

impl Filter {
    /// Durations count back from `now`. `decodes`: the topic has an Avro or Protobuf schema.
    pub(super) fn parse(query: &MessageQuery, now: i64, decodes: bool) -> Result<Filter, Vec<Fault>> {
        let (search, mut faults) = (&query.search, Vec::new());
        let mut time = |field, text: &str| {
            let moment = (!text.trim().is_empty()).then(|| parse_moment(text, now)).transpose();
            moment.unwrap_or_else(|reason| {
                faults.push(Fault { field, reason });
                None
            })
        };
        let (since, until) = (time("since", &search.since), time("until", &search.until));
        if since.is_some_and(|since| until.is_some_and(|until| since > until)) {
            faults.push(Fault { field: "until", reason: "Until is earlier than Since: swap them".to_owned() });
        }
        let wheres = parse_all("where", &search.wheres, &mut faults);
        let columns = parse_all("columns", &query.columns, &mut faults);
        let texts = [("text", &search.text), ("key", &search.key), ("header", &search.header)];
        for (field, _) in texts.into_iter().filter(|(_, text)| text.len() > TEXT_BYTES_MAX) {
            faults.push(Fault { field, reason: format!("a search text may be at most {TEXT_BYTES_MAX} bytes long") });
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let finder = |text: &str| Finder::new(text).into_owned();
        let header_name = search.header.split('=').next().unwrap_or_default();
        let needles = if decodes { [header_name, "", ""] } else { [header_name, &*search.text, &*search.key] };
        Ok(Filter {
            times: Times { since, until },
            key: given(&search.key),
            header: given(&search.header),
            text: given(&search.text).as_deref().map(finder),
            wheres,
            columns,
            shows_decimals: query.rendering.shows_decimals,
            needles: needles.into_iter().filter(|text| !text.is_empty()).map(finder).collect(),
            decodes,
            ..Filter::default()
        })
    }

    /// False if the batch's bytes already rule out a match.
    pub(super) fn may_match(&self, batch: &Batch) -> bool {
        !matches!(batch.header().attributes.compression(), Ok(Compression::None))
            || self.needles.iter().all(|needle| needle.find(batch.bytes()).is_some())
    }

    /// Whether one record can take long.
    pub(super) fn is_slow(&self) -> bool {
        !self.wheres.is_empty() || !self.columns.is_empty()
    }

    /// Why the JSON filters matched nothing.
    pub(super) fn hint(&self) -> Option<String> {
        self.hint.text(&self.wheres)
    }

    /// The cheapest checks come first.
    pub(super) fn matches(&mut self, location: Location, record: &RecordView, decoder: &mut Decoder<'_>) -> bool {
        let (Times { since, until }, time) = (self.times, location.timestamp);
        since.is_none_or(|since| time >= since)
            && until.is_none_or(|until| time <= until)
            && self.header.as_deref().is_none_or(|header| has_header(record, header))
            && self.has_key(record, decoder)
            && self.has_text(record, decoder)
            && (self.wheres.is_empty() || self.matches_json(location, record, decoder))
    }

    /// The chosen columns of a record: strings as they are, other fields as JSON. A page `cuts` long ones.
    pub(super) fn cells(&self, record: &RecordView, decoder: &mut Decoder<'_>, cuts: bool) -> Vec<Option<String>> {
        if self.columns.is_empty() {
            return Vec::new();
        }
        let steps = |bytes| self.columns.iter().map(|path| path.steps(bytes)).max();
        let value = json_of(record, decoder, steps).ok().flatten();
        let cell = |path: &FieldPath| {
            let mut texts = value.as_ref()?.texts(path, self.shows_decimals).peekable();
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
        let Some(wanted) = &self.key else { return true };
        let Some(key) = &record.key else { return false };
        let is_wanted = |json: &str| json == wanted || parse_json(json.as_bytes()).is_some_and(|key| key == *wanted);
        key == wanted || (self.decodes && decoder.key(record).ok().flatten().is_some_and(|key| key.has_form(is_wanted)))
    }

    fn has_text(&self, record: &RecordView, decoder: &mut Decoder<'_>) -> bool {
        let Some(text) = &self.text else { return true };
        let contains = |bytes: &[u8]| text.find(bytes).is_some();
        record.value.as_deref().is_some_and(contains)
            || (self.decodes
                && decoder
                    .value(record)
                    .ok()
                    .flatten()
                    .is_some_and(|value| value.has_form(|json| contains(json.as_bytes()))))
    }

    fn matches_json(&mut self, location: Location, record: &RecordView, decoder: &mut Decoder<'_>) -> bool {
        let value = match json_of(record, decoder, |bytes| self.wheres.iter().map(|filter| filter.steps(bytes)).max()) {
            Ok(Some(value)) => value,
            Ok(None) => return false,
            Err(reason) => {
                self.skipped.add(location, &reason);
                return false;
            }
        };
        let is_match = self.wheres.iter().all(|filter| filter.finds(&value));
        if !is_match {
            self.hint.observe(&self.wheres, &value);
        }
        is_match
    }
}

fn parse_all<T: FromStr<Err = String>>(field: &'static str, texts: &[String], faults: &mut Vec<Fault>) -> Vec<T> {
    let parse = |text: &String| text.parse().map_err(|reason| faults.push(Fault { field, reason })).ok();
    texts.iter().filter_map(parse).collect()
}

/// None if the value is not JSON. `steps` is the cost of the paths for a size; an error says why the value is not parsed.
fn json_of(
    record: &RecordView,
    decoder: &mut Decoder<'_>,
    steps: impl Fn(usize) -> Option<usize>,
) -> Result<Option<RecordJson>, String> {
    let Some(stored) = &record.value else { return Ok(None) };
    let check_size = |bytes: usize| match bytes > JSON_BYTES_MAX || steps(bytes) > Some(STEPS_MAX) {
        true => Err("the value is too large for this JSON path".to_owned()),
        false => Ok(()),
    };
    let parse = |text: &[u8]| check_size(text.len()).map(|()| parse_json(text));

    let forms = |decoded: Decoded<'_>| Ok((decoded.fields()?, decoded.fields_with_decimals()));
    let (value, with_decimals) = match decoder.value(record).and_then(|decoded| decoded.map(forms).transpose()) {
        Ok(Some((json, with_decimals))) => (parse(json.as_bytes())?, with_decimals),
        Ok(None) => (parse(stored)?, None),
        Err(reason) => {
            // Framed JSON needs no schema.
            let object = parse(stream_schema::unframe(stored, None).1)?.filter(Value::is_object);
            (Some(object.ok_or(reason)?), None)
        }
    };

    // A large scale makes this form much longer than the other.
    if let Some(text) = &with_decimals {
        check_size(text.len())?;
    }
    Ok(value.map(|value| RecordJson::new(value, with_decimals.as_deref())))
}
