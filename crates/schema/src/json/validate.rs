//! Judges JSON texts without building a tree of them.

use jsonschema::error::ValidationErrorKind;
use jsonschema::json::JsonText;
use jsonschema::{Draft, PatternOptions, Registry, ValidationError};
use serde_json::{Value, json};
use stream_types::limits::VIOLATIONS_MAX;

use super::extent::Extent;
use super::field::KeyCheck;
use crate::error::SchemaError;
use crate::surrogates;
use crate::validator::Violation;

/// What the automata of all patterns of a schema may take together (bytes).
const PATTERNS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The same for one pattern.
const PATTERN_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Schemas that judge one value, in a row and altogether, for which every payload is fine.
const FEW_IN_A_ROW: usize = 20;
const FEW: usize = 100;
/// Schemas that one way through the payload meets: each takes some stack.
const ROWS_MAX: usize = 2500;
/// Values times the schemas that each can meet: some ten million are looked at in a second.
const VISITS_MAX: usize = 50_000_000;
/// A payload's bytes times the subschemas that one value can meet. So much is validated in well below a millisecond.
const QUICK_WORK_MAX: usize = 96 * 1024;
const QUICK_BYTES_MAX: usize = 32 * 1024;
/// The most subschemas for one value, values in the schema, and characters of all patterns that a quick schema has.
const QUICK_MET_MAX: usize = 12;
const QUICK_VALUES_MAX: usize = 500;
const QUICK_PATTERNS_MAX: usize = 500;
/// What one reason takes, without the way to its value (bytes).
const REASON_BYTES: usize = 300;
/// What all reasons may take before the first few are chosen (bytes).
const REASONS_BYTES_MAX: usize = 32 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct JsonValidator {
    rules: jsonschema::Validator<JsonText>,
    extent: Extent,
    quick_bytes_max: usize,
}

impl JsonValidator {
    /// Formats are rules, whatever the draft says. Patterns take linear time: those that could not are refused.
    pub(super) fn new(schema: &Value, draft: Draft, extent: Extent) -> Result<JsonValidator, SchemaError> {
        let rules = compile(schema, draft)
            .map_err(|error| SchemaError::part(error.instance_path().as_str(), problem(&error)))?;

        let met = extent.met.all;
        let is_quick = met <= QUICK_MET_MAX && count(schema) <= QUICK_VALUES_MAX && are_quick(schema);
        let quick_bytes_max = if is_quick { QUICK_BYTES_MAX.min(QUICK_WORK_MAX / met.max(1)) } else { 0 };

        Ok(JsonValidator { rules, extent, quick_bytes_max })
    }

    /// No payload below this size takes long.
    pub(crate) fn quick_bytes_max(&self) -> usize {
        self.quick_bytes_max
    }

    /// Validates a payload, and if there is a field that the record's key has to be equal to, that key.
    pub(crate) fn check(&self, payload: &[u8], key: Option<KeyCheck<'_>>) -> Result<(), Vec<Violation>> {
        let document = match JsonText::parse(payload) {
            Ok(document) => document,
            Err(error) => {
                return match surrogates::replace_lone(payload) {
                    Some(replaced) => self.check(&replaced, key),
                    None => Err(vec![Violation::new("", "", format!("this is not JSON: {error}"))]),
                };
            }
        };
        let root = document.root();
        if self.is_too_much(payload) {
            let message = "it is nested too deep, or has too many values, for a schema with this many alternatives";
            return Err(vec![Violation::new("", "", message)]);
        }
        if self.rules.is_valid(root) {
            let Some(key) = key else { return Ok(()) };
            return key.check(payload, &root).map_err(|violation| vec![violation]);
        }
        if !self.can_explain(&Measure::of(payload)) {
            let message =
                "it does not match the schema; there are too many alternatives, or too much data, to say where";
            return Err(vec![Violation::new("", "", message)]);
        }
        let errors = self.rules.iter_errors(root).take(VIOLATIONS_MAX);
        let violation = |error: ValidationError<'_>| {
            Violation::new(error.instance_path().as_str(), error.schema_path().as_str(), error.to_string())
        };
        Err(errors.map(violation).collect())
    }

    /// Whether judging could take more stack or time than there is. Most schemas are far from that for every payload.
    fn is_too_much(&self, payload: &[u8]) -> bool {
        let met = self.extent.met;
        if met.row <= FEW_IN_A_ROW && met.all <= FEW {
            return false;
        }
        let measure = Measure::of(payload);
        measure.depth * met.row > ROWS_MAX || measure.values.saturating_mul(met.all) > VISITS_MAX
    }

    /// A yes or no looks at each schema and value once. Reasons are collected for each alternative by itself, with the
    /// way to the value, so they can take much more than the payload and the schema together.
    fn can_explain(&self, measure: &Measure) -> bool {
        let rounds = u32::try_from(measure.depth).unwrap_or(u32::MAX);
        let visits = self.extent.returns.max(1).saturating_pow(rounds).saturating_mul(self.extent.widest);
        let each = REASON_BYTES + measure.depth.saturating_mul(measure.longest_key);
        let bytes = visits.saturating_mul(measure.values).saturating_mul(each);
        !self.extent.is_endless() && bytes <= REASONS_BYTES_MAX
    }
}

