//! The steps of a change: its form, its preview, the confirmation, and the result.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Html, html};
use serde_json::json;

use super::actions::Action;
use super::address::path;
use super::change::{Change, Effect, Failure, Moved, Refused, Step};
use super::edit::access::password_inputs;
use super::fields::Fields;
use super::frame::{Page, note};
use super::new_record::{self, StoredRecord};
use super::parts::figure::count;
use super::parts::missing::banner;
use super::parts::table::{Column, plain};
use super::parts::text::{foreign, inert};
use super::{AccessChange, Asked, OffsetsChange, SubjectChange, forms, json_answer, reassignments};

/// The fields that a preview does not carry along: those that steer the steps, and passwords.
const CONTROLS: &[&str] = &["form_key", "execute", "plan", "confirm", "edit", "password", "password_again"];
const READ_ONLY: &str = "This console is read-only: hanzo.console=read-only.";

/// The form at this path, filled in from the query string.
pub(super) fn form_page(asked: &Asked, parts: &[&str]) -> Response {
    let Some(action) = forms::action(parts) else { return asked.missing("page") };
    if asked.is_read_only() {
        return asked.told(StatusCode::FORBIDDEN, READ_ONLY);
    }
    let mut fields = Fields::of(&asked.address);
    let source = match fill_from_source(asked, parts, &mut fields) {
        Ok(source) => source,
        Err(why) => return asked.told(status(&why), &why.why),
    };
    if !asked.may(source.letter.as_ref().map_or(action, |letter| Action::Produce(&letter.topic))) {
        return asked.told(StatusCode::FORBIDDEN, "Authorization denied: you lack the permission for this change.");
    }
    forms::form(asked, parts, &fields, None).map_or_else(|| asked.missing("page"), |it| asked.page(StatusCode::OK, &it))
}

/// Handles a submitted form, or the same fields as JSON.
pub(super) fn submit(asked: &Asked, parts: &[&str], fields: &Fields) -> Response {
    if asked.is_read_only() {
        return asked.told(StatusCode::FORBIDDEN, READ_ONLY);
    }
    if fields.is_set("edit")
        && let Some(form) = forms::form(asked, parts, fields, None)
    {
        return asked.page(StatusCode::OK, &form);
    }
    handle(asked, parts, fields).unwrap_or_else(|why| refused(asked, parts, fields, &why))
}

fn handle(asked: &Asked, parts: &[&str], fields: &Fields) -> Result<Response, Refused> {
    let drops_value = fields.is_set("tombstone") && fields.text("value").is_some();
    let mut fields = fields.clone();
    let source = fill_from_source(asked, parts, &mut fields)?;
    let Some(change) = Change::of(parts, &fields, &source).transpose()? else { return Ok(asked.missing("page")) };
    let console = &asked.visit.console;
    let run = |step| {
        let mut effect = console.change(&change, step)?;
        if drops_value && matches!(change, Change::Produce { .. }) {
            effect.warnings.push("The given value is ignored, because the record is a tombstone.".to_owned());
        }
        if source.is_uncommitted {
            effect.warnings.push("The original record is not committed, but every consumer gets this copy.".to_owned());
        }
        if source.letter.is_some() {
            effect.says.push("The dead letter stays in its topic, and does not count as replayed.".to_owned());
        }
        Ok::<_, Refused>(effect)
    };
    let step = match fields.text("plan") {
        Some(_) if fields.text("execute") == Some("false") => Step::Preview,
        Some(token) => Step::Confirm(token),
        None if fields.is_set("execute") => Step::Execute,
        None => Step::Preview,
    };
    // Only a preview knows whether a configuration deletes records. If it fails, nothing is changed.
    let may_warn = !matches!(step, Step::Confirm(token) if !token.ends_with(Step::WARNED));
    if step != Step::Preview && change.confirmation(may_warn).is_some_and(|name| fields.text("confirm") != Some(name)) {
        let effect = run(Step::Preview)?;
        let is_exempt = asked.is_json() && effect.is_api_exempt;
        if let Some(name) = change.confirmation(!effect.warnings.is_empty() && !is_exempt) {
            let why = format!("Nothing was changed. To confirm, type the name {name}.");
            return match asked.is_json() {
                true => Err([effect.warnings, vec![why]].concat().join(" ").into()),
                false => Ok(preview(asked, StatusCode::OK, &change, &Effect { error: Some(why), ..effect }, &fields)),
            };
        }
    }
    let effect = run(step)?;
    let status = if effect.error.is_some() { StatusCode::CONFLICT } else { StatusCode::OK };
    Ok(match (asked.is_json(), effect.is_done) {
        (true, _) => json_answer(status, &effect),
        (false, true) => done(asked, &change, &effect),
        (false, false) => preview(asked, status, &change, &effect, &fields),
    })
}

