//! The fields of a schema and their types, in one form for all schema languages.
//!
//! Compatibility levels say whether data can be read, and allow a field to be removed. Comparing outlines says what happened to
//! the fields themselves. An outline is a graph, because types may contain themselves.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

use stream_types::limits::{SCHEMA_COMPARISON_STEPS_MAX, SCHEMA_DIFFERENCES_MAX};

use crate::text::below;

/// The child that stands for the items of an array.
pub(crate) const ITEMS: &str = "[]";
/// The child that stands for the values of a map.
pub(crate) const VALUES: &str = "*";
/// A step here is much cheaper than one of a compatibility check.
const STEPS_MAX: usize = 20 * SCHEMA_COMPARISON_STEPS_MAX;

#[derive(Debug)]
pub(crate) struct Outline {
    pub(crate) nodes: Vec<Node>,
    pub(crate) root: usize,
    /// The nodes that can describe a record's value: the root, or the messages of a Protobuf file.
    pub(crate) values: Vec<usize>,
}

/// What one part of a schema says about a value.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) types: Vec<String>,
    pub(crate) children: Vec<(String, usize)>,
    /// Other nodes that describe the same value: union branches and reference targets.
    pub(crate) merged: Vec<usize>,
    /// Validation enforces it, and compatibility checks ignore it.
    pub(crate) format: Option<String>,
    /// Required fields, and whether each has a default, which makes it optional for compatibility checks only.
    pub(crate) required: Vec<(String, bool)>,
    /// Whether fields that are not listed are invalid.
    pub(crate) is_closed: bool,
}

/// What a new version of a schema does to the fields of the previous one, as `path: sentence`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FieldChanges {
    /// Fields that were removed, renamed or given another type.
    pub breaking: Vec<String>,
    /// Rules that make previously valid records invalid, although the change may count as compatible.
    pub stricter: Vec<String>,
}

/// All nodes that describe one value, together.
#[derive(Default)]
struct Field<'a> {
    types: BTreeSet<&'a str>,
    children: BTreeMap<&'a str, BTreeSet<usize>>,
    formats: BTreeSet<&'a str>,
    required: BTreeMap<&'a str, bool>,
    is_closed: bool,
}

impl Outline {
    /// Whether a record's value can have a field at this path.
    pub(crate) fn declares(&self, path: &[String]) -> bool {
        let mut pending: Vec<(usize, usize)> = self.values.iter().map(|index| (*index, 0)).collect();
        let mut seen = BTreeSet::new();
        while let Some((index, depth)) = pending.pop() {
            let Some(step) = path.get(depth) else { return true };
            let Some(node) = self.nodes.get(index).filter(|_| seen.insert((index, depth))) else { continue };
            pending.extend(node.merged.iter().map(|other| (*other, depth)));
            let children = node.children.iter().filter(|(name, _)| name == step || name == VALUES);
            pending.extend(children.map(|(_, child)| (*child, depth + 1)));
        }
        false
    }

    pub(crate) fn changes_since(&self, old: &Outline) -> FieldChanges {
        let mut changes = FieldChanges::default();
        let mut queue = VecDeque::from([(String::new(), BTreeSet::from([old.root]), BTreeSet::from([self.root]))]);
        let (mut seen, mut steps) = (HashSet::new(), 0);
        while let Some((path, old_nodes, new_nodes)) = queue.pop_front() {
            let (before, mut now) = (old.field(old_nodes, &mut steps), self.field(new_nodes, &mut steps));
            if steps > STEPS_MAX {
                add(&mut changes.breaking, "", "the schemas are too large to compare all their fields");
                break;
            }
            if !before.types.is_empty() && before.types != now.types {
                let message = format!("the type changes from {} to {}", before.type_names(), now.type_names());
                add(&mut changes.breaking, &path, &message);
            }
            for format in now.formats.difference(&before.formats) {
                add(&mut changes.stricter, &path, &format!("values must have the format {format}"));
            }
            for (name, has_default) in &now.required {
                if *has_default && !before.required.contains_key(name) {
                    let message = "the field becomes required, and validation does not fill in its default";
                    add(&mut changes.stricter, &below(&path, name), message);
                }
            }
            if now.is_closed && !before.is_closed {
                add(&mut changes.stricter, &path, "fields that the schema does not list become invalid");
            }
            for (name, old_child) in before.children {
                let new_child = now.children.remove(name);
                if !seen.insert((name, old_child.clone(), new_child.clone())) {
                    continue;
                }
                let path = below(&path, name);
                if let Some(new_child) = new_child {
                    queue.push_back((path, old_child, new_child));
                    continue;
                }
                add(&mut changes.breaking, &path, "the field is removed or renamed");
                if now.is_closed {
                    add(&mut changes.stricter, &path, "the field becomes invalid");
                }
            }
        }
        changes
    }

    fn field(&self, mut indexes: BTreeSet<usize>, steps: &mut usize) -> Field<'_> {
        let mut field = Field::default();
        let mut pending: Vec<usize> = indexes.iter().copied().collect();
        while let Some(node) = pending.pop().and_then(|index| self.nodes.get(index)) {
            *steps += 1 + node.children.len();
            field.types.extend(node.types.iter().map(String::as_str));
            field.formats.extend(node.format.as_deref());
            field.required.extend(node.required.iter().map(|(name, has_default)| (name.as_str(), *has_default)));
            field.is_closed |= node.is_closed;
            for (name, child) in &node.children {
                field.children.entry(name.as_str()).or_default().insert(*child);
            }
            pending.extend(node.merged.iter().copied().filter(|index| indexes.insert(*index)));
        }
        field
    }
}

impl Field<'_> {
    fn type_names(&self) -> String {
        let names: Vec<&str> = self.types.iter().copied().collect();
        if names.is_empty() { "any type".to_owned() } else { names.join(" or ") }
    }
}

fn add(changes: &mut Vec<String>, path: &str, message: &str) {
    if changes.len() < SCHEMA_DIFFERENCES_MAX {
        changes.push(format!("{}: {message}", if path.is_empty() { "/" } else { path }));
    }
}
