//! Shows in one pass over a JSON text, without allocating, that it is valid by a schema of common keywords.
//!
//! It says only "valid". An invalid text, a keyword that is not known here, and everything that libraries disagree on
//! (repeated names, numbers near a limit, lone surrogates) are left to the library, which also gives the reasons.
//!
//! A [`Plan`] has all subschemas that apply to one place in the text, so `if` and `anyOf` need no second look. The walk
//! finds exactly which of them a value satisfies, as a set of bits, or ends in doubt, which is `None`.

mod compile;
mod scan;
#[cfg(test)]
mod tests;
mod walk;

use jsonschema::Draft;
use jsonschema::json::JsonText;
use serde_json::Value;

use super::field::KeyCheck;

/// Some of a plan's rules or members: bit `n` stands for the one at index `n`.
type Set = u64;

/// The types of a value as bits. A whole number has two.
mod types {
    pub(super) const NULL: u8 = 1;
    pub(super) const BOOLEAN: u8 = 2;
    pub(super) const INTEGER: u8 = 4;
    pub(super) const NUMBER: u8 = 8;
    pub(super) const STRING: u8 = 16;
    pub(super) const ARRAY: u8 = 32;
    pub(super) const OBJECT: u8 = 64;
    pub(super) const ALL: u8 = u8::MAX;
}

#[derive(Debug)]
pub(super) struct OnePass {
    root: Plan,
    /// The rule of the whole schema.
    schema: Set,
}

/// What applies to one place in the text.
#[derive(Debug, Default)]
struct Plan {
    /// Each comes after those that it combines.
    rules: Vec<Rule>,
    /// The names that any rule has under `properties` or `required`.
    members: Vec<(Box<str>, Child)>,
    /// `additionalProperties`, for all other names.
    other_members: Child,
    items: Child,
}

/// A place within an object or an array.
#[derive(Debug, Default)]
struct Child {
    plan: Option<Box<Plan>>,
    /// A rule of the parent, and the child's rule that it depends on.
    links: Vec<(Set, Set)>,
}

/// One subschema, without its keywords for members and items.
#[derive(Debug, Default)]
struct Rule {
    types: u8,
    checks: Vec<Check>,
    /// Of the plan's members.
    required: Set,
    combinations: Vec<Combination>,
}

#[derive(Debug)]
enum Check {
    /// `enum` or `const` of strings only.
    OneOfStrings(Vec<Box<str>>),
    MinLength(usize),
    MaxLength(usize),
    MinItems(usize),
    MaxItems(usize),
    Minimum {
        limit: f64,
        is_exclusive: bool,
    },
    Maximum {
        limit: f64,
        is_exclusive: bool,
    },
    /// A keyword that only concerns scalars of these types. The library gets their text.
    Library {
        types: u8,
        validator: Box<jsonschema::Validator<JsonText>>,
    },
    /// `enum` or `const` of scalars.
    NoContainer,
}

#[derive(Debug)]
enum Combination {
    All(Set),
    Any(Set),
    One(Set),
    Not(Set),
    If { condition: Set, then: Set, otherwise: Set },
}

impl OnePass {
    /// Returns `None` if the schema has a keyword that is not known here, or is large.
    pub(super) fn new(schema: &Value, draft: Draft) -> Option<OnePass> {
        compile::compile(schema, draft)
    }

    /// Whether the payload is certainly valid, and the key equal to its field.
    pub(super) fn accepts(&self, payload: &[u8], key: Option<KeyCheck<'_>>) -> bool {
        let paths = key.map_or(&[][..], |key| key.field.paths());
        let Some((satisfied, field)) = walk::walk(&self.root, payload, paths) else { return false };
        satisfied & self.schema != 0 && key.is_none_or(|key| field.is_some() && key.key == field)
    }
}
