//! Writes a `.proto` file from what was read: whatever way it was written, and whether it came as text or as a
//! descriptor, the same file has the same text. Names of types are as short as they can be.

use std::fmt::Write;

use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{EnumDescriptorProto, FieldDescriptorProto};
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};

/// Largest number of a field.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// How a file is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Canonical,
    /// The order of imports and fields does not count. That of messages always does: payloads name a type by its place.
    Sorted,
    /// Without `extend`, extension ranges, and custom options other than Confluent's.
    WithoutExtensions,
}

pub(super) fn print(file: &FileDescriptor, style: Style) -> String {
    let mut printer = Printer {
        out: String::new(),
        indent: 0,
        style,
        is_proto3: file.syntax() == Syntax::Proto3,
        packages: packages(file.parent_pool()),
        pool: file.parent_pool().clone(),
    };
    printer.file(file);
    printer.out
}

struct Printer {
    out: String,
    indent: usize,
    style: Style,
    is_proto3: bool,
    /// Every package and what it is in.
    packages: Vec<String>,
    pool: DescriptorPool,
}

impl Printer {
    fn line(&mut self, text: &str) {
        for _ in 0..self.indent {
            self.out.push_str("  ");
        }
        self.out.push_str(text);
        self.out.push('\n');
    }

    fn open(&mut self, text: &str) {
        self.line(&format!("{text} {{"));
        self.indent += 1;
    }

    fn close(&mut self) {
        self.indent -= 1;
        self.line("}");
    }

    fn file(&mut self, file: &FileDescriptor) {
        self.line(if self.is_proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
        let package = file.package_name().to_owned();
        if !package.is_empty() {
            self.line(&format!("package {package};"));
        }
        let descriptor = file.file_descriptor_proto();
        let is_public =
            |index: usize| descriptor.public_dependency.iter().any(|public| usize::try_from(*public) == Ok(index));
        let import = |(index, name): (usize, &String)| {
            format!("import {}{};", if is_public(index) { "public " } else { "" }, quoted(name))
        };
        let mut imports: Vec<String> = descriptor.dependency.iter().enumerate().map(import).collect();
        if self.style == Style::Sorted {
            imports.sort();
        }
        self.group(imports);
        let options = options(&file.options(), self.style);
        self.group(options.iter().map(|option| format!("option {option};")).collect());
        for message in file.messages() {
            self.out.push('\n');
            self.message(&message);
        }
        for of in file.enums() {
            self.out.push('\n');
            self.enumeration(&of, of.enum_descriptor_proto());
        }
        if file.extensions().len() > 0 && self.style != Style::WithoutExtensions {
            self.out.push('\n');
        }
        self.extensions(file.extensions().collect(), &package);
        for service in file.services() {
            self.out.push('\n');
            self.service(&service, &package);
        }
    }

    /// Lines after an empty one.
    fn group(&mut self, lines: Vec<String>) {
        if !lines.is_empty() {
            self.out.push('\n');
        }
        lines.iter().for_each(|line| self.line(line));
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.open(&format!("message {}", message.name()));
        self.message_body(message);
        self.close();
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        for option in options(&message.options(), self.style) {
            self.line(&format!("option {option};"));
        }
        let descriptor = message.descriptor_proto();
        let ranges = descriptor.reserved_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        self.ranges("reserved", ranges.collect(), FIELD_NUMBER_MAX);
        self.names(&descriptor.reserved_name);
        let ranges = descriptor.extension_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        if self.style != Style::WithoutExtensions {
            self.ranges("extensions", ranges.collect(), FIELD_NUMBER_MAX);
        }
        let mut fields: Vec<FieldDescriptor> =
            descriptor.field.iter().filter_map(|field| message.get_field_by_name(field.name())).collect();
        if self.style == Style::Sorted {
            fields.sort_by_key(FieldDescriptor::number);
        }
        let mut groups = Vec::new();
        let mut done = Vec::new();
        for field in &fields {
            if field.is_group() {
                groups.extend(field.kind().as_message().map(|of| of.full_name().to_owned()));
            }
            match field.containing_oneof().filter(|choice| !choice.is_synthetic()) {
                None => self.field(field, message.full_name()),
                Some(choice) if done.contains(&choice.name().to_owned()) => {}
                Some(choice) => {
                    done.push(choice.name().to_owned());
                    self.open(&format!("oneof {}", choice.name()));
                    for option in options(&choice.options(), self.style) {
                        self.line(&format!("option {option};"));
                    }
                    let is_in = |field: &&FieldDescriptor| field.containing_oneof().is_some_and(|of| of == choice);
                    fields.iter().filter(is_in).for_each(|field| self.field(field, message.full_name()));
                    self.close();
                }
            }
        }
        for inner in message.child_messages() {
            if !inner.is_map_entry() && !groups.iter().any(|group| group == inner.full_name()) {
                self.message(&inner);
            }
        }
        for of in message.child_enums() {
            self.enumeration(&of, of.enum_descriptor_proto());
        }
        self.extensions(message.child_extensions().collect(), message.full_name());
    }

    fn field(&mut self, field: &FieldDescriptor, scope: &str) {
        let descriptor = field.field_descriptor_proto();
        let options = self.field_options(descriptor, &field.kind(), options(&field.options(), self.style));
        let in_oneof = field.containing_oneof().is_some_and(|choice| !choice.is_synthetic());
        let label = if field.is_map() || in_oneof { "" } else { self.label(descriptor) };
        let name = if field.is_map() {
            let entry =
                field.kind().as_message().map(|entry| (entry.map_entry_key_field(), entry.map_entry_value_field()));
            let [key, value] = entry.map_or_else(Default::default, |(key, value)| {
                [self.kind(&key.kind(), scope), self.kind(&value.kind(), scope)]
            });
            format!("map<{key}, {value}>")
        } else {
            self.kind(&field.kind(), scope)
        };
        if let (true, Kind::Message(body)) = (field.is_group(), field.kind()) {
            self.open(&format!("{label}group {} = {}{options}", body.name(), field.number()));
            self.message_body(&body);
            return self.close();
        }
        self.line(&format!("{label}{name} {} = {}{options};", field.name(), field.number()));
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        }
    }

