//! Records as people read them: as their own text where they are text, as hex where not.

use schemars::JsonSchema;
use serde::Serialize;
use stream_schema::indented;

use super::messages::Cursor;

/// Bytes of hex that are shown of what is no text.
const HEX_BYTES_MAX: usize = 4096;
/// What is longer with its indents stays as it was written (bytes).
const INDENTED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Which records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Wanted {
    /// The partition; none for all that the broker holds.
    pub partition: Option<i32>,
    /// The newest offset; none for the end.
    pub from: Option<i64>,
    /// How many at most.
    pub limit: usize,
    /// What they have in common.
    pub search: Search,
    /// Where an earlier look ended: this one goes on there.
    pub cursor: Option<Cursor>,
    /// The offsets at which it ends; none for the beginning of the log.
    pub after: Option<Cursor>,
    /// How keys and values are shown.
    pub shown: Shown,
    /// Lines of a file instead of records for a page.
    pub file: Option<FileFormat>,
}

/// What records have in common, as somebody typed it; empty where nothing is asked for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Search {
    /// The earliest time: a moment, or `15m` for 15 minutes ago.
    pub since: String,
    /// The latest time.
    pub until: String,
    /// The whole key.
    pub key: String,
    /// A header's name, or `name=value`.
    pub header: String,
    /// What the value contains.
    pub text: String,
    /// JSON paths into the value, as `consume --where` reads them.
    pub wheres: Vec<String>,
}

impl Search {
    /// Whether every record is wanted.
    pub fn is_empty(&self) -> bool {
        *self == Search::default()
    }
}

/// How much of keys and values is shown, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Shown {
    /// How much of each (bytes).
    pub bytes_max: usize,
    /// What they are shown as.
    pub form: Form,
    /// Whether JSON stands on several lines.
    pub is_indented: bool,
}

/// What bytes are shown as.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Form {
    /// What they are: JSON by their schema, else text, else hex.
    #[default]
    Own,
    /// Text, whatever they are.
    Text,
    /// Two digits for each.
    Hex,
}

/// What a file of records consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// JSON, a line each, as `consume --format json` prints them.
    JsonLines,
    /// A table for spreadsheets.
    Csv,
}

/// Records, the newest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Messages {
    /// The topic.
    pub topic: String,
    /// Its partitions.
    pub partitions: Vec<i32>,
    /// What was found.
    pub records: Vec<Message>,
    /// Why there may be more that is not shown, or what cannot be read.
    pub notes: Vec<String>,
    /// What of the search cannot be understood. Then nothing was looked at.
    pub faults: Vec<Fault>,
    /// How many were found, with those before the cursor.
    pub found: u64,
    /// Records that were looked at, with those before the cursor.
    pub looked: u64,
    /// Records that are left to look at.
    pub left: u64,
    /// Everything newer was looked at, in milliseconds since 1970; none where nothing is left.
    pub back_to: Option<i64>,
    /// The parameter `cursor` to go on with; none where nothing is left.
    #[schemars(with = "Option<String>")]
    pub cursor: Option<Cursor>,
    /// The parameter `after` to ask for what comes later.
    #[schemars(with = "String")]
    pub after: Cursor,
    /// What was found as a piece of a file.
    #[serde(skip)]
    pub file: Vec<u8>,
}

/// What is wrong with a field of the search.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Fault {
    /// The parameter.
    pub field: &'static str,
    /// What is wrong, and what would be right.
    pub reason: String,
}

/// A record.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Message {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Its key, if it has one.
    pub key: Option<Payload>,
    /// Its value; none of a tombstone.
    pub value: Option<Payload>,
    /// In their order; a name may repeat.
    pub headers: Vec<(String, Option<Payload>)>,
    /// Headers that are not shown.
    pub headers_left_out: usize,
    /// Why `read_committed` consumers do not get this record of a transaction: `aborted`, or `unstable` while its own or an earlier
    /// transaction is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<&'static str>,
}

