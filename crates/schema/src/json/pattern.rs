//! Rewrites what only Java's regular expressions, or those of JavaScript without the flag `u`, can spell. Schemas are written for both.
//! A pattern without such spellings stays as it is.

use std::collections::HashMap;
use std::fmt::Write;

use serde_json::Value;

use super::references::each_schema;

/// Java's POSIX classes, which hold only ASCII.
const POSIX_CLASSES: &[(&str, &str)] = &[
    ("Alpha", "a-zA-Z"),
    ("Alnum", "a-zA-Z0-9"),
    ("Digit", "0-9"),
    ("XDigit", "0-9a-fA-F"),
    ("Blank", r" \t"),
    ("Graph", r"\x21-\x7E"),
    ("Print", r"\x20-\x7E"),
];
const HORIZONTAL_SPACE: &str = r" \t\xA0\u1680\u180E\u2000-\u200A\u202F\u205F\u3000";
const LINE_BREAK: &str = r"(?:\r\n|[\n-\r\x85\u2028\u2029])";

/// Changes the pattern of each `pattern` and `patternProperties`.
pub(super) fn change_patterns(schema: &mut Value, change: impl Fn(&str) -> String) {
    each_schema(schema, &mut |keywords| {
        if let Some(Value::String(pattern)) = keywords.get_mut("pattern") {
            *pattern = change(pattern);
        }

        let Some(Value::Object(rules)) = keywords.get_mut("patternProperties") else { return };
        let mut spellings: HashMap<String, usize> = HashMap::new();
        for (pattern, rule) in std::mem::take(rules) {
            // All spellings of one pattern keep their rules. A numbered group that matches nothing tells them apart.
            let changed = change(&pattern);
            let mut pattern = changed.clone();
            while rules.contains_key(&pattern) {
                let count = spellings.entry(changed.clone()).or_default();
                *count += 1;
                pattern = format!("{changed}(?:{count}){{0}}");
            }
            rules.insert(pattern, rule);
        }
    });
}

/// The pattern in the syntax that the validator reads.
pub(super) fn portable(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut rest = pattern;
    let mut in_class = false;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        if character != '\\' {
            in_class = character == '[' || (in_class && character != ']');
            out.push(character);
            continue;
        }

        let is_set = rest.starts_with(['d', 'D', 's', 'S', 'w', 'W', 'p', 'P', 'h']);
        rest = escape(rest, in_class, &mut out);

        // A set cannot begin a range, so the dash in `[\w-.]` is itself.
        if in_class
            && is_set
            && let Some(after) = rest.strip_prefix('-').filter(|after| !after.starts_with(']'))
        {
            out.push_str(r"\-");
            rest = after;
        }
    }
    out
}

/// Writes the escape that `text` begins with, behind its backslash, and returns what follows it.
fn escape<'a>(text: &'a str, in_class: bool, out: &mut String) -> &'a str {
    let mut characters = text.chars();
    let Some(escaped) = characters.next() else {
        out.push('\\');
        return text;
    };
    let rest = characters.as_str();

    match escaped {
        'Q' => {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            quoted.chars().for_each(|character| literal(character, out));
            return rest;
        }
        'p' | 'P' if rest.starts_with('{') => {
            let (name, rest) = rest.split_at(rest.find('}').map_or(rest.len(), |end| end + 1));
            let posix = POSIX_CLASSES.iter().find(|(known, _)| name.trim_matches(['{', '}']) == *known);
            match posix.filter(|_| escaped == 'p' || !in_class) {
                Some((_, ranges)) => class(ranges, escaped == 'P', in_class, out),
                None => out.extend(['\\', escaped].into_iter().chain(name.chars())),
            }
            return rest;
        }
        '0' if rest.starts_with(|digit: char| digit.is_digit(8)) => {
            let digits_max = if rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
            let (digits, rest) = rest.split_at(rest.chars().take(digits_max).take_while(|it| it.is_digit(8)).count());
            literal(u8::from_str_radix(digits, 8).unwrap_or_default().into(), out);
            return rest;
        }
        'h' => class(HORIZONTAL_SPACE, false, in_class, out),
        'H' if !in_class => class(HORIZONTAL_SPACE, true, false, out),
        'R' if !in_class => out.push_str(LINE_BREAK),
        'Z' if !in_class => out.push_str(r"(?:\r?\n)?$"),
        'a' => out.push_str(r"\x07"),
        'e' => out.push_str(r"\x1B"),
        // To the engine, `\<` and `\>` are the ends of a word.
        '<' | '>' => out.push(escaped),
        _ if !escaped.is_ascii() => out.push(escaped),
        _ => out.extend(['\\', escaped]),
    }
    rest
}

fn class(ranges: &str, is_negated: bool, in_class: bool, out: &mut String) {
    if in_class {
        out.push_str(ranges);
    } else {
        out.extend(["[", if is_negated { "^" } else { "" }, ranges, "]"]);
    }
}

fn literal(character: char, out: &mut String) {
    if character.is_ascii() && !character.is_ascii_alphanumeric() {
        // Writing to a string does not fail.
        let _ = write!(out, r"\x{:02X}", u32::from(character));
    } else {
        out.push(character);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, json};

    use super::*;

    #[test]
    fn many_spellings_of_one_pattern_stay_short() {
        let rules: Map<String, Value> = (0..1000).map(|number| (number.to_string(), json!({}))).collect();
        let mut schema = json!({"patternProperties": rules});
        change_patterns(&mut schema, |_| "a".to_owned());

        let rules = schema["patternProperties"].as_object().expect("rules");
        assert_eq!(rules.len(), 1000);
        assert!(rules.keys().all(|pattern| pattern.len() < 20));
    }
}
