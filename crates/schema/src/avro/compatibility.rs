//! Whether a schema resolves what another one wrote, by the specification's rules of schema resolution.

use std::collections::HashMap;

use stream_types::limits::SCHEMA_COMPARISON_STEPS_MAX;

use super::{AvroSchema, Field, Named, Type, TypeId};
use crate::compatibility::{Incompatibility, Reasons};
use crate::text::below;

const DEPTH_MAX: usize = 150;

impl AvroSchema {
    pub(crate) fn can_read(&self, writer: &AvroSchema) -> Result<(), Vec<Incompatibility>> {
        let mut resolution = Resolution {
            reader: self,
            writer,
            known: HashMap::new(),
            order: Vec::new(),
            steps: 0,
            tries: 0,
            reasons: Reasons::default(),
        };
        let resolves = resolution.resolves(self.root, writer.root, "", 0);
        let mut reasons = resolution.reasons;
        if resolution.steps > SCHEMA_COMPARISON_STEPS_MAX {
            reasons.add("", "the schemas are too large to be compared; split them, or register under another subject");
        } else if !resolves && reasons.is_empty() {
            reasons.add("", "old data cannot be read with the new schema");
        }
        reasons.into_result()
    }
}

struct Resolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    /// Pairs of a reader's and a writer's type. Recursive types resolve if nothing speaks against it.
    known: HashMap<(TypeId, TypeId), bool>,
    order: Vec<(TypeId, TypeId)>,
    steps: usize,
    /// Branches of unions that are being tried: their reasons are not told.
    tries: usize,
    reasons: Reasons,
}

impl Resolution<'_> {
    fn resolves(&mut self, reader: TypeId, writer: TypeId, path: &str, depth: usize) -> bool {
        if let Some(known) = self.known.get(&(reader, writer)) {
            let known = *known;
            if !known {
                self.refuse(path, reader, writer);
            }
            return known;
        }
        self.steps += 1;
        if self.steps > SCHEMA_COMPARISON_STEPS_MAX {
            return false;
        }
        if depth > DEPTH_MAX {
            self.tell(path, "this part is too deep to be compared".to_owned());
            return false;
        }
        let before = self.order.len();
        self.known.insert((reader, writer), true);
        self.order.push((reader, writer));
        let resolves = self.resolves_types(reader, writer, path, depth);
        if !resolves {
            // A yes on the way may have rested on this pair; a no stays one.
            for pair in self.order.drain(before..) {
                if self.known.get(&pair) == Some(&true) {
                    self.known.remove(&pair);
                }
            }
            self.known.insert((reader, writer), false);
        }
        resolves
    }

    fn resolves_types(&mut self, reader: TypeId, writer: TypeId, path: &str, depth: usize) -> bool {
        let (readers, writers) = (self.reader, self.writer);
        match (readers.get(reader), writers.get(writer)) {
            (_, Type::Union(branches)) => {
                let mut all = true;
                for branch in branches {
                    all &= self.resolves(reader, *branch, path, depth + 1);
                }
                all
            }
            (Type::Union(branches), _) => {
                self.tries += 1;
                let found = branches.iter().any(|branch| self.resolves(*branch, writer, path, depth + 1));
                self.tries -= 1;
                if !found {
                    let was = writers.get(writer).describe();
                    self.tell(path, format!("{was} matches no type of the union now; add it"));
                }
                found
            }
            (Type::Array(reader), Type::Array(writer)) => {
                self.resolves(*reader, *writer, &below(path, "items"), depth + 1)
            }
            (Type::Map(reader), Type::Map(writer)) => {
                self.resolves(*reader, *writer, &below(path, "values"), depth + 1)
            }
            (Type::Record { name, fields }, Type::Record { name: was, fields: written }) => {
                self.same_name(name, was, path) & self.resolves_fields(fields, written, path, depth)
            }
            (Type::Enum { name, symbols, has_default }, Type::Enum { name: was, symbols: written, .. }) => {
                let lost: Vec<&str> =
                    written.iter().filter(|symbol| !symbols.contains(symbol)).map(String::as_str).collect();
                self.steps += symbols.len() * written.len() / 100;
                let has_all = lost.is_empty() || *has_default;
                if !has_all {
                    let lost = lost.join(", ");
                    self.tell(
                        path,
                        format!("the symbols of {} lost {lost}; keep them, or give the enum a default", name.full),
                    );
                }
                self.same_name(name, was, path) & has_all
            }
            (Type::Fixed { name, size }, Type::Fixed { name: was, size: written }) if size == written => {
                self.same_name(name, was, path)
            }
            (reader_type, writer_type) => {
                let fits = is_promoted(reader_type, writer_type);
                if !fits {
                    self.refuse(path, reader, writer);
                }
                fits
            }
        }
    }

    fn resolves_fields(&mut self, fields: &[Field], written: &[Field], path: &str, depth: usize) -> bool {
        let places: HashMap<&str, TypeId> = written.iter().map(|field| (field.name.as_str(), field.type_id)).collect();
        self.steps += written.len() / 10;
        let mut all = true;
        for field in fields {
            let place = below(path, &field.name);
            let names = std::iter::once(&field.name).chain(&field.aliases);
            match names.filter_map(|name| places.get(name.as_str())).next() {
                Some(writer) => all &= self.resolves(field.type_id, *writer, &place, depth + 1),
                None if field.default.is_some() => {}
                None => {
                    all = false;
                    let message = "old data does not have this field; give it a default, or its old name as an alias";
                    self.tell(&place, message.to_owned());
                }
            }
        }
        all
    }

    /// Namespaces may change, as in Java's library.
    fn same_name(&mut self, reader: &Named, writer: &Named, path: &str) -> bool {
        let same = reader.simple() == writer.simple() || reader.aliases.contains(&writer.full);
        if !same {
            let message =
                format!("{} is {} now; keep the name, or add the old one as an alias", writer.full, reader.full);
            self.tell(path, message);
        }
        same
    }

    fn refuse(&mut self, path: &str, reader: TypeId, writer: TypeId) {
        let (is, was) = (self.reader.get(reader), self.writer.get(writer));
        let (now, before) = (is.describe(), was.describe());
        let allowed = match was {
            Type::Int => "long, float and double read it too",
            Type::Long => "float and double read it too",
            Type::Float => "double reads it too",
            Type::String => "bytes reads it too",
            Type::Bytes => "string reads it too",
            _ => "keep the type, or make a union of both",
        };
        self.tell(path, format!("it was {before} and is {now} now; {allowed}"));
    }

    fn tell(&mut self, path: &str, message: String) {
        if self.tries == 0 {
            self.reasons.add(path, message);
        }
    }
}

fn is_promoted(reader: &Type, writer: &Type) -> bool {
    match writer {
        Type::Null => matches!(reader, Type::Null),
        Type::Boolean => matches!(reader, Type::Boolean),
        Type::Int => matches!(reader, Type::Int | Type::Long | Type::Float | Type::Double),
        Type::Long => matches!(reader, Type::Long | Type::Float | Type::Double),
        Type::Float => matches!(reader, Type::Float | Type::Double),
        Type::Double => matches!(reader, Type::Double),
        Type::Bytes | Type::String => matches!(reader, Type::Bytes | Type::String),
        _ => false,
    }
}
