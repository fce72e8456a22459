//! Where one JSON Schema accepts less than another one did.
//!
//! Both are walked side by side, and each rule of the new one must follow from a rule of the old one at the same place.
//! No reason found is a proof that nothing was lost, with one exception that is told: alternatives that exclude each
//! other (`oneOf`). A reason need not be right: rules can follow from others in ways that are not looked for here.

mod arrays;
mod conditions;
mod names;
mod objects;

use std::collections::{BTreeSet, HashSet};
use std::sync::LazyLock;

use jsonschema::Draft;
use serde_json::{Map, Value};
use stream_types::limits::SCHEMA_COMPARISON_STEPS_MAX;

use self::names::NameRules;
use super::references::target_of;
use crate::compatibility::{Policy, Reasons};
use crate::text::{below, shortened};

type Keywords = Map<String, Value>;
/// Places of an old and a new schema, and whether they must be the same.
type Pair = (usize, usize, bool);

/// Bounds that may only move one way, and whether that is up.
const BOUNDS: &[(&str, bool)] = &[
    ("maximum", true),
    ("exclusiveMaximum", true),
    ("maxLength", true),
    ("maxItems", true),
    ("maxProperties", true),
    ("minimum", false),
    ("exclusiveMinimum", false),
    ("minLength", false),
    ("minItems", false),
    ("minProperties", false),
];
/// Rules that must stay as they are, or go.
const FIXED: &[&str] = &[
    "pattern",
    "multipleOf",
    "uniqueItems",
    "not",
    "contains",
    "minContains",
    "maxContains",
    "unevaluatedItems",
    "$dynamicRef",
    "$recursiveRef",
];
/// Rules beside `properties` that say which names an object may have, as far as `unevaluatedProperties` asks.
const LISTING: &[&str] = &[
    "additionalProperties",
    "patternProperties",
    "$ref",
    "$dynamicRef",
    "allOf",
    "anyOf",
    "oneOf",
    "if",
    "then",
    "else",
    "dependentSchemas",
];
const TYPES: &[&str] = &["null", "boolean", "number", "string", "array", "object"];
const DEPTH_MAX: usize = 150;
/// Text of values that is looked at in one step (bytes).
const STEP_BYTES: usize = 64;

/// A schema without rules.
static ANYTHING: LazyLock<Value> = LazyLock::new(|| Value::Object(Map::new()));

/// A walk through two schemas.
pub(super) struct Narrower<'a> {
    old: &'a Value,
    new: &'a Value,
    /// Whether the old schema's rules beside a reference mean nothing, as up to draft 7.
    old_references_stand_alone: bool,
    new_references_stand_alone: bool,
    names: NameRules,
    policy: Policy,
    steps: usize,
    /// Pairs that were compared, in this order: recursive schemas fit if nothing speaks against it.
    seen: HashSet<Pair>,
    order: Vec<Pair>,
    reasons: Reasons,
    /// Whether alternatives of a `oneOf` changed that may accept the same value now.
    may_overlap: bool,
}

