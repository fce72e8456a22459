//! The fields of the produce form as a record, and a stored record as those fields.
//!
//! Browsers change line ends and cannot carry arbitrary bytes. So a form with a `source` is compared with the fields that this record
//! gave it, and each key, value and header that was not edited keeps the source's bytes.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::fields::Fields;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// In a header line, what stands between the name and a value in base64 or [`NULL`].
const BINARY: &str = ":: ";
const NULL: &str = "(null)";

/// A header's name and value.
type Header = (Vec<u8>, Option<Vec<u8>>);

/// A record to produce.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewRecord {
    /// None for the key's partition.
    pub partition: Option<i32>,
    /// None for a null key.
    pub key: Option<Content>,
    /// None for a tombstone.
    pub value: Option<Content>,
    /// The Protobuf message type of the value; none for the one that the value implies.
    pub message: Option<String>,
    /// In their order.
    pub headers: Vec<Header>,
}

/// A key or a value, and how to serialize it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Content {
    /// Exactly these bytes.
    Bytes(Vec<u8>),
    /// With the topic's latest schema if it has one, otherwise as UTF-8.
    Auto(String),
    /// JSON, with the topic's latest schema.
    Schema(String),
    /// JSON, with the schema of the bytes that it was decoded from.
    Edited {
        /// After the edit.
        json: String,
        /// As stored.
        original: Vec<u8>,
    },
}

/// A record that is edited and resent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredRecord {
    /// None if it is in its key's partition.
    pub partition: Option<i32>,
    /// None for a null key.
    pub key: Option<StoredPayload>,
    /// None for a tombstone.
    pub value: Option<StoredPayload>,
    /// In their order.
    pub headers: Vec<Header>,
    /// Whether its transaction was aborted, or is held by an open one.
    pub is_uncommitted: bool,
    /// Set if it was taken out of a dead letter.
    pub letter: Option<LetterTarget>,
}

/// Where the record of a dead letter belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LetterTarget {
    /// The topic that the letter names.
    pub topic: String,
    /// The letter's writer, unless that may write the topic.
    pub untrusted_writer: Option<String>,
}

/// A stored key or value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredPayload {
    /// As stored.
    pub bytes: Vec<u8>,
    /// Decoded, if the bytes name a schema.
    pub json: Option<String>,
}

/// The names of the fields for a key or a value.
#[derive(Clone, Copy)]
struct Part {
    text: &'static str,
    format: &'static str,
    is_multiline: bool,
}

const KEY: Part = Part { text: "key", format: "key_format", is_multiline: false };
const VALUE: Part = Part { text: "value", format: "format", is_multiline: true };

