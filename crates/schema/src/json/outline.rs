//! The outline of a JSON Schema: one node for each subschema that the root reaches.

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::JsonSchema;
use super::references::target_of;
use crate::outline::{ITEMS, Node, Outline, VALUES};

impl JsonSchema {
    pub(crate) fn outline(&self) -> Outline {
        let mut builder = Builder { whole: &self.whole, schemas: Vec::new(), indexes: HashMap::new() };
        let root = builder.index(&self.whole);
        let mut nodes = Vec::new();
        while let Some(schema) = builder.schemas.get(nodes.len()).copied() {
            nodes.push(schema.as_object().map(|keywords| builder.node(keywords)).unwrap_or_default());
        }
        Outline { nodes, root, values: vec![root] }
    }
}

struct Builder<'a> {
    whole: &'a Value,
    /// In the order of their nodes.
    schemas: Vec<&'a Value>,
    /// By the subschema's address.
    indexes: HashMap<usize, usize>,
}

impl<'a> Builder<'a> {
    fn index(&mut self, schema: &'a Value) -> usize {
        *self.indexes.entry(std::ptr::from_ref(schema).addr()).or_insert_with(|| {
            self.schemas.push(schema);
            self.schemas.len() - 1
        })
    }

    fn node(&mut self, keywords: &'a Map<String, Value>) -> Node {
        let named = |keyword: &str| keywords.get(keyword).and_then(Value::as_object).into_iter().flatten();
        let format = keywords.get("format").and_then(Value::as_str).map(str::to_owned);
        let mut node = Node { types: types(keywords), format, required: required(keywords), ..Node::default() };
        for (name, schema) in named("properties").chain(named("patternProperties")) {
            node.children.push((name.clone(), self.index(schema)));
        }
        for keyword in ["items", "prefixItems"] {
            for (position, schema) in values(keywords, keyword).iter().enumerate() {
                let name = if position == 0 { ITEMS.to_owned() } else { format!("[{position}]") };
                node.children.push((name, self.index(schema)));
            }
        }
        for keyword in ["additionalProperties", "unevaluatedProperties"] {
            match keywords.get(keyword) {
                Some(Value::Bool(false)) => node.is_closed = true,
                Some(schema @ Value::Object(_)) => node.children.push((VALUES.to_owned(), self.index(schema))),
                _ => {}
            }
        }
        let branches = ["allOf", "anyOf", "oneOf", "then", "else"].into_iter().flat_map(|key| values(keywords, key));
        let dependent = named("dependentSchemas").chain(named("dependencies")).map(|(_, schema)| schema);
        for schema in branches.chain(dependent).chain(target_of(self.whole, keywords)) {
            node.merged.push(self.index(schema));
        }
        node
    }
}

/// The items of a keyword's array, or its one value.
fn values<'a>(keywords: &'a Map<String, Value>, keyword: &str) -> &'a [Value] {
    match keywords.get(keyword) {
        Some(Value::Array(items)) => items,
        Some(value) => std::slice::from_ref(value),
        None => &[],
    }
}

fn types(keywords: &Map<String, Value>) -> Vec<String> {
    if keywords.contains_key("type") {
        return values(keywords, "type").iter().filter_map(Value::as_str).map(str::to_owned).collect();
    }
    let name = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    values(keywords, "enum").iter().chain(keywords.get("const")).map(|value| name(value).to_owned()).collect()
}

fn required(keywords: &Map<String, Value>) -> Vec<(String, bool)> {
    let has_default = |name: &str| keywords.get("properties").and_then(|all| all.get(name)?.get("default")).is_some();
    let names = values(keywords, "required").iter().filter_map(Value::as_str);
    names.map(|name| (name.to_owned(), has_default(name))).collect()
}
