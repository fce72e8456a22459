//! The outline of a request's JSON, with its values as borrowed text. Skipping a value does not recurse, however deep it is.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use memchr::memmem;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::DecodeError;
use crate::memory::{Charge, NoMemory};

/// A batch, an array of events or one event. After an error it holds what came before.
#[derive(Default)]
pub(super) struct Document<'a> {
    token: Option<&'a RawValue>,
    pub(super) sent_at: Option<&'a RawValue>,
    pub(super) created_at: Option<&'a RawValue>,
    pub(super) is_historical: bool,
    /// One more than the limit, if that is exceeded.
    pub(super) events: Vec<&'a RawValue>,
    pub(super) error: Option<String>,
    events_max: usize,
    has_batch: bool,
}

/// A string that is copied only if it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Document<'a> {
    pub(super) fn parse(text: &'a [u8], events_max: usize) -> Document<'a> {
        let mut document = Document { events_max, ..Document::default() };
        let read = match std::str::from_utf8(text) {
            Ok(text) => document.read(text).map_err(|error| format!("the body is not a valid request: {error}")),
            Err(error) => {
                // The token may come before the damage.
                let _ = document.read(text.utf8_chunks().next().map_or("", |chunk| chunk.valid()));
                Err(format!("the body is not UTF-8: {error}"))
            }
        };
        // An error may quote the body.
        document.error = read.err().map(|reason| reason.chars().take(ERROR_CHARS_MAX).collect());
        document
    }

    fn read(&mut self, text: &'a str) -> serde_json::Result<()> {
        let mut deserializer = serde_json::Deserializer::from_str(text);
        if text.trim_ascii_start().starts_with('[') {
            Events(self).deserialize(&mut deserializer)?;
        } else {
            (&mut deserializer).deserialize_map(&mut *self)?;
            if !self.has_batch {
                // These are members of the event.
                (self.created_at, self.is_historical) = (None, false);
                self.events.push(serde_json::from_str(text)?);
            }
        }
        deserializer.end()
    }

    /// The token of the request, or else the one that its events have in common.
    pub(super) fn token(&self) -> Result<Option<Cow<'a, str>>, DecodeError> {
        if let Some(token) = self.token.and_then(string) {
            return Ok(Some(token));
        }
        let mut tokens = self.events.iter().filter_map(|event| token_of_event(event));
        let first = tokens.next();
        if tokens.any(|token| Some(token) != first) {
            return Err(DecodeError::Unauthorized("the events have different tokens"));
        }
        Ok(first)
    }
}

const ERROR_CHARS_MAX: usize = 200;

fn token_of_event(event: &RawValue) -> Option<Cow<'_, str>> {
    let (mut token, mut properties) = (None, None);
    for_members(event, |key, value| match &*key {
        "api_key" | "token" | "$token" => token = string(value).or(token.take()),
        "properties" => properties = Some(value),
        _ => {}
    });
    if token.is_none() {
        for_members(properties?, |key, value| {
            if key == "token" {
                token = string(value);
            }
        });
    }
    token
}

impl<'a> Visitor<'a> for &mut Document<'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(Text(key)) = map.next_key()? {
            if key == "batch" {
                self.has_batch = true;
                map.next_value_seed(Events(&mut *self))?;
                continue;
            }
            let value: &RawValue = map.next_value()?;
            match &*key {
                "api_key" if is_string(value) => self.token = Some(value),
                "token" | "$token" if is_string(value) => self.token = self.token.or(Some(value)),
                "sent_at" | "sentAt" if is_string(value) => self.sent_at = Some(value),
                "created_at" => self.created_at = Some(value),
                "historical_migration" => self.is_historical = is_true(value),
                _ => {}
            }
        }
        Ok(())
    }
}

struct Events<'a, 'b>(&'b mut Document<'a>);

impl<'a> DeserializeSeed<'a> for Events<'a, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'a> Visitor<'a> for Events<'a, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of events")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut sequence: A) -> Result<(), A::Error> {
        while let Some(event) = sequence.next_element()? {
            self.0.events.push(event);
            if self.0.events.len() > self.0.events_max {
                return Err(A::Error::custom("too many events"));
            }
        }
        Ok(())
    }
}

