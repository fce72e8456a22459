//! Patterns with look-around or backreferences. Clients can use them, so a schema with one can be registered. The broker does not
//! validate records with it: matching could take exponential time.

use serde_json::Value;

use super::pattern::change_patterns;

/// Openings of the groups that need backtracking.
const GROUPS: [&str; 5] = ["(?=", "(?!", "(?<=", "(?<!", "(?>"];

/// The schema with those constructs replaced by plain ones. It is well-formed if the original is, but accepts other values.
pub(super) fn without_backtracking(schema: &Value) -> Value {
    let mut schema = schema.clone();
    change_patterns(&mut schema, linear);
    schema
}

fn linear(pattern: &str) -> String {
    let mut linear = String::with_capacity(pattern.len());
    let mut characters = pattern.chars();
    loop {
        if let Some(rest) = GROUPS.iter().find_map(|group| characters.as_str().strip_prefix(group)) {
            linear.push_str("(?:");
            characters = rest.chars();
            continue;
        }
        match characters.next() {
            None => return linear,
            Some('\\') => match characters.next() {
                Some(backreference @ ('1'..='9' | 'k')) => linear.push(backreference),
                escaped => linear.extend(std::iter::once('\\').chain(escaped)),
            },
            Some(character) => linear.push(character),
        }
    }
}