    /// Defaults and names in JSON are not among the options of a descriptor.
    fn field_options(&self, field: &FieldDescriptorProto, kind: &Kind, mut options: Vec<String>) -> String {
        if let Some(default) = &field.default_value {
            let text = match kind {
                Kind::String => quoted(default),
                // It is escaped already.
                Kind::Bytes => format!("\"{default}\""),
                _ => default.clone(),
            };
            options.insert(0, format!("default = {text}"));
        }
        let name_in_json = field.json_name.as_ref().filter(|name| **name != usual_json_name(field.name()));
        if let Some(name) = name_in_json.filter(|_| field.extendee.is_none()) {
            options.push(format!("json_name = {}", quoted(name)));
        }
        if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
    }

    fn extensions(&mut self, extensions: Vec<ExtensionDescriptor>, scope: &str) {
        if self.style == Style::WithoutExtensions {
            return;
        }

        for extension in extensions {
            let target = self.shortest(extension.containing_message().full_name(), scope);
            self.open(&format!("extend {target}"));
            let descriptor = extension.field_descriptor_proto();
            let options = self.field_options(descriptor, &extension.kind(), options(&extension.options(), self.style));
            let label = self.label(descriptor);
            let name = self.kind(&extension.kind(), scope);
            self.line(&format!("{label}{name} {} = {}{options};", extension.name(), extension.number()));
            self.close();
        }
    }

