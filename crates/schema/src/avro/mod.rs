//! Avro, as its specification 1.12 and Java's library read it.

mod comments;
mod compatibility;
mod datum;
mod decimal;
mod defaults;
mod definitions;
mod encode;
mod identity;
mod names;
mod outline;
mod parse;
mod union;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::document::Document;
use decimal::DecimalType;

/// A schema and the types that it refers to.
#[derive(Clone, Debug)]
pub(crate) struct AvroSchema {
    types: Arc<Vec<Type>>,
    root: TypeId,
    /// The bytes and fixed types that are decimals.
    decimals: Arc<BTreeMap<TypeId, DecimalType>>,
    /// In the order in which Java's library writes.
    document: Arc<Document>,
}

/// The place of a type in the list of all: types may contain themselves.
type TypeId = usize;

#[derive(Clone, Debug)]
enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record { name: Named, fields: Vec<Field> },
    Enum { name: Named, symbols: Vec<String>, has_default: bool },
    Fixed { name: Named, size: usize },
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Named {
    /// With its namespace.
    full: String,
    /// Names that it had, with their namespaces.
    aliases: Vec<String>,
}

#[derive(Clone, Debug)]
struct Field {
    name: String,
    aliases: Vec<String>,
    default: Option<serde_json::Value>,
    type_id: TypeId,
}

impl Named {
    /// Without its namespace.
    fn simple(&self) -> &str {
        self.full.rsplit('.').next().unwrap_or_default()
    }
}

impl Type {
    /// As people call it.
    fn describe(&self) -> String {
        match self {
            Type::Array(_) => "an array".to_owned(),
            Type::Map(_) => "a map".to_owned(),
            Type::Union(_) => "a union".to_owned(),
            Type::Record { name, .. } => format!("record {}", name.full),
            Type::Enum { name, .. } => format!("enum {}", name.full),
            Type::Fixed { name, size } => format!("fixed {} of {size} bytes", name.full),
            primitive => primitive.branch_name().to_owned(),
        }
    }
}

impl AvroSchema {
    pub(crate) fn canonical(&self) -> String {
        self.document.print()
    }

    pub(crate) fn normalized(&self) -> String {
        parse::normalized(&self.document).print()
    }

    /// A text that is equal for the schemas that Java's library reads alike. It covers only the types that the schema defines itself.
    pub(crate) fn identity(&self) -> String {
        identity::essence(&self.document, "", identity::Detail::All).to_string()
    }

    pub(crate) fn has_decimals(&self) -> bool {
        !self.decimals.is_empty()
    }

    fn get(&self, type_id: TypeId) -> &Type {
        self.types.get(type_id).unwrap_or(&Type::Null)
    }
}
