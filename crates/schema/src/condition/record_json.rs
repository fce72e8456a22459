//! A record's value as filters and columns read it.

use serde_json::Value;

use super::FieldPath;
use crate::exact_json::ExactJson;
use crate::surrogates::replace_lone;

/// A value as JSON. With Avro decimals it has two forms, so that a filter can compare them with a number or with their base64.
#[derive(Debug)]
pub struct RecordJson {
    plain: ExactJson,
    with_decimals: Option<ExactJson>,
    is_protobuf: bool,
}

impl RecordJson {
    /// `with_decimals` is the result of [`crate::Validator::json_with_decimals`].
    #[must_use]
    pub fn new(value: Value, with_decimals: Option<&str>) -> RecordJson {
        RecordJson {
            plain: ExactJson::rounded(value),
            with_decimals: with_decimals.and_then(|text| ExactJson::parse(text).ok()),
            is_protobuf: false,
        }
    }

    /// Says whether the value is a decoded Protobuf message. Only there do filters see through wrappers.
    #[must_use]
    pub fn with_wrappers(self, is_protobuf: bool) -> RecordJson {
        RecordJson { is_protobuf, ..self }
    }

    /// The fields at a path: strings as they are, anything else as JSON.
    pub fn texts<'a>(&'a self, path: &FieldPath, shows_decimals: bool) -> impl Iterator<Item = String> + use<'a> {
        let json = self.form(shows_decimals);
        let fields = self.select(path, shows_decimals).into_iter();
        fields.map(move |field| field.as_str().map_or_else(|| json.print(field), str::to_owned))
    }

    /// Makes [`RecordJson::exact_texts`] of these paths keep every digit. `text` is what the value was parsed from.
    ///
    /// The parser has rounded fractions and very large integers, so only those are worth reading again.
    pub fn keep_digits(&mut self, text: &[u8], paths: &[FieldPath]) {
        let may_be_rounded = |field: &Value| field.is_f64() || field.is_array() || field.is_object();
        if self.with_decimals.is_none()
            && paths.iter().any(|path| self.select(path, false).into_iter().any(may_be_rounded))
        {
            let repaired = replace_lone(text);
            let text = str::from_utf8(repaired.as_deref().unwrap_or(text));
            self.with_decimals = text.ok().and_then(|text| ExactJson::parse(text).ok());
        }
    }

    /// [`RecordJson::texts`] with decimals as numbers. It is empty if the path has only nulls.
    #[must_use]
    pub fn exact_texts(&self, path: &FieldPath) -> Vec<String> {
        let fields = self.select(path, true);
        if fields.iter().all(|field| field.is_null()) {
            return Vec::new();
        }

        let json = self.form(true);
        fields.into_iter().map(|field| field.as_str().map_or_else(|| json.print(field), str::to_owned)).collect()
    }

    /// The fields at a path, within one form. A selector chooses the same fields in both.
    pub(super) fn select(&self, path: &FieldPath, shows_decimals: bool) -> Vec<&Value> {
        let root = self.form(shows_decimals).root();
        match &self.with_decimals {
            Some(json) => path.select_exactly(root, self.plain.root(), json),
            None => path.select(root),
        }
    }

    /// The value in one of Protobuf's wrappers, such as `StringValue`, which decode as objects of one field. Any other field as it is.
    pub(super) fn unwrapped<'a>(&self, field: &'a Value) -> &'a Value {
        let wrapper = field.as_object().filter(|members| self.is_protobuf && members.len() == 1);
        match wrapper.and_then(|members| members.iter().next()) {
            Some((name, value @ (Value::String(_) | Value::Number(_) | Value::Bool(_))))
                if matches!(name.as_str(), "value" | "string_value" | "number_value" | "bool_value") =>
            {
                value
            }
            _ => field,
        }
    }

    pub(super) fn form(&self, shows_decimals: bool) -> &ExactJson {
        match &self.with_decimals {
            Some(json) if shows_decimals => json,
            _ => &self.plain,
        }
    }
}
