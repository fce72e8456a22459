//! The forms for changes; they keep what was typed.

use maud::{Html, html};

use super::Asked;
use super::actions::Action;
use super::address::path;
use super::edit::{self, Form};
use super::fields::Fields;
use super::frame::Page;
use super::parts::text::{foreign, inert};

/// The form for what can be changed at this path.
pub(super) fn form(asked: &Asked, parts: &[&str], fields: &Fields, why: Option<&str>) -> Option<Page> {
    let (title, of, inputs) = match parts {
        ["topics"] | ["create-topic"] => ("Create a topic", None, create(fields)),
        ["topics", topic, "configuration"] => {
            ("Change the configuration", Some(*topic), configure(asked, topic, fields))
        }
        ["topics", topic, "partitions"] => ("Add partitions", Some(*topic), partitions(fields)),
        ["topics", topic, "purge"] => ("Purge the topic", Some(*topic), purge(fields)),
        ["topics", topic, "delete"] => ("Delete the topic", Some(*topic), html! {}),
        ["topics", topic, "send"] if fields.text("source").is_some() => {
            ("Edit and resend", Some(*topic), produce(fields))
        }
        ["topics", topic, "send"] => ("Produce a record", Some(*topic), produce(fields)),
        ["groups", group, "offsets"] => ("Reset offsets", Some(*group), offsets(fields)),
        ["groups", group, "delete"] => ("Delete the group", Some(*group), html! {}),
        ["schemas"] | ["register-schema"] => ("Register a schema", None, schema(asked, None, fields)),
        ["schemas", subject, "register"] => {
            ("Register a new version", Some(*subject), schema(asked, Some(subject), fields))
        }
        ["dead-letters", letters, "replay"] => ("Replay dead letters", Some(*letters), replay(fields)),
        _ => return Some(page(asked, &path(parts), edit::form(asked, parts, fields)?, why)),
    };
    let kind = match parts.first() {
        Some(&"groups") => "groups",
        Some(&"schemas" | &"register-schema") => "schemas",
        Some(&"dead-letters") => "dead-letters",
        _ => "topics",
    };
    let action = if of.is_none() { format!("/{kind}") } else { path(parts) };
    let trail = of.map(|name| (path(&[kind, name]), name.to_owned()));
    Some(page(asked, &action, Form { title, trail, inputs }, why))
}

fn page(asked: &Asked, action: &str, Form { title, trail, inputs }: Form, why: Option<&str>) -> Page {
    let still = html! {
        @if let Some((link, name)) = trail { p.trail { a href=(link) { (foreign(&name)) } } }
        h1 { (title) }
        @if let Some(why) = why { p.warning role="alert" { (inert(why)) } }
        form.fields method="post" action=(action) {
            (asked.form_key())
            (inputs)
            div.buttons { button type="submit" { "Preview" } }
        }
    };
    Page { title: title.to_owned(), live: Html::default(), still }
}

/// What the form at this path does; none if there is no form.
pub(super) fn action<'a>(parts: &[&'a str]) -> Option<Action<'a>> {
    Some(match *parts {
        ["create-topic"] => Action::CreateTopic,
        ["topics", topic, "configuration"] => Action::AlterConfigs(topic),
        ["topics", topic, "partitions"] => Action::AddPartitions(topic),
        ["topics", topic, "purge"] => Action::Purge(topic),
        ["topics", topic, "delete"] => Action::DeleteTopic(topic),
        ["topics", topic, "send"] => Action::Produce(topic),
        ["groups", group, "offsets"] => Action::ResetOffsets(group),
        ["groups", group, "delete"] => Action::DeleteGroup(group),
        ["register-schema"] => Action::RegisterSchema(None),
        ["schemas", subject, "register"] => Action::RegisterSchema(Some(subject)),
        ["dead-letters", letters, "replay"] => Action::Replay(letters),
        ["schemas", subject, "delete"] => Action::DeleteSchema(subject),
        ["schemas", subject, "compatibility"] => Action::SetCompatibility(subject),
        ["groups", group, "copy-offsets"] => Action::CopyOffsets(group),
        ["groups", group, "delete-offsets"] => Action::DeleteOffsets(group),
        ["access", "acls", verb] => Action::Acls(verb),
        ["access", "users", verb] => Action::Users(verb),
        ["access", "quotas", verb] => Action::Quotas(verb),
        ["topics", topic, "replication"] => Action::ChangeReplication(topic),
        ["cluster", "brokers", id, "drain"] => Action::Drain(id),
        ["cluster", "reassignments", "throttle"] => Action::Throttle,
        ["cluster", "reassignments", "cancel"] => Action::CancelReassignments,
        _ => return None,
    })
}