impl<'a> Narrower<'a> {
    /// Reasons, and whether alternatives may overlap.
    pub(super) fn find(
        (old, old_draft): (&'a Value, Draft),
        (new, new_draft): (&'a Value, Draft),
        policy: Policy,
    ) -> (Reasons, bool) {
        let stand_alone = |draft| matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7);
        let mut walk = Narrower {
            old,
            new,
            old_references_stand_alone: stand_alone(old_draft),
            new_references_stand_alone: stand_alone(new_draft),
            names: NameRules::default(),
            policy,
            steps: 0,
            seen: HashSet::new(),
            order: Vec::new(),
            reasons: Reasons::default(),
            may_overlap: false,
        };
        walk.compare(old, new, "", 0);
        if walk.is_exhausted() && walk.reasons.is_empty() {
            walk.reasons
                .add("", "the schemas are too large to be compared; split them, or register under another subject");
        }
        (walk.reasons, walk.may_overlap)
    }

    fn compare(&mut self, old: &'a Value, new: &'a Value, path: &str, depth: usize) {
        self.steps += 1;
        if self.is_exhausted() || is_anything(new) || *old == Value::Bool(false) {
            return;
        }
        if depth > DEPTH_MAX {
            return self.reasons.add(path, "this part is too deep to be compared; give inner parts names of their own");
        }
        if !self.is_first((old, new, false)) {
            return;
        }
        let Value::Object(now) = new else {
            return self.reasons.add(path, "nothing is allowed here now; keep what was allowed");
        };
        if let Some(target) = target_of(self.new, now) {
            // Where the old schema has rules beside a reference, either may imply the target.
            let before = referred(self.old, old, self.old_references_stand_alone).as_object();
            let old_target = before.and_then(|before| target_of(self.old, before));
            if !old_target.is_some_and(|was| self.fits(was, target, depth)) {
                self.compare(old, target, path, depth + 1);
            }
            if self.new_references_stand_alone {
                return;
            }
        }
        let old = referred(self.old, old, self.old_references_stand_alone);
        let old = if *old == Value::Bool(true) { &ANYTHING } else { old };
        if let Value::Object(before) = old {
            self.rules(old, before, now, path, depth);
        }
    }

    /// Whether this pair is new, and takes it for granted from now on.
    fn is_first(&mut self, (old, new, same): (&Value, &Value, bool)) -> bool {
        let pair = (std::ptr::from_ref(old).addr(), std::ptr::from_ref(new).addr(), same);
        let is_first = self.seen.insert(pair);
        if is_first {
            self.order.push(pair);
        }
        is_first
    }

    /// What was taken for granted on the way to a no proves nothing.
    fn forget(&mut self, known: usize) {
        for pair in self.order.drain(known..) {
            self.seen.remove(&pair);
        }
    }

    fn rules(&mut self, old: &'a Value, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        self.types(before, now, path);
        self.values(before, now, path);
        self.bounds(before, now, path);
        self.fixed(before, now, path);
        self.required(before, now, path);
        self.properties(before, now, path, depth);
        self.other_properties(before, now, path, depth);
        self.pattern_properties(before, now, path, depth);
        self.property_names(before, now, path, depth);
        self.dependencies(old, before, now, path, depth);
        self.items(before, now, path, depth);
        self.conditions(old, before, now, path, depth);
        self.alternatives(old, before, now, path, depth);
        self.rules_together(old, before, now, path, depth);
    }

    fn is_exhausted(&self) -> bool {
        self.steps > SCHEMA_COMPARISON_STEPS_MAX
    }

    /// Compares without keeping what is found.
    fn fits(&mut self, old: &'a Value, new: &'a Value, depth: usize) -> bool {
        let reasons = std::mem::take(&mut self.reasons);
        let known = self.order.len();
        self.compare(old, new, "", depth + 1);
        let fits = std::mem::replace(&mut self.reasons, reasons).is_empty();
        if !fits {
            self.forget(known);
        }
        fits
    }

    /// Whether two parts are the same, and so is what they refer to.
    fn is_same(&mut self, old: &'a Value, new: &'a Value, depth: usize) -> bool {
        self.steps += 1;
        if self.is_exhausted() || depth > DEPTH_MAX {
            return false;
        }
        match (old, new) {
            (Value::Object(before), Value::Object(now)) => {
                let targets = (target_of(self.old, before), target_of(self.new, now));
                if let (Some(was), Some(is)) = targets {
                    let known = self.order.len();
                    if self.is_first((was, is, true)) && !self.is_same(was, is, depth + 1) {
                        self.forget(known);
                        return false;
                    }
                }
                let is_done = |key: &str| key == "$ref" && matches!(targets, (Some(_), Some(_)));
                let mut is_kept = |key: &str, was: &'a Value| {
                    is_done(key) || now.get(key).is_some_and(|is| self.is_same(was, is, depth + 1))
                };
                before.len() == now.len() && before.iter().all(|(key, was)| is_kept(key, was))
            }
            (Value::Array(before), Value::Array(now)) => {
                before.len() == now.len() && before.iter().zip(now).all(|(was, is)| self.is_same(was, is, depth + 1))
            }
            _ => old == new,
        }
    }

    fn types(&mut self, before: &Keywords, now: &Keywords, path: &str) {
        let Some(accepted) = types_of(now) else { return };
        let had = types_of(before).or_else(|| types_of_values(before));
        let was = had.as_ref().map_or_else(|| "of any type".to_owned(), |had| had.join(" or "));
        let had = had.unwrap_or_else(|| TYPES.to_vec());
        let is_accepted = |name: &str| accepted.contains(&name) || (name == "integer" && accepted.contains(&"number"));
        let lost: Vec<&str> = had.into_iter().filter(|name| !is_accepted(name)).collect();
        if !lost.is_empty() {
            let message =
                format!("it was {was} and is {} now; allow {} too", accepted.join(" or "), lost.join(" and "));
            self.reasons.add(path, message);
        }
    }

