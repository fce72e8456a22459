//! Turns a schema into plans. `None` means that it has something that is not known here.

use jsonschema::Draft;
use serde_json::{Map, Value, json};

use super::{Check, Child, Combination, OnePass, Plan, Rule, Set, types};
use crate::json::validate::library_validator;

/// Of the whole schema. References are written out, so this also ends one that refers to itself.
const RULES_MAX: usize = 512;
const DEPTH_MAX: usize = 32;
/// Each compiles its keyword a second time.
const LIBRARY_CHECKS_MAX: usize = 16;
/// Up to here, a float has every whole number exactly.
const LIMIT_MAX: f64 = (1_u64 << 52) as f64;

/// Keywords that no value can break.
const ANNOTATIONS: &[&str] = &[
    "$comment",
    "$defs",
    "default",
    "definitions",
    "deprecated",
    "description",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
];
/// Keywords that [`Compiler::link_children`] and `if` read.
const READ_ELSEWHERE: &[&str] = &["additionalProperties", "else", "items", "properties", "required", "then"];

struct Compiler<'a> {
    root: &'a Value,
    draft: Draft,
    rules: usize,
    library_checks: usize,
}

/// A plan's rules, each with its subschema if that is an object.
type Rules<'a> = Vec<(Rule, Option<&'a Map<String, Value>>)>;

pub(super) fn compile(schema: &Value, draft: Draft) -> Option<OnePass> {
    // Earlier drafts lack `const` or `if`, and give other meanings to some keywords.
    if !matches!(draft, Draft::Draft7 | Draft::Draft201909 | Draft::Draft202012) {
        return None;
    }

    let mut compiler = Compiler { root: schema, draft, rules: 0, library_checks: 0 };
    let (root, rules) = compiler.plan(&[schema], 0)?;
    Some(OnePass { root, schema: *rules.first()? })
}

impl<'a> Compiler<'a> {
    /// The plan for a place that all the `schemas` apply to, and the rule of each.
    fn plan(&mut self, schemas: &[&'a Value], depth: usize) -> Option<(Plan, Vec<Set>)> {
        let mut rules = Rules::new();
        let own = schemas.iter().map(|schema| self.rule(&mut rules, schema, depth)).collect::<Option<_>>()?;

        let mut plan = self.link_children(&mut rules, depth + 1)?;
        plan.rules = rules.into_iter().map(|(rule, _)| rule).collect();
        Some((plan, own))
    }

    /// Adds a subschema, after those that it combines.
    fn rule(&mut self, rules: &mut Rules<'a>, schema: &'a Value, depth: usize) -> Option<Set> {
        self.rules += 1;
        if self.rules > RULES_MAX || depth > DEPTH_MAX {
            return None;
        }

        let mut rule = Rule { types: if *schema == false { 0 } else { types::ALL }, ..Rule::default() };
        let keywords = if schema.is_boolean() { None } else { Some(schema.as_object()?) };
        for (keyword, value) in keywords.into_iter().flatten() {
            match keyword.as_str() {
                "type" => rule.types = types_of(value)?,
                "$ref" | "allOf" | "anyOf" | "oneOf" | "not" | "if" => {
                    rule.combinations.push(self.combination(rules, keywords?, keyword, depth + 1)?);
                }
                // Elsewhere they change the draft, or what references mean.
                "$schema" | "$id" if std::ptr::eq(schema, self.root) => {}
                known if ANNOTATIONS.contains(&known) || READ_ELSEWHERE.contains(&known) => {}
                _ => self.add_checks(&mut rule.checks, keyword, value)?,
            }
        }

        rules.push((rule, keywords));
        bit(rules.len() - 1)
    }

    fn combination(
        &mut self,
        rules: &mut Rules<'a>,
        keywords: &'a Map<String, Value>,
        keyword: &str,
        depth: usize,
    ) -> Option<Combination> {
        let value = keywords.get(keyword)?;
        let schemas = match keyword {
            "$ref" => std::slice::from_ref(self.target(keywords)?),
            "not" | "if" => std::slice::from_ref(value),
            _ => value.as_array().filter(|schemas| !schemas.is_empty())?.as_slice(),
        };
        let set = schemas.iter().try_fold(0, |set, schema| Some(set | self.rule(rules, schema, depth)?))?;

        let mut branch = |name| keywords.get(name).map_or(Some(0), |schema| self.rule(rules, schema, depth));
        Some(match keyword {
            "anyOf" => Combination::Any(set),
            "oneOf" => Combination::One(set),
            "not" => Combination::Not(set),
            "if" => Combination::If { condition: set, then: branch("then")?, otherwise: branch("else")? },
            _ => Combination::All(set),
        })
    }

    /// What `$ref` names, if that is one of the root's definitions.
    fn target(&self, keywords: &Map<String, Value>) -> Option<&'a Value> {
        // Draft 7 ignores the keywords beside a reference.
        let is_alone = keywords.keys().all(|keyword| keyword == "$ref" || ANNOTATIONS.contains(&keyword.as_str()));
        if self.draft == Draft::Draft7 && !is_alone {
            return None;
        }

        let (section, name) = keywords.get("$ref")?.as_str()?.strip_prefix("#/")?.split_once('/')?;
        if !matches!(section, "$defs" | "definitions") || name.contains(['/', '~', '%']) {
            return None;
        }
        self.root.get(section)?.get(name)
    }

