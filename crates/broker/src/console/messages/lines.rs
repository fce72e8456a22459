//! Records as lines of a file.

use bytes::Bytes;
use serde_json::Value;
use stream_admin::record;
use stream_admin::time::format_moment;
use stream_client::Uncommitted;
use stream_codec::batch::RecordView;
use stream_console::{FileFormat, MessageQuery};

use super::select::Location;

/// What a table begins with. The first character says to spreadsheets that this is UTF-8. What is no text stands in base64, in a column of
/// its own.
const HEADINGS: &str = "\u{feff}topic,partition,offset,timestamp,key,key_base64,value,value_base64,headers";
const COLUMNS: [&str; 5] = ["key", "key_base64", "value", "value_base64", "headers"];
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
    query.columns.iter().fold(row, |row, path| row + "," + &cell(path)) + "\r\n"
}

/// One record.
pub(super) struct Line<'a> {
    pub(super) topic: &'a str,
    pub(super) location: Location,
    pub(super) record: &'a RecordView,
    /// Its value, decoded with its schema.
    pub(super) json: Option<String>,
    pub(super) transaction: Option<Uncommitted>,
    /// The query's own columns.
    pub(super) fields: &'a [Option<String>],
}

impl Line<'_> {
    pub(super) fn encode(self, format: FileFormat, has_transaction_column: bool) -> Vec<u8> {
        let Line { topic, location: Location { partition, offset, timestamp }, record, json, transaction, fields } =
            self;
        let mut object = match json {
            Some(json) => {
                let value = Some(Bytes::from(json));
                record::as_json(topic, partition, offset, timestamp, &RecordView { value, ..record.clone() })
            }
            None => record::as_json(topic, partition, offset, timestamp, record),
        };
        record::mark(&mut object, transaction);
        if format == FileFormat::JsonLines {
            return format!("{object}\n").into();
        }

        let mut row = format!("{},{partition},{offset},{}", cell(topic), format_moment(timestamp));
        for column in COLUMNS.into_iter().chain(has_transaction_column.then_some(TRANSACTION_COLUMN)) {
            row.push(',');
            row += &match object.get(column) {
                None | Some(Value::Null) => String::new(),
                Some(Value::String(text)) => cell(text),
                Some(other) => cell(&other.to_string()),
            };
        }

        for field in fields.iter().map(|field| field.as_deref().unwrap_or_default()) {
            // A negative number is no formula.
            let is_plain = field.is_empty() || field.parse::<serde_json::Number>().is_ok();
            row = row + "," + &if is_plain { field.to_owned() } else { cell(field) };
        }
        (row + "\r\n").into()
    }
}

/// Text, whatever it is: spreadsheets run what begins like a formula, so a quote stands before that.
fn cell(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_never_a_formula() {
        for text in ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", "＝1"] {
            assert_eq!(cell(text), format!("\"'{text}\""));
        }
        assert_eq!(cell("a \"b\",\n=c"), "\"a \"\"b\"\",\n=c\"");
    }

    #[test]
    fn what_is_no_text_has_a_column_of_its_own() {
        let record = RecordView {
            offset_delta: 0,
            timestamp_delta: 0,
            key: None,
            value: Some(Bytes::from_static(&[0xff, 0])),
            headers: Vec::new(),
        };
        let location = Location { partition: 3, offset: 7, timestamp: 1000 };
        let line = |json| Line { topic: "t", location, record: &record, json, transaction: None, fields: &[] };
        let row = line(None).encode(FileFormat::Csv, false);
        assert_eq!(String::from_utf8_lossy(&row), "\"t\",3,7,1970-01-01T00:00:01.000Z,,,,\"/wA=\",\"[]\"\r\n");
        let row = line(Some("{}".to_owned())).encode(FileFormat::JsonLines, false);
        assert!(String::from_utf8_lossy(&row).ends_with("\"topic\":\"t\",\"value\":\"{}\"}\n"));
    }
}
