//! Whether messages can read what older ones wrote: fields are known by their numbers.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use stream_types::limits::SCHEMA_COMPARISON_STEPS_MAX;

use super::ProtobufSchema;
use super::shape::{FieldShape, Shape, Shapes, ValueShape};
use crate::compatibility::{Incompatibility, Reasons};

impl ProtobufSchema {
    pub(crate) fn can_read(&self, old: &ProtobufSchema) -> Result<(), Vec<Incompatibility>> {
        let (new, old) = (&*self.shapes, &*old.shapes);
        let mut comparison =
            Comparison { new, old, open: Vec::new(), seen: HashSet::new(), reasons: Reasons::default() };
        if new.package != old.package {
            let message = format!("the package was {:?} and is {:?} now; keep it", old.package, new.package);
            comparison.reasons.add("package", message);
            return comparison.reasons.into_result();
        }
        let places = new.by_name();
        for (place, shape) in old.messages.iter().enumerate().take(old.own).filter(|(_, shape)| !shape.is_map_entry) {
            match places.get(shape.name.as_str()) {
                Some(new) => comparison.open.push((*new, place)),
                None => comparison.reasons.add(&shape.name, "this message was removed or renamed; keep it"),
            }
        }
        comparison.run();
        comparison.reasons.into_result()
    }
}

struct Comparison<'a> {
    new: &'a Shapes,
    old: &'a Shapes,
    /// Messages that still have to be compared.
    open: Vec<(usize, usize)>,
    seen: HashSet<(usize, usize)>,
    reasons: Reasons,
}

impl<'a> Comparison<'a> {
    fn run(&mut self) {
        let mut steps = 0;
        while let Some((new, old)) = self.open.pop() {
            let (Some(now), Some(before)) = (self.new.messages.get(new), self.old.messages.get(old)) else { continue };
            if !self.seen.insert((new, old)) {
                continue;
            }
            steps += 1 + now.fields.len() + before.fields.len();
            if steps > SCHEMA_COMPARISON_STEPS_MAX {
                let message = "the schemas are too large to be compared; split them, or register under another subject";
                return self.reasons.add("", message);
            }
            self.fields(now, before);
            self.choices(now, before);
        }
    }

    fn fields(&mut self, now: &'a Shape, before: &'a Shape) {
        for field in &now.fields {
            let path = format!("{}.{}", before.name, field.name);
            match before.field(field.number) {
                Some(was) => self.field(field, was, &path),
                None if field.is_required => {
                    self.reasons
                        .add(&path, "a required field was added, which old data does not have; make it optional");
                }
                None => {}
            }
        }
        // A oneof lives on under its name, or in any member that is left.
        let survivors = before.fields.iter().filter(|was| now.field(was.number).is_some());
        let kept: HashSet<&String> = survivors.chain(&now.fields).filter_map(|field| field.choice.as_ref()).collect();
        for was in before.fields.iter().filter(|was| now.field(was.number).is_none()) {
            let path = format!("{}.{}", before.name, was.name);
            if was.is_required {
                self.reasons.add(&path, "a required field was removed; keep it");
            } else if let Some(choice) = &was.choice
                && kept.contains(choice)
            {
                let message =
                    format!("it was removed from the oneof {choice}, which then looks as if it was not set; keep it");
                self.reasons.add(&path, message);
            }
        }
    }

    fn field(&mut self, now: &'a FieldShape, was: &'a FieldShape, path: &str) {
        if now.is_required && !was.is_required {
            self.reasons.add(path, "it is required now, and old data may not have it; keep it optional");
        }
        let is_number = !matches!(
            was.value,
            ValueShape::String | ValueShape::Bytes | ValueShape::Message(_) | ValueShape::Group(_)
        );
        if is_number && was.is_list && now.has_presence && now.choice.is_none() {
            self.reasons.add(path, "it was repeated, and a single field cannot read packed numbers; keep it repeated");
        }
        match (now.value, was.value) {
            (ValueShape::Message(new), ValueShape::Message(old)) | (ValueShape::Group(new), ValueShape::Group(old)) => {
                let (Some(is), Some(had)) = (self.new.messages.get(new), self.old.messages.get(old)) else { return };
                if is.name == had.name || (is.is_map_entry && had.is_map_entry) {
                    self.open.push((new, old));
                } else {
                    let message = format!("its type was {} and is {} now; keep it, or add a field", had.name, is.name);
                    self.reasons.add(path, message);
                }
            }
            (ValueShape::String | ValueShape::Bytes, ValueShape::String | ValueShape::Bytes) => {}
            (new, old) if new == old => {}
            (new, old) => {
                let message = format!(
                    "its bytes meant {} and mean {} now; keep the type, or add a field with a number of its own",
                    describe(old),
                    describe(new)
                );
                self.reasons.add(path, message);
            }
        }
    }

    /// Of fields in a oneof only one is kept, so fields that could be set together may not meet in one.
    fn choices(&mut self, now: &Shape, before: &Shape) {
        let mut origins: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for field in &now.fields {
            if let (Some(choice), Some(was)) = (&field.choice, before.field(field.number)) {
                let origin =
                    was.choice.as_ref().map_or_else(|| was.number.to_string(), |choice| format!("oneof {choice}"));
                origins.entry(choice).or_default().insert(origin);
            }
        }
        for (choice, _) in origins.into_iter().filter(|(_, origins)| origins.len() > 1) {
            let path = format!("{}.{choice}", before.name);
            let message = "fields that could be set together are in one oneof now; leave them where they were";
            self.reasons.add(&path, message);
        }
    }
}

fn describe(value: ValueShape) -> &'static str {
    match value {
        ValueShape::Varint => "int32, int64, uint32, uint64, bool or an enum",
        ValueShape::Zigzag => "sint32 or sint64",
        ValueShape::Fixed32 => "fixed32 or sfixed32",
        ValueShape::Fixed64 => "fixed64 or sfixed64",
        ValueShape::Float => "float",
        ValueShape::Double => "double",
        ValueShape::String | ValueShape::Bytes => "string or bytes",
        ValueShape::Message(_) => "a message",
        ValueShape::Group(_) => "a group",
    }
}
