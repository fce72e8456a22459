//! Puts what a schema refers to into it, so that all its references are places in one document.
//!
//! A `$ref` names a dependency, an `$id` in any of the documents, or a place below one of these. Afterwards it is `#` and
//! the way from the root, and there are no `$id`s and anchors that could give it another meaning.

use std::collections::HashMap;

use jsonschema::Draft;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value};
use stream_types::limits::SCHEMA_NODES_MAX;

use super::address::{joined, normalized};
use super::known_draft;
use crate::document::Document;
use crate::error::SchemaError;
use crate::schema::Dependency;

/// Keywords whose values are data, and never schemas.
const DATA: &[&str] = &["enum", "const", "default", "examples", "example", "required", "dependentRequired"];
/// Keywords whose values are schemas with names of the user's.
const NAMED: &[&str] = &["properties", "patternProperties", "dependentSchemas", "dependencies", "$defs", "definitions"];
/// Longest address of a schema, and longest way to one (bytes).
const ADDRESS_BYTES_MAX: usize = 4000;
/// Schemas of the drafts themselves are known to the validator.
const DRAFTS: &[&str] = &["http://json-schema.org/", "https://json-schema.org/"];
/// What a `$ref` often has, and a URI may not.
const NOT_IN_FRAGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// A schema with its dependencies in it.
pub(super) struct Joined {
    pub(super) whole: Value,
    /// Schemas in it.
    pub(super) schemas: usize,
    /// The first reference that leads nowhere, or to a dependency whose name is spelled otherwise.
    pub(super) unnamed_reference: Option<SchemaError>,
    /// The references that lead nowhere, by their places. Each is an error only if its schema is used.
    dangling: HashMap<String, String>,
    /// Of the dependencies.
    names: Vec<String>,
}

impl Joined {
    /// Checks that every reference in `whole`, which is all or part of this schema, leads somewhere.
    pub(super) fn check_references(&self, whole: &Value) -> Result<(), SchemaError> {
        if self.dangling.is_empty() { Ok(()) } else { self.check(whole, "") }
    }

    fn check(&self, schema: &Value, place: &str) -> Result<(), SchemaError> {
        let Value::Object(keywords) = schema else { return Ok(()) };
        if let Some(reference) = self.dangling.get(place).filter(|_| keywords.contains_key("$ref")) {
            return Err(missing(reference, place, &self.names));
        }
        children(keywords, place).into_iter().try_for_each(|(way, child)| self.check(child, &way))
    }
}

fn missing(reference: &str, place: &str, names: &[String]) -> SchemaError {
    SchemaError::reference(if place.is_empty() { "/$ref" } else { place }, reference, names)
}

pub(super) fn join(document: &Document, dependencies: &[Dependency], draft: Draft) -> Result<Joined, SchemaError> {
    let mut whole = value_of(&document.print())?;
    let definitions =
        if matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7) { "definitions" } else { "$defs" };
    let id = if draft == Draft::Draft4 { "id" } else { "$id" };
    let mut places = Places { id, ..Places::default() };
    places.root = whole.as_object().map(|keywords| places.base_of(keywords, "")).unwrap_or_default();
    places.known.insert(String::new(), String::new());
    places.collect(&whole, "", "")?;
    for dependency in dependencies {
        let mut value = Document::parse(&dependency.text)
            .and_then(|document| value_of(&document.print()))
            .map_err(|e| e.within(&dependency.name))?;
        let Value::Object(root) = &mut whole else { break };
        if let Value::Object(map) = &mut value {
            map.remove("$schema");
        }
        let Value::Object(defined) = root.entry(definitions).or_insert_with(|| Value::Object(Map::new())) else {
            return Err(SchemaError::part(format!("/{definitions}"), "it must be an object"));
        };
        let mut key = dependency.name.clone();
        while defined.contains_key(&key) {
            key.push('\'');
        }
        let place = format!("/{definitions}/{}", escaped(&key));
        places.known.insert(dependency.name.clone(), place.clone());
        places.add_address(&dependency.name);
        places.names.push(dependency.name.clone());
        places.put_in.insert(place.clone(), dependency.name.clone());
        places.collect(&value, &dependency.name, &place)?;
        defined.insert(key, value);
    }

    let before = whole.clone();
    places.point(&mut whole, "", "", &before);
    let Places { schemas, unnamed_reference, dangling, names, .. } = places;
    Ok(Joined { whole, schemas, unnamed_reference, dangling, names })
}

