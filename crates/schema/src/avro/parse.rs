//! Reads Avro schemas and writes them again: what is known first and in a fixed order, then everything else that was
//! written. The order is that of Java's library, so that both come to the same text.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_types::limits::SCHEMA_NODES_MAX;

use super::comments::parse_with_comments;
use super::decimal::DecimalType;
use super::definitions::Definitions;
use super::names::{Names, PRIMITIVES, defined, is_name, is_primitive, not_a_name, qualified};
use super::{AvroSchema, Field, Named, Type, TypeId, defaults};
use crate::document::Document;
use crate::error::SchemaError;
use crate::schema::{Dependency, check_bytes};
use crate::text::below;

type Entries = Vec<(String, Document)>;

const KNOWN: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "fields",
    "items",
    "values",
    "symbols",
    "size",
    "default",
    "order",
    "aliases",
];

impl AvroSchema {
    /// With `is_new`, names must be valid and defaults must fit their types: registries did not always check that.
    pub(crate) fn parse(text: &str, dependencies: &[Dependency], is_new: bool) -> Result<AvroSchema, SchemaError> {
        let documents = read_dependencies(dependencies)?;
        let document = read(text)?;

        let mut definitions = Definitions::default();
        let mut parser = Parser::default();
        for (dependency, document) in dependencies.iter().zip(&documents) {
            definitions.add(document);
            definitions
                .arrange(document)
                .and_then(|document| parser.parse(&document, "", ""))
                .map_err(|error| error.within(&dependency.name))?;
            parser.defaults.clear();
            parser.references.push(dependency.name.clone());
        }

        definitions.add(&document);
        parser.checks_names = is_new;
        parser.finish(&definitions.arrange(&document)?)
    }

    /// A stored schema with the types that it uses from its dependencies written out, as generated classes have it.
    pub(crate) fn resolved(text: &str, dependencies: &[Dependency]) -> Result<AvroSchema, SchemaError> {
        check_bytes(text, dependencies)?;
        let documents = read_dependencies(dependencies)?;
        let document = read(text)?;

        let mut definitions = Definitions::default();
        documents.iter().chain([&document]).for_each(|document| definitions.add(document));
        Parser::default().finish(&definitions.arrange(&document)?)
    }
}

fn read(text: &str) -> Result<Document, SchemaError> {
    // Java's library reads the name of a type without quotes.
    if is_primitive(text.trim()) { Ok(Document::Text(text.trim().to_owned())) } else { parse_with_comments(text) }
}

fn read_dependencies(dependencies: &[Dependency]) -> Result<Vec<Document>, SchemaError> {
    dependencies
        .iter()
        .map(|dependency| read(&dependency.text).map_err(|error| error.within(&dependency.name)))
        .collect()
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    decimals: BTreeMap<TypeId, DecimalType>,
    names: Names,
    /// Names of the dependencies.
    references: Vec<String>,
    /// Of fields: types that are used before their end can only be checked afterwards.
    defaults: Vec<(String, TypeId, Document)>,
    checks_names: bool,
}

impl Parser {
    /// Parses the schema itself, after its dependencies.
    fn finish(mut self, document: &Document) -> Result<AvroSchema, SchemaError> {
        let (root, document) = self.parse(document, "", "")?;
        let schema = AvroSchema {
            types: Arc::new(self.types),
            root,
            decimals: Arc::new(self.decimals),
            document: Arc::new(document),
        };

        if self.checks_names {
            for (path, type_id, value) in self.defaults {
                defaults::check(&schema, type_id, &value).map_err(|problem| SchemaError::part(path, problem))?;
            }
        }
        Ok(schema)
    }

    fn add(&mut self, of: Type) -> Result<TypeId, SchemaError> {
        if self.types.len() >= SCHEMA_NODES_MAX {
            return Err(SchemaError::Nodes);
        }
        self.types.push(of);
        Ok(self.types.len() - 1)
    }

