//! Protobuf, syntax 2 and 3.

mod compatibility;
mod encode;
mod json;
mod known_files;
mod lenient;
mod message;
mod message_type;
mod options;
mod outline;
mod print;
mod shape;
mod well_known;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorError, DescriptorPool, FileDescriptor};
use stream_types::limits::{SCHEMA_DEPTH_MAX, SCHEMA_NODES_MAX};

use self::print::Style;
use self::shape::Shapes;
use crate::error::SchemaError;
use crate::schema::Dependency;

/// What the file is called among those that it imports; clients give it a name of their own.
const FILE: &str = "default";
/// The full names of everything in a file together (bytes).
const NAMES_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Clone, Debug)]
pub(crate) struct ProtobufSchema {
    file: FileDescriptor,
    shapes: Arc<Shapes>,
    /// The text, if `file` lacks some of its options. Printing the file would lose them.
    verbatim: Option<Arc<str>>,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<ProtobufSchema, SchemaError> {
        let mut files = Files { pool: DescriptorPool::new(), names: Vec::new(), repaired: Vec::new() };
        for dependency in dependencies {
            // Some clients register files that are known to everybody, too.
            if DescriptorPool::global().get_file_by_name(&dependency.name).is_none()
                && files.pool.get_file_by_name(&dependency.name).is_none()
            {
                files.add(&dependency.name, &dependency.text).map_err(|error| error.within(&dependency.name))?;
                files.names.push(dependency.name.clone());
            }
        }
        if text.trim().is_empty() {
            return Err(SchemaError::part("", "the schema is empty"));
        }
        let file = if descriptor_of(text).is_some() {
            // Descriptors can hold what no file can say. What is kept is what its text means.
            let described = files.clone().add(FILE, text)?;
            files.add(FILE, &print::print(&described, Style::Canonical))?
        } else {
            files.add(FILE, text)?
        };
        let shapes = Arc::new(Shapes::of(&file)?);
        let verbatim = files.repaired.into_iter().find(|(name, _)| name == FILE).map(|(_, text)| text);
        Ok(ProtobufSchema { file, shapes, verbatim })
    }

    pub(crate) fn canonical(&self) -> String {
        self.verbatim.as_deref().map_or_else(|| print::print(&self.file, Style::Canonical), str::to_owned)
    }

    pub(crate) fn normalized(&self) -> String {
        self.verbatim.as_deref().map_or_else(|| print::print(&self.file, Style::Sorted), str::to_owned)
    }

    pub(crate) fn without_extensions(&self) -> String {
        print::print(&self.file, Style::WithoutExtensions)
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(self.file.encode_to_vec())
    }
}

/// The files that have been read so far.
#[derive(Clone)]
struct Files {
    pool: DescriptorPool,
    /// Of the dependencies.
    names: Vec<String>,
    /// The name and text of each file that had to be repaired.
    repaired: Vec<(String, Arc<str>)>,
}

impl Files {
    /// Reads a file: its text, or its descriptor in base64.
    fn add(&mut self, name: &str, text: &str) -> Result<FileDescriptor, SchemaError> {
        self.read(name, text)?;
        let file = self.pool.get_file_by_name(name).ok_or_else(|| SchemaError::part("", "the file was not read"))?;
        check_map_entries(&file)?;
        Ok(file)
    }

    fn read(&mut self, name: &str, text: &str) -> Result<(), SchemaError> {
        if let Some((mut bytes, descriptor)) = descriptor_of(text) {
            check_syntax(&descriptor)?;
            options::check(&bytes)?;
            self.import(&descriptor)?;
            // The last value of a field counts: the file is called as we call it.
            FileDescriptorProto { name: Some(name.to_owned()), ..FileDescriptorProto::default() }
                .encode(&mut bytes)
                .map_err(|error| SchemaError::part("", error.to_string()))?;
            return self.pool.decode_file_descriptor_proto(bytes.as_slice()).map_err(|error| refused(&error));
        }
        let descriptor = protox_parse::parse(name, text).map_err(|error| {
            SchemaError::syntax(text, error.span().map_or(text.len(), |span| span.start), error.to_string())
        })?;
        options::check(&descriptor.encode_to_vec())?;
        self.import(&descriptor)?;
        // Comments are not kept: files that differ in nothing else are the same schema, and those that clients make from
        // their compiled classes have none. The places of lines are only needed to say what is wrong.
        let bare = FileDescriptorProto { source_code_info: None, ..descriptor.clone() };
        if self.pool.add_file_descriptor_proto(bare.clone()).is_ok() {
            return Ok(());
        }

        let mut repaired = bare;
        lenient::repair(&mut repaired);
        if let Err(error) = self.pool.add_file_descriptor_proto(repaired.clone()) {
            repaired.source_code_info = descriptor.source_code_info;
            let with_places = self.pool.add_file_descriptor_proto(repaired);
            return Err(refused(with_places.as_ref().err().unwrap_or(&error)));
        }
        self.repaired.push((name.to_owned(), text.into()));
        Ok(())
    }

