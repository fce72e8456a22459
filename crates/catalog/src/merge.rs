//! Several files as one tree. No file overrides another, so their order changes no value.
//!
//! - Mappings merge by key, at every depth.
//! - The entries of `credentials` and `quotas` merge by the user or client that they name, and those of `acls` add up.
//! - Any other value that two files give has to be the same in both.

use std::collections::BTreeMap;
use std::path::Path;

use crate::error::CatalogError;
use crate::yaml::{Entry, Node, Value};

/// The keys whose values are paths, by section.
const PATH_KEYS: [(&str, &str); 4] =
    [("topics", "schema"), ("topics", "references"), ("schemas", "file"), ("credentials", "password_file")];

/// One of the files of a catalog.
#[derive(Clone, Copy, Debug)]
pub struct CatalogFile<'a> {
    /// What errors call it.
    pub name: &'a str,
    /// The directory that its paths are relative to. The same directory has to be spelled the same way in each file.
    pub directory: &'a Path,
    /// Its YAML.
    pub text: &'a str,
}

/// Adds a later file's node to that of the earlier files. `keys` lead to both from the root.
pub(crate) fn merge(files: &[CatalogFile<'_>], keys: &[&str], into: &mut Node, from: Node) -> Result<(), CatalogError> {
    let at = from.at;
    match (&mut into.value, from.value, keys) {
        (_, Value::Null, _) => Ok(()),
        (Value::Null, value, _) => {
            *into = Node { at, value };
            Ok(())
        }
        (Value::Map(entries), Value::Map(added), _) => merge_entries(files, keys, entries, added),
        (Value::List(items), Value::List(added), ["acls"]) => {
            items.extend(added);
            Ok(())
        }
        (Value::List(items), Value::List(added), ["credentials"]) => {
            merge_items(files, "credentials", &["username"], items, added)
        }
        (Value::List(items), Value::List(added), ["quotas"]) => {
            merge_items(files, "quotas", &["user", "client", "ip"], items, added)
        }
        (_, value, _) => check_same(files, keys, into, &Node { at, value }),
    }
}

fn merge_entries(
    files: &[CatalogFile<'_>],
    keys: &[&str],
    entries: &mut Vec<Entry>,
    added: Vec<Entry>,
) -> Result<(), CatalogError> {
    let indexes: BTreeMap<String, usize> =
        entries.iter().enumerate().map(|(index, entry)| (entry.key.clone(), index)).collect();

    for entry in added {
        match indexes.get(&entry.key) {
            Some(&index) => {
                let keys = [keys, &[entry.key.as_str()]].concat();
                merge(files, &keys, &mut entries[index].node, entry.node)?;
            }
            None => entries.push(entry),
        }
    }
    Ok(())
}

/// Merges the items of a section that agree in `name_keys`.
fn merge_items(
    files: &[CatalogFile<'_>],
    section: &str,
    name_keys: &[&str],
    items: &mut Vec<Node>,
    added: Vec<Node>,
) -> Result<(), CatalogError> {
    let mut indexes: BTreeMap<Vec<String>, usize> =
        items.iter().enumerate().map(|(index, item)| (item_name(item, name_keys), index)).collect();

    for item in added {
        // Each earlier item takes one, so that a name that a single file has twice is still reported.
        let name = item_name(&item, name_keys);
        match indexes.remove(&name) {
            Some(index) if !name.is_empty() => merge(files, &[section, &name.join(", ")], &mut items[index], item)?,
            _ => items.push(item),
        }
    }
    Ok(())
}

/// `["user alice", "client etl"]`.
fn item_name(item: &Node, name_keys: &[&str]) -> Vec<String> {
    let Value::Map(entries) = &item.value else { return Vec::new() };

    let mut name = Vec::new();
    for key in name_keys {
        if let Some(entry) = entries.iter().find(|entry| entry.key == *key)
            && let Value::Text(text) = &entry.node.value
        {
            name.push(format!("{key} {text}"));
        }
    }
    name
}

/// The error shows no value, because people write passwords where they do not belong.
fn check_same(files: &[CatalogFile<'_>], keys: &[&str], first: &Node, second: &Node) -> Result<(), CatalogError> {
    let first_file = files[first.at.file];
    let is_path = matches!(keys, [section, _, key] if PATH_KEYS.contains(&(*section, *key)));
    let has_moved = first_file.directory != files[second.at.file].directory;

    let difference = if !is_same(first, second) {
        "has another value in"
    } else if is_path && has_moved && has_relative_path(first) {
        "names another file, because paths are relative to their catalog file, in"
    } else {
        return Ok(());
    };

    let problem = format!("{} {difference} {} {}; keep one", keys.join(" > "), first_file.name, first.at);
    Err(CatalogError::new(second.at, problem))
}

fn is_same(first: &Node, second: &Node) -> bool {
    match (&first.value, &second.value) {
        (Value::Null, Value::Null) => true,
        (Value::Text(first), Value::Text(second)) => first == second,
        (Value::List(first), Value::List(second)) => {
            first.len() == second.len() && first.iter().zip(second).all(|(first, second)| is_same(first, second))
        }
        (Value::Map(first), Value::Map(second)) => {
            // Only mappings in lists get here, and those have a few keys.
            let has_equal =
                |entry: &Entry| second.iter().any(|other| other.key == entry.key && is_same(&entry.node, &other.node));
            first.len() == second.len() && first.iter().all(has_equal)
        }
        _ => false,
    }
}

fn has_relative_path(node: &Node) -> bool {
    match &node.value {
        Value::Text(path) => Path::new(path).is_relative(),
        Value::List(items) => items.iter().any(has_relative_path),
        Value::Null | Value::Map(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    /// Each file is a name and a text. The error begins with the name of its file.
    fn parse(files: &[(&str, &str)]) -> Result<Catalog, String> {
        let mut parts = Vec::new();
        for &(name, text) in files {
            parts.push(CatalogFile { name, directory: Path::new(name).parent().unwrap(), text });
        }
        Catalog::parse_files(&parts).map_err(|error| format!("{} {error}", files[error.at.file].0))
    }

    #[test]
    fn sections_merge_by_key() {
        let billing = "topics: {bills: {partitions: 4}, usage: {partitions: 8, config: {segment.ms: 1d}}}\n\
                       credentials: [{username: etl, read: [usage]}]\n\
                       acls: [{principal: ops, allow: [describe], cluster: true}]\n\
                       quotas: [{user: etl, producer_byte_rate: 1MB}]";
        let search = "cluster: production\n\
                      topics: {usage: {partitions: 8, retention: 14d, config: {max.message.bytes: 2MB}}, queries: }\n\
                      credentials: [{username: etl, write: [queries]}, {username: indexer}]\n\
                      acls: [{principal: ops, allow: [read], topic: queries}]\n\
                      quotas: [{user: etl, consumer_byte_rate: 2MB}, {client: etl, consumer_byte_rate: 3MB}]";

        for files in [[("a.yaml", billing), ("b.yaml", search)], [("b.yaml", search), ("a.yaml", billing)]] {
            let catalog = parse(&[files[0], ("empty.yaml", ""), files[1]]).unwrap();

            assert_eq!(catalog.cluster.as_ref().map(|cluster| cluster.id.as_str()), Some("production"));
            assert_eq!(catalog.topics.len(), 3);
            let usage = catalog.topics.iter().find(|topic| topic.name == "usage").unwrap();
            assert_eq!((usage.partitions, usage.retention_ms, usage.config.len()), (Some(8), Some(14 * 86_400_000), 2));

            assert_eq!(catalog.credentials.len(), 2);
            assert_eq!(catalog.credentials[0].topics().collect::<Vec<_>>(), ["usage", "queries"]);
            assert_eq!(catalog.acls.len(), 2);
            assert_eq!(catalog.quotas.iter().map(|quota| quota.limits.len()).collect::<Vec<_>>(), [2, 1]);
        }
    }

    #[test]
    fn a_conflict_names_both_places() {
        for (first, second, expected) in [
            (
                "topics: {t: {partitions: 4}}",
                "\ntopics: {t: {partitions: 8}}",
                "b/b.yaml line 2 column 26: topics > t > partitions has another value in a/a.yaml line 1 column 26; keep one",
            ),
            ("cluster: staging", "cluster: production", "cluster has another value"),
            (
                "credentials: [{username: u, read: [a]}]",
                "credentials: [{username: u, read: [b]}]",
                "credentials > username u > read has another value",
            ),
            ("topics: {t: {dedup: key}}", "topics: {t: {dedup: {id: key}}}", "topics > t > dedup has another value"),
            ("topics: {t: {schema: t.json}}", "topics: {t: {schema: t.json}}", "schema names another file"),
            ("credentials: [{username: u}]", "credentials: [{username: u}, {username: u}]", "u is given twice"),
            ("topics: {t: {}}", "topcs: {t: {}}", "b/b.yaml line 1 column 1: \"topcs\" is not a key of a catalog"),
            ("topics: {t: {}}", "- t", "b/b.yaml line 1 column 1: a catalog must be a mapping"),
            ("topics: {Bad-Name: {}}", "naming: {topics: snake_case}", "a/a.yaml line 1 column 10: topic \"Bad-Name\""),
        ] {
            let error = parse(&[("a/a.yaml", first), ("b/b.yaml", second)]).unwrap_err();
            assert!(error.contains(expected), "{first} + {second}: {error}");
        }
    }

    #[test]
    fn a_path_remembers_its_file() {
        let schema = "topics: {t: {schema: t.json}}\ncredentials: [{username: u, password_file: u.password}]";
        let rest = "topics: {t: {partitions: 2}}\ncredentials: [{username: u, read: [t]}]";

        let catalog = parse(&[("a/a.yaml", rest), ("b/b.yaml", schema), ("b/again.yaml", schema)]).unwrap();

        assert_eq!((catalog.topics[0].at.file, catalog.topics[0].schema_at.file), (0, 1));
        assert_eq!((catalog.credentials[0].at.file, catalog.credentials[0].password_at.file), (0, 1));
    }
}
