//! Finds text in a value, however its JSON encoder has escaped it.

use memchr::memchr;
use memchr::memmem::Finder;
use stream_schema::unframe;

/// The length of `\u00e9`.
const UNICODE_ESCAPE_BYTES: usize = 6;

/// A search for exact text.
#[derive(Clone, Debug)]
pub struct TextSearch {
    text: Finder<'static>,
    /// The start of every escape that can stand for a character of the text.
    escape: Finder<'static>,
}

impl TextSearch {
    pub fn new(text: &str) -> TextSearch {
        let has_short_escape = text.contains(|char: char| matches!(char, '"' | '\\' | '/') || char.is_control());
        let escape = if has_short_escape { "\\" } else { "\\u" };
        TextSearch { text: Finder::new(text).into_owned(), escape: Finder::new(escape).into_owned() }
    }

    /// False if no value within these bytes can have the text.
    pub fn may_be_in(&self, bytes: &[u8]) -> bool {
        self.text.find(bytes).is_some() || self.escape.find(bytes).is_some()
    }

    /// Whether a value has the text as it is written, or in the strings of its JSON.
    pub fn is_in(&self, value: &[u8]) -> bool {
        if self.text.find(value).is_some() {
            return true;
        }

        let payload = unframe(value, None).1.trim_ascii_start();
        let is_json = matches!(payload.first(), Some(b'{' | b'[' | b'"'));
        is_json && self.escape.find(payload).is_some() && self.text.find(&unescaped(payload)).is_some()
    }
}

/// JSON text with its escapes replaced. Invalid ones stay.
fn unescaped(json: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(json.len());
    let mut rest = json;
    while let Some(at) = memchr(b'\\', rest) {
        let (char, bytes) = first_escape(&rest[at..]).unwrap_or(('\\', 1));
        text.extend_from_slice(&rest[..at]);
        text.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[at + bytes..];
    }

    text.extend_from_slice(rest);
    text
}

/// The character of the escape at the start, and the escape's length.
fn first_escape(json: &[u8]) -> Option<(char, usize)> {
    let char = match *json.get(1)? {
        b'u' => {
            let units = [0, UNICODE_ESCAPE_BYTES].into_iter().map_while(|at| code_unit(json, at));
            let char = char::decode_utf16(units).next()?.ok()?;
            return Some((char, char.len_utf16() * UNICODE_ESCAPE_BYTES));
        }
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        _ => return None,
    };
    Some((char, 2))
}

fn code_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + UNICODE_ESCAPE_BYTES)?.strip_prefix(b"\\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_every_spelling_of_json() {
        for (text, value, expected) in [
            ("équipe", r#"{"a":"équipe"}"#, true),
            ("équipe", r#"{"a":"\u00e9quipe"}"#, true),
            ("équipe", "\0\0\0\0\u{7} [\"\\u00E9quipe\"]", true),
            ("a😀", r#""\ud83d a\ud83d\ude00""#, true),
            ("a/b \"c\"", r#"{"a":"a\/b \"c\""}"#, true),
            ("R&D", r#"{"a":"R\u0026D"}"#, true),
            (r"\u00e9", r#"{"a":"\u00e9"}"#, true),
            ("équipe", r#"{"a":"\\u00e9quipe"}"#, false),
            ("équipe", r"plain \u00e9quipe", false),
            ("é", r#"{"a":"\u00e"#, false),
            ("/", r#"{"a":"\"#, false),
        ] {
            let search = TextSearch::new(text);
            assert_eq!(search.is_in(value.as_bytes()), expected, "{text} in {value}");
            assert!(!expected || search.may_be_in(value.as_bytes()), "{text} in {value}");
        }
    }
}
