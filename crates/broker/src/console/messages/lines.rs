//! Records as lines of a file.

use bytes::Bytes;
use serde_json::Value;
use stream_admin::record;
use stream_admin::time::format_moment;
use stream_codec::batch::RecordView;
use stream_http::console::FileFormat;

use super::select::Location;

/// What a table begins with. The first character says to spreadsheets that this is UTF-8. What is no text stands in base64, in a column of
/// its own.
const HEADINGS: &str = "\u{feff}topic,partition,offset,timestamp,key,key_base64,value,value_base64,headers";
const COLUMNS: [&str; 5] = ["key", "key_base64", "value", "value_base64", "headers"];

/// What stands before the first record. The `chosen` columns follow the usual ones.
pub(super) fn beginning(format: FileFormat, chosen: &[String]) -> String {
    match format {
        FileFormat::JsonLines => String::new(),
        FileFormat::Csv => chosen.iter().fold(HEADINGS.to_owned(), |row, path| row + "," + &cell(path)) + "\r\n",
    }
}

/// One record. `json` is what its value comes to by its schema, and `fields` has the chosen columns.
pub(super) fn line(
    format: FileFormat,
    topic: &str,
    location: Location,
    record: &RecordView,
    json: Option<String>,
    fields: &[Option<String>],
) -> Vec<u8> {
    let Location { partition, offset, timestamp } = location;
    let object = match json {
        Some(json) => {
            let value = Some(Bytes::from(json));
            record::as_json(topic, partition, offset, timestamp, &RecordView { value, ..record.clone() })
        }
        None => record::as_json(topic, partition, offset, timestamp, record),
    };
    match format {
        FileFormat::JsonLines => format!("{object}\n").into(),
        FileFormat::Csv => {
            let mut row = format!("{},{partition},{offset},{}", cell(topic), format_moment(timestamp));
            for column in COLUMNS {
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
        let row = line(FileFormat::Csv, "t", location, &record, None, &[]);
        assert_eq!(String::from_utf8_lossy(&row), "\"t\",3,7,1970-01-01T00:00:01.000Z,,,,\"/wA=\",\"[]\"\r\n");
        let row = line(FileFormat::JsonLines, "t", location, &record, Some("{}".to_owned()), &[]);
        assert!(String::from_utf8_lossy(&row).ends_with("\"topic\":\"t\",\"value\":\"{}\"}\n"));
    }
}
