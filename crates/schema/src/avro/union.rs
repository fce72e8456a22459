//! Which branch of a union a JSON value stands for. Decoding asks too, and names the branch wherever the answer is not its own.
//!
//! 1. `{"TYPE": value}` is that branch, as in Avro's own JSON encoding, if the value fits it.
//! 2. Any other value is the only branch that it fits.
//! 3. A number that fits several numeric branches is the one that holds it most exactly.
//!
//! Everything else is ambiguous, and refused.

use serde_json::Value;

use super::encode::Encoder;
use super::{AvroSchema, Type, TypeId};
use crate::exact_json::{ExactJson, address};
use crate::json_value::mismatch;

/// The kinds of JSON values, as bits.
const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const NUMBER: u8 = 4;
const STRING: u8 = 8;
const ARRAY: u8 = 16;
const OBJECT: u8 = 32;

/// One way to read a union's value.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    /// Of the branch in its union.
    pub(super) index: usize,
    pub(super) branch: TypeId,
    /// Without the branch's name.
    pub(super) value: &'a Value,
}

impl AvroSchema {
    /// False if no other reading of `text`, a value of this branch, is possible. That is cheap to see for most unions.
    pub(super) fn may_be_misread(&self, branches: &[TypeId], branch: TypeId, text: &str) -> bool {
        let kind = kind_of_text(text);
        if branches.iter().any(|other| *other != branch && self.kinds(*other) & kind != 0) {
            return true;
        }

        let first_key = text.strip_prefix("{\"").and_then(|rest| rest.split_once('"'));
        first_key.is_some_and(|(key, _)| branches.iter().any(|other| self.get(*other).branch_name() == key))
    }

    /// Whether `text` is encoded as this branch without being named.
    pub(super) fn selects(&self, branches: &[TypeId], branch: TypeId, text: &str) -> bool {
        let Ok(json) = self.parse_value(text) else { return false };

        let chosen = Encoder::new(self, &json).choose(branches, json.root());
        chosen.is_ok_and(|reading| reading.branch == branch && address(reading.value) == address(json.root()))
    }

    /// Keeps the text of numbers only where a decimal needs it.
    pub(super) fn parse_value(&self, text: &str) -> Result<ExactJson, serde_json::Error> {
        if self.has_decimals() { ExactJson::parse(text) } else { serde_json::from_str(text).map(ExactJson::rounded) }
    }

    /// The kinds of JSON that a type may take.
    fn kinds(&self, type_id: TypeId) -> u8 {
        match self.get(type_id) {
            Type::Null => NULL,
            Type::Boolean => BOOLEAN,
            Type::Int | Type::Long => NUMBER,
            // JSON has no number for NaN and the infinities.
            Type::Float | Type::Double => NUMBER | STRING,
            Type::Bytes | Type::Fixed { .. } if self.decimals.contains_key(&type_id) => NUMBER | STRING,
            Type::Bytes | Type::Fixed { .. } | Type::String | Type::Enum { .. } => STRING,
            Type::Array(_) => ARRAY,
            Type::Map(_) | Type::Record { .. } => OBJECT,
            Type::Union(_) => u8::MAX,
        }
    }

    /// Lower for a type that holds a number more exactly; none if this reading does not take its value as a number.
    fn numeric_rank(&self, reading: &Reading<'_>) -> Option<u8> {
        match self.get(reading.branch) {
            // `1.0` is an integer only if no other branch takes it.
            Type::Int | Type::Long if reading.value.is_f64() => Some(4),
            Type::Int | Type::Long => Some(0),
            Type::Double => Some(1),
            Type::Float => Some(2),
            // Last, so that a double needs no name beside a decimal.
            _ if reading.value.is_number() => Some(3),
            _ => None,
        }
    }
}

