//! The model of the message browser: queries, records, and payloads as text or hex.

use schemars::JsonSchema;
use serde::Serialize;
use stream_schema::indented;

use super::messages::Cursor;
use super::parts::missing::Missing;

/// Bytes of hex that are shown of what is no text.
const HEX_BYTES_MAX: usize = 4096;
/// What is longer with its indents stays as it was written (bytes).
const INDENTED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A request for records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MessageQuery {
    /// The partition; none for all.
    pub partition: Option<i32>,
    /// The order of the result.
    pub order: Order,
    /// The first offset in that order; none for the end or the start of the log.
    pub from: Option<i64>,
    /// The most records.
    pub limit: usize,
    /// What they have to match.
    pub search: SearchFilter,
    /// Whether the records of aborted and open transactions are included, and marked.
    pub reads_uncommitted: bool,
    /// JSON paths whose values become [`Message::fields`].
    pub columns: Vec<String>,
    /// Where the previous piece ended.
    pub cursor: Option<Cursor>,
    /// Only records from these offsets on.
    pub after: Option<Cursor>,
    /// How keys and values are shown.
    pub rendering: Rendering,
    /// Lines of a file instead of records for a page.
    pub file: Option<FileFormat>,
    /// Whether a download may lack what cannot be read.
    pub allows_partial: bool,
    /// Whether a page reads on past the end of its time range, to find late records. A download always does.
    pub scans_to_end: bool,
}

/// By offset within a partition, and by timestamp between partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Order {
    /// From the end of the log.
    #[default]
    NewestFirst,
    /// From its start.
    OldestFirst,
}

/// The fields of a search as they were typed; an empty one matches everything.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct SearchFilter {
    /// The earliest time: a moment, or `15m` for 15 minutes ago.
    pub since: String,
    /// The latest time.
    pub until: String,
    /// The first time that is left out.
    pub before: String,
    /// The whole key.
    pub key: String,
    /// A header's name, or `name=value`.
    pub header: String,
    /// Text that the value contains.
    pub text: String,
    /// Filters in the language of `consume --where`.
    pub wheres: Vec<String>,
}

impl SearchFilter {
    /// Whether every record matches.
    pub fn is_empty(&self) -> bool {
        *self == SearchFilter::default()
    }
}

/// How keys and values are shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rendering {
    /// The most bytes of each.
    pub bytes_max: usize,
    /// Their format.
    pub view: View,
    /// Whether JSON is indented.
    pub is_indented: bool,
    /// Whether Avro decimals are numbers instead of base64.
    pub shows_decimals: bool,
}

/// The format in which bytes are shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum View {
    /// JSON by their schema, else text, else hex.
    #[default]
    Decoded,
    /// Always text.
    Text,
    /// Two digits for each byte.
    Hex,
}

/// The format of a download.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// One JSON object per line, as `consume --format json` prints them.
    JsonLines,
    /// A table for spreadsheets.
    Csv,
}

/// Records in the requested order.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Messages {
    /// The topic.
    pub topic: String,
    /// Its partitions.
    pub partitions: Vec<i32>,
    /// The matching records.
    pub records: Vec<Message>,
    /// Why partitions could not be read, in this piece of the search or an earlier one.
    pub missing: Vec<Missing>,
    /// Those partitions.
    pub missing_partitions: Vec<i32>,
    /// The open transactions that end partitions: their records and later ones are left out. Empty with `uncommitted`.
    pub open_transactions: Vec<BlockedPartition>,
    /// Values that `where` could not be applied to, including those before the cursor.
    pub skipped: u64,
    /// Whether reading stopped where the timestamps had passed the range, so that late records may be missing. With
    /// `scan_to_end` it reads on.
    pub stopped_at_time: bool,
    /// Why records may be missing.
    pub notes: Vec<String>,
    /// A likely reason why `where` matched nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// Invalid parameters. If there are any, nothing was scanned.
    pub faults: Vec<Fault>,
    /// Matching records, including those before the cursor.
    pub found: u64,
    /// Offsets that were scanned, including those before the cursor.
    pub looked: u64,
    /// Offsets that are left to scan.
    pub left: u64,
    /// The timestamp that the scan has reached, in milliseconds since 1970; none if nothing is left.
    pub back_to: Option<i64>,
    /// The parameter `cursor` for the next piece; none if nothing is left.
    #[schemars(with = "Option<String>")]
    pub cursor: Option<Cursor>,
    /// The parameter `after` for the records that are appended later.
    #[schemars(with = "String")]
    pub after: Cursor,
    /// The matching records as a piece of a file.
    #[serde(skip)]
    pub file: Vec<u8>,
}

impl Messages {
    /// Whether matching records may be missing.
    pub(super) fn is_partial(&self) -> bool {
        !self.missing.is_empty() || self.skipped > 0 || self.stopped_at_time
    }
}

/// A partition whose committed records end at an open transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, JsonSchema, Serialize)]
pub struct BlockedPartition {
    /// The partition.
    pub partition: i32,
    /// The first offset of its oldest open transaction.
    pub offset: i64,
}

