//! The form for a topic's configuration: one field for each key, with its default and its meaning.

use maud::{Html, html};

use super::fields::Fields;
use super::parts::figure::meaning;
use super::parts::text::foreign;

/// A field's name is this and its key.
const FIELD_PREFIX: &str = "key.";
/// Listed first, with the keys that are set.
const COMMON_KEYS: [&str; 5] =
    ["retention.ms", "retention.bytes", "cleanup.policy", "min.insync.replicas", "max.message.bytes"];

/// A key that can be set on a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicKey {
    /// The key.
    pub name: &'static str,
    /// The value that is set on the topic.
    pub own: Option<String>,
    /// The value that applies otherwise, which may come from the broker's configuration.
    pub default: Option<String>,
    /// What it does.
    pub doc: &'static str,
}

impl TopicKey {
    /// As a browser returns it from a text field, which drops line breaks.
    fn field_value(&self) -> Option<String> {
        Some(self.own.as_ref()?.trim().replace(['\r', '\n'], ""))
    }
}

/// The `KEY=VALUE` lines of a request. A field that was not edited is left out: it must not undo what a colleague has set since.
pub(super) fn edited(fields: &Fields) -> Vec<String> {
    let shown = fields.lines("shown");
    let mut lines = fields.lines("configuration");
    for (name, value) in fields.without(&[]) {
        let Some(key) = name.strip_prefix(FIELD_PREFIX) else { continue };
        let was_set = shown.iter().any(|line| line.split('=').next() == Some(key));
        if was_set || !value.trim().is_empty() {
            lines.push(format!("{key}={}", value.trim()));
        }
    }
    lines.retain(|line| !shown.contains(line));
    lines
}

/// `keys` is empty for a user without DescribeConfigs, who gets a text box.
pub(super) fn inputs(mut keys: Vec<TopicKey>, fields: &Fields) -> Html {
    let rank = |key: &TopicKey| COMMON_KEYS.iter().position(|name| *name == key.name);
    keys.sort_by_key(|key| (rank(key).unwrap_or(COMMON_KEYS.len()), key.name));
    let (first, others): (Vec<&TopicKey>, Vec<&TopicKey>) =
        keys.iter().partition(|key| key.own.is_some() || rank(key).is_some());
    // A form that is shown again keeps the values that it began with, so that the same fields count as edited.
    let shown = fields.whole("shown").unwrap_or_else(|| {
        let lines = keys.iter().filter_map(|key| Some(format!("{}={}", key.name, key.field_value()?)));
        lines.collect::<Vec<_>>().join("\n")
    });
    html! {
        input type="hidden" name="shown" value=(shown);
        p { "An empty value means the default, which may retain less. Times and sizes take units, such as 7d or 41GB." }
        @if keys.is_empty() || fields.text("configuration").is_some() {
            label for="configuration" { "Keys to change " span.note { "one per line: KEY=VALUE" } }
            textarea #configuration name="configuration" rows="4" spellcheck="false" placeholder="retention.ms=7d" {
                (fields.text("configuration").unwrap_or_default())
            }
        }
        @for (title, keys) in [("Common and overridden keys", &first), ("Other keys", &others)] {
            @if !keys.is_empty() { fieldset.keys { legend { (title) } @for key in keys { (input(key, &shown, fields)) } } }
        }
    }
}

fn input(key: &TopicKey, shown: &str, fields: &Fields) -> Html {
    let name = format!("{FIELD_PREFIX}{}", key.name);
    let initial = shown.lines().find_map(|line| line.strip_prefix(key.name)?.strip_prefix('='));
    let typed = fields.whole(&name);
    html! {
        div {
            div { label for=(name) { code { (key.name) } } p.note id={ (name) "-doc" } { (key.doc.replace('`', "\"")) } }
            div {
                input id=(name) name=(name) value=[typed.as_deref().or(initial)] placeholder=[&key.default]
                    aria-describedby={ (name) "-doc" } autocomplete="off" autocapitalize="none" spellcheck="false";
                p.note {
                    @if let Some(own) = &key.own { "Now: " (value(key.name, own)) ". " }
                    "Default: " (value(key.name, key.default.as_deref().unwrap_or_default()))
                }
            }
        }
    }
}

fn value(key: &str, value: &str) -> Html {
    let is_unlimited = value.parse::<i64>() == Ok(i64::MAX) || (value == "-1" && key.contains("retention."));
    html! {
        @if value.is_empty() { "empty" } @else if is_unlimited { "no limit" }
        @else if let Some(meaning) = meaning(key, value) { (meaning) } @else { (foreign(value)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_edited_fields_are_changes() {
        let form =
            "shown=kept%3D1%0Acleared%3D2%0Araised%3D3&key.kept=1&key.cleared=&key.raised=4&key.unset=&key.new=+5";
        assert_eq!(edited(&Fields::of_form(form)), ["cleared=", "raised=4", "new=5"]);
    }
}
