//! The filter language of `consume --where` and the console. A filter is data and never code.
//!
//! ```text
//! filter     = all { ("or" | "||") all }
//! all        = comparison { ("and" | "&&") comparison }
//! comparison = path [ operator value ]
//! ```
//! `path=text` also matches a field that is exactly `text`, whatever quotes, spaces or operators that contains.

mod comparison;
mod exact_selector;
mod path;
mod record_json;
mod syntax;
#[cfg(test)]
mod tests;

use std::str::FromStr;

use comparison::Comparison;
pub use path::FieldPath;
pub use record_json::RecordJson;

/// Longest filter or path (bytes).
const FILTER_BYTES_MAX: usize = 4096;

/// A filter on JSON values: `team_id`, `data.model == 'zen-7b'`, `price > 3 and price < 9`.
#[derive(Clone, Debug)]
pub struct Where {
    /// A value matches if all comparisons of one alternative hold. Neither list is empty.
    alternatives: Vec<Vec<Comparison>>,
    /// The path before the first `=`, and all the text after it, unless `alternatives` tests just that.
    verbatim: Option<(FieldPath, String)>,
}

impl FromStr for Where {
    type Err = String;

    fn from_str(text: &str) -> Result<Where, String> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(format!("a filter may be at most {FILTER_BYTES_MAX} bytes long"));
        }
        let has_symbols = text.contains("&&") || text.contains("||");
        let is_unambiguous = |parts: &[Vec<Comparison>]| {
            let is_field = |part: &Comparison| parts.len() == 1 && part.path.to_string().contains(['.', '$']);
            has_symbols || parts.iter().flatten().all(|part| part.has_operator() || is_field(part))
        };
        let alternatives = match (combination(text), Comparison::parse(text)) {
            (Some(parts), _) if is_unambiguous(&parts) => parts,
            // `title=war and peace` is one comparison.
            (_, Ok(single)) => vec![vec![single]],
            (parts, Err(reason)) => parts.ok_or(reason)?,
        };
        let (path, rest) = syntax::split_at_operator(text);
        let is_single = alternatives.iter().flatten().count() == 1;
        let value = rest.strip_prefix('=').filter(|value| !(is_single && alternatives[0][0].is_equality_with(value)));
        let verbatim = value.and_then(|value| Some((path.parse().ok()?, value.to_owned())));
        Ok(Where { alternatives, verbatim })
    }
}

/// None if a part between `and` and `or` is invalid.
fn combination(text: &str) -> Option<Vec<Vec<Comparison>>> {
    let comparison = |part| Comparison::parse(part).ok();
    let all = |part| syntax::split(part, ["&&", " and "]).into_iter().map(comparison).collect();
    syntax::split(text, ["||", " or "]).into_iter().map(all).collect()
}

impl Where {
    /// Whether a value matches.
    #[must_use]
    pub fn finds(&self, value: &RecordJson) -> bool {
        let is_verbatim = |(path, text): &(FieldPath, String)| {
            value.select(path, false).iter().any(|field| value.unwrapped(field) == text)
        };
        self.alternatives.iter().any(|all| all.iter().all(|comparison| comparison.holds(value)))
            || self.verbatim.as_ref().is_some_and(is_verbatim)
    }

    /// An upper bound of the steps for a value of this size: paths such as `$..a..b` multiply them.
    #[must_use]
    pub fn steps(&self, bytes: usize) -> usize {
        self.comparisons().map(|comparison| comparison.path.steps(bytes)).fold(0, usize::saturating_add)
    }

    fn comparisons(&self) -> impl Iterator<Item = &Comparison> {
        self.alternatives.iter().flatten()
    }
}

/// Explains an empty result: collects, for each comparison of some filters, one field that it was applied to.
#[derive(Debug, Default)]
pub struct MissHint {
    /// In the order of the comparisons: whether it ever held, and a field.
    seen: Vec<(bool, Option<String>)>,
    values: usize,
}

impl MissHint {
    /// Values that are examined; more would double the cost of a long search.
    const VALUES_MAX: usize = 1000;
    const EXAMPLE_BYTES_MAX: usize = 80;

    /// Examines a value that did not match.
    pub fn observe(&mut self, filters: &[Where], value: &RecordJson) {
        if self.values == Self::VALUES_MAX {
            return;
        }
        self.values += 1;
        self.seen.resize(filters.iter().flat_map(Where::comparisons).count(), (false, None));
        for (comparison, (held, example)) in filters.iter().flat_map(Where::comparisons).zip(&mut self.seen) {
            *held = *held || comparison.holds(value);
            if example.is_none() {
                let json = value.form(true);
                let field = value.select(&comparison.path, true).first().map(|field| json.print(field));
                *example = field.map(|field| crate::text::shortened(field, Self::EXAMPLE_BYTES_MAX));
            }
        }
    }

    /// A sentence without a final dot about the first comparison that never held.
    #[must_use]
    pub fn text(&self, filters: &[Where]) -> Option<String> {
        let mut seen = filters.iter().flat_map(Where::comparisons).zip(&self.seen);
        let (comparison, (_, example)) = seen.find(|(_, (held, _))| !held)?;
        let advice = match comparison.path.to_string().as_str() {
            "key" => "; a path is a field of the value, so use the key search for the record's key",
            path if path.starts_with("value.") => "; a path starts inside the value, so leave out 'value.'",
            _ => "",
        };
        Some(match example {
            Some(example) => format!("the filter was read as {comparison}; one record has {example} there"),
            None => format!("the field {} is in none of {} sampled JSON values{advice}", comparison.path, self.values),
        })
    }
}