    fn values(&mut self, before: &Keywords, now: &Keywords, path: &str) {
        fn listed<'a>(keywords: &'a Keywords, key: &str) -> Option<&'a [Value]> {
            let value = keywords.get(key)?;
            if key == "const" { Some(std::slice::from_ref(value)) } else { value.as_array().map(Vec::as_slice) }
        }
        let had = ["const", "enum"].into_iter().find_map(|key| listed(before, key));
        for key in ["const", "enum"] {
            let Some(allowed) = listed(now, key) else { continue };
            let Some(had) = had else {
                self.reasons.add(path, format!("its values are limited by `{key}` now; remove it"));
                continue;
            };
            let allowed: BTreeSet<String> = allowed.iter().map(Value::to_string).collect();
            self.steps += allowed.iter().map(String::len).sum::<usize>() / STEP_BYTES;
            let lost = had.iter().map(Value::to_string).filter(|value| !allowed.contains(value)).take(5);
            let lost: Vec<String> = lost.map(|value| shortened(value, STEP_BYTES)).collect();
            if !lost.is_empty() {
                self.reasons.add(path, format!("{} is no longer among its values; keep it", lost.join(", ")));
            }
        }
    }

    fn bounds(&mut self, before: &Keywords, now: &Keywords, path: &str) {
        for (keyword, is_upper) in BOUNDS {
            let Some(limit) = now.get(*keyword) else { continue };
            let had = before.get(*keyword);
            let narrower = match (had.and_then(Value::as_f64), limit.as_f64()) {
                _ if had == Some(limit) => false,
                (Some(had), Some(limit)) => (limit < had) == *is_upper,
                _ => true,
            };
            if narrower {
                let message = match had {
                    None => format!("`{keyword}` is new ({limit}); remove it"),
                    Some(had) if *is_upper => {
                        format!("`{keyword}` was {had} and is {limit} now; {had} or more is allowed")
                    }
                    Some(had) => format!("`{keyword}` was {had} and is {limit} now; {had} or less is allowed"),
                };
                self.reasons.add(path, message);
            }
        }
    }

    fn fixed(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str) {
        for keyword in FIXED {
            match (before.get(*keyword), now.get(*keyword)) {
                (Some(had), None) if *keyword == "minContains" && *had == 0 && now.contains_key("contains") => {
                    self.reasons.add(path, "without `minContains: 0` an item must match `contains`; keep it");
                }
                (_, None) => {}
                (_, Some(Value::Bool(false))) if matches!(*keyword, "uniqueItems" | "not") => {}
                (None, Some(rule)) => self.reasons.add(path, format!("`{keyword}` is new; remove it{}", told(rule))),
                (Some(had), Some(rule)) => {
                    if !self.is_same(had, rule, 0) {
                        self.reasons.add(path, format!("`{keyword}` changed; keep it or remove it{}", told(rule)));
                    }
                }
            }
        }
    }

    fn required(&mut self, before: &Keywords, now: &Keywords, path: &str) {
        let had: BTreeSet<&str> = list(before, "required").iter().filter_map(Value::as_str).collect();
        let properties = now.get("properties").and_then(Value::as_object);
        for name in list(now, "required").iter().filter_map(Value::as_str).filter(|name| !had.contains(name)) {
            let property = properties.and_then(|properties| properties.get(name));
            if property.is_none_or(|property| property.get("default").is_none()) {
                let message = format!("{name} is required now and was not; make it optional, or give it a default");
                self.reasons.add(&below(path, "required"), message);
            }
        }
    }

    /// Whatever fitted must fit one of the alternatives.
    fn alternatives(&mut self, old: &'a Value, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        for keyword in ["anyOf", "oneOf"] {
            let branches = list(now, keyword);
            if branches.is_empty() {
                continue;
            }
            let had = [keyword, "anyOf", "oneOf"].map(|keyword| list(before, keyword));
            let had = had.into_iter().find(|had| !had.is_empty());
            let had = had.unwrap_or(std::slice::from_ref(old));
            for (index, was) in had.iter().enumerate() {
                if self.reasons.is_full() {
                    return;
                }
                let likely = branches.get(index).filter(|_| had.len() > 1);
                if likely.is_some_and(|likely| self.fits(was, likely, depth))
                    || branches.iter().any(|branch| self.fits(was, branch, depth))
                {
                    continue;
                }
                match likely {
                    Some(is) => self.compare(was, is, &below(path, &format!("{keyword}/{index}")), depth + 1),
                    None => {
                        let message = "what was allowed matches no alternative now; keep it as one of them";
                        self.reasons.add(&below(path, keyword), message);
                    }
                }
            }
            if keyword == "anyOf" || are_of_different_types(self.new, branches, self.new_references_stand_alone) {
                continue;
            }
            let is_same = |(was, is)| self.is_same(was, is, 0);
            if !before.contains_key("oneOf") {
                let message = "`oneOf` is new, and rejects what matches two of its alternatives; use `anyOf`";
                self.reasons.add(&below(path, keyword), message);
            } else if had.len() != branches.len() || !had.iter().zip(branches).all(is_same) {
                self.may_overlap = true;
            }
        }
    }

    fn rules_together(&mut self, old: &'a Value, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        let had = list(before, "allOf");
        for (index, rule) in list(now, "allOf").iter().enumerate() {
            let likely = had.get(index);
            if likely.is_some_and(|likely| self.fits(likely, rule, depth))
                || had.iter().any(|was| self.fits(was, rule, depth))
                || self.fits(old, rule, depth)
            {
                continue;
            }
            self.compare(likely.unwrap_or(old), rule, &below(path, &format!("allOf/{index}")), depth + 1);
        }
    }
}

