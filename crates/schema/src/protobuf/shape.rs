//! What matters of messages for their bytes: numbers, kinds and labels of fields.

use std::collections::HashMap;

use prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use stream_types::limits::SCHEMA_NODES_MAX;

use crate::error::SchemaError;

/// The messages of a file, and those that they are made of.
#[derive(Debug)]
pub(super) struct Shapes {
    pub(super) package: String,
    pub(super) messages: Vec<Shape>,
    /// Those that the file itself defines at its outermost level, in its order.
    pub(super) roots: Vec<usize>,
    /// The file's own are the first ones.
    pub(super) own: usize,
}

#[derive(Debug)]
pub(super) struct Shape {
    /// With the package.
    pub(super) name: String,
    pub(super) is_map_entry: bool,
    /// Messages that are defined in it.
    pub(super) inner: Vec<usize>,
    /// In the order of their numbers.
    pub(super) fields: Vec<FieldShape>,
}

#[derive(Debug)]
pub(super) struct FieldShape {
    pub(super) number: u32,
    pub(super) name: String,
    pub(super) value: ValueShape,
    pub(super) is_list: bool,
    pub(super) is_required: bool,
    /// Whether unset differs from the default value.
    pub(super) has_presence: bool,
    /// The `oneof` that it is in.
    pub(super) choice: Option<String>,
}

/// Kinds whose bytes mean the same are one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueShape {
    /// `int32`, `int64`, `uint32`, `uint64`, `bool` and enums.
    Varint,
    /// `sint32` and `sint64`.
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    String,
    Bytes,
    Message(usize),
    Group(usize),
}

impl Shapes {
    pub(super) fn of(file: &FileDescriptor) -> Result<Shapes, SchemaError> {
        let mut open: Vec<MessageDescriptor> = file.messages().collect();
        let roots = (0..open.len()).collect();
        let mut places: HashMap<String, usize> =
            open.iter().enumerate().map(|(place, message)| (message.full_name().to_owned(), place)).collect();
        let mut messages = Vec::new();
        // First everything that is defined in the file, then what it refers to.
        let mut own = 0;
        while own < open.len() {
            let inner: Vec<MessageDescriptor> =
                open.get(own).into_iter().flat_map(|outer| outer.child_messages().collect::<Vec<_>>()).collect();
            for message in inner {
                places.insert(message.full_name().to_owned(), open.len());
                open.push(message);
            }
            own += 1;
        }
        let mut next = 0;
        while let Some(message) = open.get(next).cloned() {
            if next >= SCHEMA_NODES_MAX {
                return Err(SchemaError::Nodes);
            }
            let mut place_of = |message: &MessageDescriptor| {
                *places.entry(message.full_name().to_owned()).or_insert_with(|| {
                    open.push(message.clone());
                    open.len() - 1
                })
            };
            let inner =
                if next < own { message.child_messages().map(|inner| place_of(&inner)).collect() } else { Vec::new() };
            let mut fields: Vec<FieldShape> = message.fields().map(|field| shape_of(&field, &mut place_of)).collect();
            fields.sort_by_key(|field| field.number);
            messages.push(Shape {
                name: message.full_name().to_owned(),
                is_map_entry: message.is_map_entry(),
                inner,
                fields,
            });
            next += 1;
        }
        Ok(Shapes { package: file.package_name().to_owned(), messages, roots, own })
    }

    /// The places of the file's own messages, by their names.
    pub(super) fn by_name(&self) -> HashMap<&str, usize> {
        self.messages.iter().take(self.own).enumerate().map(|(place, shape)| (shape.name.as_str(), place)).collect()
    }
}

impl Shape {
    pub(super) fn field(&self, number: u32) -> Option<&FieldShape> {
        let place = self.fields.binary_search_by_key(&number, |field| field.number).ok()?;
        self.fields.get(place)
    }
}

fn shape_of(field: &FieldDescriptor, place_of: &mut impl FnMut(&MessageDescriptor) -> usize) -> FieldShape {
    let value = match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => ValueShape::Varint,
        Kind::Sint32 | Kind::Sint64 => ValueShape::Zigzag,
        Kind::Fixed32 | Kind::Sfixed32 => ValueShape::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => ValueShape::Fixed64,
        Kind::Float => ValueShape::Float,
        Kind::Double => ValueShape::Double,
        Kind::String => ValueShape::String,
        Kind::Bytes => ValueShape::Bytes,
        Kind::Message(message) if field.is_group() => ValueShape::Group(place_of(&message)),
        Kind::Message(message) => ValueShape::Message(place_of(&message)),
    };
    let choice = field.containing_oneof().filter(|choice| !choice.is_synthetic());
    FieldShape {
        number: field.number(),
        name: field.name().to_owned(),
        value,
        is_list: field.cardinality() == Cardinality::Repeated,
        is_required: field.cardinality() == Cardinality::Required,
        has_presence: field.supports_presence(),
        choice: choice.map(|choice| choice.name().to_owned()),
    }
}