    /// Everything that a file imports is there, or is known to everybody.
    fn import(&mut self, descriptor: &FileDescriptorProto) -> Result<(), SchemaError> {
        let (parts, names) = measure(descriptor);
        if parts > SCHEMA_NODES_MAX {
            return Err(SchemaError::Nodes);
        }
        if names > NAMES_BYTES_MAX {
            return Err(SchemaError::Names);
        }
        if descriptor.package().split('.').count() > SCHEMA_DEPTH_MAX {
            return Err(SchemaError::Depth);
        }
        for import in &descriptor.dependency {
            if self.pool.get_file_by_name(import).is_none() {
                self.import_known(import)?;
            }
        }
        Ok(())
    }

    fn import_known(&mut self, name: &str) -> Result<(), SchemaError> {
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            self.import(file.file_descriptor_proto())?;
            let bytes = file.encode_to_vec();
            return self.pool.decode_file_descriptor_proto(bytes.as_slice()).map_err(|error| refused(&error));
        }
        match known_files::text_of(name) {
            Some(text) => self.read(name, text),
            None => Err(SchemaError::reference("an import", name, &self.names)),
        }
    }
}

/// The library panics on a syntax that it does not know.
fn check_syntax(descriptor: &FileDescriptorProto) -> Result<(), SchemaError> {
    let problem = match descriptor.syntax.as_deref() {
        None | Some("proto2" | "proto3") => return Ok(()),
        Some("editions") => "Protobuf editions are not supported".to_owned(),
        Some(other) => format!("the syntax {other:?} is unknown"),
    };
    Err(SchemaError::part("", format!("{problem}; use proto2 or proto3")))
}

/// The library panics on the use of a map entry that lacks its key or value.
fn check_map_entries(file: &FileDescriptor) -> Result<(), SchemaError> {
    let mut messages: Vec<_> = file.messages().collect();
    while let Some(message) = messages.pop() {
        if message.is_map_entry() && (message.get_field(1).is_none() || message.get_field(2).is_none()) {
            return Err(SchemaError::part(message.full_name(), "a map entry needs the fields 1 (key) and 2 (value)"));
        }
        messages.extend(message.child_messages());
    }
    Ok(())
}

/// A descriptor in base64; a `.proto` file has characters that are none of base64's.
fn descriptor_of(text: &str) -> Option<(Vec<u8>, FileDescriptorProto)> {
    let text: String = text.split_ascii_whitespace().collect();
    if text.is_empty() {
        return None;
    }
    let bytes = STANDARD.decode(text).ok()?;
    let descriptor = FileDescriptorProto::decode(bytes.as_slice()).ok()?;
    Some((bytes, descriptor))
}

/// Messages, enums, fields and values of a file, and the bytes of their names: each has those that it is in before it.
fn measure(file: &FileDescriptorProto) -> (usize, usize) {
    let (mut parts, mut bytes) = (0, 0);
    let mut add = |around: usize, names: &mut dyn Iterator<Item = usize>| {
        for name in names {
            parts += 1;
            bytes += around + name + 1;
        }
    };
    let package = file.package().len();
    let mut enums: Vec<_> = file.enum_type.iter().map(|of| (package, of)).collect();
    let mut messages: Vec<_> = file.message_type.iter().map(|message| (package, message)).collect();
    add(package, &mut file.extension.iter().map(|field| field.name().len()));
    for service in &file.service {
        add(package + service.name().len(), &mut service.method.iter().map(|method| method.name().len()));
    }
    while let Some((around, message)) = messages.pop() {
        let inside = around + message.name().len() + 1;
        add(inside, &mut std::iter::once(0));
        add(inside, &mut message.field.iter().chain(&message.extension).map(|field| field.name().len()));
        add(inside, &mut message.oneof_decl.iter().map(|choice| choice.name().len()));
        enums.extend(message.enum_type.iter().map(|of| (inside, of)));
        messages.extend(message.nested_type.iter().map(|inner| (inside, inner)));
    }
    for (around, of) in enums {
        add(around + of.name().len(), &mut std::iter::once(0).chain(of.value.iter().map(|value| value.name().len())));
    }
    (parts, bytes)
}

fn refused(error: &DescriptorError) -> SchemaError {
    match (error.line(), error.column()) {
        (Some(line), Some(column)) => SchemaError::at(line + 1, column + 1, error.to_string()),
        _ => SchemaError::part("", error.to_string()),
    }
}
