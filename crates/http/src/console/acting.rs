//! Changes: first what one would do, then, when it is asked for, that it is done.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde_json::json;

use super::address::path;
use super::change::{Change, Effect, Moved, Refused};
use super::fields::Fields;
use super::frame::{Page, note};
use super::parts::figure::count;
use super::parts::table::{Column, plain};
use super::parts::text::{foreign, inert};
use super::{Asked, forms, json_answer};

/// What a form says beside the change: that it comes from here, that it is to be done, and the name that somebody typed.
const ABOUT: &[&str] = &["form_key", "execute", "confirm", "edit"];
/// Where `hanzo.console` says so.
pub(super) const ONLY_SHOWS: &str = "The console of this broker only shows: hanzo.console is read-only.";

/// Answers a form, or the same as JSON.
pub(super) fn answer(asked: &Asked, parts: &[&str], fields: &Fields) -> Response {
    let Some(change) = Change::of(parts, fields) else { return asked.missing("page") };
    if asked.is_read_only() {
        return asked.told(StatusCode::FORBIDDEN, ONLY_SHOWS);
    }
    if fields.is_set("edit")
        && let Some(form) = forms::form(asked, parts, fields, None)
    {
        return asked.page(StatusCode::OK, &form);
    }
    let change = match change {
        Ok(change) => change,
        Err(why) => return refused(asked, parts, fields, &why.into()),
    };
    let executes = fields.is_set("execute");
    let found = |executes| asked.visit.console.change(&change, executes);
    // Whether something is lost is known when it is tried.
    let is_final = || change.is_final() || found(false).is_ok_and(|effect| change.loses(&effect));
    if let (true, Some(name)) = (executes, change.name())
        && fields.text("confirm") != Some(name)
        && is_final()
    {
        let why = format!("Nothing was done. To confirm it, type the name {name}.");
        return if asked.is_json() {
            refused(asked, parts, fields, &why.into())
        } else {
            preview(asked, parts, &change, fields, Some(&why))
        };
    }
    if !executes && !asked.is_json() {
        return preview(asked, parts, &change, fields, None);
    }
    match found(executes) {
        Err(why) => refused(asked, parts, fields, &why),
        Ok(effect) if asked.is_json() => json_answer(StatusCode::OK, &effect),
        Ok(effect) => done(asked, &change, &effect),
    }
}

/// The form again with what was typed and why it is not done.
fn refused(asked: &Asked, parts: &[&str], fields: &Fields, refused: &Refused) -> Response {
    let status = if refused.is_forbidden { StatusCode::FORBIDDEN } else { StatusCode::BAD_REQUEST };
    if asked.is_json() {
        return json_answer(status, &json!({"error": refused.why}));
    }
    let page = forms::form(asked, parts, fields, Some(&refused.why));
    let page = page.unwrap_or_else(|| note("Not done", &html! { p { (inert(&refused.why)) } }));
    asked.page(status, &page)
}

fn preview(asked: &Asked, parts: &[&str], change: &Change, fields: &Fields, why: Option<&str>) -> Response {
    let effect = match asked.visit.console.change(change, false) {
        Ok(effect) => effect,
        Err(why) => return refused(asked, parts, fields, &why),
    };
    let still = html! {
        h1 { "This will happen" }
        @if let Some(why) = why { p.warning role="alert" { (inert(why)) } }
        (told(&effect))
        form.fields method="post" action=(asked.address.path()) {
            (asked.form_key())
            input type="hidden" name="execute" value="yes";
            @for (name, value) in fields.without(ABOUT) { input type="hidden" name=(name) value=(value); }
            @if let Some(name) = change.name().filter(|_| change.is_final() || change.loses(&effect)) {
                label for="confirm" { "Type the name " code { (foreign(name)) } " to do it" }
                input #confirm name="confirm" required autocomplete="off" autocapitalize="none" spellcheck="false" autofocus;
            }
            div.buttons {
                button.danger[!effect.warnings.is_empty()] type="submit" { (verb(change)) }
                button.plain type="submit" name="edit" value="yes" formnovalidate { "Change what I typed" }
                a href=(home(change)) { "Leave it as it is" }
            }
        }
    };
    asked.page(StatusCode::OK, &Page { title: "Check the change".to_owned(), live: Markup::default(), still })
}

fn verb(change: &Change) -> &'static str {
    match change {
        Change::CreateTopic { .. } => "Create the topic",
        Change::Configure { .. } => "Change the configuration",
        Change::AddPartitions { .. } => "Add partitions",
        Change::DeleteTopic { .. } => "Delete the topic",
        Change::Send { .. } => "Send the record",
        Change::ResetOffsets { .. } => "Move the group",
        Change::DeleteGroup { .. } => "Delete the group",
        Change::RegisterSchema { .. } => "Register the schema",
        Change::Replay { .. } => "Send them back",
    }
}