/// What was typed, or nothing.
fn typed<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.text(name).unwrap_or_default()
}

fn create(fields: &Fields) -> Html {
    html! {
        label for="name" { "Name" }
        input #name name="name" value=(typed(fields, "name")) required maxlength="249" autocapitalize="none" spellcheck="false" autofocus;
        label for="partitions" { "Partitions " span.note { "the most consumers that one group can use" } }
        input #partitions name="partitions" type="number" min="1" value=(typed(fields, "partitions")) placeholder="the broker's default";
        label for="replicas" { "Replication factor" }
        input #replicas name="replicas" type="number" min="1" value=(typed(fields, "replicas")) placeholder="the broker's default";
        label for="retention" { "Retention " span.note { "such as 14d or 12h, or forever" } }
        input #retention name="retention" value=(typed(fields, "retention")) placeholder="the broker's default" spellcheck="false";
        (settings(fields, "cleanup.policy=compact\nretention.bytes=10GB"))
    }
}

fn settings(fields: &Fields, example: &str) -> Html {
    html! {
        label for="configuration" { "Configuration " span.note { "one per line: KEY=VALUE" } }
        textarea #configuration name="configuration" rows="4" spellcheck="false" placeholder=(example) { (typed(fields, "configuration")) }
    }
}

fn configure(asked: &Asked, topic: &str, fields: &Fields) -> Html {
    super::topic_config::inputs(asked.visit.console.topic(topic).map(|topic| topic.keys).unwrap_or_default(), fields)
}

fn partitions(fields: &Fields) -> Html {
    html! {
        label for="partitions" { "New total number of partitions" }
        input #partitions name="partitions" type="number" min="1" required value=(typed(fields, "partitions")) autofocus;
        p.note { "Keys may then map to other partitions. This cannot be undone." }
    }
}

fn purge(fields: &Fields) -> Html {
    html! {
        p { "Deletes all records, or those before a time. The topic and its configuration stay." }
        label for="before" { "Before " span.note { "such as 2026-01-31 09:00, or 30d for 30 days ago; older records that arrived late may remain" } }
        input #before name="before" data-zone="" value=(typed(fields, "before")) placeholder="all records" spellcheck="false";
        label for="partition" { "Partition" }
        input #partition name="partition" type="number" min="0" value=(typed(fields, "partition")) placeholder="all";
    }
}

fn produce(fields: &Fields) -> Html {
    let source = fields.text("source");
    let format = |name: &str, label: &str| {
        let auto =
            if source.is_some() { "Automatic: the record's schema" } else { "Automatic: the topic's schema, if any" };
        let formats = [("auto", auto), ("schema", "The topic's latest schema"), ("text", "Text"), ("base64", "Base64")];
        html! {
            label for=(name) { (label) }
            select id=(name) name=(name) {
                @for (value, text) in formats { option value=(value) selected[typed(fields, name) == value] { (text) } }
            }
        }
    };
    html! {
        @if let Some(source) = source {
            input type="hidden" name="source" value=(source);
            p { "A copy of the record at partition:offset " code { (foreign(source)) } ". Fields that you do not edit keep their exact bytes." }
        }
        @if let Some(topic) = fields.text("letter_topic") {
            input type="hidden" name="letter_topic" value=(topic);
            p { "It is a dead letter, so the record goes to its original topic, " code { (foreign(topic)) } "." }
        }
        @if let Some(writer) = fields.text("letter_writer") {
            input type="hidden" name="letter_writer" value=(writer);
            label { input type="checkbox" name="trust" value=(writer) checked[typed(fields, "trust") == writer]; " Trust its writer " (foreign(writer)) ", who may not write that topic" }
        }
        label for="key" { "Key" }
        input #key name="key" value=(fields.whole("key").unwrap_or_default()) spellcheck="false" placeholder="null";
        (format("key_format", "Key format"))
        label for="value" { "Value " span.note { "with a schema, type JSON; it is serialized as Avro, Protobuf or JSON Schema" } }
        // Browsers drop the first newline of a text area.
        textarea #value name="value" rows="10" spellcheck="false" autofocus { "\n" (fields.whole("value").unwrap_or_default()) }
        (format("format", "Value format"))
        label { input type="checkbox" name="tombstone" value="yes" checked[fields.is_set("tombstone")]; " Tombstone (null value)" }
        label for="headers" { "Headers " span.note { "one per line: NAME=VALUE, or NAME:: BASE64" } }
        textarea #headers name="headers" rows="3" spellcheck="false" { (typed(fields, "headers")) }
        label for="partition" { "Partition" }
        input #partition name="partition" type="number" min="0" value=(typed(fields, "partition")) placeholder="by the key";
        label for="message" { "Protobuf message type" }
        input #message name="message" value=(typed(fields, "message")) spellcheck="false"
            placeholder=(if source.is_some() { "the record's" } else { "the first in the schema" });
    }
}

