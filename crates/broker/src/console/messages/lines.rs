//! Records as lines of a file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use stream_admin::csv::{field_cell, text_cell};
use stream_admin::record;
use stream_admin::time::format_moment;
use stream_client::Uncommitted;
use stream_codec::batch::RecordView;
use stream_console::{FileFormat, MessageQuery};

use super::select::Location;

/// What a table begins with. The first character says to spreadsheets that this is UTF-8. What is no text stands in base64, in a column of
/// its own.
const HEADINGS: &str = "\u{feff}topic,partition,offset,timestamp,key,key_base64,value,value_base64,headers,problem";
const COLUMNS: [&str; 6] = ["key", "key_base64", "value", "value_base64", "headers", "problem"];
/// Follows those if uncommitted records are included.
const TRANSACTION_COLUMN: &str = "transaction";

/// What stands before the first record. The query's own columns come last.
pub(super) fn beginning(format: FileFormat, query: &MessageQuery) -> String {
    if format == FileFormat::JsonLines {
        return String::new();
    }

    let mut row = HEADINGS.to_owned();
    if query.reads_uncommitted {
        row = row + "," + TRANSACTION_COLUMN;
    }
    query.columns.iter().fold(row, |row, path| row + "," + &text_cell(path)) + "\r\n"
}

/// One record.
pub(super) struct Line<'a> {
    pub(super) topic: &'a str,
    pub(super) location: Location,
    /// With its key and value decoded.
    pub(super) record: &'a RecordView,
    /// Whether the value could not be decoded, and is the stored bytes.
    pub(super) is_raw: bool,
    /// Why the value could not be decoded, or why the JSON filters or the columns could not be applied to it.
    pub(super) problem: Option<String>,
    pub(super) transaction: Option<Uncommitted>,
    /// The query's own columns.
    pub(super) fields: &'a [Option<String>],
}

impl Line<'_> {
    pub(super) fn encode(self, format: FileFormat, has_transaction_column: bool) -> Vec<u8> {
        let Line { topic, location, record, is_raw, problem, transaction, fields } = self;
        let Location { partition, offset, timestamp } = location;
        let mut object = record::as_json(topic, partition, offset, timestamp, record);
        record::mark(&mut object, transaction);
        if let Some(problem) = problem {
            object["problem"] = problem.into();
        }
        if format == FileFormat::JsonLines {
            return format!("{object}\n").into();
        }

        // Binary values can be valid UTF-8, but a spreadsheet would drop their control characters.
        if let Some(value) = record.value.as_ref().filter(|_| is_raw) {
            object["value"] = Value::Null;
            object["value_base64"] = STANDARD.encode(value).into();
        }

        let mut row = format!("{},{partition},{offset},{}", text_cell(topic), format_moment(timestamp));
        for column in COLUMNS.into_iter().chain(has_transaction_column.then_some(TRANSACTION_COLUMN)) {
            row.push(',');
            row += &match object.get(column) {
                None | Some(Value::Null) => String::new(),
                Some(Value::String(text)) => text_cell(text),
                Some(other) => text_cell(&other.to_string()),
            };
        }

        for field in fields {
            row.push(',');
            row.extend(field.as_deref().filter(|field| !field.is_empty()).map(field_cell));
        }
        (row + "\r\n").into()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn encode(value: &'static [u8], problem: Option<&str>, format: FileFormat) -> String {
        let value = Some(Bytes::from_static(value));
        let line = Line {
            topic: "t",
            location: Location { partition: 3, offset: 7, timestamp: 1000 },
            record: &RecordView { offset_delta: 0, timestamp_delta: 0, key: None, value, headers: Vec::new() },
            is_raw: problem.is_some(),
            problem: problem.map(str::to_owned),
            transaction: None,
            fields: &[],
        };
        String::from_utf8(line.encode(format, false)).unwrap()
    }

    #[test]
    fn what_is_no_text_has_a_column_of_its_own() {
        let row = encode(&[0xff, 0], None, FileFormat::Csv);
        assert_eq!(row, "\"t\",3,7,1970-01-01T00:00:01.000Z,,,,\"/wA=\",\"[]\",\r\n");
        assert!(encode(b"{}", None, FileFormat::JsonLines).ends_with("\"topic\":\"t\",\"value\":\"{}\"}\n"));
    }

    #[test]
    fn an_undecodable_value_is_marked_and_keeps_its_bytes() {
        let row = encode(&[0, 0, 0, 0, 9, 2], Some("no schema 9"), FileFormat::Csv);
        assert!(row.ends_with("Z,,,,\"AAAAAAkC\",\"[]\",\"no schema 9\"\r\n"), "{row}");
        assert!(encode(&[0], Some("no schema 9"), FileFormat::JsonLines).contains("\"problem\":\"no schema 9\""));
    }
}
