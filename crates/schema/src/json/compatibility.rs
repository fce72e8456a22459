//! Whether one JSON Schema accepts everything that another one does.
//!
//! First, whether no rule became narrower. If one did, other rules may make up for it, and small schemas are compared
//! as sets of values: whatever they look like, the new one must accept each value that the old one accepts. Two things are read as people mean them: a property with a default need not be there, and
//! with [`Policy::Lenient`] data holds only the properties that its schema lists.

use jsonschema::Draft;
use jsonschema::canonical::{self, CanonicalSchema, Containment};
use serde_json::Value;

use super::JsonSchema;
use super::narrower::Narrower;
use super::references::each_schema;
use super::validate::patterns;
use crate::compatibility::{Incompatibility, Policy};

/// Sets of values are compared for schemas of this size: the time can double with each one more.
const SMALL_SCHEMAS_MAX: usize = 300;
const SMALL_COMBINATIONS_MAX: usize = 500;
const ANNOTATIONS: &[&str] = &["title", "description", "$comment", "examples", "deprecated", "readOnly", "writeOnly"];
/// The keywords that drafts 6, 7, 2019-09 and 2020-12 added.
const KEYWORDS_BY_DRAFT: &[&[&str]] = &[
    &["const", "contains", "propertyNames"],
    &["if", "then", "else"],
    &[
        "dependentRequired",
        "dependentSchemas",
        "minContains",
        "maxContains",
        "unevaluatedItems",
        "unevaluatedProperties",
    ],
    &["prefixItems"],
];

impl JsonSchema {
    pub(crate) fn can_read(&self, old: &JsonSchema, policy: Policy) -> Result<(), Vec<Incompatibility>> {
        let (old_rules, new_rules) = (old.effective_rules(), self.effective_rules());
        if old_rules == new_rules {
            return Ok(());
        }
        let (mut reasons, may_overlap) = Narrower::find((&old_rules, old.draft), (&new_rules, self.draft), policy);
        if reasons.is_empty() && !may_overlap {
            return Ok(());
        }
        match self.covers(old, policy) {
            Some(true) => return Ok(()),
            Some(false) if reasons.is_empty() => {
                let message =
                    "some old data matches more than one alternative of `oneOf` now; use `anyOf`, or keep them apart";
                reasons.add("", message);
            }
            _ => {}
        }
        reasons.into_result()
    }

    /// The schema without annotations, and without the keywords that its draft ignores.
    fn effective_rules(&self) -> Value {
        let ignored = match self.draft {
            Draft::Draft4 => KEYWORDS_BY_DRAFT,
            Draft::Draft6 => &KEYWORDS_BY_DRAFT[1..],
            Draft::Draft7 => &KEYWORDS_BY_DRAFT[2..],
            Draft::Draft201909 => &KEYWORDS_BY_DRAFT[3..],
            _ => &[],
        };
        let mut rules = self.whole.clone();
        each_schema(&mut rules, &mut |keywords| {
            keywords.retain(|keyword, value| {
                let is_annotation = ANNOTATIONS.contains(&keyword.as_str()) && !value.is_object();
                !is_annotation && !ignored.iter().any(|added| added.contains(&keyword.as_str()))
            });
        });
        rules
    }

    /// Whether each value that fits the old schema fits the new one; nothing where that takes too long to tell.
    fn covers(&self, old: &JsonSchema, policy: Policy) -> Option<bool> {
        if !self.is_small() || !old.is_small() {
            return None;
        }
        let mut new_rules = self.whole.clone();
        let mut old_rules = old.whole.clone();
        without_defaulted(&mut new_rules);
        if policy == Policy::Lenient {
            opened(&mut new_rules);
            closed(&mut old_rules);
        }
        match self.values(&new_rules)?.covers(&old.values(&old_rules)?).ok()? {
            Containment::Yes => Some(true),
            Containment::No => Some(false),
            Containment::Unknown(_) => None,
        }
    }

    fn is_small(&self) -> bool {
        self.schemas <= SMALL_SCHEMAS_MAX
            && self.extent.unfolded <= SMALL_SCHEMAS_MAX
            && self.extent.combinations <= SMALL_COMBINATIONS_MAX
    }

    /// The values that the rules accept; nothing where that is more than can be told.
    fn values(&self, rules: &Value) -> Option<CanonicalSchema> {
        canonical::options()
            .with_draft(self.draft)
            .with_pattern_options(patterns(rules))
            .should_validate_formats(false)
            .offline()
            .canonicalize(rules)
            .ok()
    }
}

/// A property with a default is filled in by who reads, so it is not required of who wrote.
fn without_defaulted(schema: &mut Value) {
    each_schema(schema, &mut |keywords| {
        let Some(Value::Object(properties)) = keywords.get("properties") else { return };
        let has_default = |name: &Value| {
            let property = name.as_str().and_then(|name| properties.get(name));
            property.is_some_and(|property| property.get("default").is_some())
        };
        let Some(Value::Array(required)) = keywords.get("required") else { return };
        let left: Vec<Value> = required.iter().filter(|name| !has_default(name)).cloned().collect();
        keywords.insert("required".to_owned(), Value::Array(left));
    });
}

fn opened(schema: &mut Value) {
    each_schema(schema, &mut |keywords| {
        for key in ["additionalProperties", "unevaluatedProperties"] {
            if keywords.get(key) == Some(&Value::Bool(false)) {
                keywords.remove(key);
            }
        }
    });
}

fn closed(schema: &mut Value) {
    each_schema(schema, &mut |keywords| {
        let is_open = matches!(keywords.get("additionalProperties"), None | Some(Value::Bool(true)));
        if is_open && keywords.get("properties").is_some_and(Value::is_object) {
            keywords.insert("additionalProperties".to_owned(), Value::Bool(false));
        }
    });
}