/// Reads the record that a produce form names as its source, and takes from it what the fields lack.
fn fill_from_source(asked: &Asked, parts: &[&str], fields: &mut Fields) -> Result<StoredRecord, Refused> {
    let (["topics", topic, "send"], Some((partition, offset))) = (parts, new_record::source(fields)?) else {
        return Ok(StoredRecord::default());
    };
    let source = asked.visit.console.stored_record(topic, partition, offset)?;
    source.fill_in(fields);
    Ok(source)
}

fn status(refused: &Refused) -> StatusCode {
    match refused.failure {
        Failure::Invalid => StatusCode::BAD_REQUEST,
        Failure::Forbidden => StatusCode::FORBIDDEN,
        Failure::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// The form again, with what was typed and the error.
fn refused(asked: &Asked, parts: &[&str], fields: &Fields, refused: &Refused) -> Response {
    if asked.is_json() {
        return json_answer(status(refused), &json!({"error": refused.why}));
    }
    let page = forms::form(asked, parts, fields, Some(&refused.why));
    let page = page.unwrap_or_else(|| note("Change failed", &html! { p { (inert(&refused.why)) } }));
    asked.page(status(refused), &page)
}

fn preview(asked: &Asked, status: StatusCode, change: &Change, effect: &Effect, fields: &Fields) -> Response {
    let warns = !effect.warnings.is_empty();
    let still = html! {
        h1 { "Preview" }
        p.note { "Cluster " code { (asked.site.settings().cluster_id) } }
        @if let Some(why) = &effect.error { p.warning role="alert" { (inert(why)) } }
        (summary(effect))
        form.fields method="post" action=(asked.address.path()) {
            (asked.form_key())
            input type="hidden" name="plan" value=[&effect.plan];
            @for (name, value) in fields.without(CONTROLS) { input type="hidden" name=(name) value=(value); }
            @if let Change::Access(AccessChange::SetPassword { user, .. }) = change { (password_inputs(user)) }
            @if let Some(name) = change.confirmation(warns) {
                label for="confirm" { "Type " code { (foreign(name)) } " to confirm" }
                input #confirm name="confirm" required autocomplete="off" autocapitalize="none" spellcheck="false" autofocus;
            }
            div.buttons {
                @if !effect.will_be_refused { button.danger[warns] type="submit" { (verb(change)) } }
                button.plain type="submit" name="edit" value="yes" formnovalidate { "Back to the form" }
                a href=(home(change)) { "Cancel" }
            }
        }
    };
    asked.page(status, &Page { title: format!("Preview: {}", verb(change)), live: Html::default(), still })
}

fn verb(change: &Change) -> &'static str {
    match change {
        Change::CreateTopic { .. } => "Create the topic",
        Change::Configure { .. } => "Change the configuration",
        Change::AddPartitions { .. } => "Add partitions",
        Change::Purge { .. } => "Purge the records",
        Change::DeleteTopic { .. } => "Delete the topic",
        Change::Produce { .. } => "Produce the record",
        Change::ResetOffsets { .. } => "Reset offsets",
        Change::DeleteGroup { .. } => "Delete the group",
        Change::RegisterSchema { .. } => "Register the schema",
        Change::Replay { .. } => "Replay dead letters",
        Change::Access(change) => change.verb(),
        Change::Replicas(change) => change.verb(),
        Change::Offsets(change) => change.verb(),
        Change::Subject(change) => change.verb(),
    }
}

/// The page of what is changed.
fn home(change: &Change) -> String {
    match change {
        Change::CreateTopic { .. } => "/topics".to_owned(),
        Change::Configure { topic, .. }
        | Change::AddPartitions { topic, .. }
        | Change::Purge { topic, .. }
        | Change::DeleteTopic { topic }
        | Change::Produce { topic, .. } => path(&["topics", topic]),
        Change::ResetOffsets { group, .. } | Change::DeleteGroup { group } => path(&["groups", group]),
        Change::RegisterSchema { .. } => "/schemas".to_owned(),
        Change::Replay { letters, .. } => path(&["dead-letters", letters]),
        Change::Access(change) => change.home(),
        Change::Replicas(change) => change.home(),
        Change::Offsets(change) => change.home(),
        Change::Subject(change) => change.home(),
    }
}

/// Redirects to where the change can be seen, or shows its result.
fn done(asked: &Asked, change: &Change, effect: &Effect) -> Response {
    let back = |label: &str| html! { p.actions { a.button href=(home(change)) { (label) } } };
    let to = match change {
        Change::CreateTopic { topic, .. } => path(&["topics", topic]),
        Change::DeleteTopic { .. } => "/topics".to_owned(),
        Change::DeleteGroup { .. } => "/groups".to_owned(),
        Change::Produce { topic, .. } if effect.title.is_none() && asked.may(Action::ReadRecords(topic)) => {
            path(&["topics", topic, "messages"])
        }
        Change::Produce { .. } => {
            return result(asked, effect.title.unwrap_or("Record produced"), effect, &back("Back to the topic"));
        }
        Change::RegisterSchema { subject, .. } => path(&["schemas", subject]),
        Change::ResetOffsets { group, .. } => {
            return result(asked, "Offsets reset", effect, &undo(asked, group, effect));
        }
        Change::Replay { .. } => return result(asked, "Dead letters replayed", effect, &back("Back to dead letters")),
        Change::Replicas(_) => reassignments::PATH.to_owned(),
        Change::Offsets(OffsetsChange::Copy { target, .. }) => path(&["groups", target]),
        Change::Offsets(_) => return result(asked, "Offsets deleted", effect, &back("Back to the group")),
        Change::Subject(SubjectChange::Delete { .. }) => "/schemas".to_owned(),
        other => home(other),
    };
    Redirect::to(&to).into_response()
}

fn result(asked: &Asked, title: &str, effect: &Effect, actions: &Html) -> Response {
    let still = html! { h1 { (title) } (summary(effect)) (actions) };
    asked.page(StatusCode::OK, &Page { title: title.to_owned(), live: Html::default(), still })
}

/// A form that resets the group to its previous offsets, and deletes those that it did not have.
fn undo(asked: &Asked, group: &str, effect: &Effect) -> Html {
    let may_delete = asked.may(Action::DeleteOffsets(group));
    let mut before = Vec::new();
    for Moved { topic, partition, committed, .. } in &effect.offsets {
        match committed {
            Some(offset) => before.push(format!("{topic}:{partition}={offset}")),
            None if may_delete => before.push(format!("{topic}:{partition}=none")),
            None => {}
        }
    }

    html! {
        @if before.len() < effect.offsets.len() {
            p.note { "The reset of partitions without an old offset cannot be undone: that needs Delete on the group." }
        }
        form.fields method="post" action=(path(&["groups", group, "offsets"])) {
            (asked.form_key())
            input type="hidden" name="offsets" value=(before.join("\n"));
            div.buttons {
                a href=(path(&["groups", group])) { "Back to the group" }
                @if !before.is_empty() { button type="submit" { "Undo" } }
            }
        }
    }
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
        title: "Old offset",
        is_number: true,
        order: |a, b| a.committed.cmp(&b.committed),
        cell: |row| html! { @if let Some(committed) = row.committed { (committed) } @else { "none" } },
    },
    Column {
        key: "after",
        title: "New offset",
        is_number: true,
        order: |a, b| a.after.cmp(&b.after),
        cell: |row| html! { @if row.after == Moved::DELETED { "none" } @else { (row.after) } },
    },
    Column {
        key: "records",
        title: "Records",
        is_number: false,
        order: |a, b| a.skipped_offsets.cmp(&b.skipped_offsets),
        cell: difference,
    },
];

