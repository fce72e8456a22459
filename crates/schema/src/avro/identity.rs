//! What remains of a schema once Java's library has read it. Generated classes print that, and not the text that was registered.

use serde_json::{Map, Value};

use super::definitions::{definition_of, used_name};
use super::names::qualified;
use crate::document::Document;

/// Members that are never a property of the user's. Java drops them from a type that has no use for them.
const RESERVED: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "symbols", "size"];

/// What two types have to share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// For two definitions of one name. Docs, aliases and an enum's default do not count, and inner types count by their names.
    Data,
    /// For a lookup, as in Confluent's registry.
    All,
}

/// A value that is equal for types that differ only in their spelling.
pub(super) fn essence(document: &Document, namespace: &str, detail: Detail) -> Value {
    if let Some(name) = used_name(document) {
        return qualified(name, namespace).into();
    }
    let Document::Map(entries) = document else {
        let Document::List(branches) = document else { return data(document) };
        return branches.iter().map(|branch| inner(branch, namespace, detail)).collect();
    };
    let kind = match document.get("type") {
        Some(Document::Text(kind)) => kind.as_str(),
        Some(wrapped) => return inner(wrapped, namespace, detail),
        None => return data(document),
    };

    let mut members = properties(entries, RESERVED);
    let mut namespace = namespace.to_owned();
    if let Some((full, own)) = definition_of(document, &namespace) {
        namespace = own;
        members.insert("name".to_owned(), full.into());
        add_notes(&mut members, document, &namespace, detail);
    }
    if kind == "enum" && (detail == Detail::Data || !members.get("default").is_some_and(Value::is_string)) {
        members.remove("default");
    }

    for (key, member) in entries {
        let member = match (kind, key.as_str(), member) {
            ("record" | "error", "fields", Document::List(fields)) => {
                fields.iter().map(|of| field(of, &namespace, detail)).collect()
            }
            ("array", "items", _) | ("map", "values", _) => inner(member, &namespace, detail),
            ("enum", "symbols", _) | ("fixed", "size", _) => data(member),
            _ => continue,
        };
        members.insert(key.clone(), member);
    }

    if members.is_empty() {
        return kind.into();
    }
    members.insert("type".to_owned(), kind.into());
    members.into()
}

fn inner(document: &Document, namespace: &str, detail: Detail) -> Value {
    match definition_of(document, namespace) {
        Some((full, _)) if detail == Detail::Data => full.into(),
        _ => essence(document, namespace, detail),
    }
}

fn field(document: &Document, namespace: &str, detail: Detail) -> Value {
    let Document::Map(entries) = document else { return data(document) };
    let mut members = properties(entries, &["type", "doc", "aliases", "order"]);
    add_notes(&mut members, document, "", detail);

    let order = document.get("order").and_then(Document::text).unwrap_or("ascending");
    members.insert("order".to_owned(), order.to_ascii_lowercase().into());

    let of = document.get("type").map(|of| inner(of, namespace, detail)).unwrap_or_default();
    if (of == "float" || of == "double")
        && let Some(number) = members.get("default").and_then(|default| default.as_str()?.parse::<f64>().ok())
        && number.is_finite()
    {
        members.insert("default".to_owned(), number.into());
    }
    members.insert("type".to_owned(), of);
    members.into()
}

/// Adds the doc, and the aliases as a set of full names.
fn add_notes(members: &mut Map<String, Value>, document: &Document, namespace: &str, detail: Detail) {
    if detail == Detail::Data {
        return;
    }

    let mut aliases: Vec<String> = match document.get("aliases") {
        Some(Document::List(aliases)) => {
            aliases.iter().filter_map(Document::text).map(|alias| qualified(alias, namespace)).collect()
        }
        _ => Vec::new(),
    };
    aliases.sort();
    aliases.dedup();

    members.insert("aliases".to_owned(), aliases.into());
    members.insert("doc".to_owned(), document.get("doc").and_then(Document::text).into());
}

fn properties(entries: &[(String, Document)], reserved: &[&str]) -> Map<String, Value> {
    let own = entries.iter().filter(|(key, _)| !reserved.contains(&key.as_str()));
    own.map(|(key, value)| (key.clone(), data(value))).collect()
}

/// With sorted keys, and numbers by their value: Java prints `1.50` as `1.5`.
fn data(document: &Document) -> Value {
    let text = document.print();
    serde_json::from_str(&text).unwrap_or(Value::String(text))
}
