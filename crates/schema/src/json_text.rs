//! JSON that grows value by value, for payloads that are written otherwise. Numbers keep all their digits.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::document::print_text;

/// Names of fields are not in the payload, so a short one can become a long text (bytes).
const TEXT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The text so far.
#[derive(Debug, Default)]
pub(crate) struct JsonText {
    text: String,
    /// Whether the next value or key comes after another one.
    has_before: bool,
    /// Whether Avro decimals are numbers instead of base64.
    pub(crate) shows_decimals: bool,
    /// Whether a union's branch or a message's type is named where the value alone does not determine it.
    pub(crate) names_types: bool,
    /// Whether the text has such a name.
    pub(crate) has_type_name: bool,
}

impl JsonText {
    pub(crate) fn with_decimals() -> JsonText {
        JsonText { shows_decimals: true, ..JsonText::default() }
    }

    pub(crate) fn with_types(shows_decimals: bool) -> JsonText {
        JsonText { shows_decimals, names_types: true, ..JsonText::default() }
    }

    /// Of what is JSON already.
    pub(crate) fn verbatim(text: &str) -> JsonText {
        JsonText { text: text.to_owned(), ..JsonText::default() }
    }

    /// Where the next value will begin, behind its comma.
    pub(crate) fn next_position(&self) -> usize {
        self.text.len() + usize::from(self.has_before)
    }

    /// The last value, which has begun at `position`.
    pub(crate) fn value_at(&self, position: usize) -> &str {
        self.text.get(position..).unwrap_or_default()
    }

    /// Turns the last value, which has begun at `position`, into `{"key": value}`.
    pub(crate) fn wrap(&mut self, position: usize, key: &str) {
        let mut opening = String::from('{');
        print_text(key, &mut opening);
        opening.push(':');

        self.text.insert_str(position, &opening);
        self.text.push('}');
    }

    pub(crate) fn finish(self) -> String {
        self.text
    }

    /// What is written as it is: numbers, `true`, `null`.
    pub(crate) fn plain(&mut self, value: impl Display) -> Result<(), String> {
        self.next()?;
        // Writing to a text does not fail.
        let _ = write!(self.text, "{value}");
        Ok(())
    }

    pub(crate) fn string(&mut self, text: &str) -> Result<(), String> {
        self.next()?;
        print_text(text, &mut self.text);
        Ok(())
    }

    pub(crate) fn float(&mut self, value: f32) -> Result<(), String> {
        // Through its shortest digits: 0.1 is not to become 0.10000000149011612.
        if value.is_finite() { self.plain(value) } else { self.double(value.into()) }
    }

    /// JSON has no number for what is infinite or none.
    pub(crate) fn double(&mut self, value: f64) -> Result<(), String> {
        if value.is_finite() { self.plain(Value::from(value)) } else { self.string(&value.to_string()) }
    }

    /// In base64.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.string(&STANDARD.encode(bytes))
    }

    /// `{` or `[`.
    pub(crate) fn open(&mut self, bracket: char) -> Result<(), String> {
        self.next()?;
        self.text.push(bracket);
        self.has_before = false;
        Ok(())
    }

    /// `}` or `]`.
    pub(crate) fn close(&mut self, bracket: char) {
        self.text.push(bracket);
        self.has_before = true;
    }

    pub(crate) fn key(&mut self, key: &str) -> Result<(), String> {
        self.string(key)?;
        self.text.push(':');
        self.has_before = false;
        Ok(())
    }

    fn next(&mut self) -> Result<(), String> {
        if self.text.len() > TEXT_BYTES_MAX {
            return Err(format!("as JSON it has more than {TEXT_BYTES_MAX} bytes"));
        }
        if std::mem::replace(&mut self.has_before, true) {
            self.text.push(',');
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_separated_and_numbers_stay_whole() {
        let mut json = JsonText::default();
        let write = |json: &mut JsonText| -> Result<(), String> {
            json.open('{')?;
            json.key("a\"")?;
            json.open('[')?;
            json.plain(u64::MAX)?;
            json.float(0.1)?;
            json.double(1e300)?;
            json.double(f64::NAN)?;
            json.close(']');
            json.key("b")?;
            json.bytes(&[0xff])?;
            json.close('}');
            Ok(())
        };
        assert_eq!(write(&mut json), Ok(()));
        assert_eq!(json.finish(), r#"{"a\"":[18446744073709551615,0.1,1e+300,"NaN"],"b":"/w=="}"#);
    }

    #[test]
    fn it_has_an_end() {
        let mut json = JsonText::default();
        let name = "x".repeat(1 << 20);
        let refused = (0..1000).find(|_| json.string(&name).is_err());
        assert_eq!(refused, Some(16));
    }
}
