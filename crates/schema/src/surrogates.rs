//! Lone surrogates in JSON strings. The grammar allows `"\ud83d"`, and JavaScript writes it when a string is cut inside an emoji.
//! The parsers here reject it, so a text that fails to parse is read again with U+FFFD in its place.

use serde_json::Value;

const REPLACEMENT: &[u8] = b"\\ufffd";

/// Parses a record's value; none if it is not JSON.
#[must_use]
pub fn parse_json(text: &[u8]) -> Option<Value> {
    serde_json::from_slice(text).ok().or_else(|| serde_json::from_slice(&replace_lone(text)?).ok())
}

/// A copy of the same length without lone surrogates; none if the text has none.
#[must_use]
pub fn replace_lone(text: &[u8]) -> Option<Vec<u8>> {
    let (mut copy, mut at) = (None::<Vec<u8>>, 0_usize);
    while let Some(byte) = text.get(at) {
        let next = at + REPLACEMENT.len();
        at = match code_unit(text, at) {
            Some(0xd800..=0xdbff) if matches!(code_unit(text, next), Some(0xdc00..=0xdfff)) => next + REPLACEMENT.len(),
            Some(0xd800..=0xdfff) => {
                copy.get_or_insert_with(|| text.to_vec()).get_mut(at..next)?.copy_from_slice(REPLACEMENT);
                next
            }
            _ if *byte == b'\\' => at + 2,
            _ => at + 1,
        };
    }
    copy
}

fn code_unit(text: &[u8], at: usize) -> Option<u16> {
    let digits = text.get(at..at + REPLACEMENT.len())?.strip_prefix(b"\\u")?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}
