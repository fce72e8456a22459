//! Keywords for objects. A property is subject to its entry in `properties` and to every matching entry in `patternProperties`;
//! with neither, to `additionalProperties`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use stream_types::limits::SCHEMA_COMPARISON_STEPS_MAX;

use super::names::are_disjoint;
use super::{ANYTHING, DEPTH_MAX, Keywords, LISTING, Narrower, STEP_BYTES, is_anything, list};
use crate::compatibility::Policy;
use crate::json::references::target_of;
use crate::text::below;

/// Draft 2019-09 split the first into the other two.
const DEPENDENCIES: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];

static NOTHING: Value = Value::Bool(false);
static ANY_NAME: LazyLock<Value> = LazyLock::new(|| json!({"type": "string"}));

impl<'a> Narrower<'a> {
    pub(super) fn properties(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        for (name, property) in entries(now, "properties") {
            let place = below(path, &format!("properties/{name}"));
            if let Some(was) = entry(before, "properties", name) {
                self.compare(was, property, &place, depth + 1);
                continue;
            }
            let (certain, possible) = self.matching_patterns(before, name);
            if certain.iter().any(|was| self.fits(was, property, depth)) {
                continue;
            }
            for was in certain.iter().chain(&possible) {
                self.compare(was, property, &place, depth + 1);
            }
            if certain.is_empty() {
                self.formerly_unlisted(before, property, &place, depth);
            }
        }
    }

    pub(super) fn pattern_properties(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        for (pattern, rule) in entries(now, "patternProperties") {
            if self.is_exhausted() {
                return;
            }
            let place = below(path, &format!("patternProperties/{pattern}"));
            if let Some(was) = entry(before, "patternProperties", pattern) {
                self.compare(was, rule, &place, depth + 1);
                continue;
            }
            for (name, was) in entries(before, "properties") {
                if self.matches(pattern, name) != Some(false) {
                    self.compare(was, rule, &below(path, &format!("properties/{name}")), depth + 1);
                }
            }
            for (old_pattern, was) in entries(before, "patternProperties") {
                self.steps += 1 + (pattern.len() + old_pattern.len()) / STEP_BYTES;
                if !self.is_exhausted() && !are_disjoint(pattern, old_pattern) {
                    self.compare(was, rule, &place, depth + 1);
                }
            }
            self.formerly_unlisted(before, rule, &place, depth);
        }
    }

    /// Compares a rule for names that the old schema neither listed nor matched.
    fn formerly_unlisted(&mut self, before: &'a Keywords, rule: &'a Value, path: &str, depth: usize) {
        if let Some(was) = unlisted_rule(before) {
            self.compare(was, rule, path, depth + 1);
        } else if self.policy == Policy::Strict && !self.fits(&ANYTHING, rule, depth) {
            let message = "it is new in an open object, where old data may hold anything under this name; close \
                           the object first (`additionalProperties: false`), or set compatibilityPolicy to LENIENT";
            self.reasons.add(path, message);
        }
    }

    /// What holds for properties that the new schema neither lists nor matches.
    pub(super) fn other_properties(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        let keys = ["additionalProperties", "unevaluatedProperties"];
        let Some((key, rule)) = keys.into_iter().find_map(|key| now.get_key_value(key)) else { return };
        if *rule == NOTHING && self.policy == Policy::Strict {
            self.refused_properties(key, before, now, path);
        }
        if !rule.is_object() {
            return;
        }
        for (name, was) in entries(before, "properties") {
            if entry(now, "properties", name).is_none() && !self.has_matching_pattern(now, name) {
                self.compare(was, rule, &below(path, &format!("properties/{name}")), depth + 1);
            }
        }
        for (pattern, was) in entries(before, "patternProperties") {
            if entry(now, "patternProperties", pattern).is_none() {
                self.compare(was, rule, &below(path, &format!("patternProperties/{pattern}")), depth + 1);
            }
        }
        let others = before.get("additionalProperties").or(before.get(key)).or(unlisted_rule(before));
        let others = others.unwrap_or(&ANYTHING);
        if self.policy == Policy::Strict || !is_anything(others) {
            self.compare(others, rule, &below(path, key), depth + 1);
        }
    }

