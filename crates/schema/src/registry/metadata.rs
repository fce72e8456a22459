//! Metadata and rule sets: how they are compared and inherited.

use serde_json::Value;

use super::Stored;

/// The property in which Confluent's registry notes the number of a version.
const VERSION_PROPERTY: &str = "/properties/confluent:version";

/// The metadata and rule set of a request. An absent part is inherited; an empty object ends the inheritance.
#[derive(Clone, Debug)]
pub(super) struct Attachments {
    pub(super) metadata: Option<Value>,
    pub(super) rule_set: Option<Value>,
}

impl Attachments {
    /// Fills absent parts from the previous version. An inherited version property becomes `number`, or null.
    pub(super) fn inheriting(&self, previous: Option<&Stored>, number: Option<i32>) -> Attachments {
        Attachments {
            metadata: self.metadata.clone().or_else(|| Some(renumbered(previous?.metadata.as_ref()?, number))),
            rule_set: self.rule_set.clone().or_else(|| previous?.rule_set.clone()),
        }
    }

    pub(super) fn equal(&self, stored: &Stored) -> bool {
        are_equal(self.metadata.as_ref(), stored.metadata.as_ref())
            && are_equal(self.rule_set.as_ref(), stored.rule_set.as_ref())
    }

    /// Whether they are equal, but for a version property that only `stored` has.
    pub(super) fn select(&self, stored: &Stored) -> bool {
        let numbered = stored.metadata.as_ref().filter(|metadata| metadata.pointer(VERSION_PROPERTY).is_some());
        let is_rest_equal = |numbered| pruned(&renumbered(numbered, None)) == self.metadata.as_ref().and_then(pruned);
        self.equal(stored)
            || (numbered.is_some_and(is_rest_equal) && are_equal(self.rule_set.as_ref(), stored.rule_set.as_ref()))
    }
}

fn renumbered(metadata: &Value, number: Option<i32>) -> Value {
    let mut metadata = metadata.clone();
    if let Some(property) = metadata.pointer_mut(VERSION_PROPERTY) {
        *property = number.map(|number| number.to_string()).into();
    }
    metadata
}

fn are_equal(one: Option<&Value>, other: Option<&Value>) -> bool {
    one.map(pruned) == other.map(pruned)
}

/// Without null and empty members, which some clients and registries write and others omit.
fn pruned(value: &Value) -> Option<Value> {
    match value {
        Value::Null => None,
        Value::Array(items) => (!items.is_empty()).then(|| items.iter().map(pruned).collect()),
        Value::Object(members) => {
            let mut members =
                members.iter().filter_map(|(name, value)| Some((name.clone(), pruned(value)?))).peekable();
            members.peek().is_some().then(|| Value::Object(members.collect()))
        }
        other => Some(other.clone()),
    }
}
