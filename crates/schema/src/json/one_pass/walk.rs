//! The pass over the text. `None` means doubt.

use std::borrow::Cow;

use jsonschema::json::JsonText;

use super::scan::Scanner;
use super::{Check, Child, Combination, Plan, Rule, Set, types};

/// Far below the library's limit, and a bound for the stack.
const DEPTH_MAX: usize = 32;
/// A float has every whole number of so many digits exactly.
const EXACT_DIGITS_MAX: usize = 15;
/// Every whole number of so many digits fits 64 bits, so no library takes it for a float.
const INTEGER_DIGITS_MAX: usize = 18;
/// Libraries round differently, so a number this close to a limit, relatively, may be on either side of it.
const NEAR: f64 = 1e-9;
/// A key field has one path, or a second one to fall back on.
const PATHS_MAX: usize = 2;

struct Walk<'a, 'p> {
    scanner: Scanner<'a>,
    paths: &'p [Vec<String>],
    /// The text of the value at each path.
    found: [Option<&'a str>; PATHS_MAX],
}

/// What the checks need to know of a value.
struct Seen<'a> {
    types: u8,
    /// A scalar as it is written.
    text: &'a str,
    /// The characters of a string.
    string: Cow<'a, str>,
    items: usize,
    /// Of the plan's members, those that an object has.
    members: Set,
    /// The rules that a member or an item breaks.
    broken: Set,
}

/// Returns the rules of `plan` that the payload satisfies, and the string or whole number at the first of the `paths`
/// that leads anywhere.
pub(super) fn walk<'a>(plan: &Plan, payload: &'a [u8], paths: &[Vec<String>]) -> Option<(Set, Option<&'a [u8]>)> {
    if paths.len() > PATHS_MAX {
        return None;
    }

    let mut walk = Walk { scanner: Scanner::new(str::from_utf8(payload).ok()?), paths, found: [None; PATHS_MAX] };
    let satisfied = walk.value(Some(plan), 0, (1 << paths.len()) - 1)?;
    if walk.scanner.peek().is_some() {
        return None;
    }

    let field = walk.found.into_iter().flatten().next().and_then(as_key);
    Some((satisfied, field.map(str::as_bytes)))
}

/// The key that equals this JSON text, where that takes no decoding.
fn as_key(text: &str) -> Option<&str> {
    match text.strip_prefix('"') {
        Some(quoted) => quoted.strip_suffix('"').filter(|content| !content.contains('\\')),
        None => (text.len() <= INTEGER_DIGITS_MAX && text.bytes().all(|byte| byte.is_ascii_digit())).then_some(text),
    }
}

impl<'a> Walk<'a, '_> {
    /// Returns the rules that the next value satisfies. `paths` are those of the key field that continue inside it.
    fn value(&mut self, plan: Option<&Plan>, depth: usize, paths: Set) -> Option<Set> {
        let first = self.scanner.peek()?;
        let start = self.scanner.position();
        let mut seen = Seen { types: 0, text: "", string: Cow::Borrowed(""), items: 0, members: 0, broken: 0 };

        let mut has_escapes = false;
        seen.types = match first {
            b'"' => {
                let quoted = self.scanner.string()?;
                has_escapes = quoted.has_escapes;
                seen.string = Cow::Borrowed(quoted.content);
                types::STRING
            }
            b'{' if depth < DEPTH_MAX => self.object(plan, depth, paths, &mut seen).map(|()| types::OBJECT)?,
            b'[' if depth < DEPTH_MAX => self.array(plan, depth, &mut seen).map(|()| types::ARRAY)?,
            b't' => self.scanner.literal("true").map(|()| types::BOOLEAN)?,
            b'f' => self.scanner.literal("false").map(|()| types::BOOLEAN)?,
            b'n' => self.scanner.literal("null").map(|()| types::NULL)?,
            _ if self.scanner.number()? => types::INTEGER | types::NUMBER,
            _ => types::NUMBER,
        };

        let Some(plan) = plan else { return Some(0) };
        seen.text = self.scanner.since(start)?;
        if has_escapes && plan.rules.iter().any(|rule| !rule.checks.is_empty()) {
            seen.string = Cow::Owned(serde_json::from_str(seen.text).ok()?);
        }

        let mut satisfied = 0;
        for (index, rule) in plan.rules.iter().enumerate() {
            if seen.broken & (1 << index) == 0 && rule.holds(&seen, satisfied)? {
                satisfied |= 1 << index;
            }
        }
        Some(satisfied)
    }

    fn object(&mut self, plan: Option<&Plan>, depth: usize, paths: Set, seen: &mut Seen<'a>) -> Option<()> {
        self.scanner.expect(b'{')?;
        if self.scanner.skip(b'}') {
            return Some(());
        }

        let members = plan.map_or(&[][..], |plan| &plan.members);
        let mut taken_paths = 0;
        loop {
            let name = self.scanner.string()?;
            self.scanner.expect(b':')?;
            if name.has_escapes && (!members.is_empty() || paths != 0) {
                return None;
            }

            // Of two members with one name, libraries read the first, the last or both.
            let index = members.iter().position(|(known, _)| **known == *name.content);
            let member = index.map_or(0, |index| 1 << index);
            let inner_paths = if paths == 0 { 0 } else { self.paths_through(paths, depth, name.content) };
            if seen.members & member != 0 || taken_paths & inner_paths != 0 {
                return None;
            }
            seen.members |= member;
            taken_paths |= inner_paths;

            let child = index.map(|index| &members[index].1).or(plan.map(|plan| &plan.other_members));
            let broken = self.member(child, depth + 1, inner_paths)?;
            // Other names are not remembered, so a later member may repeat this one and replace it.
            if index.is_none() && broken != 0 {
                return None;
            }
            seen.broken |= broken;

            if !self.scanner.skip(b',') {
                return self.scanner.expect(b'}');
            }
        }
    }

    fn array(&mut self, plan: Option<&Plan>, depth: usize, seen: &mut Seen<'a>) -> Option<()> {
        self.scanner.expect(b'[')?;
        if self.scanner.skip(b']') {
            return Some(());
        }

        loop {
            seen.broken |= self.member(plan.map(|plan| &plan.items), depth + 1, 0)?;
            seen.items += 1;
            if !self.scanner.skip(b',') {
                return self.scanner.expect(b']');
            }
        }
    }

    /// Reads a member's value or an item. Returns the rules of its parent that it breaks.
    #[inline]
    fn member(&mut self, child: Option<&Child>, depth: usize, paths: Set) -> Option<Set> {
        let plan = child.and_then(|child| child.plan.as_deref());
        let first = self.scanner.peek()?;
        // Most values of an event are strings that the schema says nothing about.
        if plan.is_none() && paths == 0 && first == b'"' {
            return self.scanner.string().map(|_| 0);
        }

        let start = self.scanner.position();
        let satisfied = self.value(plan, depth, paths)?;
        for (index, path) in self.paths.iter().enumerate() {
            if paths & (1 << index) != 0 && path.len() == depth {
                self.found[index] = Some(self.scanner.since(start)?);
            }
        }

        let links = child.map_or(&[][..], |child| &child.links);
        Some(links.iter().filter(|(_, needed)| satisfied & needed == 0).fold(0, |broken, (rule, _)| broken | rule))
    }

    /// Those of the `paths` whose step at this depth is `name`.
    fn paths_through(&self, paths: Set, depth: usize, name: &str) -> Set {
        let mut through = 0;
        for (index, path) in self.paths.iter().enumerate() {
            through |= Set::from(path.get(depth).is_some_and(|step| step == name)) << index;
        }
        paths & through
    }
}

