//! What a record has to match.

use stream_codec::batch::RecordView;
use stream_schema::{MissHint, RecordJson, Where, parse_json};

use super::{TextSearch, TimeRange};
use crate::record::has_header;

/// A record is selected if it passes every check. They are listed from the cheapest, and are separate, so that a caller
/// decodes only what the next one needs.
#[derive(Debug, Default)]
pub struct Criteria {
    pub times: TimeRange,
    /// Each is `name` or `name=value`.
    pub headers: Vec<String>,
    pub key: Option<String>,
    pub text: Option<TextSearch>,
    pub wheres: Vec<Where>,
    /// Of the values that `wheres` has rejected.
    pub misses: MissHint,
}

impl Criteria {
    pub fn has_headers(&self, record: &RecordView) -> bool {
        self.headers.iter().all(|wanted| has_header(record, wanted))
    }

    /// Whether a key passes as it is stored.
    pub fn is_stored_key(&self, key: Option<&[u8]>) -> bool {
        self.key.as_ref().is_none_or(|wanted| key == Some(wanted.as_bytes()))
    }

    /// Whether a key passes as the JSON that its schema gives. A string needs no quotes.
    pub fn is_decoded_key(&self, json: &[u8]) -> bool {
        let Some(wanted) = &self.key else { return true };
        json == wanted.as_bytes() || (json.starts_with(b"\"") && parse_json(json).is_some_and(|key| key == *wanted))
    }

    /// Whether a value passes in this form, which is the stored one or a decoded one.
    pub fn has_text(&self, value: Option<&[u8]>) -> bool {
        self.text.as_ref().is_none_or(|text| value.is_some_and(|value| text.is_in(value)))
    }

    /// Applies the JSON filters, and remembers a miss for [`Criteria::hint`].
    pub fn check_fields(&mut self, value: &RecordJson) -> bool {
        let is_match = self.wheres.iter().all(|filter| filter.finds(value));
        if !is_match {
            self.misses.observe(&self.wheres, value);
        }
        is_match
    }

    /// Why the JSON filters matched nothing.
    pub fn hint(&self) -> Option<String> {
        self.misses.text(&self.wheres)
    }
}
