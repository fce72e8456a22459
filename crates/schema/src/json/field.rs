//! The field of a JSON value that the key of its record has to be equal to.

use std::borrow::Cow;
use std::collections::HashMap;

use jsonschema::json::{JsonNumber, JsonText, Node, Object};
use serde_json::value::RawValue;

use super::scalar::{self, Scalar};
use crate::outline::Outline;
use crate::validator::Violation;

type JsonNode<'a> = <JsonText as jsonschema::json::Json>::Node<'a>;

/// Of a key or a field that differ, so much is shown (characters).
const SHOWN_MAX: usize = 40;

/// Which field it is: its name, or the way to it as in `/data/team_id`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyField {
    path: String,
    /// Where it is looked for; the first way that leads to a text, a number, true or false counts.
    ways: Vec<Vec<String>>,
}

impl KeyField {
    /// The field of this name, in the value itself or else in its `data`, where events of the standard have their own
    /// fields. Where `path` begins with `/`, it is the whole way.
    #[must_use]
    pub fn new(path: &str) -> KeyField {
        let ways = match path.strip_prefix('/') {
            Some(way) => vec![way.split('/').map(|step| step.replace("~1", "/").replace("~0", "~")).collect()],
            None => vec![vec![path.to_owned()], vec!["data".to_owned(), path.to_owned()]],
        };
        KeyField { path: path.to_owned(), ways }
    }

    /// The string or number that a JSON text has in this field. The text behind it is not read.
    #[must_use]
    pub fn scalar<'a>(&self, json: &'a [u8]) -> Option<Scalar<'a>> {
        self.ways.iter().find_map(|path| scalar::find(json, path))
    }

    pub(crate) fn is_declared(&self, outline: &Outline) -> bool {
        self.ways.iter().any(|way| outline.declares(way))
    }

    /// Whether the value leaves the field out, or has null there.
    fn is_omitted(&self, root: &JsonNode<'_>) -> bool {
        self.ways.iter().all(|way| find(root, way).is_none_or(|node| node.is_null()))
    }

    /// Of a text its characters, of a number, true and false what is written. There is none where the field is missing, null,
    /// an object or a list.
    fn text<'a>(&self, payload: &[u8], root: &JsonNode<'a>) -> Option<Cow<'a, str>> {
        self.ways.iter().find_map(|way| {
            let node = find(root, way)?;
            if let Some(text) = node.as_string() {
                return Some(text);
            }
            if let Some(is_true) = node.as_boolean() {
                return Some(Cow::Borrowed(if is_true { "true" } else { "false" }));
            }
            let number = node.as_number()?;
            let whole = JsonNumber::as_u64(&number).map(|number| number.to_string());
            let whole = whole.or_else(|| JsonNumber::as_i64(&number).map(|number| number.to_string()));
            whole.or_else(|| written(payload, way)).map(Cow::Owned)
        })
    }
}

/// The comparison of one record's key with its valid value.
#[derive(Clone, Copy)]
pub(crate) struct KeyCheck<'a> {
    pub(crate) field: &'a KeyField,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) outline: &'a Outline,
}

impl KeyCheck<'_> {
    /// For an Avro or Protobuf value that was decoded to JSON.
    pub(crate) fn check_decoded(self, json: &str) -> Result<(), Violation> {
        let document = JsonText::parse(json.as_bytes()).map_err(|error| {
            Violation::new(self.field.path.clone(), "", format!("the key field cannot be read: {error}"))
        })?;
        self.check(json.as_bytes(), &document.root())
    }

    /// For the value at `root`, whose text is `payload`.
    pub(super) fn check(self, payload: &[u8], root: &JsonNode<'_>) -> Result<(), Violation> {
        let wanted = self.field.text(payload, root);
        let is_valid = match &wanted {
            Some(text) => self.key.is_some_and(|key| key == text.as_bytes() || is_json_string_of(key, text)),
            // An optional field may be missing. A misspelled one must not switch the check off.
            None => self.field.is_omitted(root) && self.field.is_declared(self.outline),
        };
        if is_valid {
            return Ok(());
        }
        let shown = |text: Option<Cow<'_, str>>| match text {
            Some(text) => text.chars().take(SHOWN_MAX).collect(),
            None => "nothing".to_owned(),
        };
        let (key, wanted) = (shown(self.key.map(String::from_utf8_lossy)), shown(wanted));
        let message = format!("the record's key is {key} and this field is {wanted}; they have to be equal");
        Err(Violation::new(self.field.path.clone(), "", message))
    }
}

