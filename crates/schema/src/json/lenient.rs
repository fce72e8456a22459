//! Reads a schema that its draft's meta-schema refuses as Java's validators do, which never apply a meta-schema.
//!
//! They load only what can apply to a value, so a broken annotation or an unused definition is no error. And they take some spellings
//! of other drafts.

use std::collections::HashSet;

use jsonschema::Draft;
use serde_json::{Map, Value, json};

use super::references::{each_schema, target_of};
use crate::exact_json::address;

/// Keywords whose values are schemas, or lists of them.
const SCHEMAS: &str = "allOf anyOf oneOf not if then else items prefixItems additionalItems unevaluatedItems contains \
    additionalProperties unevaluatedProperties propertyNames";
/// Keywords whose values are objects of schemas.
const NAMED_SCHEMAS: &str = "properties patternProperties dependencies dependentSchemas";
/// The other keywords that validation or a comparison reads.
const RULES: &str = "$ref $dynamicRef $dynamicAnchor $recursiveRef $recursiveAnchor type enum const default format multipleOf \
    minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength pattern minItems maxItems uniqueItems \
    minContains maxContains minProperties maxProperties required dependentRequired";

/// The schema with only the parts that can apply, in the spelling of `draft`. All its references begin with `#` or lead nowhere.
pub(super) fn repaired(whole: &Value, draft: Draft) -> Value {
    let mut reader = Reader { draft, used: HashSet::new() };
    let mut unvisited = vec![whole];
    while let Some(schema) = unvisited.pop() {
        if reader.used.insert(address(schema))
            && let Value::Object(keywords) = schema
        {
            unvisited.extend(target_of(whole, keywords));
            let applied = keywords.iter().filter(|(keyword, _)| reader.applies(keywords, keyword));
            unvisited.extend(applied.flat_map(|(keyword, value)| subschemas(keyword, value)));
        }
    }

    let mut schema = reader.used_part(whole).unwrap_or_default();
    each_schema(&mut schema, &mut |keywords| {
        respell_lists(keywords);
        respell_bounds(keywords, draft);
        if draft == Draft::Draft4 {
            respell_boolean_schemas(keywords);
        }
    });
    schema
}

struct Reader {
    draft: Draft,
    /// The addresses of the schemas that a value can meet.
    used: HashSet<usize>,
}

impl Reader {
    fn applies(&self, keywords: &Map<String, Value>, keyword: &str) -> bool {
        let ignores_siblings = matches!(self.draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7);
        if ignores_siblings && keywords.contains_key("$ref") {
            return keyword == "$ref" || keyword == "default";
        }
        [SCHEMAS, NAMED_SCHEMAS, RULES].iter().any(|list| is_in(list, keyword))
    }

    /// A copy with the used schemas in their places; none if there is none in `value`.
    fn used_part(&self, value: &Value) -> Option<Value> {
        let is_used = self.used.contains(&address(value));
        match value {
            Value::Object(members) => {
                let member = |(key, member): (&String, &Value)| {
                    let is_applied = is_used && self.applies(members, key);
                    let part = if is_applied && is_in(RULES, key) { None } else { self.used_part(member) };
                    Some((key.clone(), part.or_else(|| is_applied.then(|| member.clone()))?))
                };
                let kept: Map<String, Value> = members.iter().filter_map(member).collect();
                (is_used || !kept.is_empty()).then_some(kept.into())
            }
            Value::Array(items) if !is_used => {
                // References name an item by its index.
                let parts: Vec<Option<Value>> = items.iter().map(|item| self.used_part(item)).collect();
                let has_used = parts.iter().any(Option::is_some);
                has_used.then(|| parts.into_iter().map(|part| part.unwrap_or_else(|| json!({}))).collect())
            }
            other => is_used.then(|| other.clone()),
        }
    }
}

fn is_in(list: &str, keyword: &str) -> bool {
    list.split(' ').any(|known| known == keyword)
}

fn subschemas<'a>(keyword: &str, value: &'a Value) -> Vec<&'a Value> {
    match value {
        Value::Object(named) if is_in(NAMED_SCHEMAS, keyword) => named.values().collect(),
        _ if !is_in(SCHEMAS, keyword) => Vec::new(),
        Value::Array(items) => items.iter().collect(),
        schema => vec![schema],
    }
}

/// Meta-schemas want lists without repetitions, and most of them not empty.
fn respell_lists(keywords: &mut Map<String, Value>) {
    for keyword in ["required", "type", "enum"] {
        if let Some(Value::Array(items)) = keywords.get_mut(keyword) {
            let mut seen = HashSet::new();
            items.retain(|item| seen.insert(item.to_string()));
        }
    }

    let is_empty = |value: &Value| value.as_array().is_some_and(Vec::is_empty);
    if let Some(Value::Object(dependencies)) = keywords.get_mut("dependencies") {
        dependencies.retain(|_, names| !is_empty(names));
    }

    for keyword in ["required", "allOf", "prefixItems", "items", "type", "enum", "anyOf", "oneOf"] {
        if !keywords.get(keyword).is_some_and(is_empty) {
            continue;
        }
        keywords.remove(keyword);

        match keyword {
            "required" | "allOf" | "prefixItems" => {}
            // Every item is an additional one.
            "items" => {
                let additional = keywords.remove("additionalItems");
                keywords.extend(additional.map(|schema| (keyword.to_owned(), schema)));
            }
            // No value is one of nothing.
            _ => drop(keywords.insert("not".to_owned(), json!({}))),
        }
    }
}

/// Draft 4 says with a boolean that a bound is exclusive, and later drafts with the bound itself.
fn respell_bounds(keywords: &mut Map<String, Value>, draft: Draft) {
    for (exclusive, inclusive) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        let Some(is_exclusive) = keywords.get(exclusive).and_then(Value::as_bool) else { continue };
        if draft == Draft::Draft4 && keywords.contains_key(inclusive) {
            continue;
        }

        keywords.remove(exclusive);
        if is_exclusive && let Some(bound) = keywords.remove(inclusive) {
            keywords.insert(exclusive.to_owned(), bound);
        }
    }
}

/// Draft 4 has no `true` and `false` among properties and items.
fn respell_boolean_schemas(keywords: &mut Map<String, Value>) {
    for (keyword, value) in keywords {
        let schemas: Vec<&mut Value> = match value {
            Value::Object(named) if is_in(NAMED_SCHEMAS, keyword) || keyword == "definitions" => {
                named.values_mut().collect()
            }
            _ if !is_in(SCHEMAS, keyword) || keyword.starts_with("additional") => continue,
            Value::Array(items) => items.iter_mut().collect(),
            schema => vec![schema],
        };

        for schema in schemas {
            if let Value::Bool(accepts) = *schema {
                *schema = if accepts { json!({}) } else { json!({"not": {}}) };
            }
        }
    }
}