/// The partition and the offset in the field `source`.
pub(super) fn source(fields: &Fields) -> Result<Option<(i32, i64)>, String> {
    let place = |text: &str| {
        let (partition, offset) = text.trim().split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let wrong = || "Write source as PARTITION:OFFSET.".to_owned();
    fields.text("source").map(|text| place(text).ok_or_else(wrong)).transpose()
}

impl StoredRecord {
    /// Adds the key, the value, the headers and the partition to fields that lack them.
    pub(super) fn fill_in(&self, fields: &mut Fields) {
        for (part, stored) in [(KEY, &self.key), (VALUE, &self.value)] {
            let Some(stored) = stored.as_ref().filter(|_| fields.whole(part.text).is_none()) else { continue };
            let (text, format) = part.show(stored);
            fields.set_default(part.text, text);
            fields.set_default(part.format, format.to_owned());
        }
        if self.value.is_none() && fields.whole("value").is_none() {
            fields.set_default("tombstone", "yes".to_owned());
        }
        fields.set_default("headers", self.headers.iter().map(header_line).collect::<Vec<_>>().join("\n"));
        fields.set_default("partition", self.partition.map(|index| index.to_string()).unwrap_or_default());

        // Only for the text of the form: `target` goes by the record.
        if let Some(LetterTarget { topic, untrusted_writer }) = &self.letter {
            fields.set_default("letter_topic", topic.clone());
            fields.set_default("letter_writer", untrusted_writer.clone().unwrap_or_default());
        }
    }

    /// The topic to produce to, for a record that is stored in `topic`. As in a replay, a dead letter's writer must not choose a topic
    /// that only the user may write.
    pub(super) fn target(&self, topic: &str, fields: &Fields) -> Result<String, String> {
        match &self.letter {
            None => Ok(topic.to_owned()),
            Some(LetterTarget { topic, untrusted_writer: Some(writer) }) if !fields.lines("trust").contains(writer) => {
                Err(format!(
                    "The writer of this dead letter, {writer}, or you, may not write {topic}. To send it, trust that writer."
                ))
            }
            Some(letter) => Ok(letter.topic.clone()),
        }
    }
}

impl NewRecord {
    /// `source` is the default record if the fields name none.
    pub(super) fn parse(fields: &Fields, source: &StoredRecord) -> Result<NewRecord, String> {
        let had_empty_key = source.key.as_ref().is_some_and(|key| key.bytes.is_empty());
        let has_key = fields.whole("key").is_some_and(|key| !key.is_empty()) || had_empty_key;
        let mut stored: Vec<(String, &Header)> = source.headers.iter().map(|one| (header_line(one), one)).collect();
        let header = |line: &String| match stored.iter().position(|(shown, _)| shown == line) {
            Some(place) => Ok(stored.remove(place).1.clone()),
            None => parse_header(line),
        };
        Ok(NewRecord {
            partition: fields.number("partition")?,
            key: has_key.then(|| KEY.parse(fields, source.key.as_ref())).transpose()?,
            value: (!fields.is_set("tombstone")).then(|| VALUE.parse(fields, source.value.as_ref())).transpose()?,
            message: fields.text("message").map(|name| name.trim().to_owned()),
            headers: fields.lines("headers").iter().map(header).collect::<Result<_, _>>()?,
        })
    }
}

impl Part {
    /// The text of the field, and its format.
    fn show(self, stored: &StoredPayload) -> (String, &'static str) {
        if let Some(json) = &stored.json {
            // In JSON these are only white space.
            return (json.replace(|char| char == '\r' || (char == '\n' && !self.is_multiline), ""), "auto");
        }
        match plain_text(&stored.bytes, self.is_multiline) {
            Some(text) => (text.to_owned(), "text"),
            None => (BASE64.encode(&stored.bytes), "base64"),
        }
    }

    fn parse(self, fields: &Fields, stored: Option<&StoredPayload>) -> Result<Content, String> {
        let text = fields.whole(self.text).unwrap_or_default();
        let format = fields.text(self.format).unwrap_or("auto");
        if let Some(stored) = stored.filter(|stored| self.show(stored) == (text.clone(), format)) {
            return Ok(Content::Bytes(stored.bytes.clone()));
        }
        match (format, stored.filter(|stored| stored.json.is_some())) {
            ("auto", Some(stored)) => Ok(Content::Edited { json: text, original: stored.bytes.clone() }),
            ("auto", None) => Ok(Content::Auto(text)),
            ("schema", _) => Ok(Content::Schema(text)),
            ("text", _) => Ok(Content::Bytes(text.into_bytes())),
            ("base64", _) => decode(&text, self.text).map(Content::Bytes),
            _ => Err(format!("{} must be auto, schema, text or base64.", self.format)),
        }
    }
}

/// The bytes as text, if a form returns that unchanged.
fn plain_text(bytes: &[u8], is_multiline: bool) -> Option<&str> {
    let is_kept = |char: char| !char.is_control() || (is_multiline && matches!(char, '\n' | '\t'));
    std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_kept))
}

fn decode(text: &str, what: &str) -> Result<Vec<u8>, String> {
    let digits: String = text.split_whitespace().collect();
    BASE64.decode(digits).map_err(|_| format!("The {what} is not valid base64."))
}

fn header_line((name, value): &Header) -> String {
    let name = plain_text(name, false).map_or_else(|| name.escape_ascii().to_string(), str::to_owned);
    let line = match value.as_deref().map(|value| (value, plain_text(value, false))) {
        None => format!("{name}{BINARY}{NULL}"),
        Some((_, Some(text))) if text.trim_end() == text => format!("{name}={text}"),
        Some((bytes, _)) => format!("{name}{BINARY}{}", BASE64.encode(bytes)),
    };
    line.trim().to_owned()
}

