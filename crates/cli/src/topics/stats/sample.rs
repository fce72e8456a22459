//! What one record adds to the statistics: its size, its group and its number.

use std::hash::{DefaultHasher, Hasher};
use std::str::FromStr;

use serde_json::Value;
use stream_client::FetchedBatch;
use stream_codec::batch::RecordView;
use stream_schema::{FieldPath, RecordJson, parse_json, replace_lone_surrogates};

use super::decimal::Decimal;
use crate::time::format_second;

/// How much of a group's name is kept (bytes).
const NAME_BYTES_MAX: usize = 256;
const HOUR_MS: i64 = 3_600_000;

/// The value of `--by`.
#[derive(Clone, Debug)]
pub(super) enum GroupBy {
    Key,
    Header(String),
    Field(FieldPath),
    Hour,
}

impl FromStr for GroupBy {
    type Err = String;

    fn from_str(text: &str) -> Result<GroupBy, String> {
        match text.split_once(':') {
            None if text == "key" => Ok(GroupBy::Key),
            None if text == "hour" => Ok(GroupBy::Hour),
            Some(("header", name)) if !name.is_empty() => Ok(GroupBy::Header(name.to_owned())),
            Some(("field", path)) => path.parse().map(GroupBy::Field),
            _ => Err("write key, hour, header:NAME or field:JSONPATH, such as field:data.model".to_owned()),
        }
    }
}

/// What the records of a group have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Name {
    /// At most [`NAME_BYTES_MAX`].
    pub(super) bytes: Vec<u8>,
    /// The hash of a longer name's other bytes, which keeps it apart from names that begin alike.
    pub(super) rest: Option<u64>,
}

impl Name {
    pub(super) fn new(name: &[u8]) -> Name {
        if name.len() <= NAME_BYTES_MAX {
            return Name { bytes: name.to_vec(), rest: None };
        }

        // Text is cut between characters, so that it stays text.
        let kept = str::from_utf8(name).map_or(NAME_BYTES_MAX, |text| text.floor_char_boundary(NAME_BYTES_MAX));
        let mut hasher = DefaultHasher::new();
        hasher.write(&name[kept..]);
        Name { bytes: name[..kept].to_vec(), rest: Some(hasher.finish()) }
    }
}

/// One record. It shares no buffer with its batch, and its size is bounded.
pub(super) struct Sample {
    pub(super) partition: i32,
    pub(super) timestamp: i64,
    /// Of the key, the value and the headers, uncompressed.
    pub(super) bytes: u64,
    /// None if the record lacks the key, header, field or timestamp.
    pub(super) group: Option<Name>,
    /// The sum of the numbers at the path of `--sum`, if there are any.
    pub(super) number: Option<Decimal>,
}

impl Sample {
    pub(super) fn new(
        fetched: &FetchedBatch,
        stored: &RecordView,
        decoded: &RecordView,
        by: &GroupBy,
        sum: Option<&FieldPath>,
    ) -> Sample {
        let timestamp = fetched.batch.timestamp_of(stored);
        let field = if let GroupBy::Field(path) = by { Some(path) } else { None };
        let [names, numbers] = decoded.value.as_deref().map(|value| fields(value, [field, sum])).unwrap_or_default();

        let group = match by {
            GroupBy::Key => decoded.key.as_deref().map(Name::new),
            GroupBy::Header(name) => {
                let last = stored.headers.iter().rfind(|header| header.key == name.as_bytes());
                last.and_then(|header| header.value.as_deref()).map(Name::new)
            }
            GroupBy::Field(_) => match &names[..] {
                [] => None,
                [name] => Some(Name::new(name.as_bytes())),
                several => Some(Name::new(Value::from(several).to_string().as_bytes())),
            },
            GroupBy::Hour if timestamp < 0 => None,
            GroupBy::Hour => Some(Name::new(format_second(timestamp - timestamp % HOUR_MS).as_bytes())),
        };

        let mut number = None;
        for addend in numbers.iter().filter_map(|text| Decimal::parse(text)) {
            number.get_or_insert_with(Decimal::default).add(&addend);
        }

        Sample { partition: fetched.partition, timestamp, bytes: size(stored), group, number }
    }
}

fn size(record: &RecordView) -> u64 {
    let headers = record.headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
    let parts = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers);
    parts.flatten().map(|part| part.len() as u64).sum()
}

/// The texts at each path of a JSON value, with every digit of its numbers. A null counts as absent.
fn fields(text: &[u8], paths: [Option<&FieldPath>; 2]) -> [Vec<String>; 2] {
    if paths.iter().all(Option::is_none) {
        return Default::default();
    }
    let Some(value) = parse_json(text) else { return Default::default() };

    // The parser has rounded fractions and very large integers. Only those are worth a second, exact parse.
    let mut may_be_rounded = false;
    let paths = paths.map(|path| {
        let selected = path?.select(&value);
        may_be_rounded |= selected.iter().any(|field| field.is_f64() || field.is_array() || field.is_object());
        if selected.iter().all(|field| field.is_null()) { None } else { path }
    });
    let json = if may_be_rounded {
        let repaired = replace_lone_surrogates(text);
        RecordJson::new(value, str::from_utf8(repaired.as_deref().unwrap_or(text)).ok())
    } else {
        RecordJson::new(value, None)
    };

    paths.map(|path| path.map(|path| json.texts(path, true).collect()).unwrap_or_default())
}
