//! Evaluates patterns and `propertyNames` for the names that a schema lists.

use std::collections::HashMap;

use jsonschema::json::JsonText;
use jsonschema::{PatternOptions, Validator};
use serde_json::{Value, json};

use super::{Narrower, STEP_BYTES};

/// Longest rule that is compiled (bytes), the most that each of its automata may take (bytes), and what compiling one counts as.
const RULE_BYTES_MAX: usize = 16 * 1024;
const AUTOMATON_BYTES_MAX: usize = 64 * 1024;
const COMPILE_STEPS: usize = 200;

/// Compiled rules by their text; none for those that cannot be evaluated.
pub(super) type NameRules = HashMap<String, Option<Validator<JsonText>>>;

impl Narrower<'_> {
    pub(super) fn matches(&mut self, pattern: &str, name: &str) -> Option<bool> {
        if self.is_exhausted() {
            return None;
        }
        self.accepts_all(&json!({"pattern": pattern}), std::iter::once(name))
    }

    /// None where the rule has references, needs backtracking or is too large.
    pub(super) fn accepts_all<'n>(&mut self, rule: &Value, names: impl Iterator<Item = &'n str>) -> Option<bool> {
        let text = rule.to_string();
        self.steps += text.len() / STEP_BYTES;
        if text.len() > RULE_BYTES_MAX || text.contains("\"$") {
            self.steps += 1;
            return None;
        }
        let validator = self.names.entry(text).or_insert_with_key(|text| {
            self.steps += COMPILE_STEPS * text.matches("\"pattern\"").count().max(1);
            let patterns = PatternOptions::regex().size_limit(AUTOMATON_BYTES_MAX).dfa_size_limit(AUTOMATON_BYTES_MAX);
            let options = jsonschema::options_for::<JsonText>().with_pattern_options(patterns);
            options.should_validate_formats(true).offline().build(rule).ok()
        });
        for name in names {
            self.steps += 1 + name.len() / STEP_BYTES;
            let quoted = Value::from(name).to_string();
            let document = JsonText::parse(quoted.as_bytes()).ok()?;
            if !validator.as_ref()?.is_valid(document.root()) {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// Whether two patterns require different beginnings, so that no name matches both.
pub(super) fn are_disjoint(one: &str, other: &str) -> bool {
    prefix(one).bytes().zip(prefix(other).bytes()).any(|(one, other)| one != other)
}

fn prefix(pattern: &str) -> &str {
    let Some(body) = pattern.strip_prefix('^').filter(|body| !body.contains('|')) else { return "" };
    let rest =
        body.trim_start_matches(|character: char| character.is_ascii_alphanumeric() || "_-:/".contains(character));
    let is_last_optional = rest.starts_with(['?', '*', '{']);
    &body[..(body.len() - rest.len()).saturating_sub(usize::from(is_last_optional))]
}