impl Rule {
    /// `satisfied` has the results of the rules before this one.
    #[inline]
    fn holds(&self, seen: &Seen<'_>, satisfied: Set) -> Option<bool> {
        let needs_integer = self.types & (types::INTEGER | types::NUMBER) == types::INTEGER;
        if needs_integer && seen.types & types::NUMBER != 0 && !is_integer(seen)? {
            return Some(false);
        }
        let lacks_member = seen.types == types::OBJECT && seen.members & self.required != self.required;
        if self.types & seen.types == 0 || lacks_member {
            return Some(false);
        }

        for check in &self.checks {
            if !check.holds(seen)? {
                return Some(false);
            }
        }
        Some(self.combinations.iter().all(|combination| combination.holds(satisfied)))
    }
}

impl Check {
    fn holds(&self, seen: &Seen<'_>) -> Option<bool> {
        let is = |types: u8| seen.types & types != 0;
        Some(match self {
            Check::OneOfStrings(allowed) => is(types::STRING) && allowed.iter().any(|one| **one == *seen.string),
            Check::MinLength(min) => !is(types::STRING) || seen.string.chars().take(*min).count() == *min,
            Check::MaxLength(max) => {
                !is(types::STRING) || seen.string.len() <= *max || seen.string.chars().count() <= *max
            }
            Check::MinItems(min) => !is(types::ARRAY) || seen.items >= *min,
            Check::MaxItems(max) => !is(types::ARRAY) || seen.items <= *max,
            Check::Minimum { .. } | Check::Maximum { .. } if !is(types::NUMBER) => true,
            Check::Minimum { limit, is_exclusive } => {
                let number = number_apart_from(seen, *limit)?;
                number > *limit || (number == *limit && !is_exclusive)
            }
            Check::Maximum { limit, is_exclusive } => {
                let number = number_apart_from(seen, *limit)?;
                number < *limit || (number == *limit && !is_exclusive)
            }
            Check::Library { types, validator } => {
                !is(*types) || validator.is_valid(JsonText::parse(seen.text.as_bytes()).ok()?.root())
            }
            Check::NoContainer => !is(types::ARRAY | types::OBJECT),
        })
    }
}

impl Combination {
    fn holds(&self, satisfied: Set) -> bool {
        match *self {
            Combination::All(rules) => satisfied & rules == rules,
            Combination::Any(rules) => satisfied & rules != 0,
            Combination::One(rules) => (satisfied & rules).count_ones() == 1,
            Combination::Not(rule) => satisfied & rule == 0,
            Combination::If { condition, then, otherwise } => {
                let branch = if satisfied & condition != 0 { then } else { otherwise };
                satisfied & branch == branch
            }
        }
    }
}

/// Whether a number is whole, unless rounding could decide that.
fn is_integer(seen: &Seen<'_>) -> Option<bool> {
    if seen.types & types::INTEGER != 0 {
        return (seen.text.len() <= INTEGER_DIGITS_MAX).then_some(true);
    }
    let number: f64 = seen.text.parse().ok()?;
    (!is_near(number, number.round())).then_some(false)
}

/// The number, unless rounding could decide how it compares with `limit`.
fn number_apart_from(seen: &Seen<'_>, limit: f64) -> Option<f64> {
    if seen.types & types::INTEGER != 0 && seen.text.len() <= EXACT_DIGITS_MAX && seen.text != "-0" {
        return seen.text.parse::<i64>().ok().map(|number| number as f64);
    }
    let number = seen.text.parse().ok()?;
    (!is_near(number, limit)).then_some(number)
}

fn is_near(number: f64, other: f64) -> bool {
    (number - other).abs() <= NEAR * number.abs().max(other.abs())
}