fn compile(schema: &Value, draft: Draft) -> Result<jsonschema::Validator<JsonText>, ValidationError<'static>> {
    const ADDRESS: &str = "json-schema:///";
    const ENTRY: &str = "x-hanzo-entry";
    let options =
        || jsonschema::options_for::<JsonText>().with_draft(draft).with_pattern_options(patterns(schema)).offline();

    match options().should_validate_formats(true).build(schema) {
        Err(error)
            if matches!(
                error.kind(),
                ValidationErrorKind::Format { .. } | ValidationErrorKind::PropertyNames { .. }
            ) => {}
        result => return result,
    }

    // With formats on, the meta-schema wants strict ECMAScript patterns, which `(?i)a` and `\{a}` are not. So the schema is checked with
    // formats off, and then compiled through a reference, behind which the meta-schema does not look.
    options().should_validate_formats(false).build(schema)?;
    let mut schema = schema.clone();
    schema[ENTRY] = json!({"$ref": "#"});
    let registry = Registry::new().draft(draft).add(ADDRESS, &schema)?.prepare()?;
    options().should_validate_formats(true).with_registry(&registry).build_at(ADDRESS, &format!("/{ENTRY}"))
}

/// What a JSON text is made of.
#[derive(Default)]
struct Measure {
    /// Lists and objects in each other.
    depth: usize,
    values: usize,
    longest_key: usize,
}

impl Measure {
    fn of(payload: &[u8]) -> Measure {
        let mut measure = Measure { values: 1, ..Measure::default() };
        let (mut depth, mut text, mut in_text, mut escaped) = (0_usize, 0, false, false);
        for byte in payload {
            text += 1;
            match byte {
                _ if escaped => escaped = false,
                b'\\' => escaped = in_text,
                b'"' => {
                    in_text = !in_text;
                    if in_text {
                        text = 0;
                    }
                }
                _ if in_text => {}
                b'{' | b'[' => {
                    depth += 1;
                    measure.values += 1;
                }
                b'}' | b']' => depth = depth.saturating_sub(1),
                b',' => measure.values += 1,
                b':' => measure.longest_key = measure.longest_key.max(text),
                _ => {}
            }
            measure.depth = measure.depth.max(depth);
        }
        measure
    }
}

/// The engine whose time grows with the text alone.
pub(super) fn patterns(schema: &Value) -> PatternOptions<jsonschema::Regex> {
    let mut count = 0;
    each_pattern(schema, &mut |_| count += 1);
    let each = PATTERNS_BYTES_MAX / count.max(1);
    PatternOptions::regex().size_limit(each.min(PATTERN_BYTES_MAX)).dfa_size_limit(each.min(PATTERN_BYTES_MAX))
}

/// Whether all patterns of a schema are short, without counts and classes of Unicode: their automata are small.
fn are_quick(schema: &Value) -> bool {
    let (mut characters, mut are_plain) = (0, true);
    each_pattern(schema, &mut |pattern| {
        characters += pattern.len();
        let mut before = ' ';
        for character in pattern.chars() {
            are_plain &= character != '{' && !(before == '\\' && character.is_ascii_alphanumeric());
            before = character;
        }
    });
    are_plain && characters <= QUICK_PATTERNS_MAX
}

/// Values in a value, itself included.
fn count(value: &Value) -> usize {
    let inside = match value {
        Value::Object(map) => map.values().map(count).sum(),
        Value::Array(items) => items.iter().map(count).sum(),
        _ => 0,
    };
    1 + inside
}

fn each_pattern(value: &Value, visit: &mut impl FnMut(&str)) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                match value {
                    Value::String(pattern) if key == "pattern" => visit(pattern),
                    Value::Object(named) if key == "patternProperties" => named.keys().for_each(|name| visit(name)),
                    _ => {}
                }
                each_pattern(value, visit);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| each_pattern(item, visit)),
        _ => {}
    }
}

/// What is wrong with a schema, in more words where the validator has few.
fn problem(error: &ValidationError<'_>) -> String {
    let path = error.instance_path().as_str();
    match error.kind() {
        ValidationErrorKind::Format { format } if format == "regex" => {
            let pattern = error.instance().as_str().unwrap_or_default();
            if ["(?=", "(?!", "(?<=", "(?<!"].iter().any(|group| pattern.contains(group)) {
                return format!(
                    "{pattern:?} uses look-around, which takes more than linear time; write it without (?= and \
                     similar groups"
                );
            }
            format!(
                "{pattern:?} is not a usable regular expression: it is too large, has backreferences, or is invalid"
            )
        }
        ValidationErrorKind::AnyOf { .. } if path.ends_with("/type") => {
            format!("{} is not a type; use null, boolean, integer, number, string, array or object", error.instance())
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemas_that_may_take_long_are_not_quick() {
        let quick_bytes_max = |schema: Value| {
            let extent = Extent::of(&schema).expect("it has an end");
            JsonValidator::new(&schema, Draft::Draft202012, extent).expect("a schema").quick_bytes_max()
        };
        let is_quick = |schema: Value| quick_bytes_max(schema) > 0;
        let with_pattern = |pattern: &str| json!({"properties": {"a": {"type": "string", "pattern": pattern}}});
        assert!(is_quick(json!({"type": "object", "required": ["a"], "properties": {"a": {"minimum": 0}}})));
        assert!(is_quick(with_pattern(r"^[a-z0-9_]+(\.[a-z0-9_]+)+$")));
        for slow in ["a{1000}", r"\w+", &"ab".repeat(300)] {
            assert!(!is_quick(with_pattern(slow)), "{slow}");
            assert!(!is_quick(json!({"patternProperties": {slow: {"type": "string"}}})), "{slow}");
        }
        assert!(!is_quick(json!({"items": {"enum": (0..1000).collect::<Vec<_>>()}})));

        let alternatives = |count: u32| json!({"anyOf": (0..count).map(|it| json!({"const": it})).collect::<Vec<_>>()});
        assert_eq!([2, 5, 12].map(|count| quick_bytes_max(alternatives(count))), [32 * 1024, 16 * 1024, 0]);
    }
}