    /// One type, and how it is written again.
    fn parse(&mut self, document: &Document, namespace: &str, path: &str) -> Result<(TypeId, Document), SchemaError> {
        match document {
            Document::Text(name) => self.named(name, namespace, path),
            Document::List(branches) => self.union(branches, namespace, path),
            Document::Map(_) => self.object(document, namespace, path),
            _ => Err(SchemaError::part(path, "a type is a name, an object with \"type\", or a list of types")),
        }
    }

    fn named(&mut self, name: &str, namespace: &str, path: &str) -> Result<(TypeId, Document), SchemaError> {
        if let Some((word, primitive)) = PRIMITIVES.iter().find(|(word, _)| *word == name) {
            return Ok((self.add(primitive.clone())?, Document::Text((*word).to_owned())));
        }
        let Some((type_id, full)) = self.names.find(name, namespace) else {
            return Err(SchemaError::reference(path, name, &self.references));
        };
        let written = match full.rsplit_once('.') {
            Some((space, simple)) if space == namespace => simple.to_owned(),
            _ => full,
        };
        Ok((type_id, Document::Text(written)))
    }

    fn union(&mut self, branches: &[Document], namespace: &str, path: &str) -> Result<(TypeId, Document), SchemaError> {
        let (mut types, mut written, mut seen) = (Vec::new(), Vec::new(), std::collections::BTreeSet::new());
        for (index, branch) in branches.iter().enumerate() {
            let (type_id, document) = self.parse(branch, namespace, &below(path, &index.to_string()))?;
            let of = self.types.get(type_id).map(Type::describe).unwrap_or_default();
            if of == "a union" {
                return Err(SchemaError::part(
                    path,
                    "a union holds no unions; put the inner types into the outer list",
                ));
            }
            if !seen.insert(of.clone()) {
                return Err(SchemaError::part(path, format!("{of} is in this union twice; leave one out")));
            }
            types.push(type_id);
            written.push(document);
        }
        Ok((self.add(Type::Union(types))?, Document::List(written)))
    }

    fn object(&mut self, document: &Document, namespace: &str, path: &str) -> Result<(TypeId, Document), SchemaError> {
        let kind = match document.get("type") {
            Some(Document::Text(kind)) => kind.as_str(),
            // {"type": {"type": "int"}} means the inner one.
            Some(inner @ (Document::Map(_) | Document::List(_))) => {
                let (type_id, written) = self.parse(inner, namespace, &below(path, "type"))?;
                let written = if has_only_type(document) {
                    written
                } else {
                    rest(document, vec![("type".to_owned(), written)], "")
                };
                return Ok((type_id, written));
            }
            _ => return Err(SchemaError::part(path, "it needs a \"type\", as {\"type\": \"record\"}")),
        };
        match kind {
            "record" | "error" => self.record(document, kind, namespace, path),
            "enum" => self.enumeration(document, namespace, path),
            "fixed" => self.fixed(document, namespace, path),
            "array" | "map" => {
                let part = if kind == "array" { "items" } else { "values" };
                let Some(inner) = document.get(part) else {
                    return Err(SchemaError::part(path, format!("{kind} needs {part:?}, the type of what is in it")));
                };
                let (inner, written) = self.parse(inner, namespace, &below(path, part))?;
                let of = if kind == "array" { Type::Array(inner) } else { Type::Map(inner) };
                let entries = vec![entry("type", kind), (part.to_owned(), written)];
                Ok((self.add(of)?, rest(document, entries, "namespace")))
            }
            name => {
                let (type_id, written) = self.named(name, namespace, path)?;
                if name == "bytes"
                    && let Some(decimal) = DecimalType::of(document, None)
                {
                    self.decimals.insert(type_id, decimal);
                }
                let written = if has_only_type(document) {
                    written
                } else {
                    rest(document, vec![("type".to_owned(), written)], "")
                };
                Ok((type_id, written))
            }
        }
    }