/// What a reference leads to, unless there are rules beside it; then those alone say more than nothing.
fn referred<'a>(root: &'a Value, mut schema: &'a Value, stand_alone: bool) -> &'a Value {
    while let Value::Object(keywords) = schema
        && let Some(target) = target_of(root, keywords)
        && (stand_alone || !keywords.keys().any(|key| is_rule(key)))
    {
        schema = target;
    }
    schema
}

fn is_rule(keyword: &str) -> bool {
    const OTHERS: &[&str] = &[
        "type",
        "enum",
        "const",
        "required",
        "properties",
        "additionalProperties",
        "unevaluatedProperties",
        "items",
        "prefixItems",
        "propertyNames",
        "patternProperties",
        "dependentRequired",
        "dependentSchemas",
        "dependencies",
        "additionalItems",
        "allOf",
        "anyOf",
        "oneOf",
        "if",
    ];
    OTHERS.contains(&keyword) || FIXED.contains(&keyword) || BOUNDS.iter().any(|(name, _)| *name == keyword)
}

fn is_anything(schema: &Value) -> bool {
    *schema == Value::Bool(true)
        || schema.as_object().is_some_and(|keywords| !keywords.keys().any(|key| is_rule(key) || key == "$ref"))
}

fn list<'a>(keywords: &'a Keywords, keyword: &str) -> &'a [Value] {
    keywords.get(keyword).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn types_of(keywords: &Keywords) -> Option<Vec<&str>> {
    match keywords.get("type")? {
        Value::String(name) => Some(vec![name]),
        Value::Array(names) => Some(names.iter().filter_map(Value::as_str).collect()),
        _ => None,
    }
}

/// The types of the only values that are allowed.
fn types_of_values(keywords: &Keywords) -> Option<Vec<&'static str>> {
    let values = match keywords.get("const") {
        Some(only) => std::slice::from_ref(only),
        None => keywords.get("enum")?.as_array()?,
    };
    let name = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let types: BTreeSet<&str> = values.iter().map(name).collect();
    Some(types.into_iter().collect())
}

/// Whether no value can fit two of the schemas, because of its type.
fn are_of_different_types(root: &Value, schemas: &[Value], stand_alone: bool) -> bool {
    let mut seen = BTreeSet::new();
    schemas.iter().all(|schema| {
        let keywords = referred(root, schema, stand_alone).as_object();
        let types = keywords.and_then(|keywords| types_of(keywords).or_else(|| types_of_values(keywords)));
        let types = types.unwrap_or_else(|| TYPES.to_vec()).into_iter();
        let types: BTreeSet<&str> = types.map(|name| if name == "integer" { "number" } else { name }).collect();
        types.into_iter().all(|name| seen.insert(name))
    })
}

/// A rule that is short enough to be shown.
fn told(rule: &Value) -> String {
    match rule {
        Value::Array(_) | Value::Object(_) => String::new(),
        value => format!(" (it is {})", shortened(value.to_string(), STEP_BYTES)),
    }
}
