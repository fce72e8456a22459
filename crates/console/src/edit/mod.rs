//! Changes of access, replicas, offsets and subjects. Each file has the changes of one kind with their fields, forms and API routes;
//! `preview` takes them through the same steps as every other change.

pub(super) mod access;
mod acls;
pub(super) mod offsets;
pub(super) mod replicas;
pub(super) mod subjects;

use maud::{Html, html};

use super::Asked;
use super::api::Route;
use super::change::Change;
use super::fields::Fields;

pub(super) const ROUTES: [&[Route]; 4] = [access::ROUTES, replicas::ROUTES, offsets::ROUTES, subjects::ROUTES];

const SUGGESTIONS_MAX: usize = 1_000;

/// What differs between the forms of two changes.
pub(super) struct Form {
    pub(super) title: &'static str,
    /// The path and the name of what is changed.
    pub(super) trail: Option<(String, String)>,
    pub(super) inputs: Html,
}

/// As [`Change::of`].
pub(super) fn parse(parts: &[&str], fields: &Fields) -> Result<Option<Change>, String> {
    Ok(match parts {
        ["access", kind, verb] => access::parse(kind, verb, fields)?.map(Change::Access),
        ["groups", group, verb] => offsets::parse(group, verb, fields)?.map(Change::Offsets),
        ["schemas", subject, verb] => subjects::parse(subject, verb, fields)?.map(Change::Subject),
        _ => replicas::parse(parts, fields)?.map(Change::Replicas),
    })
}

pub(super) fn form(asked: &Asked, parts: &[&str], fields: &Fields) -> Option<Form> {
    let inputs = Inputs(fields);
    match parts {
        ["access", kind, verb] => access::form(asked, kind, verb, inputs),
        ["groups", group, verb] => offsets::form(group, verb, inputs),
        ["schemas", subject, verb] => subjects::form(asked, subject, verb, inputs),
        _ => replicas::form(parts, inputs),
    }
}

fn optional(fields: &Fields, name: &str) -> Option<String> {
    fields.text(name).map(|text| text.trim().to_owned())
}

fn required(fields: &Fields, name: &str) -> Result<String, String> {
    optional(fields, name).ok_or_else(|| format!("Enter a value for {name}."))
}

/// Renders labelled inputs that keep what was typed.
#[derive(Clone, Copy)]
struct Inputs<'a>(&'a Fields);

impl Inputs<'_> {
    fn required(self, name: &str, label: &str, note: &str) -> Html {
        self.text(name, label, note, None)
    }

    /// `default` says what an empty field means.
    fn optional(self, name: &str, label: &str, note: &str, default: &str) -> Html {
        self.text(name, label, note, Some(default))
    }

    fn text(self, name: &str, label: &str, note: &str, default: Option<&str>) -> Html {
        html! {
            label for=(name) { (label) @if !note.is_empty() { " " span.note { (note) } } }
            input id=(name) name=(name) value=[self.0.text(name)] placeholder=[default] required[default.is_none()]
                autocomplete="off" autocapitalize="none" spellcheck="false";
        }
    }

    /// A text field that suggests these values.
    fn suggesting(self, name: &str, label: &str, note: &str, values: &[String]) -> Html {
        html! {
            label for=(name) { (label) " " span.note { (note) } }
            input id=(name) name=(name) value=[self.0.text(name)] list={ (name) "-list" } autocomplete="off" autocapitalize="none" spellcheck="false";
            datalist id={ (name) "-list" } { @for value in values.iter().take(SUGGESTIONS_MAX) { option value=(value) {} } }
        }
    }

    fn checkboxes(self, name: &str, label: &str, options: &[&str]) -> Html {
        let chosen = self.0.words(name);
        let is_chosen = |value: &str| chosen.iter().any(|word| word.eq_ignore_ascii_case(value));
        html! {
            fieldset.options {
                legend { (label) }
                @for value in options { label { input type="checkbox" name=(name) value=(value) checked[is_chosen(value)]; " " (value) } }
            }
        }
    }

    fn select(self, name: &str, label: &str, options: &[&str]) -> Html {
        let chosen = self.0.text(name).unwrap_or_default();
        html! {
            label for=(name) { (label) }
            select id=(name) name=(name) {
                @for value in options { option value=(value) selected[value.eq_ignore_ascii_case(chosen)] { (value) } }
            }
        }
    }
}
