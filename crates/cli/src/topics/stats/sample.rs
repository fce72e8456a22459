//! What one record adds to the statistics: its size, its group and its numbers.

use std::hash::{DefaultHasher, Hasher};
use std::str::FromStr;

use serde_json::Value;
use stream_client::FetchedBatch;
use stream_codec::batch::RecordView;
use stream_schema::FieldPath;

use super::decimal::Decimal;
use crate::consume::filter::Selected;
use crate::time::format_moment;

/// How much of a group's name is kept (bytes).
const NAME_BYTES_MAX: usize = 256;

/// A value of `--by`.
#[derive(Clone, Debug)]
pub(super) enum GroupBy {
    Key,
    Header(String),
    Field(FieldPath),
    Period(Period),
}

/// In UTC.
#[derive(Clone, Copy, Debug)]
pub(super) enum Period {
    Hour,
    Day,
    Month,
}

impl FromStr for GroupBy {
    type Err = String;

    fn from_str(text: &str) -> Result<GroupBy, String> {
        match text.split_once(':') {
            None if text == "key" => Ok(GroupBy::Key),
            None if text == "hour" => Ok(GroupBy::Period(Period::Hour)),
            None if text == "day" => Ok(GroupBy::Period(Period::Day)),
            None if text == "month" => Ok(GroupBy::Period(Period::Month)),
            Some(("header", name)) if !name.is_empty() => Ok(GroupBy::Header(name.to_owned())),
            Some(("field", path)) => path.parse().map(GroupBy::Field),
            _ => Err("write key, hour, day, month, header:NAME or field:JSONPATH, such as field:data.model".to_owned()),
        }
    }
}

impl GroupBy {
    /// The word that `--by` begins with.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            GroupBy::Key => "key",
            GroupBy::Header(_) => "header",
            GroupBy::Field(_) => "field",
            GroupBy::Period(Period::Hour) => "hour",
            GroupBy::Period(Period::Day) => "day",
            GroupBy::Period(Period::Month) => "month",
        }
    }

    /// Tells its column from those of other groupings.
    pub(super) fn label(&self) -> String {
        match self {
            GroupBy::Header(name) => name.clone(),
            GroupBy::Field(path) => path.to_string(),
            GroupBy::Key | GroupBy::Period(_) => self.kind().to_owned(),
        }
    }
}

impl Period {
    /// `2026-03-01T12:00:00Z`, `2026-03-01` or `2026-03`. None for a record without a timestamp.
    fn name(self, timestamp: i64) -> Option<String> {
        let moment = format_moment(timestamp);
        let (day, time) = moment.split_once('T')?;
        Some(match self {
            Period::Hour => format!("{day}T{}:00:00Z", time.get(..2)?),
            Period::Day => day.to_owned(),
            Period::Month => day.rsplit_once('-')?.0.to_owned(),
        })
    }
}

/// What the records of a group have in common, for one `--by`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Name {
    /// At most [`NAME_BYTES_MAX`].
    pub(super) bytes: Vec<u8>,
    /// The hash of a longer name's other bytes, which keeps it apart from names that begin alike.
    pub(super) rest: Option<u64>,
}

/// A name for each `--by`; none if the record lacks the key, header, field or timestamp.
pub(super) type Names = Vec<Option<Name>>;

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
    pub(super) group: Names,
    /// For each `--sum`, the sum of the numbers at its path, if there are any.
    pub(super) numbers: Vec<Option<Decimal>>,
}

impl Sample {
    pub(super) fn new(
        fetched: &FetchedBatch,
        stored: &RecordView,
        selected: &Selected,
        by: &[GroupBy],
        sums: &[FieldPath],
    ) -> Sample {
        let timestamp = fetched.batch.timestamp_of(stored);
        let texts = |path: &FieldPath| selected.fields.as_ref().map(|json| json.exact_texts(path)).unwrap_or_default();

        let name = |by: &GroupBy| match by {
            GroupBy::Key => selected.record.key.as_deref().map(Name::new),
            GroupBy::Header(name) => {
                let last = stored.headers.iter().rfind(|header| header.key == name.as_bytes());
                last.and_then(|header| header.value.as_deref()).map(Name::new)
            }
            GroupBy::Field(path) => match &texts(path)[..] {
                [] => None,
                [name] => Some(Name::new(name.as_bytes())),
                several => Some(Name::new(Value::from(several).to_string().as_bytes())),
            },
            GroupBy::Period(period) => period.name(timestamp).map(|name| Name::new(name.as_bytes())),
        };

        let number = |path: &FieldPath| {
            texts(path).iter().filter_map(|text| Decimal::parse(text)).reduce(|mut sum, addend| {
                sum.add(&addend);
                sum
            })
        };

        Sample {
            partition: fetched.partition,
            timestamp,
            bytes: size(stored),
            group: by.iter().map(name).collect(),
            numbers: sums.iter().map(number).collect(),
        }
    }
}

fn size(record: &RecordView) -> u64 {
    let headers = record.headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
    let parts = [record.key.as_ref(), record.value.as_ref()].into_iter().chain(headers);
    parts.flatten().map(|part| part.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_ends_with_its_last_millisecond() {
        let march = 1_772_323_200_000;
        let names = |time| [Period::Hour, Period::Day, Period::Month].map(|period| period.name(time).unwrap());
        assert_eq!(names(march - 1), ["2026-02-28T23:00:00Z", "2026-02-28", "2026-02"]);
        assert_eq!(names(march), ["2026-03-01T00:00:00Z", "2026-03-01", "2026-03"]);
        assert_eq!(Period::Month.name(-1), None);
    }
}
