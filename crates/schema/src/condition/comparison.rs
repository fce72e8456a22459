//! One comparison: a path, and optionally an operator and a value.

use std::cmp::Ordering;
use std::fmt;

use serde_json::{Number, Value};

use super::path::FieldPath;
use super::{RecordJson, syntax};
use crate::exact_number::ExactNumber;

const USAGE: &str = "write a path such as data.model, or compare it with =, !=, <, <=, > or >=: data.model=zen-7b";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// Longer spellings come before their prefixes.
const OPERATORS: &[(&str, Operator)] = &[
    ("===", Operator::Equal),
    ("!==", Operator::NotEqual),
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<>", Operator::NotEqual),
    (">=", Operator::GreaterOrEqual),
    ("<=", Operator::LessOrEqual),
    ("=", Operator::Equal),
    (">", Operator::Greater),
    ("<", Operator::Less),
];
/// Operators only before a number: `tag=<b>` compares with `<b>`.
const REVERSED_OPERATORS: &[(&str, Operator)] = &[("=>", Operator::GreaterOrEqual), ("=<", Operator::LessOrEqual)];

/// Holds if any field at the path satisfies it.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    pub(super) path: FieldPath,
    /// None: the field only has to exist.
    test: Option<(Operator, Operand)>,
}

/// The right-hand side. Without quotes, `7` equals both the number and the string.
#[derive(Clone, Debug)]
struct Operand {
    text: String,
    /// What it is besides a string.
    json: Option<Value>,
}

impl Comparison {
    pub(super) fn parse(text: &str) -> Result<Comparison, String> {
        let (path, rest) = syntax::split_at_operator(text);
        let path = path.parse().map_err(|reason| format!("{reason}; {USAGE}"))?;
        if rest.is_empty() {
            return Ok(Comparison { path, test: None });
        }
        let strip = |(spelling, operator): &(&str, Operator)| Some((*operator, rest.strip_prefix(spelling)?));
        let reversed = REVERSED_OPERATORS.iter().find_map(strip).filter(|(_, value)| number(value.trim()).is_some());
        // `dir=~/logs` is a value.
        let is_home = rest.starts_with("=~/") && !rest.trim_end().ends_with('/');
        if rest.starts_with("!~") || (rest.starts_with("=~") && !is_home) {
            return Err("there is no operator for regular expressions; use a JSON path such as \
                        $[?search(@.model, 'zen')], or quote a value that begins with ~"
                .to_owned());
        }
        let (operator, value) = reversed
            .or_else(|| OPERATORS.iter().find_map(strip))
            .ok_or_else(|| format!("unknown operator; {USAGE}"))?;
        Ok(Comparison { path, test: Some((operator, Operand::parse(value.trim())?)) })
    }

    pub(super) fn has_operator(&self) -> bool {
        self.test.is_some()
    }

    /// Whether this is `path = text`.
    pub(super) fn is_equality_with(&self, text: &str) -> bool {
        matches!(&self.test, Some((Operator::Equal, operand)) if operand.text == text)
    }

    pub(super) fn holds(&self, value: &RecordJson) -> bool {
        let is_numeric = matches!(&self.test, Some((_, Operand { json: Some(Value::Number(_)), .. })));
        // The order of base64 says nothing about a decimal, so only `=` and `!=` see that form.
        let shows_decimals = is_numeric || self.test.as_ref().is_some_and(|(operator, _)| operator.is_ordering());
        let json = value.form(shows_decimals);
        let fields = value.select(&self.path, shows_decimals);
        let Some((operator, operand)) = &self.test else { return !fields.is_empty() };

        fields.iter().any(|field| {
            let field = if matches!(operand.json, Some(Value::Object(_))) { field } else { value.unwrapped(field) };
            let order = match json.literal(field) {
                Some(literal) if is_numeric => compare_exactly(literal, &operand.text),
                _ => operand.compare(*operator, field),
            };
            operator.accepts(order)
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((operator, Operand { text, json })) = &self.test else { return self.path.fmt(f) };
        let spelling = match operator {
            Operator::Equal => "=",
            Operator::NotEqual => "!=",
            Operator::Less => "<",
            Operator::LessOrEqual => "<=",
            Operator::Greater => ">",
            Operator::GreaterOrEqual => ">=",
        };
        let operand = match json {
            // The parsed number may be rounded.
            Some(Value::Number(_)) => text.clone(),
            Some(json) => json.to_string(),
            None => Value::from(text.as_str()).to_string(),
        };
        write!(f, "{} {spelling} {operand}", self.path)
    }
}

impl Operator {
    fn is_ordering(self) -> bool {
        !matches!(self, Operator::Equal | Operator::NotEqual)
    }

    /// Values that cannot be ordered are different.
    fn accepts(self, order: Option<Ordering>) -> bool {
        match self {
            Operator::Equal => order.is_some_and(Ordering::is_eq),
            Operator::NotEqual => order.is_none_or(Ordering::is_ne),
            Operator::Less => order.is_some_and(Ordering::is_lt),
            Operator::LessOrEqual => order.is_some_and(Ordering::is_le),
            Operator::Greater => order.is_some_and(Ordering::is_gt),
            Operator::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
        }
    }
}

impl Operand {
    fn parse(text: &str) -> Result<Operand, String> {
        match serde_json::from_str(text) {
            Ok(Value::String(text)) => return Ok(Operand { text, json: None }),
            Ok(json) => return Ok(Operand { text: text.to_owned(), json: Some(json) }),
            Err(_) => {}
        }
        if text.chars().next().and_then(syntax::closing_quote).is_some() {
            return match syntax::quoted(text) {
                Some((text, "")) => Ok(Operand { text, json: None }),
                Some(_) => Err("text follows the closing quote; join comparisons with 'and' or 'or'".to_owned()),
                None => {
                    Err("the closing quote is missing; put a value that begins with one in other quotes".to_owned())
                }
            };
        }
        // Python's True, SQL's NULL.
        let keyword = ["true", "false", "null"].into_iter().find(|keyword| text.eq_ignore_ascii_case(keyword));
        Ok(Operand { text: text.to_owned(), json: keyword.and_then(|keyword| serde_json::from_str(keyword).ok()) })
    }

    /// The order of a field relative to this operand.
    fn compare(&self, operator: Operator, field: &Value) -> Option<Ordering> {
        if self.json.as_ref() == Some(field) || *field == self.text {
            return Some(Ordering::Equal);
        }
        match (field, &self.json) {
            (Value::Number(field), Some(Value::Number(operand))) => compare_numbers(field, operand),
            // Amounts and 64-bit ids are often strings. Only the same text is equal: version "1.10" is not 1.1.
            (Value::String(field), Some(Value::Number(operand))) if operator.is_ordering() => {
                compare_numbers(&number(field)?, operand)
            }
            (Value::String(field), None) => Some(field.cmp(&self.text)),
            _ => None,
        }
    }
}

fn number(text: &str) -> Option<Number> {
    text.parse().ok()
}

fn compare_exactly(left: &str, right: &str) -> Option<Ordering> {
    Some(ExactNumber::parse(left)?.compare(&ExactNumber::parse(right)?))
}

fn compare_numbers(left: &Number, right: &Number) -> Option<Ordering> {
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}
