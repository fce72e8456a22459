//! A record's value as filters and columns read it.

use serde_json::Value;

use super::FieldPath;
use crate::exact_json::ExactJson;

/// A value as JSON. With Avro decimals it has two forms, so that a filter can compare them with a number or with their base64.
#[derive(Debug)]
pub struct RecordJson {
    plain: ExactJson,
    with_decimals: Option<ExactJson>,
}

impl RecordJson {
    /// `with_decimals` is the result of [`crate::Validator::json_with_decimals`].
    #[must_use]
    pub fn new(value: Value, with_decimals: Option<&str>) -> RecordJson {
        RecordJson {
            plain: ExactJson::rounded(value),
            with_decimals: with_decimals.and_then(|text| ExactJson::parse(text).ok()),
        }
    }

    /// The fields at a path: strings as they are, anything else as JSON.
    pub fn texts<'a>(&'a self, path: &FieldPath, shows_decimals: bool) -> impl Iterator<Item = String> + use<'a> {
        let json = self.form(shows_decimals);
        let fields = self.select(path, shows_decimals).into_iter();
        fields.map(move |field| field.as_str().map_or_else(|| json.print(field), str::to_owned))
    }

    /// The fields at a path, within one form. A selector chooses the same fields in both.
    pub(super) fn select(&self, path: &FieldPath, shows_decimals: bool) -> Vec<&Value> {
        let root = self.form(shows_decimals).root();
        match &self.with_decimals {
            Some(json) => path.select_exactly(root, self.plain.root(), json),
            None => path.select(root),
        }
    }

    pub(super) fn form(&self, shows_decimals: bool) -> &ExactJson {
        match &self.with_decimals {
            Some(json) if shows_decimals => json,
            _ => &self.plain,
        }
    }
}