    /// The new schema refuses what it does not list, so it must list what the old one did.
    fn refused_properties(&mut self, key: &str, before: &'a Keywords, now: &'a Keywords, path: &str) {
        if !is_closed(before) && !is_refusal(before, key) {
            self.reasons.add(path, format!("the object was open and is closed now; remove `{key}: false`"));
            return;
        }
        // Other rules list properties too. Where they stayed, only the object's own list can have lost some.
        let is_alone = key == "additionalProperties";
        let others = if is_alone { &["patternProperties"][..] } else { LISTING };
        let is_kept = others.iter().all(|other| match before.get(*other) {
            None | Some(Value::Bool(false)) => true,
            Some(Value::Object(patterns)) if *other == "patternProperties" => {
                patterns.keys().all(|pattern| entry(now, other, pattern).is_some())
            }
            Some(was) => now.get(*other).is_some_and(|is| self.is_same(was, is, 0)),
        });
        let reach = if is_alone || is_kept { 0 } else { DEPTH_MAX };
        let (mut had, mut has) = (Listed::default(), Listed::default());
        had.collect(self.old, before, &["allOf", "anyOf", "oneOf"], reach);
        has.collect(self.new, now, &["allOf"], reach);
        self.steps += had.steps + has.steps;
        if !is_kept && (is_alone || had.has_more) {
            let message =
                format!("names that other rules allowed may be refused by `{key}: false` now; keep these rules");
            self.reasons.add(path, message);
        }
        for name in had.names.difference(&has.names) {
            if entry(before, "properties", name) == Some(&NOTHING) || self.has_matching_pattern(now, name) {
                continue;
            }
            let message = "it was removed from a closed object, which refuses it now; keep it";
            self.reasons.add(&below(path, &format!("properties/{name}")), message);
        }
    }

    pub(super) fn property_names(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        let Some(rule) = now.get("propertyNames") else { return };
        let was = before.get("propertyNames").unwrap_or(&ANY_NAME);
        if self.fits(was, rule, depth) {
            return;
        }
        let names = entries(before, "properties").map(|(name, _)| name.as_str());
        if !self.lists_every_name(before) || self.accepts_all(rule, names) != Some(true) {
            self.compare(was, rule, &below(path, "propertyNames"), depth + 1);
        }
    }

    pub(super) fn dependencies(
        &mut self,
        old: &'a Value,
        before: &'a Keywords,
        now: &'a Keywords,
        path: &str,
        depth: usize,
    ) {
        for keyword in DEPENDENCIES {
            for (name, rule) in entries(now, keyword) {
                if self.is_exhausted() || (self.lists_every_name(before) && entry(before, "properties", name).is_none())
                {
                    continue;
                }
                let place = below(path, &format!("{keyword}/{name}"));
                let had = DEPENDENCIES.into_iter().filter_map(|keyword| entry(before, keyword, name));
                let Value::Array(needed) = rule else {
                    let had: Vec<&Value> = had.filter(|was| !was.is_array()).collect();
                    if !had.iter().chain([&old]).any(|was| self.fits(was, rule, depth)) {
                        self.compare(had.first().copied().unwrap_or(old), rule, &place, depth + 1);
                    }
                    continue;
                };
                let present = had.filter_map(Value::as_array).flatten().chain(list(before, "required"));
                let present: BTreeSet<&str> = present.filter_map(Value::as_str).chain([name.as_str()]).collect();
                self.steps += 1 + (present.len() + needed.len()) / STEP_BYTES;
                if let Some(added) = needed.iter().filter_map(Value::as_str).find(|other| !present.contains(other)) {
                    self.reasons
                        .add(&place, format!("{name} requires {added} now and did not; remove that dependency"));
                }
            }
        }
    }

