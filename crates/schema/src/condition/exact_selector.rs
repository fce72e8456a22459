//! Evaluates selectors such as `[?@.price > 3]` without rounding.
//!
//! The JSONPath library compares doubles. It only ever compares, so each number of the path and of the value can be replaced by a short
//! one that sorts the same way. Small whole numbers stay as they are, because `length()` and `count()` return them.

use std::ops::Range;

use serde_json::Value;
use serde_json_path::JsonPath;

use super::syntax;
use crate::exact_json::ExactJson;
use crate::exact_number::ExactNumber;

/// A double tells apart all numbers with this many digits.
const DOUBLE_DIGITS: usize = 15;
/// The digits of a replacement before its point, which hold any length, and after it, which hold any rank.
const WHOLE_DIGITS: usize = 8;
const RANK_DIGITS: usize = DOUBLE_DIGITS - WHOLE_DIGITS;

/// Whether the selectors have a string, and neither a number nor an order. They see decimals as base64, as in `[?@.price == 'c58=']`.
pub(super) fn compares_only_text(path: &str) -> bool {
    let mut has_string = false;
    for (at, char, _) in syntax::unquoted(path) {
        match char {
            '<' | '>' => return false,
            '=' | '?' | '(' | ',' => has_string |= path[at + 1..].trim_start().starts_with(['\'', '"']),
            _ => {}
        }
    }
    has_string && numeric_operands(path).is_empty()
}

/// The path and the value with their numbers replaced. None if doubles compare them correctly, or an exponent is out of range.
pub(super) fn with_short_numbers(path: &str, json: &ExactJson) -> Option<(JsonPath, Value)> {
    let operands = numeric_operands(path);
    let literals: Vec<&str> = operands.iter().map(|range| &path[range.clone()]).chain(json.literals()).collect();
    if literals.iter().all(|literal| literal.len() <= DOUBLE_DIGITS && !literal.contains(['e', 'E'])) {
        return None;
    }

    let mut sorted: Vec<ExactNumber> = literals.into_iter().map(ExactNumber::parse).collect::<Option<_>>()?;
    sorted.sort_by(ExactNumber::compare);

    let mut short_path = path.to_owned();
    for range in operands.into_iter().rev() {
        short_path.replace_range(range.clone(), &replacement(&path[range], &sorted)?);
    }
    Some((JsonPath::parse(&short_path).ok()?, replace_numbers(json, json.root(), &sorted)?))
}

/// The numbers beside a comparison operator. Other digits belong to indexes, slices and names.
fn numeric_operands(path: &str) -> Vec<Range<usize>> {
    let mut operands = Vec::new();
    for (start, first, _) in syntax::unquoted(path) {
        let before = path[..start].trim_end();
        if !matches!(first, '0'..='9' | '-') || !before.ends_with(['=', '<', '>', '?', '(', '&', '|', ',']) {
            continue;
        }

        let after = path[start..].trim_start_matches(|c: char| matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        if before.ends_with(['=', '<', '>']) || after.trim_start().starts_with(['=', '<', '>', '!']) {
            operands.push(start..path.len() - after.len());
        }
    }
    operands
}

fn replacement(literal: &str, sorted: &[ExactNumber]) -> Option<String> {
    let number = ExactNumber::parse(literal)?;
    let rank = sorted.partition_point(|other| other.compare(&number).is_lt());
    let whole_digits = usize::try_from(number.point).unwrap_or(0);
    if number.is_negative {
        return Some(format!("-{}", sorted.len() - rank));
    }
    if whole_digits > WHOLE_DIGITS {
        return Some(format!("1{rank:0WHOLE_DIGITS$}"));
    }

    let (whole, fraction) = number.digits.split_at(whole_digits.min(number.digits.len()));
    let whole = format!("{whole:0<width$}", width = whole_digits.max(1));
    Some(if fraction.is_empty() { whole } else { format!("{whole}.{:0RANK_DIGITS$}", rank + 1) })
}

/// The parser has limited the depth.
fn replace_numbers(json: &ExactJson, field: &Value, sorted: &[ExactNumber]) -> Option<Value> {
    match field {
        Value::Number(_) => replacement(json.literal(field)?, sorted)?.parse().ok(),
        Value::Array(items) => items.iter().map(|item| replace_numbers(json, item, sorted)).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, member)| Some((name.clone(), replace_numbers(json, member, sorted)?))).collect()
        }
        _ => Some(field.clone()),
    }
}