    fn record(
        &mut self,
        document: &Document,
        kind: &str,
        namespace: &str,
        path: &str,
    ) -> Result<(TypeId, Document), SchemaError> {
        let (name, inner, mut entries) = self.definition(document, kind, namespace, path)?;
        let Some(Document::List(documents)) = document.get("fields") else {
            return Err(SchemaError::part(path, "a record needs \"fields\", a list, which may be empty"));
        };
        let type_id = self.add(Type::Record { name: name.clone(), fields: Vec::new() })?;
        self.names.define(&name.full, type_id, path)?;
        let (mut fields, mut written, mut seen) = (Vec::new(), Vec::new(), std::collections::BTreeSet::new());
        for (index, document) in documents.iter().enumerate() {
            let field = document.get("name").and_then(Document::text).unwrap_or_default();
            let place =
                below(path, &format!("fields/{}", if field.is_empty() { index.to_string() } else { field.to_owned() }));
            if field.is_empty() || (self.checks_names && !is_name(field)) {
                return Err(SchemaError::part(place, not_a_name(field)));
            }
            if !seen.insert(field.to_owned()) {
                return Err(SchemaError::part(place, "there are two fields of this name; rename one"));
            }
            let Some(of) = document.get("type") else {
                return Err(SchemaError::part(place, "a field needs a \"type\""));
            };
            let (type_id, of) = self.parse(of, &inner, &place)?;
            let default = document.get("default");
            if let Some(value) = default {
                self.defaults.push((place, type_id, value.clone()));
            }
            let aliases = texts(document.get("aliases"));
            // A number beyond the range of a double is a default too, but none that can be encoded.
            let default = default.map(|value| serde_json::from_str(&value.print()).unwrap_or_default());
            fields.push(Field { name: field.to_owned(), aliases, default, type_id });
            let mut entries = vec![entry("name", field), ("type".to_owned(), of)];
            for key in ["doc", "default", "order", "aliases"] {
                let value = document.get(key).filter(|value| key != "order" || value.text() != Some("ascending"));
                entries.extend(value.map(|value| (key.to_owned(), value.clone())));
            }
            let is_usual = document.get("order").and_then(Document::text) == Some("ascending");
            written.push(rest(document, entries, if is_usual { "order" } else { "" }));
        }
        if let Some(place) = self.types.get_mut(type_id) {
            *place = Type::Record { name, fields };
        }
        entries.push(("fields".to_owned(), Document::List(written)));
        Ok((type_id, rest(document, entries, "namespace")))
    }

    fn enumeration(
        &mut self,
        document: &Document,
        namespace: &str,
        path: &str,
    ) -> Result<(TypeId, Document), SchemaError> {
        let (name, _, mut entries) = self.definition(document, "enum", namespace, path)?;
        let Some(Document::List(listed)) = document.get("symbols") else {
            return Err(SchemaError::part(path, "an enum needs \"symbols\", a list of names"));
        };
        let symbols = texts(document.get("symbols"));
        if self.checks_names && symbols.len() != listed.len() {
            return Err(SchemaError::part(below(path, "symbols"), "every symbol must be a string"));
        }
        let mut seen = std::collections::BTreeSet::new();
        for symbol in &symbols {
            if self.checks_names && !is_name(symbol) {
                return Err(SchemaError::part(below(path, "symbols"), not_a_name(symbol)));
            }
            if !seen.insert(symbol) {
                return Err(SchemaError::part(
                    below(path, "symbols"),
                    format!("{symbol} is there twice; leave one out"),
                ));
            }
        }
        // Java's library takes a default that is no string for none.
        let default = document.get("default").and_then(Document::text);
        let has_default = symbols.iter().any(|symbol| default == Some(symbol));
        if self.checks_names && default.is_some() && !has_default {
            return Err(SchemaError::part(below(path, "default"), "the default must be one of the symbols"));
        }
        for key in ["symbols", "default"] {
            entries.extend(document.get(key).map(|value| (key.to_owned(), value.clone())));
        }
        let full = name.full.clone();
        let type_id = self.add(Type::Enum { name, symbols, has_default })?;
        self.names.define(&full, type_id, path)?;
        Ok((type_id, rest(document, entries, "namespace")))
    }