    fn add_checks(&mut self, checks: &mut Vec<Check>, keyword: &str, value: &Value) -> Option<()> {
        let count = || usize::try_from(value.as_u64()?).ok();
        let limit = || value.as_f64().filter(|limit| limit.abs() <= LIMIT_MAX);
        let is_exclusive = keyword.starts_with("exclusive");

        let check = match keyword {
            "minLength" => Check::MinLength(count()?),
            "maxLength" => Check::MaxLength(count()?),
            "minItems" => Check::MinItems(count()?),
            "maxItems" => Check::MaxItems(count()?),
            "minimum" | "exclusiveMinimum" => Check::Minimum { limit: limit()?, is_exclusive },
            "maximum" | "exclusiveMaximum" => Check::Maximum { limit: limit()?, is_exclusive },
            "pattern" | "format" => self.library_check(types::STRING, keyword, value)?,
            "multipleOf" => self.library_check(types::NUMBER, keyword, value)?,
            "const" | "enum" => {
                let allowed = if keyword == "const" { std::slice::from_ref(value) } else { value.as_array()? };
                if allowed.iter().any(|one| one.is_array() || one.is_object()) {
                    return None;
                }

                match allowed.iter().map(|one| one.as_str().map(Box::from)).collect() {
                    Some(strings) => Check::OneOfStrings(strings),
                    None => {
                        checks.push(Check::NoContainer);
                        self.library_check(types::ALL, keyword, value)?
                    }
                }
            }
            _ => return None,
        };
        checks.push(check);
        Some(())
    }

    fn library_check(&mut self, types: u8, keyword: &str, value: &Value) -> Option<Check> {
        self.library_checks += 1;
        if self.library_checks > LIBRARY_CHECKS_MAX {
            return None;
        }
        let validator = library_validator(&json!({ keyword: value }), self.root, self.draft).ok()?;
        Some(Check::Library { types, validator: Box::new(validator) })
    }

    /// Returns a plan that has the places within this one, and no rules yet.
    fn link_children(&mut self, rules: &mut Rules<'a>, depth: usize) -> Option<Plan> {
        let mut names: Vec<&str> = Vec::new();
        let mut bit_of = |name: &'a str| {
            if !names.contains(&name) {
                names.push(name);
            }
            bit(names.iter().position(|known| *known == name)?)
        };
        for (rule, keywords) in rules.iter_mut() {
            let Some(keywords) = *keywords else { continue };
            if let Some(properties) = keywords.get("properties") {
                properties.as_object()?.keys().try_for_each(|name| bit_of(name).map(drop))?;
            }
            if let Some(required) = keywords.get("required") {
                for name in required.as_array()? {
                    rule.required |= bit_of(name.as_str()?)?;
                }
            }
        }

        let mut plan = Plan {
            other_members: self.child(rules, depth, |keywords| keywords.get("additionalProperties"))?,
            items: self.child(rules, depth, |keywords| keywords.get("items"))?,
            ..Plan::default()
        };
        for name in names {
            let child = self.child(rules, depth, |keywords| {
                let declared = keywords.get("properties").and_then(|properties| properties.get(name));
                declared.or(keywords.get("additionalProperties"))
            })?;
            plan.members.push((name.into(), child));
        }
        Some(plan)
    }

    /// The place for which `select` finds a subschema in each of the parent's.
    fn child(
        &mut self,
        parents: &Rules<'a>,
        depth: usize,
        select: impl Fn(&'a Map<String, Value>) -> Option<&'a Value>,
    ) -> Option<Child> {
        let selected =
            parents.iter().enumerate().filter_map(|(index, (_, keywords))| Some((bit(index)?, select((*keywords)?)?)));
        let (parents, schemas): (Vec<Set>, Vec<&Value>) = selected.unzip();
        if schemas.is_empty() {
            return Some(Child::default());
        }

        let (plan, rules) = self.plan(&schemas, depth)?;
        Some(Child { plan: Some(Box::new(plan)), links: parents.into_iter().zip(rules).collect() })
    }
}

/// Returns `None` if a set has no room for so many.
fn bit(index: usize) -> Option<Set> {
    Set::checked_shl(1, index.try_into().ok()?)
}

fn types_of(value: &Value) -> Option<u8> {
    let names = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    names.iter().try_fold(0, |all, name| {
        let one = match name.as_str()? {
            "null" => types::NULL,
            "boolean" => types::BOOLEAN,
            "integer" => types::INTEGER,
            "number" => types::NUMBER,
            "string" => types::STRING,
            "array" => types::ARRAY,
            "object" => types::OBJECT,
            _ => return None,
        };
        Some(all | one)
    })
}