fn value_of(text: &str) -> Result<Value, SchemaError> {
    serde_json::from_str(text).map_err(|error| crate::document::not_json(&error))
}

/// Where each name leads.
#[derive(Default)]
struct Places {
    /// The keyword that names a schema.
    id: &'static str,
    /// From an address, or an address, `#` and an anchor, to the way from the root.
    known: HashMap<String, String>,
    /// From the other spellings of an address to the one in `known`.
    respelled: HashMap<String, String>,
    /// The schema's own address.
    root: String,
    /// Of the dependencies.
    names: Vec<String>,
    /// The ways to the dependencies, with their names.
    put_in: HashMap<String, String>,
    schemas: usize,
    unnamed_reference: Option<SchemaError>,
    dangling: HashMap<String, String>,
}

impl Places {
    /// Finds the names that are given in a schema.
    fn collect(&mut self, schema: &Value, base: &str, place: &str) -> Result<(), SchemaError> {
        let Value::Object(keywords) = schema else { return Ok(()) };
        self.schemas += 1;
        if self.schemas > SCHEMA_NODES_MAX {
            return Err(SchemaError::Nodes);
        }
        let base = self.base_of(keywords, base);
        if base.len().max(place.len()) > ADDRESS_BYTES_MAX {
            return Err(SchemaError::Names);
        }
        if (!place.is_empty() || keywords.contains_key(self.id)) && !self.known.contains_key(&base) {
            self.known.insert(base.clone(), place.to_owned());
            self.add_address(&base);
        }
        let old_anchor = keywords.get(self.id).and_then(Value::as_str).and_then(|id| id.strip_prefix('#'));
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| keywords.get(key).and_then(Value::as_str));
        for anchor in anchors.into_iter().chain([old_anchor]).flatten().filter(|anchor| !anchor.is_empty()) {
            self.known.insert(format!("{base}#{anchor}"), place.to_owned());
        }
        for (way, child) in children(keywords, place) {
            self.collect(child, &base, &way)?;
        }
        Ok(())
    }

    /// The address that references in this schema begin from.
    fn base_of(&self, keywords: &Map<String, Value>, base: &str) -> String {
        match keywords.get(self.id).and_then(Value::as_str).map(|id| id.trim_end_matches('#')) {
            Some(id) if !id.is_empty() && !id.starts_with('#') => joined(base, id),
            _ => base.to_owned(),
        }
    }

    /// Makes each reference a way from the root.
    fn point(&mut self, schema: &mut Value, base: &str, place: &str, whole: &Value) {
        let Value::Object(keywords) = schema else { return };
        let base = self.base_of(keywords, base);
        if let Some(Value::String(reference)) = keywords.get_mut("$ref")
            && !DRAFTS.iter().any(|draft| reference.starts_with(draft))
        {
            let resolved = self.resolve(reference, &base, whole);
            if !matches!(resolved, Some((_, true))) {
                self.unnamed_reference.get_or_insert_with(|| missing(reference, place, &self.names));
            }
            match resolved {
                Some((way, _)) => *reference = way,
                None => drop(self.dangling.insert(place.to_owned(), reference.clone())),
            }
        }

        // The validator would look for any other meta-schema.
        if keywords.get("$schema").is_some_and(|name| name.as_str().and_then(known_draft).is_none()) {
            keywords.remove("$schema");
        }
        for key in [self.id, "$anchor"] {
            if keywords.get(key).is_some_and(Value::is_string) {
                keywords.remove(key);
            }
        }
        for (key, value) in keywords.iter_mut().filter(|(key, _)| !is_data(key)) {
            let way = format!("{place}/{}", escaped(key));
            match value {
                Value::Object(named) if NAMED.contains(&key.as_str()) => {
                    for (name, child) in named.iter_mut() {
                        let way = format!("{way}/{}", escaped(name));
                        // What was put in has the address that it was referred to by.
                        let dependency = self.put_in.get(&way).cloned();
                        self.point(child, dependency.as_ref().unwrap_or(&base), &way, whole);
                    }
                }
                Value::Array(items) => {
                    for (index, child) in items.iter_mut().enumerate() {
                        self.point(child, &base, &format!("{way}/{index}"), whole);
                    }
                }
                child => self.point(child, &base, &way, whole),
            }
        }
    }

    /// The way to what a reference names, and whether its address is spelled as the dependency's name or `$id` is.
    fn resolve(&self, reference: &str, base: &str, whole: &Value) -> Option<(String, bool)> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let spelled = match address {
            "" => base.to_owned(),
            exact if self.known.contains_key(exact) => exact.to_owned(),
            relative => joined(base, relative),
        };
        let is_exact = self.known.contains_key(&spelled);
        let address =
            if is_exact { &spelled } else { self.spellings(&spelled).iter().find_map(|it| self.respelled.get(it))? };

        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.known.get(&format!("{address}#{fragment}")).map(|place| (format!("#{place}"), is_exact));
        }

        // Confluent's registry finds `definitions` under their newer name too.
        let root = self.known.get(address)?;
        let renamed = fragment.strip_prefix("/$defs/").map(|name| format!("{root}/definitions/{name}"));
        let mut ways = [format!("{root}{fragment}")].into_iter().chain(renamed);
        let way = ways.find(|way| whole.pointer(&unescaped(way)).is_some())?;
        Some((format!("#{}", utf8_percent_encode(&way, NOT_IN_FRAGMENT)), is_exact))
    }

    /// An address without dots, by itself and from the schema's own `$id`.
    fn spellings(&self, address: &str) -> [String; 2] {
        [normalized(address), normalized(&joined(&self.root, address))]
    }

    fn add_address(&mut self, address: &str) {
        for spelling in self.spellings(address) {
            self.respelled.entry(spelling).or_insert_with(|| address.to_owned());
        }
    }
}

