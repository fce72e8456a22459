//! Parsed JSON whose numbers keep their text. `serde_json` rounds to 64 bits, which loses digits of a decimal.

use std::collections::BTreeMap;

use serde_json::{Number, Value};

use crate::exact_number::ExactNumber;

/// JSON paths and the Avro encoder hand out references into a [`Value`], so a number is identified by its address. The tree is on the
/// heap and never changes, which keeps those addresses valid when this struct moves.
#[derive(Debug)]
pub(crate) struct ExactJson {
    root: Box<Value>,
    literals: BTreeMap<usize, String>,
}

impl ExactJson {
    pub(crate) fn parse(text: &str) -> Result<ExactJson, serde_json::Error> {
        let root: Box<Value> = serde_json::from_str(text)?;
        let quoted = serde_json::from_str(&quote_numbers(text))?;

        let mut literals = BTreeMap::new();
        collect_literals(&root, quoted, &mut literals);
        Ok(ExactJson { root, literals })
    }

    /// Without the text of its numbers, which is cheaper.
    pub(crate) fn rounded(root: Value) -> ExactJson {
        ExactJson { root: Box::new(root), literals: BTreeMap::new() }
    }

    pub(crate) fn root(&self) -> &Value {
        &self.root
    }

    /// The text of a number within [`ExactJson::root`].
    pub(crate) fn literal(&self, field: &Value) -> Option<&str> {
        self.literals.get(&address(field)).map(String::as_str)
    }

    /// The texts of all numbers, in no particular order.
    pub(crate) fn literals(&self) -> impl Iterator<Item = &str> {
        self.literals.values().map(String::as_str)
    }

    /// A copy of a field within [`ExactJson::root`], with integers in place of numbers such as `1.0` and `1e18`.
    pub(crate) fn with_integers(&self, field: &Value) -> Value {
        match field {
            Value::Array(items) => items.iter().map(|item| self.with_integers(item)).collect(),
            Value::Object(members) => members.iter().map(|(name, it)| (name.clone(), self.with_integers(it))).collect(),
            // As an integer, it would lose its sign.
            _ if field.as_f64().is_some_and(|number| number.to_bits() == (-0.0_f64).to_bits()) => field.clone(),
            _ => {
                let integer = self.literal(field).and_then(|literal| ExactNumber::parse(literal)?.to_integer());
                integer.and_then(Number::from_i128).map_or_else(|| field.clone(), Value::Number)
            }
        }
    }

    /// A field within [`ExactJson::root`] as JSON text.
    pub(crate) fn print(&self, field: &Value) -> String {
        match field {
            _ if self.literals.is_empty() => field.to_string(),
            Value::Array(items) => {
                let items: Vec<String> = items.iter().map(|item| self.print(item)).collect();
                format!("[{}]", items.join(","))
            }
            Value::Object(members) => {
                let mut printed = Vec::new();
                for (name, member) in members {
                    printed.push(format!("{}:{}", Value::from(name.as_str()), self.print(member)));
                }
                format!("{{{}}}", printed.join(","))
            }
            _ => self.literal(field).map_or_else(|| field.to_string(), str::to_owned),
        }
    }
}

pub(crate) fn address(field: &Value) -> usize {
    std::ptr::from_ref(field).addr()
}

/// Valid JSON, with each number turned into a string.
fn quote_numbers(json: &str) -> String {
    let mut quoted = String::with_capacity(json.len());
    let mut in_string = false;
    let mut chars = json.chars().peekable();
    while let Some(char) = chars.next() {
        if !in_string && matches!(char, '0'..='9' | '-') {
            quoted.extend(['"', char]);
            while let Some(next) = chars.next_if(|next| matches!(next, '0'..='9' | '-' | '+' | '.' | 'e' | 'E')) {
                quoted.push(next);
            }
            quoted.push('"');
            continue;
        }

        quoted.push(char);
        match char {
            '\\' => quoted.extend(chars.next()),
            '"' => in_string = !in_string,
            _ => {}
        }
    }
    quoted
}

/// Both trees have the same shape, and the parser has limited their depth.
fn collect_literals(field: &Value, quoted: Value, literals: &mut BTreeMap<usize, String>) {
    match (field, quoted) {
        (Value::Number(_), Value::String(literal)) => {
            literals.insert(address(field), literal);
        }
        (Value::Array(items), Value::Array(quoted)) => {
            for (item, quoted) in items.iter().zip(quoted) {
                collect_literals(item, quoted, literals);
            }
        }
        (Value::Object(members), Value::Object(quoted)) => {
            for (member, (_, quoted)) in members.values().zip(quoted) {
                collect_literals(member, quoted, literals);
            }
        }
        _ => {}
    }
}