/// JSON serializers and REST produce write a key with its quotes.
fn is_json_string_of(key: &[u8], text: &str) -> bool {
    matches!(key, [b'"', .., b'"']) && serde_json::from_slice::<String>(key).is_ok_and(|key| key == text)
}

fn find<'a>(root: &JsonNode<'a>, way: &[String]) -> Option<JsonNode<'a>> {
    let mut node = *root;
    for step in way {
        node = node.as_object()?.get(step)?;
    }
    Some(node)
}

/// What is written at the end of a way. Whole numbers have one text; `1.50` and `1e2` need their own.
fn written(payload: &[u8], way: &[String]) -> Option<String> {
    let mut text = std::str::from_utf8(payload).ok()?;
    for step in way {
        let fields: HashMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        text = fields.get(step).copied()?.get();
    }
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn text(payload: &str, path: &str) -> Option<String> {
        let document = JsonText::parse(payload.as_bytes()).expect("JSON");
        KeyField::new(path).text(payload.as_bytes(), &document.root()).map(Cow::into_owned)
    }

    #[test]
    fn a_field_is_found_by_its_name_or_its_way() {
        let payload = r#" {"a": {"team_id": "no"}, "team_id": "t\u00e9\"1", "n": 12345678901234567890123,
            "m": -7, "f": 1.50, "e": 1e2, "z": -0, "null": null, "data": {"x/y": true, "l": [1], "null": "n", "own": "o"}} "#;
        for (path, expected) in [
            ("team_id", Some("té\"1")),
            ("/team_id", Some("té\"1")),
            ("/a/team_id", Some("no")),
            ("n", Some("12345678901234567890123")),
            ("m", Some("-7")),
            ("f", Some("1.50")),
            ("e", Some("1e2")),
            ("z", Some("-0")),
            ("/data/x~1y", Some("true")),
            ("own", Some("o")),
            ("/own", None),
            ("null", Some("n")),
            ("/data/l", None),
            ("/data", None),
            ("/team_id/more", None),
            ("missing", None),
            ("", None),
        ] {
            assert_eq!(text(payload, path).as_deref(), expected, "{path}");
        }
        for other in ["[]", "null", "1", "\"team_id\"", "{\"team_id\": null}", "{\"team_id\": {}}"] {
            assert_eq!(text(other, "team_id"), None, "{other}");
        }
    }

    /// Small objects in each other, whose names are often the same and sometimes written with escapes.
    fn some_value(random: &mut impl FnMut(usize) -> usize, depth: usize) -> String {
        const NAMES: [&str; 6] = ["k", "\\u006b", "data", "d\\u0061ta", "k\\\\", "\\\"k"];
        const VALUES: [&str; 9] =
            ["1", "-2.50", "1E+2", "null", "true", "\"k\"", "\"\\u006b}\"", "[{\"k\": 3}]", "18446744073709551615"];
        if depth == 0 || random(3) == 0 {
            return VALUES[random(VALUES.len())].to_owned();
        }
        let members: Vec<String> = (0..random(12))
            .map(|_| format!("\"{}\": {}", NAMES[random(NAMES.len())], some_value(random, depth - 1)))
            .collect();
        format!("{{{}}}", members.join(" , "))
    }

    #[test]
    fn whatever_the_text_it_is_the_field_that_others_read() {
        let mut state = 42_u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % below
        };
        let mut found = 0;
        for _ in 0..5_000 {
            let payload = some_value(&mut random, 3);
            let value: Value = serde_json::from_str(&payload).expect("JSON");
            for (path, pointer) in [("/k", "/k"), ("/data/k", "/data/k"), ("/data/data/k\\", "/data/data/k\\")] {
                let expected = match value.pointer(pointer) {
                    Some(Value::String(text)) => Some(text.clone()),
                    Some(value @ (Value::Bool(_) | Value::Number(_))) => Some(value.to_string()),
                    _ => None,
                };
                let text = text(&payload, path);
                found += usize::from(text.is_some());
                match (&text, &expected) {
                    // Others forget how a number was written.
                    (Some(text), Some(expected)) if text.parse::<f64>().is_ok() => {
                        assert_eq!(text.parse::<f64>(), expected.parse::<f64>(), "{path} of {payload}");
                    }
                    _ => assert_eq!(text, expected, "{path} of {payload}"),
                }
            }
        }
        assert!(found > 1_000, "{found}");
    }
}