    fn fixed(&mut self, document: &Document, namespace: &str, path: &str) -> Result<(TypeId, Document), SchemaError> {
        let (name, _, mut entries) = self.definition(document, "fixed", namespace, path)?;
        let size = match document.get("size") {
            Some(Document::Number(digits)) => digits.parse::<u32>().ok(),
            _ => None,
        };
        let Some(size) = size else {
            return Err(SchemaError::part(path, "fixed needs \"size\", a number of bytes"));
        };
        entries.push(("size".to_owned(), Document::Number(size.to_string())));
        let full = name.full.clone();
        let type_id = self.add(Type::Fixed { name, size: size as usize })?;
        if let Some(decimal) = DecimalType::of(document, Some(size as usize)) {
            self.decimals.insert(type_id, decimal);
        }
        self.names.define(&full, type_id, path)?;
        Ok((type_id, rest(document, entries, "namespace")))
    }

    /// What all types with names begin with: the name, the namespace inside, and the first entries.
    fn definition(
        &mut self,
        document: &Document,
        kind: &str,
        namespace: &str,
        path: &str,
    ) -> Result<(Named, String, Entries), SchemaError> {
        let (full, inner) = defined(document, namespace, path)?;
        if self.checks_names
            && let Some(part) = full.split('.').find(|part| !is_name(part))
        {
            return Err(SchemaError::part(path, not_a_name(part)));
        }
        let aliases = texts(document.get("aliases")).iter().map(|alias| qualified(alias, &inner)).collect();
        let name = Named { full, aliases };
        let mut entries = vec![entry("type", kind), entry("name", name.simple())];
        if inner != namespace {
            entries.push(entry("namespace", &inner));
        }
        entries.extend(document.get("doc").map(|doc| ("doc".to_owned(), doc.clone())));
        Ok((name, inner, entries))
    }
}

fn entry(key: &str, text: &str) -> (String, Document) {
    (key.to_owned(), Document::Text(text.to_owned()))
}

fn texts(list: Option<&Document>) -> Vec<String> {
    let Some(Document::List(items)) = list else { return Vec::new() };
    items.iter().filter_map(|item| item.text().map(str::to_owned)).collect()
}

fn has_only_type(document: &Document) -> bool {
    matches!(document, Document::Map(entries) if entries.len() == 1)
}

/// Adds what else was written: properties of the user's, then the aliases. What is left out has been said otherwise.
fn rest(document: &Document, mut written: Entries, left_out: &str) -> Document {
    let Document::Map(entries) = document else { return Document::Map(written) };
    let known = written.len();
    let is_new = |key: &str, written: &Entries| !written.iter().take(known).any(|(done, _)| done == key);
    for (key, value) in entries.iter().filter(|(key, _)| key != left_out && key != "aliases") {
        if is_new(key, &written) {
            written.push((key.clone(), value.clone()));
        }
    }
    if let Some(aliases) = document.get("aliases").filter(|_| is_new("aliases", &written)) {
        written.push(("aliases".to_owned(), aliases.clone()));
    }
    Document::Map(written)
}

/// The same with the user's own properties in the order of their letters.
pub(super) fn normalized(document: &Document) -> Document {
    match document {
        Document::List(items) => Document::List(items.iter().map(normalized).collect()),
        Document::Map(entries) => {
            let is_known = |key: &str| KNOWN.contains(&key);
            let mut own: Vec<&(String, Document)> = entries.iter().filter(|(key, _)| !is_known(key)).collect();
            own.sort_by(|a, b| b.0.cmp(&a.0));
            let in_place = |entry: &(String, Document)| {
                let (key, value) = if is_known(&entry.0) { entry } else { own.pop().unwrap_or(entry) };
                let is_data = !matches!(key.as_str(), "type" | "fields" | "items" | "values");
                (key.clone(), if is_data { value.sorted() } else { normalized(value) })
            };
            Document::Map(entries.iter().map(in_place).collect())
        }
        other => other.clone(),
    }
}