    /// Whether old data has no names but those in `properties`.
    fn lists_every_name(&self, before: &Keywords) -> bool {
        let adds_names = |key: &&str| before.get(*key).is_some_and(|rule| !rule.is_boolean());
        let is_plain = before.contains_key("properties") && !LISTING.iter().any(adds_names);
        is_closed(before) || (self.policy == Policy::Lenient && is_plain)
    }

    /// The rules of the patterns that match a name, and of those that cannot be evaluated.
    fn matching_patterns(&mut self, keywords: &'a Keywords, name: &str) -> (Vec<&'a Value>, Vec<&'a Value>) {
        let (mut certain, mut possible) = (Vec::new(), Vec::new());
        for (pattern, rule) in entries(keywords, "patternProperties") {
            match self.matches(pattern, name) {
                Some(true) => certain.push(rule),
                Some(false) => {}
                None if self.is_exhausted() => break,
                None => possible.push(rule),
            }
        }
        (certain, possible)
    }

    fn has_matching_pattern(&mut self, keywords: &'a Keywords, name: &str) -> bool {
        !self.matching_patterns(keywords, name).0.is_empty()
    }
}

fn entries<'a>(keywords: &'a Keywords, keyword: &str) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    keywords.get(keyword).and_then(Value::as_object).into_iter().flatten()
}

fn entry<'a>(keywords: &'a Keywords, keyword: &str, name: &str) -> Option<&'a Value> {
    keywords.get(keyword)?.get(name)
}

/// The rule for names that are neither listed nor matched; none in an open object.
fn unlisted_rule(keywords: &Keywords) -> Option<&Value> {
    let has_subschemas = LISTING.iter().any(|key| *key != "patternProperties" && keywords.contains_key(*key));
    let unevaluated = keywords.get("unevaluatedProperties").filter(|_| !has_subschemas);
    keywords.get("additionalProperties").or(unevaluated).filter(|rule| **rule != Value::Bool(true))
}

fn is_refusal(keywords: &Keywords, key: &str) -> bool {
    keywords.get(key) == Some(&Value::Bool(false))
}

/// Whether old data has no properties but those listed here.
fn is_closed(keywords: &Keywords) -> bool {
    !keywords.contains_key("patternProperties") && unlisted_rule(keywords) == Some(&NOTHING)
}

/// Properties that are listed in a schema and in the parts that judge the same object.
#[derive(Default)]
struct Listed<'a> {
    names: BTreeSet<&'a str>,
    /// Whether there are rules that allow names without listing them.
    has_more: bool,
    steps: usize,
}

impl<'a> Listed<'a> {
    fn collect(&mut self, root: &'a Value, keywords: &'a Keywords, parts: &[&str], reach: usize) {
        let listed = keywords.get("properties").and_then(Value::as_object);
        self.names.extend(listed.into_iter().flat_map(|listed| listed.keys().map(String::as_str)));
        self.steps += 1 + listed.map_or(0, Map::len) / STEP_BYTES;
        if reach == 0 || self.steps > SCHEMA_COMPARISON_STEPS_MAX {
            return;
        }
        let is_part = |key: &str| key == "$ref" || parts.contains(&key);
        let more = LISTING.iter().filter(|key| !is_part(key)).filter_map(|key| keywords.get(*key));
        self.has_more |= more.into_iter().any(|rule| *rule != Value::Bool(false));
        self.has_more |= keywords.get("unevaluatedProperties").is_some_and(|rule| *rule != Value::Bool(false));
        for part in parts.iter().flat_map(|key| list(keywords, key)).chain(target_of(root, keywords)) {
            if let Value::Object(part) = part {
                self.collect(root, part, parts, reach - 1);
            }
        }
    }
}
