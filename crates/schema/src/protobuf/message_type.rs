//! Which message type of a file a JSON object stands for. Decoding asks too, and names the type wherever the answer is not its own.
//!
//! 1. The type that the field `@type` names, as in Protobuf's JSON for `Any`.
//! 2. The file's first type, if that has all of the object's fields.
//! 3. The only other type of which the object is a complete value, as decoding prints it.

use super::ProtobufSchema;
use super::shape::{Shape, Shapes};
use crate::validator::Violation;
use crate::varint::put_zigzag;

/// No field of a message can have this name.
pub(super) const TYPE_FIELD: &str = "@type";

impl ProtobufSchema {
    /// The type of an object with these fields and without [`TYPE_FIELD`]. If no type has them, it is the first, whose error then names a field.
    pub(super) fn type_with_fields(&self, fields: &[&str]) -> Result<&str, Violation> {
        let (first, _) = self.shapes.find(None)?;
        let descriptor = self.file.parent_pool().get_message_by_name(&first.name);
        let is_in_first = |name: &&str| {
            descriptor
                .as_ref()
                .is_some_and(|of| of.get_field_by_name(name).or_else(|| of.get_field_by_json_name(name)).is_some())
        };
        if fields.iter().all(is_in_first) {
            return Ok(&first.name);
        }

        let own = || self.shapes.messages.iter().take(self.shapes.own).filter(|shape| !shape.is_map_entry);
        let mut fitting = own().filter(|shape| shape.is_printed_with(fields));
        let (problem, example) = match (fitting.next(), fitting.next()) {
            (Some(only), None) => return Ok(&only.name),
            (Some(one), Some(other)) => (format!("the value fits {} and {}", one.name, other.name), one),
            (None, _) => match own().find(|shape| shape.has_all(fields)) {
                Some(other) => {
                    (format!("the value does not fit {}, and is a part of {}", first.name, other.name), other)
                }
                None => return Ok(&first.name),
            },
        };

        let advice = format!("name the type that you mean, as in \"{TYPE_FIELD}\": \"{}\"", example.name);
        Err(Violation::new("", "message indexes", format!("{problem}; {advice}")))
    }
}

impl Shape {
    /// Whether decoding can print exactly these fields. A mistyped value of the first type must not pass for a part of another.
    fn is_printed_with(&self, fields: &[&str]) -> bool {
        let mut always_printed = self.fields.iter().filter(|field| !field.has_presence);
        self.has_all(fields) && always_printed.all(|field| fields.contains(&field.name.as_str()))
    }

    fn has_all(&self, fields: &[&str]) -> bool {
        fields.iter().all(|name| self.fields.iter().any(|field| field.name == *name))
    }
}

impl Shapes {
    /// The message type of this name, with or without its package, or else the first one; and its message indexes.
    pub(super) fn find(&self, name: Option<&str>) -> Result<(&Shape, Vec<u8>), Violation> {
        let mut levels = vec![(Vec::new(), &self.roots)];
        while let Some((way, places)) = levels.pop() {
            let shapes = places.iter().filter_map(|place| self.messages.get(*place));
            for (index, shape) in (0_i64..).zip(shapes.filter(|shape| !shape.is_map_entry)) {
                let way = [way.as_slice(), &[index]].concat();
                if name.is_none_or(|name| shape.name == name || shape.name == format!("{}.{name}", self.package)) {
                    return Ok((shape, message_indexes(&way)));
                }
                levels.push((way, &shape.inner));
            }
        }
        let problem = format!("the schema has no message type {}", name.unwrap_or("at all"));
        Err(Violation::new("", "message indexes", problem))
    }
}

fn message_indexes(way: &[i64]) -> Vec<u8> {
    // The first type has a short form.
    let way = if way == [0] { &[] } else { way };
    let mut bytes = Vec::new();
    put_zigzag(&mut bytes, way.len() as i64);
    way.iter().for_each(|index| put_zigzag(&mut bytes, *index));
    bytes
}
