//! Removes from a file what the library refuses, although it does not change the encoding and Confluent's registry takes it: options
//! that no import declares or that are newer than the library, and JSON names that collide in proto2.

use std::collections::HashSet;

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::print::usual_json_name;

/// The options that a reader or writer of messages needs.
const NEEDED: &[&str] = &["packed", "default", "json_name", "allow_alias", "map_entry"];

pub(super) fn repair(file: &mut FileDescriptorProto) {
    file.options = None;
    file.extension.iter_mut().for_each(repair_field);
    file.enum_type.iter_mut().for_each(repair_enum);
    for service in &mut file.service {
        service.options = None;
        service.method.iter_mut().for_each(|method| method.options = None);
    }

    let mut messages: Vec<&mut DescriptorProto> = file.message_type.iter_mut().collect();
    while let Some(message) = messages.pop() {
        if let Some(options) = &mut message.options {
            keep_needed(&mut options.uninterpreted_option);
        }
        message.field.iter_mut().chain(&mut message.extension).for_each(repair_field);
        message.enum_type.iter_mut().for_each(repair_enum);
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        message.extension_range.iter_mut().for_each(|range| range.options = None);
        separate_json_names(&mut message.field);
        messages.extend(&mut message.nested_type);
    }
}

fn repair_field(field: &mut FieldDescriptorProto) {
    if let Some(options) = &mut field.options {
        keep_needed(&mut options.uninterpreted_option);
    }
}

fn repair_enum(of: &mut EnumDescriptorProto) {
    if let Some(options) = &mut of.options {
        keep_needed(&mut options.uninterpreted_option);
    }
    of.value.iter_mut().for_each(|value| value.options = None);
}

fn keep_needed(options: &mut Vec<UninterpretedOption>) {
    options.retain(|option| {
        matches!(option.name.as_slice(), [name] if !name.is_extension && NEEDED.contains(&name.name_part.as_str()))
    });
}

/// The later of two fields with one JSON name goes by its own name only.
fn separate_json_names(fields: &mut [FieldDescriptorProto]) {
    let mut taken = HashSet::new();
    for field in fields {
        if !taken.insert(field.json_name.clone().unwrap_or_else(|| usual_json_name(field.name()))) {
            field.json_name = Some(format!("{}#{}", field.name(), field.number()));
        }
    }
}