fn parse_header(line: &str) -> Result<Header, String> {
    let (name, value) = match (line.split_once(BINARY).filter(|(name, _)| !name.contains('=')), line.split_once('=')) {
        (Some((name, NULL)), _) => (name, None),
        (Some((name, digits)), _) => (name, Some(decode(digits, &format!("header {name}"))?)),
        (None, Some((name, text))) => (name, Some(text.as_bytes().to_vec())),
        (None, None) => return Err("Write one header per line: NAME=VALUE, or NAME:: BASE64.".to_owned()),
    };
    Ok((name.as_bytes().to_vec(), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(bytes: &[u8], json: Option<&str>) -> Option<StoredPayload> {
        Some(StoredPayload { bytes: bytes.to_vec(), json: json.map(str::to_owned) })
    }

    fn resent(source: &StoredRecord, edits: &str) -> NewRecord {
        let mut fields = Fields::of_form(edits);
        source.fill_in(&mut fields);
        NewRecord::parse(&fields, source).expect("valid fields")
    }

    #[test]
    fn what_is_not_edited_keeps_its_bytes() {
        let header = |name: &[u8], value: Option<&[u8]>| (name.to_vec(), value.map(<[u8]>::to_vec));
        let headers = vec![
            header(b" a=b\n", Some(b"1 ")),
            header(b"a", None),
            header(b"a", Some(b"")),
            header(b"", Some(b"\xff")),
        ];
        for (key, value) in [(&b""[..], &b"a\r\nb"[..]), (b"\xff\n", b"\n text ")] {
            let source = StoredRecord {
                partition: Some(2),
                key: stored(key, None),
                value: stored(value, None),
                headers: headers.clone(),
                ..StoredRecord::default()
            };
            let (key, value) = (Some(Content::Bytes(key.to_vec())), Some(Content::Bytes(value.to_vec())));
            let expected = NewRecord { partition: Some(2), key, value, message: None, headers: headers.clone() };
            assert_eq!(resent(&source, ""), expected);
        }
        let tombstone = resent(&StoredRecord::default(), "");
        assert_eq!((tombstone.key, tombstone.value), (None, None));
    }

    #[test]
    fn a_dead_letter_goes_to_its_topic_if_its_writer_is_trusted() {
        let target = |untrusted_writer: Option<&str>, form: &str| {
            let letter = LetterTarget { topic: "usage".into(), untrusted_writer: untrusted_writer.map(str::to_owned) };
            StoredRecord { letter: Some(letter), ..StoredRecord::default() }.target("letters", &Fields::of_form(form))
        };
        assert_eq!(target(None, "letter_topic=bills"), Ok("usage".to_owned()));
        assert_eq!(target(Some("User:ada"), "trust=User:ada"), Ok("usage".to_owned()));
        assert!(target(Some("User:ada"), "trust=User:bob").is_err());
    }

    #[test]
    fn an_edited_value_keeps_its_schema() {
        let source = StoredRecord { value: stored(b"\0\0\0\0\x01\x02", Some("1")), ..StoredRecord::default() };
        let original = b"\0\0\0\0\x01\x02".to_vec();
        assert_eq!(resent(&source, "value=1").value, Some(Content::Bytes(original.clone())));
        assert_eq!(resent(&source, "value=2").value, Some(Content::Edited { json: "2".into(), original }));
        assert_eq!(resent(&source, "value=1&format=schema").value, Some(Content::Schema("1".into())));
    }

    #[test]
    fn a_new_record_stays_as_it_was_typed() {
        let parse = |form| NewRecord::parse(&Fields::of_form(form), &StoredRecord::default());
        let record = parse("key=&value=+a%3Db%0D%0A&headers=x%3D1%0Ay::+/w%3D%3D").expect("valid fields");
        assert_eq!((record.key, record.value), (None, Some(Content::Auto(" a=b\n".into()))));
        assert_eq!(record.headers, [(b"x".to_vec(), Some(b"1".to_vec())), (b"y".to_vec(), Some(vec![0xff]))]);
        assert_eq!(parse("value=x&tombstone=yes").map(|record| record.value), Ok(None));
        for wrong in ["value=!&format=base64", "format=avro", "headers=x"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
