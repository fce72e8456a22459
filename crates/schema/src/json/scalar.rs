//! Reads one field of a JSON text, and nothing behind it: an event's id is usually among its first members.

use std::borrow::Cow;

use serde_json::Deserializer;
use serde_json::value::RawValue;

/// The value of a field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scalar<'a> {
    /// The characters of a string.
    Text(Cow<'a, [u8]>),
    /// A number as it is written.
    Number(&'a [u8]),
}

/// `None` if the field is missing or of another type, or the text up to it is no JSON. Of members with one name, the first counts.
pub(super) fn find<'a>(mut json: &'a [u8], path: &[String]) -> Option<Scalar<'a>> {
    for name in path {
        skip_byte(&mut json, b'{')?;
        loop {
            let key = take_string(&mut json)?;
            skip_byte(&mut json, b':')?;
            if *key == *name.as_bytes() {
                break;
            }
            take_plain_string(&mut json).or_else(|| take_value(&mut json))?;
            skip_byte(&mut json, b',')?;
        }
    }
    match json.trim_ascii_start().first()? {
        b'"' => take_string(&mut json).map(Scalar::Text),
        // At the end of the text it may have been cut short.
        b'-' | b'0'..=b'9' => take_value(&mut json).filter(|_| !json.is_empty()).map(Scalar::Number),
        _ => None,
    }
}

fn skip_byte(json: &mut &[u8], byte: u8) -> Option<()> {
    *json = json.trim_ascii_start().strip_prefix(&[byte])?;
    Some(())
}

fn take_string<'a>(json: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
    match take_plain_string(json) {
        Some(text) => Some(Cow::Borrowed(text)),
        None => serde_json::from_slice::<String>(take_value(json)?).ok().map(|text| Cow::Owned(text.into_bytes())),
    }
}

/// A string without escapes needs no parser.
fn take_plain_string<'a>(json: &mut &'a [u8]) -> Option<&'a [u8]> {
    let content = json.trim_ascii_start().strip_prefix(b"\"")?;
    let (text, rest) = content.split_at(content.iter().position(|byte| matches!(byte, b'"' | b'\\'))?);
    *json = rest.strip_prefix(b"\"")?;
    Some(text)
}

fn take_value<'a>(json: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut values = Deserializer::from_slice(json).into_iter::<&RawValue>();
    let value = values.next()?.ok()?;
    *json = json.get(values.byte_offset()..)?;
    Some(value.get().as_bytes())
}