impl<'a> Encoder<'a> {
    /// The only reading of a value. If it has none and could have only one, that is returned too: its own error is the more precise.
    pub(super) fn choose(&mut self, branches: &[TypeId], value: &'a Value) -> Result<Reading<'a>, String> {
        let (named, bare) = self.candidates(branches, value);
        if let ([only], None) | ([], Some(only)) = (bare.as_slice(), &named) {
            return Ok(*only);
        }

        if let Some(named) = named
            && self.try_reading(named)?.is_ok()
        {
            return Ok(named);
        }

        let schema = self.schema;
        let mut decimal_error = None;
        let mut fitting = Vec::new();
        for reading in bare {
            match self.try_reading(reading)? {
                // The specification gives a default to the first branch that it fits.
                Ok(()) if self.in_default => return Ok(reading),
                Ok(()) => fitting.push(reading),
                Err(error) if value.is_number() && schema.decimals.contains_key(&reading.branch) => {
                    decimal_error = Some(error);
                }
                Err(_) => {}
            }
        }

        let are_numbers = fitting.iter().all(|reading| schema.numeric_rank(reading).is_some());
        match fitting.iter().min_by_key(|reading| schema.numeric_rank(reading)) {
            Some(reading) if fitting.len() == 1 || are_numbers => Ok(*reading),
            Some(_) => Err(ambiguity(schema, &fitting)),
            None => named.ok_or_else(|| decimal_error.unwrap_or_else(|| no_branch(schema, branches, value))),
        }
    }

    /// Whether a value has any reading. A trial must accept an ambiguous one, or the branch around it would lose to another by default.
    pub(super) fn check_union(&mut self, union: TypeId, branches: &[TypeId], value: &'a Value) -> Result<(), String> {
        // Without the cache, each branch of each union around this one would try it again.
        let key = (union, address(value));
        if !self.tried.contains_key(&key) {
            let fits = self.has_reading(branches, value)?;
            self.tried.insert(key, fits);
        }

        // The error of a trial is never shown.
        if self.tried.get(&key) == Some(&true) { Ok(()) } else { Err(String::new()) }
    }

    fn has_reading(&mut self, branches: &[TypeId], value: &'a Value) -> Result<bool, String> {
        let (named, bare) = self.candidates(branches, value);
        for reading in named.into_iter().chain(bare) {
            if self.try_reading(reading)?.is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The branch that the value names, and those that take its kind of JSON.
    fn candidates(&self, branches: &[TypeId], value: &'a Value) -> (Option<Reading<'a>>, Vec<Reading<'a>>) {
        let schema = self.schema;
        let readings = || branches.iter().enumerate().map(|(index, branch)| Reading { index, branch: *branch, value });

        // A default names no branch.
        let only_entry = value.as_object().filter(|object| object.len() == 1 && !self.in_default);
        let named = only_entry.and_then(|object| object.iter().next()).and_then(|(name, value)| {
            let reading = readings().find(|reading| schema.get(reading.branch).branch_name() == name)?;
            Some(Reading { value, ..reading })
        });

        let mut bare: Vec<_> =
            readings().filter(|reading| schema.kinds(reading.branch) & kind_of(value) != 0).collect();
        // An optional value of the wrong kind gets its own type's error.
        if bare.is_empty() && named.is_none() && !value.is_null() {
            bare = readings().filter(|reading| schema.kinds(reading.branch) != NULL).collect();
        }
        (named, bare)
    }
}

impl Type {
    /// What Avro's JSON encoding calls a branch of this type. It has no character that JSON escapes.
    pub(super) fn branch_name(&self) -> &str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int => "int",
            Type::Long => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes => "bytes",
            Type::String => "string",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Record { name, .. } | Type::Enum { name, .. } | Type::Fixed { name, .. } => &name.full,
        }
    }
}

fn ambiguity(schema: &AvroSchema, fitting: &[Reading<'_>]) -> String {
    let names: Vec<&str> = fitting.iter().map(|reading| schema.get(reading.branch).branch_name()).collect();
    let example = names.first().copied().unwrap_or_default();
    format!("the value fits {}; name the one that you mean, as in {{\"{example}\": VALUE}}", names.join(" and "))
}

fn no_branch(schema: &AvroSchema, branches: &[TypeId], value: &Value) -> String {
    let types: Vec<String> = branches.iter().map(|branch| schema.get(*branch).describe()).collect();
    mismatch(&types.join(" or "), value)
}

fn kind_of(value: &Value) -> u8 {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(_) => NUMBER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

/// Of valid JSON without white space.
fn kind_of_text(text: &str) -> u8 {
    match text.as_bytes().first() {
        Some(b'n') => NULL,
        Some(b't' | b'f') => BOOLEAN,
        Some(b'"') => STRING,
        Some(b'[') => ARRAY,
        Some(b'{') => OBJECT,
        _ => NUMBER,
    }
}