/// Bytes that a client wrote.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Payload {
    /// How many they are.
    pub bytes: usize,
    /// The schema that they name before the text.
    pub schema_id: Option<u32>,
    /// What they are written in, where the text was made with that schema: `Avro`, `Protobuf` or `JSON`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_in: Option<&'static str>,
    /// The text, if they are one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Else two digits for each byte.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// Whether there is more than is shown.
    pub is_cut: bool,
    /// Why they could not be read by the schema that they name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Payload {
    /// Takes over what is shown of these bytes.
    pub fn of(bytes: &[u8], shown: Shown) -> Payload {
        let payload = Payload { bytes: bytes.len(), ..Payload::default() };
        if shown.form == Form::Hex {
            return payload.with_hex(bytes, shown);
        }
        // Serializers put a zero and the schema's id before the text.
        if let [0, a, b, c, d, rest @ ..] = bytes
            && is_text(rest, shown.bytes_max)
        {
            let schema_id = Some(u32::from_be_bytes([*a, *b, *c, *d]));
            return Payload { schema_id, ..payload }.with_text(rest, shown);
        }
        match shown.form {
            Form::Own if !is_text(bytes, shown.bytes_max) => payload.with_hex(bytes, shown),
            _ => payload.with_text(bytes, shown),
        }
    }

    /// The same of bytes that were written in another format and have become JSON.
    pub fn of_json(json: &str, bytes: usize, schema_id: Option<u32>, format: &'static str, shown: Shown) -> Payload {
        Payload { bytes, schema_id, written_in: Some(format), ..Payload::default() }.with_text(json.as_bytes(), shown)
    }

    fn with_text(self, text: &[u8], shown: Shown) -> Payload {
        let indented = if shown.is_indented { indented(text, INDENTED_BYTES_MAX) } else { None };
        let text = indented.as_deref().unwrap_or(text);
        let beginning = &text[..text.len().min(shown.bytes_max)];
        let is_cut = beginning.len() < text.len();
        let beginning = match std::str::from_utf8(beginning) {
            // The cut may go through a character.
            Err(error) if is_cut && error.error_len().is_none() => &beginning[..error.valid_up_to()],
            _ => beginning,
        };
        Payload { text: Some(String::from_utf8_lossy(beginning).into_owned()), is_cut, ..self }
    }

    fn with_hex(self, bytes: &[u8], shown: Shown) -> Payload {
        let beginning = &bytes[..bytes.len().min(shown.bytes_max).min(HEX_BYTES_MAX)];
        let digits = b"0123456789abcdef";
        let digit = |nibble: u8| char::from(digits[usize::from(nibble & 0x0f)]);
        let hex = beginning.iter().flat_map(|byte| [digit(byte >> 4), digit(*byte)]).collect();
        Payload { hex: Some(hex), is_cut: beginning.len() < bytes.len(), ..self }
    }
}

/// Whether what is shown of these bytes is text.
fn is_text(bytes: &[u8], shown_max: usize) -> bool {
    let shown = &bytes[..bytes.len().min(shown_max)];
    let text = match std::str::from_utf8(shown) {
        Ok(text) => text,
        Err(error) if shown.len() < bytes.len() && error.error_len().is_none() => {
            std::str::from_utf8(&shown[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => return false,
    };
    text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\r' | '\t'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes_max: usize, form: Form) -> Shown {
        Shown { bytes_max, form, is_indented: false }
    }

    fn text(bytes: &[u8], max: usize) -> (Option<u32>, Option<String>, bool) {
        let payload = Payload::of(bytes, shown(max, Form::Own));
        (payload.schema_id, payload.text, payload.is_cut)
    }

    #[test]
    fn text_stays_as_it_was_written() {
        assert_eq!(
            text(b"{\"n\":12345678901234567890}", 100),
            (None, Some("{\"n\":12345678901234567890}".into()), false)
        );
        assert_eq!(text(b"\0\0\0\0\x05{}", 100), (Some(5), Some("{}".into()), false));
        assert_eq!(text(b"", 100), (None, Some(String::new()), false));
    }

    #[test]
    fn a_cut_goes_through_no_character() {
        assert_eq!(text("añb".as_bytes(), 2), (None, Some("a".into()), true));
        assert_eq!(text("añb".as_bytes(), 3), (None, Some("añ".into()), true));
    }

    #[test]
    fn what_is_no_text_is_hex() {
        let payload = Payload::of(&[0xff, 0x00, 0x1b], shown(2, Form::Own));
        assert_eq!((payload.hex.as_deref(), payload.bytes, payload.is_cut), (Some("ff00"), 3, true));
        assert_eq!(text(b"\x1b[31m", 100).1, None);
        let long = Payload::of(&vec![0xff; 10_000], shown(1 << 20, Form::Own));
        assert_eq!(long.hex.map(|hex| hex.len()), Some(2 * HEX_BYTES_MAX));
    }

    #[test]
    fn everything_can_be_text_or_hex() {
        assert_eq!(Payload::of(b"a\xffb", shown(100, Form::Text)).text.as_deref(), Some("a\u{fffd}b"));
        assert_eq!(Payload::of(b"ab", shown(100, Form::Hex)).hex.as_deref(), Some("6162"));
    }

    #[test]
    fn json_is_indented_before_it_is_cut() {
        let json = Shown { is_indented: true, ..shown(9, Form::Own) };
        let payload = Payload::of(b"{\"a\":1,\"b\":2}", json);
        assert_eq!((payload.text.as_deref(), payload.is_cut), (Some("{\n  \"a\": "), true));
        assert_eq!(Payload::of(b"{no", json).text.as_deref(), Some("{no"));
    }
}
