//! Keywords for arrays: a rule for each of the first positions, and one for the rest. Draft 2020-12 calls them `prefixItems` and
//! `items`, earlier drafts `items` and `additionalItems`.

use serde_json::Value;

use super::{ANYTHING, Keywords, LISTING, Narrower, list};
use crate::text::below;

impl<'a> Narrower<'a> {
    pub(super) fn items(&mut self, before: &'a Keywords, now: &'a Keywords, path: &str, depth: usize) {
        let ((old_first_key, old_rest_key), (first_key, rest_key)) = (item_keywords(before), item_keywords(now));
        let (had, has) = (list(before, old_first_key), list(now, first_key));
        let has_subschemas = LISTING.iter().chain(&["contains"]).any(|key| before.contains_key(*key));
        let old_rest = before.get(old_rest_key).or(before.get("unevaluatedItems").filter(|_| !has_subschemas));
        let length_max = before.get("maxItems").and_then(Value::as_u64).and_then(|length| usize::try_from(length).ok());
        // The last position stands for all later ones.
        for index in (0..=had.len().max(has.len())).take(length_max.unwrap_or(usize::MAX)) {
            let was = had.get(index).or(old_rest);
            match (was, has.get(index), now.get(rest_key), now.get("unevaluatedItems")) {
                (Some(Value::Bool(false)), ..) => return,
                (Some(was), Some(is), ..) => {
                    self.compare(was, is, &below(path, &format!("{first_key}/{index}")), depth + 1)
                }
                (None, Some(is), ..) if !self.fits(&ANYTHING, is, depth) => {
                    let message = format!(
                        "`{first_key}` has a new position {index}, where old data may hold anything; remove it"
                    );
                    self.reasons.add(path, message);
                }
                (_, None, Some(is), _) => self.compare(was.unwrap_or(&ANYTHING), is, &below(path, rest_key), depth + 1),
                (Some(was), None, None, Some(is)) => self.compare(was, is, &below(path, "unevaluatedItems"), depth + 1),
                _ => {}
            }
        }
    }
}

fn item_keywords(keywords: &Keywords) -> (&'static str, &'static str) {
    if keywords.get("items").is_some_and(Value::is_array) {
        ("items", "additionalItems")
    } else {
        ("prefixItems", "items")
    }
}
