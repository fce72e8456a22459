//! Paths into JSON values: RFC 9535, and the shorter spellings of JavaScript, jq and JSON Pointer.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde_json::Value;
use serde_json_path::JsonPath;

use super::exact_selector::{compares_only_text, with_short_numbers};
use super::{FILTER_BYTES_MAX, syntax};
use crate::exact_json::{ExactJson, address};

/// `$.a.b`, `a.b`, `a.$b`, `a."b c"`, `items[0].price`, `items.0.price`, `items[].price` or `/items/0/price`.
#[derive(Clone, Debug)]
pub struct FieldPath {
    path: JsonPath,
    /// As it was typed.
    text: String,
    /// How often the path may walk through the whole value for each part of it.
    inner_walks: u32,
    /// The path in RFC 9535, if it has a selector such as `[?@.price > 3]`.
    with_selector: Option<String>,
}

impl FromStr for FieldPath {
    type Err = String;

    fn from_str(text: &str) -> Result<FieldPath, String> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(format!("a path may be at most {FILTER_BYTES_MAX} bytes long"));
        }
        let text = text.trim();
        let strict = if text.starts_with('$') { text.to_owned() } else { format!("$.{text}") };
        let parse = |standard: String| Some((JsonPath::parse(&standard).ok()?, standard));
        let Some((path, standard)) = parse(strict).or_else(|| parse(standardize(text)?)) else {
            let hint = if text.starts_with('(') { "; parentheses are not supported" } else { "" };
            return Err(format!("'{}' is not a JSON path{hint}", crate::text::shortened(text.to_owned(), 80)));
        };
        // The first `..` is one walk, and so is the first `$`.
        let bare: String = syntax::unquoted(&standard).map(|(_, c, _)| c).collect();
        let walks = bare.matches("..").count().saturating_sub(1) + bare.matches('$').count().saturating_sub(1);
        Ok(FieldPath {
            path,
            text: text.to_owned(),
            inner_walks: u32::try_from(walks).unwrap_or(u32::MAX),
            with_selector: bare.contains('?').then_some(standard),
        })
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FieldPath {
    /// The fields of a value at this path.
    #[must_use]
    pub fn select<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        self.path.query(value).all()
    }

    /// As [`FieldPath::select`] on `root`, which is one of a value's two forms. Selectors compare in the form that suits them.
    pub(super) fn select_exactly<'a>(
        &self,
        root: &'a Value,
        plain: &Value,
        with_decimals: &ExactJson,
    ) -> Vec<&'a Value> {
        let Some(standard) = &self.with_selector else { return self.select(root) };
        if compares_only_text(standard) {
            return counterparts(&self.path, plain, root);
        }
        match with_short_numbers(standard, with_decimals) {
            Some((path, value)) => counterparts(&path, &value, root),
            None => counterparts(&self.path, with_decimals.root(), root),
        }
    }

    /// An upper bound of the steps for a value of this size.
    #[must_use]
    pub fn steps(&self, bytes: usize) -> usize {
        bytes.saturating_pow(self.inner_walks.saturating_add(1))
    }

    /// The paths of a list with commas between them.
    #[must_use]
    pub fn split_list(list: &str) -> Vec<&str> {
        syntax::split(list, [","]).into_iter().map(str::trim).filter(|path| !path.is_empty()).collect()
    }
}

/// The fields of `target` in the places that `path` selects in `source`. Both have the same shape.
///
/// One walk pairs the fields. Following each field's location instead would read a long key again for every field below it.
fn counterparts<'a>(path: &JsonPath, source: &Value, target: &'a Value) -> Vec<&'a Value> {
    let mut by_address = BTreeMap::new();
    let mut unvisited = vec![(source, target)];
    while let Some((field, counterpart)) = unvisited.pop() {
        by_address.insert(address(field), counterpart);
        match (field, counterpart) {
            (Value::Array(items), Value::Array(others)) => unvisited.extend(items.iter().zip(others)),
            (Value::Object(members), Value::Object(others)) => unvisited.extend(members.values().zip(others.values())),
            _ => {}
        }
    }

    path.query(source).all().into_iter().filter_map(|field| by_address.get(&address(field)).copied()).collect()
}

/// Rewrites a short spelling in RFC 9535.
fn standardize(text: &str) -> Option<String> {
    if let Some(pointer) = text.strip_prefix('/').filter(|pointer| !pointer.contains(char::is_whitespace)) {
        let members = pointer.split('/').map(|name| member(&name.replace("~1", "/").replace("~0", "~")));
        return Some(format!("${}", members.collect::<String>()));
    }
    let mut rest = text.strip_prefix(['$', '@']).filter(|rest| rest.starts_with(['.', '['])).unwrap_or(text);
    let mut standard = "$".to_owned();
    loop {
        if let Some(descendants) = rest.strip_prefix("..") {
            standard.push_str("..");
            rest = descendants;
        } else {
            rest = rest.strip_prefix('.').unwrap_or(rest);
        }
        let (selector, after) = segment(rest)?;
        standard.push_str(&selector);
        match after.chars().next() {
            None => return Some(standard),
            Some('.' | '[') => rest = after,
            Some(_) => return None,
        }
    }
}

/// The first segment as a selector in brackets, and what follows it.
fn segment(text: &str) -> Option<(String, &str)> {
    if let Some(rest) = text.strip_prefix("[]").or_else(|| text.strip_prefix('*')) {
        return Some(("[*]".to_owned(), rest));
    }
    if text.starts_with('[') {
        let (end, ..) = syntax::unquoted(text).find(|(_, c, depth)| *c == ']' && *depth == 0)?;
        return Some((text[..=end].to_owned(), &text[end + 1..]));
    }
    if let Some((name, rest)) = syntax::quoted(text) {
        return Some((member(&name), rest));
    }
    let is_in_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '$' | '@' | '#');
    let (name, rest) = text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len()));
    (!name.is_empty()).then(|| (member(name), rest))
}

/// A number selects both the member of that name and the element of an array.
fn member(name: &str) -> String {
    match name.parse::<u32>() {
        Ok(index) => format!("[{},{index}]", Value::from(name)),
        Err(_) => format!("[{}]", Value::from(name)),
    }
}