/// What the reference of a schema leads to.
pub(super) fn target_of<'a>(whole: &'a Value, keywords: &Map<String, Value>) -> Option<&'a Value> {
    let way = keywords.get("$ref")?.as_str()?.strip_prefix('#')?;
    whole.pointer(&unescaped(way))
}

/// The schemas in a schema, with their ways.
pub(super) fn children<'a>(keywords: &'a Map<String, Value>, place: &str) -> Vec<(String, &'a Value)> {
    let mut found = Vec::new();
    for (key, value) in keywords.iter().filter(|(key, _)| !is_data(key)) {
        let way = format!("{place}/{}", escaped(key));
        match value {
            Value::Object(named) if NAMED.contains(&key.as_str()) => {
                found.extend(named.iter().map(|(name, child)| (format!("{way}/{}", escaped(name)), child)));
            }
            Value::Object(_) => found.push((way, value)),
            Value::Array(items) => {
                found.extend(items.iter().enumerate().map(|(index, child)| (format!("{way}/{index}"), child)));
            }
            _ => {}
        }
    }
    found
}

/// Changes every schema, from the outside in.
pub(super) fn each_schema(schema: &mut Value, change: &mut impl FnMut(&mut Map<String, Value>)) {
    let Value::Object(keywords) = schema else { return };
    change(keywords);
    for (key, value) in keywords.iter_mut().filter(|(key, _)| !is_data(key)) {
        match value {
            Value::Object(named) if NAMED.contains(&key.as_str()) => {
                named.values_mut().for_each(|child| each_schema(child, change));
            }
            Value::Array(items) => items.iter_mut().for_each(|child| each_schema(child, change)),
            child => each_schema(child, change),
        }
    }
}

fn is_data(keyword: &str) -> bool {
    DATA.contains(&keyword) || keyword.starts_with("x-")
}

/// One step of a way, as it is written in an address.
fn escaped(name: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'$').remove(b'~');
    utf8_percent_encode(&name.replace('~', "~0").replace('/', "~1"), ENCODED).to_string()
}

/// `%20` and its like as the characters that they are.
fn unescaped(way: &str) -> String {
    percent_decode_str(way).decode_utf8_lossy().into_owned()
}