/// The page of what is changed.
fn home(change: &Change) -> String {
    match change {
        Change::CreateTopic { .. } => "/topics".to_owned(),
        Change::Configure { topic, .. }
        | Change::AddPartitions { topic, .. }
        | Change::DeleteTopic { topic }
        | Change::Send { topic, .. } => path(&["topics", topic]),
        Change::ResetOffsets { group, .. } | Change::DeleteGroup { group } => path(&["groups", group]),
        Change::RegisterSchema { .. } => "/schemas".to_owned(),
        Change::Replay { letters, .. } => path(&["dead-letters", letters]),
    }
}

/// On to where the change can be seen; a moved group may be moved back.
fn done(asked: &Asked, change: &Change, effect: &Effect) -> Response {
    let to = match change {
        Change::CreateTopic { topic, .. } => path(&["topics", topic]),
        Change::DeleteTopic { .. } => "/topics".to_owned(),
        Change::DeleteGroup { .. } => "/groups".to_owned(),
        Change::Send { topic, .. } => path(&["topics", topic, "messages"]),
        Change::RegisterSchema { subject, .. } => path(&["schemas", subject]),
        Change::ResetOffsets { group, .. } if !effect.offsets.is_empty() => return moved(asked, group, effect),
        Change::Replay { .. } => return replayed(asked, change, effect),
        other => home(other),
    };
    Redirect::to(&to).into_response()
}

fn replayed(asked: &Asked, change: &Change, effect: &Effect) -> Response {
    let still = html! {
        h1 { "They are sent back" }
        (told(effect))
        p.actions { a.button href=(home(change)) { "To the dead letters" } }
    };
    asked.page(StatusCode::OK, &Page { title: "Sent back".to_owned(), live: Markup::default(), still })
}

fn moved(asked: &Asked, group: &str, effect: &Effect) -> Response {
    let before = effect.offsets.iter().map(|moved| format!("{}:{}={}", moved.topic, moved.partition, moved.before));
    let still = html! {
        h1 { "The group goes on elsewhere" }
        (told(effect))
        form.fields method="post" action=(path(&["groups", group, "offsets"])) {
            (asked.form_key())
            input type="hidden" name="offsets" value=(before.collect::<Vec<_>>().join("\n"));
            div.buttons {
                a href=(path(&["groups", group])) { "To the group" }
                button type="submit" { "Move it back" }
            }
        }
    };
    asked.page(StatusCode::OK, &Page { title: "Moved".to_owned(), live: Markup::default(), still })
}

const OFFSETS: &[Column<Moved>] = &[
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| a.topic.cmp(&b.topic),
        cell: |row| foreign(&row.topic),
    },
    Column {
        key: "partition",
        title: "Partition",
        is_number: false,
        order: |a, b| a.partition.cmp(&b.partition),
        cell: |row| html! { (row.partition) },
    },
    Column {
        key: "before",
        title: "Reads from",
        is_number: true,
        order: |a, b| a.before.cmp(&b.before),
        cell: |row| html! { (row.before) },
    },
    Column {
        key: "after",
        title: "Goes on at",
        is_number: true,
        order: |a, b| a.after.cmp(&b.after),
        cell: |row| html! { (row.after) },
    },
    Column {
        key: "records",
        title: "Records",
        is_number: false,
        order: |a, b| (a.after - a.before).cmp(&(b.after - b.before)),
        cell: difference,
    },
];

fn difference(row: &Moved) -> Markup {
    let records = count(row.after.abs_diff(row.before));
    html! {
        @if row.after < row.before { (records) " are read again" } @else if row.after > row.before { (records) " are skipped" } @else { "stays" }
    }
}

fn told(effect: &Effect) -> Markup {
    html! {
        @for warning in &effect.warnings { p.warning { strong { "Careful: " } (inert(warning)) } }
        @for line in &effect.says { p { (inert(line)) } }
        @if !effect.offsets.is_empty() { (plain("Offsets", OFFSETS, &effect.offsets)) }
    }
}

/// What was typed before a login had ended, in its form.
pub(super) fn again(asked: &Asked, typed: &str) -> Option<Response> {
    let parts = asked.parts();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let page = forms::form(asked, &parts, &Fields::of_form(typed), None)?;
    Some(asked.page(StatusCode::OK, &page))
}