    fn enumeration(&mut self, of: &EnumDescriptor, descriptor: &EnumDescriptorProto) {
        self.open(&format!("enum {}", of.name()));
        for option in options(&of.options(), self.style) {
            self.line(&format!("option {option};"));
        }
        let ranges = descriptor.reserved_range.iter().map(|range| (range.start(), range.end()));
        self.ranges("reserved", ranges.collect(), i32::MAX);
        self.names(&descriptor.reserved_name);
        for value in descriptor.value.iter().filter_map(|value| of.get_value_by_name(value.name())) {
            let options = options(&value.options(), self.style);
            let options = if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) };
            self.line(&format!("{} = {}{options};", value.name(), value.number()));
        }
        self.close();
    }

    fn service(&mut self, service: &ServiceDescriptor, scope: &str) {
        self.open(&format!("service {}", service.name()));
        for option in options(&service.options(), self.style) {
            self.line(&format!("option {option};"));
        }
        for method in service.methods() {
            let side = |is_stream: bool, name: String| format!("({}{name})", if is_stream { "stream " } else { "" });
            let input = side(method.is_client_streaming(), self.shortest(method.input().full_name(), scope));
            let output = side(method.is_server_streaming(), self.shortest(method.output().full_name(), scope));
            let head = format!("rpc {} {input} returns {output}", method.name());
            let options = options(&method.options(), self.style);
            if options.is_empty() {
                self.line(&format!("{head};"));
                continue;
            }
            self.open(&head);
            options.iter().for_each(|option| self.line(&format!("option {option};")));
            self.close();
        }
        self.close();
    }

    fn ranges(&mut self, keyword: &str, ranges: Vec<(i32, i32)>, max: i32) {
        let range = |(start, end): &(i32, i32)| match *end {
            end if end == *start => start.to_string(),
            end if end >= max => format!("{start} to max"),
            end => format!("{start} to {end}"),
        };
        if !ranges.is_empty() {
            self.line(&format!("{keyword} {};", ranges.iter().map(range).collect::<Vec<_>>().join(", ")));
        }
    }

    fn names(&mut self, names: &[String]) {
        if !names.is_empty() {
            self.line(&format!("reserved {};", names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")));
        }
    }

    fn kind(&self, kind: &Kind, scope: &str) -> String {
        let word = match kind {
            Kind::Message(message) => return self.shortest(message.full_name(), scope),
            Kind::Enum(of) => return self.shortest(of.full_name(), scope),
            Kind::Double => "double",
            Kind::Float => "float",
            Kind::Int32 => "int32",
            Kind::Int64 => "int64",
            Kind::Uint32 => "uint32",
            Kind::Uint64 => "uint64",
            Kind::Sint32 => "sint32",
            Kind::Sint64 => "sint64",
            Kind::Fixed32 => "fixed32",
            Kind::Fixed64 => "fixed64",
            Kind::Sfixed32 => "sfixed32",
            Kind::Sfixed64 => "sfixed64",
            Kind::Bool => "bool",
            Kind::String => "string",
            Kind::Bytes => "bytes",
        };
        word.to_owned()
    }

    /// The fewest last parts of a name that mean it where it is used.
    fn shortest(&self, full: &str, scope: &str) -> String {
        let starts = full.rmatch_indices('.').map(|(dot, _)| dot + 1).chain([0]);
        let mut candidates = starts.filter_map(|start| full.get(start..));
        let found = candidates.find(|name| !is_scalar(name) && self.meaning(name, scope).as_deref() == Some(full));
        found.map_or_else(|| format!(".{full}"), str::to_owned)
    }

    /// What a name means in a scope: its first part is looked for from the inside out, and the rest below that.
    fn meaning(&self, name: &str, mut scope: &str) -> Option<String> {
        let first = name.split('.').next().unwrap_or_default();
        loop {
            let full = |part: &str| if scope.is_empty() { part.to_owned() } else { format!("{scope}.{part}") };
            if self.is_defined(&full(first)) {
                return Some(full(name)).filter(|full| self.is_defined(full));
            }
            if scope.is_empty() {
                return None;
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }

    fn is_defined(&self, full: &str) -> bool {
        self.packages.binary_search_by(|package| package.as_str().cmp(full)).is_ok()
            || self.pool.get_message_by_name(full).is_some()
            || self.pool.get_enum_by_name(full).is_some()
    }
}

fn packages(pool: &DescriptorPool) -> Vec<String> {
    let mut found = Vec::new();
    for file in pool.files() {
        let package = file.package_name();
        found.extend(package.match_indices('.').filter_map(|(dot, _)| package.get(..dot).map(str::to_owned)));
        found.push(package.to_owned());
    }
    found.sort();
    found.dedup();
    found
}

/// Each option as `name = value`, in the order of their numbers.
fn options(message: &DynamicMessage, style: Style) -> Vec<String> {
    let mut found = Vec::new();
    for (field, value) in message.fields() {
        push_option(&mut found, field.name(), value, &field.kind());
    }
    for (extension, value) in message.extensions() {
        if style == Style::WithoutExtensions && !extension.full_name().starts_with("confluent.") {
            continue;
        }
        push_option(&mut found, &format!("({})", extension.full_name()), value, &extension.kind());
    }
    found
}

fn push_option(found: &mut Vec<String>, name: &str, value: &Value, kind: &Kind) {
    match value {
        Value::List(values) => values.iter().for_each(|value| push_option(found, name, value, kind)),
        Value::EnumNumber(number) => {
            let value = kind.as_enum().and_then(|of| of.get_value(*number));
            found.push(format!(
                "{name} = {}",
                value.map_or_else(|| number.to_string(), |value| value.name().to_owned())
            ));
        }
        Value::String(text) => found.push(format!("{name} = {}", quoted(text))),
        Value::Message(message) => found.push(format!("{name} = {{{message}}}")),
        value => found.push(format!("{name} = {value}")),
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            control if control.is_control() => {
                let mut bytes = [0; 4];
                for byte in control.encode_utf8(&mut bytes).bytes() {
                    let _ = write!(out, "\\{byte:03o}");
                }
            }
            other => out.push(other),
        }
    }
    out.push('"');
    out
}

pub(super) fn usual_json_name(name: &str) -> String {
    let mut out = String::new();
    let mut after_underscore = false;
    for character in name.chars() {
        match character {
            '_' => after_underscore = true,
            other if after_underscore => {
                out.push(other.to_ascii_uppercase());
                after_underscore = false;
            }
            other => out.push(other),
        }
    }
    out
}

/// A type of the user's with such a name has to be written with what it is in.
fn is_scalar(name: &str) -> bool {
    const SCALARS: &[&str] = &[
        "double",
        "float",
        "int32",
        "int64",
        "uint32",
        "uint64",
        "sint32",
        "sint64",
        "fixed32",
        "fixed64",
        "sfixed32",
        "sfixed64",
        "bool",
        "string",
        "bytes",
        "map",
        "group",
        "optional",
        "required",
        "repeated",
        "stream",
        "oneof",
        "message",
        "enum",
        "extend",
        "extensions",
        "reserved",
        "option",
    ];
    SCALARS.contains(&name)
}