fn difference(row: &Moved) -> Html {
    let text = match row.skipped_offsets {
        None if row.after == Moved::DELETED => "auto.offset.reset decides".to_owned(),
        None => "the group starts here".to_owned(),
        Some(0) => "unchanged".to_owned(),
        Some(offsets) if offsets < 0 => format!("up to {} consumed again", count(offsets.unsigned_abs())),
        Some(offsets) => format!("up to {} skipped", count(offsets.unsigned_abs())),
    };
    html! { (text) }
}

fn summary(effect: &Effect) -> Html {
    html! {
        (banner(&effect.missing))
        @for warning in &effect.warnings { p.warning { strong { "Warning: " } (inert(warning)) } }
        @for line in &effect.says { p { (inert(line)) } }
        @if !effect.offsets.is_empty() { (plain("Offsets", OFFSETS, &effect.offsets)) }
        @if !effect.brokers.is_empty() { (reassignments::loads(&effect.brokers)) }
        @if !effect.moves.is_empty() { (reassignments::planned(&effect.moves)) }
    }
}

/// The form with what was typed in an earlier session. `why` says that it was not accepted.
pub(super) fn again(asked: &Asked, fields: &Fields, why: Option<&str>) -> Option<Response> {
    let parts = asked.parts();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let page = forms::form(asked, &parts, fields, why)?;
    Some(asked.page(if why.is_some() { StatusCode::FORBIDDEN } else { StatusCode::OK }, &page))
}