/// An invalid parameter.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Fault {
    /// The parameter.
    pub field: &'static str,
    /// What is wrong, and how to fix it.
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
    /// Its value; none for a tombstone.
    pub value: Option<Payload>,
    /// In their order; a name may repeat.
    pub headers: Vec<(String, Option<Payload>)>,
    /// Headers that are not shown.
    pub headers_left_out: usize,
    /// The value's field for each path of `columns`: a string as it is, anything else as JSON, at most 200 characters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<Option<String>>,
    /// Only with `uncommitted`. Why `read_committed` consumers do not get this record of a transaction: `aborted`, or `unstable`
    /// while its own or an earlier transaction is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<&'static str>,
}

/// A key, a value or a header value.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct Payload {
    /// Its size.
    pub bytes: usize,
    /// The schema id in front of it.
    pub schema_id: Option<u32>,
    /// Its stored format, if the text was decoded with that schema: `Avro`, `Protobuf` or `JSON`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_in: Option<&'static str>,
    /// Its text, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Else two digits for each byte.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// Whether it is truncated.
    pub is_cut: bool,
    /// Why it could not be decoded with its schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The JSON that paths apply to, if `text` differs from it, as by naming a union's branch.
    #[serde(skip)]
    pub paths_text: Option<String>,
}

impl Payload {
    /// Copies the part of these bytes that is shown.
    pub fn of(bytes: &[u8], rendering: Rendering) -> Payload {
        let payload = Payload { bytes: bytes.len(), ..Payload::default() };
        if rendering.view == View::Hex {
            return payload.with_hex(bytes, rendering);
        }
        // Serializers put a zero and the schema's id before the text.
        if let [0, a, b, c, d, rest @ ..] = bytes
            && is_text(rest, rendering.bytes_max)
        {
            let schema_id = Some(u32::from_be_bytes([*a, *b, *c, *d]));
            return Payload { schema_id, ..payload }.with_text(rest, rendering);
        }
        match rendering.view {
            View::Decoded if !is_text(bytes, rendering.bytes_max) => payload.with_hex(bytes, rendering),
            _ => payload.with_text(bytes, rendering),
        }
    }

    /// The same for bytes that were decoded into JSON.
    pub fn of_json(
        json: &str,
        bytes: usize,
        schema_id: Option<u32>,
        format: &'static str,
        rendering: Rendering,
    ) -> Payload {
        Payload { bytes, schema_id, written_in: Some(format), ..Payload::default() }
            .with_text(json.as_bytes(), rendering)
    }

    fn with_text(self, text: &[u8], rendering: Rendering) -> Payload {
        let indented = if rendering.is_indented { indented(text, INDENTED_BYTES_MAX) } else { None };
        let text = indented.as_deref().unwrap_or(text);
        let beginning = &text[..text.len().min(rendering.bytes_max)];
        let is_cut = beginning.len() < text.len();
        let beginning = match std::str::from_utf8(beginning) {
            // The cut may go through a character.
            Err(error) if is_cut && error.error_len().is_none() => &beginning[..error.valid_up_to()],
            _ => beginning,
        };
        Payload { text: Some(String::from_utf8_lossy(beginning).into_owned()), is_cut, ..self }
    }

    fn with_hex(self, bytes: &[u8], rendering: Rendering) -> Payload {
        let beginning = &bytes[..bytes.len().min(rendering.bytes_max).min(HEX_BYTES_MAX)];
        Payload { hex: Some(hex::encode(beginning)), is_cut: beginning.len() < bytes.len(), ..self }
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

    fn rendering(bytes_max: usize, view: View) -> Rendering {
        Rendering { bytes_max, view, ..Rendering::default() }
    }

    fn text(bytes: &[u8], max: usize) -> (Option<u32>, Option<String>, bool) {
        let payload = Payload::of(bytes, rendering(max, View::Decoded));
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
        let payload = Payload::of(&[0xff, 0x00, 0x1b], rendering(2, View::Decoded));
        assert_eq!((payload.hex.as_deref(), payload.bytes, payload.is_cut), (Some("ff00"), 3, true));
        assert_eq!(text(b"\x1b[31m", 100).1, None);
        let long = Payload::of(&vec![0xff; 10_000], rendering(1 << 20, View::Decoded));
        assert_eq!(long.hex.map(|hex| hex.len()), Some(2 * HEX_BYTES_MAX));
    }

    #[test]
    fn everything_can_be_text_or_hex() {
        assert_eq!(Payload::of(b"a\xffb", rendering(100, View::Text)).text.as_deref(), Some("a\u{fffd}b"));
        assert_eq!(Payload::of(b"ab", rendering(100, View::Hex)).hex.as_deref(), Some("6162"));
    }

    #[test]
    fn json_is_indented_before_it_is_cut() {
        let json = Rendering { is_indented: true, ..rendering(9, View::Decoded) };
        let payload = Payload::of(b"{\"a\":1,\"b\":2}", json);
        assert_eq!((payload.text.as_deref(), payload.is_cut), (Some("{\n  \"a\": "), true));
        assert_eq!(Payload::of(b"{no", json).text.as_deref(), Some("{no"));
    }
}
