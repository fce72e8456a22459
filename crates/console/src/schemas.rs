//! `/schemas`, and `/schemas/SUBJECT?version=&with=`: versions of a schema, and how two of them differ.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::Asked;
use super::actions::Action;
use super::address::path;
use super::frame::Page;
use super::parts::difference::{Line, difference};
use super::parts::table::{Column, Rows, choose, table};
use super::parts::text::{foreign, inert};

/// A subject of the schema registry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Subject {
    /// Its name.
    pub subject: String,
    /// `JSON`, `AVRO` or `PROTOBUF`.
    pub kind: String,
    /// The newest version.
    pub version: i64,
    /// The id of its schema.
    pub id: i64,
}

/// A subject with a version of its schema.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Schema {
    /// With the version that is shown.
    #[serde(flatten)]
    pub subject: Subject,
    /// The subject's topic.
    pub topic: String,
    /// The existing topics whose keys or values have this subject.
    pub topics: Vec<String>,
    /// The compatibility level.
    pub compatibility: String,
    /// Every version.
    pub versions: Vec<i64>,
    /// The text.
    pub text: String,
    /// Its references: `SUBJECT version N`.
    pub uses: Vec<String>,
    /// Its references as the form takes them: `NAME=SUBJECT:VERSION`.
    #[serde(skip)]
    pub reference_lines: Vec<String>,
    /// The ids of schemas that reference it.
    pub used_by: Vec<i64>,
    /// The text of the version that it is compared with.
    pub before: Option<(i64, String)>,
}

const COLUMNS: &[Column<Subject>] = &[
    Column {
        key: "subject",
        title: "Subject",
        is_number: false,
        order: |a, b| a.subject.cmp(&b.subject),
        cell: |row| html! { a href=(path(&["schemas", &row.subject])) { (foreign(&row.subject)) } },
    },
    Column {
        key: "kind",
        title: "Type",
        is_number: false,
        order: |a, b| a.kind.cmp(&b.kind),
        cell: |row| html! { (row.kind) },
    },
    Column {
        key: "version",
        title: "Version",
        is_number: true,
        order: |a, b| a.version.cmp(&b.version),
        cell: |row| html! { (row.version) },
    },
    Column { key: "id", title: "Id", is_number: true, order: |a, b| a.id.cmp(&b.id), cell: |row| html! { (row.id) } },
];

pub(super) fn answer(asked: &Asked) -> Response {
    let address = &asked.address;
    match asked.visit.console.subjects() {
        Ok(subjects) => {
            let rows = choose(address, COLUMNS, subjects, Some(|subject| &subject.subject));
            asked.show(&rows, |rows| page(asked, rows))
        }
        Err(why) => asked.told(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

pub(super) fn one(asked: &Asked, subject: &str) -> Response {
    let address = &asked.address;
    match asked.visit.console.schema(subject, address.number("version"), address.number("with")) {
        Ok(schema) => asked.show(&schema, |schema| schema_page(asked, schema)),
        Err(why) => asked.told(StatusCode::NOT_FOUND, &why),
    }
}

fn page(asked: &Asked, rows: &Rows<Subject>) -> Page {
    let live = html! {
        h1 { "Schemas" }
        p.actions { (asked.button(Action::RegisterSchema(None), "Register a schema")) }
        @if rows.total == 0 {
            section.empty { p { "No schemas yet. Serializers register one with their first record, or use " code { "hanzo-stream schemas register" } "." } }
        } @else { (table(&asked.address, "Subjects", COLUMNS, rows)) }
    };
    Page { title: "Schemas".to_owned(), live, still: Html::default() }
}

fn schema_page(asked: &Asked, schema: &Schema) -> Page {
    let address = &asked.address;
    let Subject { subject, kind, version, id } = &schema.subject;
    let still = html! {
        p.trail { a href="/schemas" { "Schemas" } }
        h1 { (foreign(subject)) }
        p {
            (kind) ", version " (version) ", id " (id)
            @for (at, topic) in schema.topics.iter().enumerate() {
                @if at > 0 { ", " } @else if schema.topics.len() == 1 { ", for the topic " } @else { ", for the topics " }
                a href=(path(&["topics", topic])) { (topic) }
            }
            ". Compatibility: " (schema.compatibility) "."
        }
        p.actions {
            (asked.button(Action::RegisterSchema(Some(subject)), "Register a new version"))
            (asked.button(Action::SetCompatibility(subject), "Set the compatibility"))
            (asked.actions().button_with(Action::DeleteSchema(subject), &[("version", &version.to_string())], "Delete this version"))
            (asked.button(Action::DeleteSchema(subject), "Delete the subject"))
        }
        form.filter {
            label { "Version " (choice("version", &schema.versions, Some(*version), None)) }
            label { "compared with " (choice("with", &schema.versions, schema.before.as_ref().map(|(with, _)| *with), Some("none"))) }
            button type="submit" { "Show" }
            @if address.text("with").is_some() { a href=(address.with(&[("with", "")])) { "Show the full schema" } }
        }
        @match &schema.before {
            Some((with, before)) => { h2 { "From version " (with) " to " (version) } (compared(before, &schema.text)) }
            None => pre.schema tabindex="0" { (inert(&schema.text)) },
        }
        @if !schema.uses.is_empty() { h2 { "References" } ul.names { @for uses in &schema.uses { li { (foreign(uses)) } } } }
        @if !schema.used_by.is_empty() {
            h2 { "Referenced by schema ids" }
            p { (schema.used_by.iter().map(i64::to_string).collect::<Vec<_>>().join(", ")) }
        }
    };
    Page { title: subject.clone(), live: Html::default(), still }
}

fn choice(name: &str, versions: &[i64], chosen: Option<i64>, none: Option<&str>) -> Html {
    html! {
        select name=(name) {
            @if let Some(none) = none { option value="" selected[chosen.is_none()] { (none) } }
            @for version in versions.iter().rev() { option value=(version) selected[chosen == Some(*version)] { (version) } }
        }
    }
}

/// Line by line; what is said by colour is said by a sign, too.
fn compared(before: &str, after: &str) -> Html {
    if before == after {
        return html! { p.empty { "Both versions are the same." } };
    }
    let Some(lines) = difference(before, after) else {
        return html! { p { "The versions differ too much for a line-by-line comparison." } pre.schema { (inert(before)) } pre.schema { (inert(after)) } };
    };
    html! {
        pre.schema.difference tabindex="0" {
            @for line in lines {
                @match line {
                    Line::Gone(line) => del { "− " (inert(line)) "\n" },
                    Line::New(line) => ins { "+ " (inert(line)) "\n" },
                    Line::Same(line) => span { "  " (inert(line)) "\n" },
                    Line::Gap => span.note { "…\n" },
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_line_by_line() {
        let shown = compared("{\n  \"a\": 1,\n  \"<b>\": 2\n}", "{\n  \"a\": 1,\n  \"c\": 3\n}").into_string();
        assert!(
            shown.contains("<del>−   &quot;&lt;b&gt;&quot;: 2\n</del><ins>+   &quot;c&quot;: 3\n</ins>"),
            "{shown}"
        );
        assert!(compared("a", "a").into_string().contains("the same"));
    }
}