/// With the newest version, where there is one.
fn schema(asked: &Asked, subject: Option<&str>, fields: &Fields) -> Html {
    let known = subject.and_then(|subject| asked.visit.console.schema(subject, None, None).ok()).unwrap_or_default();
    let kind = fields.text("type").unwrap_or(&known.subject.kind);
    // A field that was emptied stays empty.
    let references = fields.whole("uses").unwrap_or_else(|| known.reference_lines.join("\n"));
    html! {
        @if subject.is_none() {
            label for="subject" { "Subject " span.note { "orders-value is for the values of the topic orders" } }
            input #subject name="subject" value=(typed(fields, "subject")) required spellcheck="false" autofocus;
        }
        label for="type" { "Type" }
        select #type name="type" {
            @for (value, name) in [("JSON", "JSON Schema"), ("AVRO", "Avro"), ("PROTOBUF", "Protobuf")] {
                option value=(value) selected[value == kind] { (name) }
            }
        }
        label for="schema" { "Schema" }
        textarea #schema name="schema" rows="16" required spellcheck="false" { (fields.text("schema").unwrap_or(&known.text)) }
        label for="uses" { "References " span.note { "one per line: NAME=SUBJECT:VERSION" } }
        textarea #uses name="uses" rows="2" spellcheck="false" { (references) }
    }
}

fn replay(fields: &Fields) -> Html {
    html! {
        p { "Each record is produced to its original topic and validated again. The dead letters stay in this topic." }
        label for="topic" { "Original topic" }
        input #topic name="topic" value=(typed(fields, "topic")) placeholder="all" spellcheck="false" autofocus;
        label for="reason" { "Reason contains" }
        input #reason name="reason" value=(typed(fields, "reason")) placeholder="anything" spellcheck="false";
        label for="trust" { "Trusted writers " span.note { "one per line, as the preview names them; their dead letters are sent without their Write on the topic" } }
        textarea #trust name="trust" rows="2" spellcheck="false" { (typed(fields, "trust")) }
        label { input type="checkbox" name="again" value="yes" checked[fields.is_set("again")]; " Include records that were already replayed" }
        label { input type="checkbox" name="force" value="yes" checked[fields.is_set("force")]; " Force: include truncated or undecodable records, and those that still fail after three replays" }
    }
}

fn offsets(fields: &Fields) -> Html {
    let to = fields.text("to").unwrap_or_default();
    let choice = |value: &'static str, text: Html| {
        html! { label.choice { input type="radio" name="to" value=(value) checked[to == value]; " " (text) } }
    };
    let input = |name: &str, hint: &str| {
        let is_time = (name == "time").then_some("");
        html! { input name=(name) data-zone=[is_time] aria-label=(hint) placeholder=(hint) value=(typed(fields, name)); }
    };
    html! {
        fieldset {
            legend { "Reset to" }
            (choice("earliest", html! { "Earliest: consume everything again" }))
            (choice("latest", html! { "Latest: skip all existing records" }))
            (choice("time", html! { "Timestamp: " (input("time", "2026-01-31T09:00:00Z, or 2h ago as 2h")) }))
            (choice("by", html! { "Shift by N (negative rewinds): " (input("by", "-100")) }))
            (choice("offset", html! { "Offset: " (input("offset", "1500")) }))
        }
        label for="topic" { "Topic" }
        input #topic name="topic" value=(typed(fields, "topic")) placeholder="all with committed offsets" spellcheck="false";
        label for="partition" { "Partition" }
        input #partition name="partition" type="number" min="0" value=(typed(fields, "partition")) placeholder="all";
        p.note { "Stop the group's consumers first: a group with active members cannot be reset." }
    }
}
