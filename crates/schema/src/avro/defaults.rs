//! Whether the default of a field is a value of its type.

use stream_types::limits::SCHEMA_DEPTH_MAX;

use super::{AvroSchema, Type, TypeId};
use crate::document::Document;

/// Of a union, any branch may have the default.
pub(super) fn check(schema: &AvroSchema, type_id: TypeId, value: &Document) -> Result<(), String> {
    if fits(schema, type_id, value, 0) {
        return Ok(());
    }
    let mut told = value.print();
    if told.len() > 60 {
        told = "this value".to_owned();
    }
    let of = schema.get(type_id);
    let hint = if matches!(of, Type::Union(_)) { "; the types of the union are possible" } else { "" };
    Err(format!("its default {told} does not match its type, {}{hint}", of.describe()))
}

fn fits(schema: &AvroSchema, type_id: TypeId, value: &Document, depth: usize) -> bool {
    if depth > SCHEMA_DEPTH_MAX {
        return false;
    }
    match (schema.get(type_id), value) {
        (Type::Null, Document::Null)
        | (Type::Boolean, Document::Bool(_))
        | (Type::Float | Type::Double, Document::Number(_))
        | (Type::String | Type::Bytes | Type::Fixed { .. }, Document::Text(_))
        // Java's library does not look for the symbol.
        | (Type::Enum { .. }, Document::Text(_)) => true,
        (Type::Float | Type::Double, Document::Text(word)) => {
            matches!(word.as_str(), "NaN" | "Infinity" | "-Infinity") || word.parse().is_ok_and(f64::is_finite)
        }
        (Type::Int, Document::Number(digits)) => digits.parse::<i32>().is_ok(),
        (Type::Long, Document::Number(digits)) => digits.parse::<i64>().is_ok(),
        (Type::Array(items), Document::List(values)) => {
            values.iter().all(|value| fits(schema, *items, value, depth + 1))
        }
        (Type::Map(values), Document::Map(entries)) => {
            entries.iter().all(|(_, value)| fits(schema, *values, value, depth + 1))
        }
        (Type::Union(branches), value) => branches.iter().any(|branch| fits(schema, *branch, value, depth + 1)),
        (Type::Record { fields, .. }, Document::Map(_)) => fields.iter().all(|field| match value.get(&field.name) {
            Some(value) => fits(schema, field.type_id, value, depth + 1),
            None => field.default.is_some(),
        }),
        _ => false,
    }
}