/// Calls `visit` with each member of an object, and not at all for another value.
pub(super) fn for_members<'a>(object: &'a RawValue, visit: impl FnMut(Cow<'a, str>, &'a RawValue)) {
    struct Members<F>(F);

    impl<'a, F: FnMut(Cow<'a, str>, &'a RawValue)> Visitor<'a> for Members<F> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
            while let Some((Text(key), value)) = map.next_entry()? {
                (self.0)(key, value);
            }
            Ok(())
        }
    }

    if is_object(object) {
        // A raw value is valid JSON, and lone surrogates were replaced.
        let _ = serde_json::Deserializer::from_str(object.get()).deserialize_map(Members(visit));
    }
}

pub(super) fn is_object(value: &RawValue) -> bool {
    value.get().starts_with('{')
}

/// Whether it is a string that is not empty.
pub(super) fn is_string(value: &RawValue) -> bool {
    value.get().starts_with('"') && value.get().len() > 2
}

/// SDKs pass flags on as the application wrote them.
pub(super) fn is_true(value: &RawValue) -> bool {
    ["true", "1"].iter().any(|word| value.get().trim_matches('"').eq_ignore_ascii_case(word))
}

pub(super) fn is_number(value: &RawValue) -> bool {
    value.get().starts_with(|first: char| first == '-' || first.is_ascii_digit())
}

/// The content of a string that is not empty.
pub(super) fn string(value: &RawValue) -> Option<Cow<'_, str>> {
    is_string(value).then(|| serde_json::from_str(value.get()).ok().map(|Text(text)| text)).flatten()
}

/// Whether arrays and objects are nested more than `depth_max` levels deep.
pub(super) fn is_deeper_than(text: &[u8], depth_max: usize) -> bool {
    if memchr::memchr2_iter(b'{', b'[', text).nth(depth_max).is_none() {
        return false;
    }
    let mut depth = 0_usize;
    outside_strings(text).any(|(_, byte)| {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > depth_max
    })
}

/// SDKs cut strings inside an emoji. The half that is left becomes U+FFFD.
pub(super) fn replace_lone_surrogates(text: Bytes, charge: &mut Charge) -> Result<Bytes, NoMemory> {
    if !memmem::find_iter(&text, b"\\u").any(|at| matches!(text.get(at + 2), Some(b'd' | b'D'))) {
        return Ok(text);
    }
    charge.grow(text.len())?;
    Ok(stream_schema::replace_lone_surrogates(&text).map_or(text, Bytes::from))
}

/// Python writes `NaN` and `Infinity`, which JSON does not have. They become null, as in JavaScript. `None` if there are none.
pub(super) fn replace_non_finite(text: &[u8], charge: &mut Charge) -> Result<Option<Vec<u8>>, NoMemory> {
    const WORDS: [&[u8]; 3] = [b"NaN", b"-Infinity", b"Infinity"];
    let (mut output, mut copied) = (Vec::new(), 0);
    for (at, _) in outside_strings(text).filter(|(_, byte)| matches!(byte, b'N' | b'-' | b'I')) {
        let Some(word) = WORDS.iter().find(|word| at >= copied && text[at..].starts_with(word)) else { continue };
        if copied == 0 {
            let capacity = text.len() + text.len() / 3 + 1;
            charge.grow(capacity)?;
            output.reserve_exact(capacity);
        }
        output.extend_from_slice(&text[copied..at]);
        output.extend_from_slice(b"null");
        copied = at + word.len();
    }
    Ok((copied > 0).then(|| {
        output.extend_from_slice(&text[copied..]);
        output
    }))
}

fn outside_strings(text: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let (mut is_inside, mut is_escaped) = (false, false);
    text.iter().copied().enumerate().filter(move |(_, byte)| {
        is_inside ^= *byte == b'"' && !is_escaped;
        is_escaped = is_inside && *byte == b'\\' && !is_escaped;
        !is_inside
    })
}

/// With a comma after it; nothing if the value is absent.
pub(super) fn write_member(key: &str, value: Option<&RawValue>, output: &mut Vec<u8>) {
    if let Some(value) = value {
        write_key(key, output);
        output.extend_from_slice(value.get().as_bytes());
        output.push(b',');
    }
}

pub(super) fn write_key(key: &str, output: &mut Vec<u8>) {
    serde_json::to_writer(&mut *output, key).expect("a string can be written to memory");
    output.push(b':');
}

pub(super) fn close_object(output: &mut Vec<u8>) {
    output.pop_if(|last| *last == b',');
    output.push(b'}');
}
