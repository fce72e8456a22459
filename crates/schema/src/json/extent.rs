//! How much a JSON Schema is once its references are followed: a short text can ask for endless work.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::references::{children, target_of};
use crate::error::SchemaError;

/// Schemas that one value meets one after the other, through references and alternatives.
const IN_PLACE_DEPTH_MAX: usize = 500;
/// From where on it does not matter how many more there are.
const UNFOLDED_MAX: usize = 50_000;
const UNFOLDED_DEPTH_MAX: usize = 300;
/// Keywords whose schemas judge the same value.
const IN_PLACE: &[&str] = &["allOf", "anyOf", "oneOf", "not", "if", "then", "else"];
/// The same, with names of properties before the schemas.
const IN_PLACE_NAMED: &[&str] = &["dependentSchemas", "dependencies"];

/// What judging by a schema, and comparing it, can cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    /// What one value meets at most.
    pub(super) met: Met,
    /// Schemas, each as often as it is referred to; of those that refer to themselves one round.
    pub(super) unfolded: usize,
    /// Places where the next round begins.
    pub(super) returns: usize,
    /// The most schemas that judge one value as alternatives, or together.
    pub(super) widest: usize,
    /// Combinations of alternatives, where several rules hold together.
    pub(super) combinations: usize,
}

/// The schemas that judge one value.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Met {
    /// One after the other: each leads to the next.
    pub(super) row: usize,
    /// All of them.
    pub(super) all: usize,
}

impl Met {
    fn or(self, other: Met) -> Met {
        Met { row: self.row.max(other.row), all: self.all.max(other.all) }
    }
}

impl Extent {
    /// # Errors
    /// A value would meet too many schemas, or one schema again and again.
    pub(super) fn of(whole: &Value) -> Result<Extent, SchemaError> {
        let mut rows = Rows { whole, known: HashMap::new() };
        let mut extent = Extent { combinations: 1, ..Extent::default() };
        rows.visit_all(whole, "", &mut extent.met)?;
        let mut unfolding = Unfolding { whole, open: HashSet::new(), has_rules_together: false };
        extent.unfold(&mut unfolding, whole, 0, 1);
        if !unfolding.has_rules_together {
            extent.combinations = 1;
        }
        Ok(extent)
    }

    /// Whether more schemas are there than were counted.
    pub(super) fn is_endless(&self) -> bool {
        self.unfolded >= UNFOLDED_MAX
    }

    fn unfold(&mut self, unfolding: &mut Unfolding<'_>, schema: &Value, depth: usize, wide: usize) {
        let Value::Object(keywords) = schema else { return };
        self.unfolded += 1;
        if depth > UNFOLDED_DEPTH_MAX {
            self.unfolded = UNFOLDED_MAX;
        }
        if self.is_endless() {
            return;
        }
        self.widest = self.widest.max(wide);
        let [all, any, one] = ["allOf", "anyOf", "oneOf"]
            .map(|keyword| keywords.get(keyword).and_then(Value::as_array).map_or(0, Vec::len));
        unfolding.has_rules_together |= all > 1;
        self.combinations = self.combinations.saturating_mul(any.max(1)).saturating_mul(one.max(1));
        if let Some(target) = target_of(unfolding.whole, keywords) {
            if unfolding.open.insert(address(target)) {
                self.unfold(unfolding, target, depth + 1, wide);
                unfolding.open.remove(&address(target));
            } else {
                self.returns += 1;
            }
        }
        let wider = wide.saturating_mul((all + any + one).max(1));
        for (way, child) in children(keywords, "").into_iter().filter(|(way, _)| !is_definition(way)) {
            let is_in_place = ["/allOf/", "/anyOf/", "/oneOf/"].iter().any(|keyword| way.starts_with(keyword));
            self.unfold(unfolding, child, depth + 1, if is_in_place { wider } else { wide });
        }
    }
}

/// The way down a schema whose references are followed.
struct Unfolding<'a> {
    whole: &'a Value,
    /// Targets of the references on the way.
    open: HashSet<usize>,
    has_rules_together: bool,
}

fn is_definition(way: &str) -> bool {
    way.starts_with("/$defs/") || way.starts_with("/definitions/")
}

fn address(schema: &Value) -> usize {
    std::ptr::from_ref(schema).addr()
}

/// The rows of schemas that judge one value.
struct Rows<'a> {
    whole: &'a Value,
    /// Nothing while a schema is being looked at.
    known: HashMap<usize, Option<Met>>,
}

impl<'a> Rows<'a> {
    fn visit_all(&mut self, schema: &'a Value, place: &str, most: &mut Met) -> Result<(), SchemaError> {
        let Value::Object(keywords) = schema else { return Ok(()) };
        *most = most.or(self.row(schema, keywords, place, 0)?);
        children(keywords, place).into_iter().try_for_each(|(way, child)| self.visit_all(child, &way, most))
    }

    fn row(
        &mut self,
        schema: &'a Value,
        keywords: &'a Map<String, Value>,
        place: &str,
        depth: usize,
    ) -> Result<Met, SchemaError> {
        match self.known.get(&address(schema)) {
            Some(Some(met)) => return Ok(*met),
            Some(None) => {
                let problem = "it refers to itself without descending into the data; remove one of these references";
                return Err(SchemaError::part(place, problem));
            }
            None => {}
        }
        let too_long = || {
            let problem = format!("more than {IN_PLACE_DEPTH_MAX} schemas apply to one value; merge some references");
            SchemaError::part(place, problem)
        };
        if depth >= IN_PLACE_DEPTH_MAX {
            return Err(too_long());
        }
        self.known.insert(address(schema), None);
        let mut next: Vec<&'a Value> = target_of(self.whole, keywords).into_iter().collect();
        for value in IN_PLACE.iter().filter_map(|keyword| keywords.get(*keyword)) {
            next.extend(value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        }
        for named in IN_PLACE_NAMED.iter().filter_map(|keyword| keywords.get(*keyword)?.as_object()) {
            next.extend(named.values());
        }
        let mut met = Met { row: 1, all: 1 };
        for (schema, keywords) in next.into_iter().filter_map(|next| Some((next, next.as_object()?))) {
            let inner = self.row(schema, keywords, place, depth + 1)?;
            met = Met { row: met.row.max(inner.row + 1), all: met.all.saturating_add(inner.all) };
        }
        if met.row > IN_PLACE_DEPTH_MAX {
            return Err(too_long());
        }
        self.known.insert(address(schema), Some(met));
        Ok(met)
    }
}
