//! A record as a line of JSON: what `consume --format json` prints, or written by hand.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::value::RawValue;
use stream_client::ProducerRecord;
use stream_codec::batch::RecordHeader;
use stream_types::text;

/// Where a record was: a copy gets a place of its own.
const PLACE: [&str; 3] = ["topic", "partition", "offset"];

/// The fields of an object, as they are written: a value that is JSON is stored to the letter, numbers of any length too.
type Fields = BTreeMap<String, Box<RawValue>>;

/// Reads a record, or says what is wrong with the line.
pub(super) fn parse(line: &[u8]) -> Result<ProducerRecord, String> {
    record(fields(line)?)
}

/// As [`parse`], for a record that keeps its partition in a topic with so many.
pub(super) fn parse_with_partition(line: &[u8], partition_count: usize) -> Result<ProducerRecord, String> {
    let object = fields(line)?;
    let field = object.get("partition").ok_or("it has no \"partition\", which --keep-partition needs")?;
    let partition: i32 =
        serde_json::from_str(field.get()).map_err(|_| "\"partition\" is not a partition's number".to_owned())?;
    if !usize::try_from(partition).is_ok_and(|index| index < partition_count) {
        return Err(format!("the topic has no partition {partition}: it has {partition_count}, counted from 0"));
    }

    Ok(ProducerRecord { partition: Some(partition), ..record(object)? })
}

fn fields(line: &[u8]) -> Result<Fields, String> {
    let line = text::decode(line).map_err(|error| error.to_string())?;
    serde_json::from_str(&line).map_err(|error| format!("it is not a JSON object: {error}"))
}

fn record(mut object: Fields) -> Result<ProducerRecord, String> {
    PLACE.iter().for_each(|name| drop(object.remove(*name)));
    if let Some(state) = object.get("transaction") {
        return Err(format!(
            "its \"transaction\" is {}, and a copy would be committed; read without --read-uncommitted, or remove that field",
            crate::output::printable(state.get(), 20)
        ));
    }
    if !object.contains_key("value") && !object.contains_key("value_base64") {
        return Err("it has no \"value\"; a tombstone has \"value\": null".to_owned());
    }
    let timestamp = match object.remove("timestamp") {
        None => None,
        Some(value) => serde_json::from_str(value.get())
            .map_err(|_| "\"timestamp\" is not a number of milliseconds since 1970".to_owned())?,
    };
    let headers: Option<Vec<Box<RawValue>>> = match object.remove("headers") {
        None => None,
        Some(list) => serde_json::from_str(list.get()).map_err(|_| "\"headers\" is not a list".to_owned())?,
    };
    let headers = headers.unwrap_or_default().iter().map(|one| header(one)).collect::<Result<_, _>>()?;
    let (key, value) = (take(&mut object, "key")?, take(&mut object, "value")?);
    refuse_others(&object)?;
    Ok(ProducerRecord { partition: None, key, value, headers, timestamp })
}

fn header(header: &RawValue) -> Result<RecordHeader, String> {
    let mut header: Fields = serde_json::from_str(header.get())
        .map_err(|_| "a header is not an object with \"key\" and \"value\"".to_owned())?;
    let key = take(&mut header, "key")?.ok_or("a header has no \"key\"")?;
    let value = take(&mut header, "value")?;
    refuse_others(&header)?;
    Ok(RecordHeader { key, value })
}

/// Text as it is, bytes from base64, and anything else as its JSON.
fn take(object: &mut Fields, name: &str) -> Result<Option<Bytes>, String> {
    let name_of_bytes = format!("{name}_base64");
    if let Some(bytes) = object.remove(&name_of_bytes) {
        let text: Option<String> = serde_json::from_str(bytes.get()).ok();
        let bytes = text.and_then(|text| STANDARD.decode(text).ok());
        return bytes.map(|bytes| Some(bytes.into())).ok_or(format!("\"{name_of_bytes}\" is not base64"));
    }
    let Some(value) = object.remove(name) else { return Ok(None) };
    match value.get() {
        "null" => Ok(None),
        text if text.starts_with('"') => {
            let text: String = serde_json::from_str(text).map_err(|error| format!("\"{name}\": {error}"))?;
            Ok(Some(text.into()))
        }
        json => Ok(Some(Bytes::copy_from_slice(json.as_bytes()))),
    }
}

/// A misspelt field would be lost without a word.
fn refuse_others(object: &Fields) -> Result<(), String> {
    match object.keys().next() {
        None => Ok(()),
        Some(name) => {
            Err(format!("unexpected field \"{name}\"; give key, value, headers and timestamp, each in one form"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> ProducerRecord {
        parse(line.as_bytes()).expect(line)
    }

    #[test]
    fn what_consume_prints_is_the_record_again() {
        let record = read(
            r#"{"headers":[{"key":"h","value":null}],"key":"k","offset":7,"partition":3,"timestamp":1000,"topic":"t","value_base64":"/wA="}"#,
        );
        let header = RecordHeader { key: "h".into(), value: None };
        let value = Some(Bytes::from_static(&[0xff, 0]));
        assert_eq!(
            record,
            ProducerRecord {
                partition: None,
                key: Some("k".into()),
                value,
                headers: vec![header],
                timestamp: Some(1000)
            }
        );
    }

    #[test]
    fn lines_by_hand_are_short() {
        assert_eq!(read(r#"{"value": "text"}"#).value, Some("text".into()));
        assert_eq!(read("\u{feff}{\"value\": \"text\"}").value, Some("text".into()));
        assert_eq!(read(r#"{"value": {"n": 1}}"#).value, Some(r#"{"n": 1}"#.into()));
        let exact = r#"{"z":9007199254740993,"a":100.00,"big":12345678901234567890123,"e":"\u00e9"}"#;
        assert_eq!(read(&format!(r#"{{"value": {exact}, "timestamp": null}}"#)).value, Some(exact.to_owned().into()));
        assert_eq!(read(r#"{"key": "gone", "value": null}"#).value, None);
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, problem) in [
            ("text", "not a JSON object"),
            (r#"{"key": "k"}"#, "no \"value\""),
            (r#"{"value": "v", "vaule": 1}"#, "unexpected field \"vaule\""),
            (r#"{"value": "v", "timestamp": "now"}"#, "\"timestamp\" is not a number"),
            (r#"{"value": "v", "headers": {"a": "b"}}"#, "\"headers\" is not a list"),
            (r#"{"value": "v", "headers": [{"value": "b"}]}"#, "no \"key\""),
            (r#"{"value_base64": "?"}"#, "not base64"),
            (r#"{"value": "v", "value_base64": "AA=="}"#, "unexpected field \"value\""),
        ] {
            let found = parse(line.as_bytes()).expect_err(line);
            assert!(found.contains(problem), "{line}: {found}");
        }
    }
}
