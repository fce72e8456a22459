//! The schema registry, with the user's permissions.

use serde_json::Value;
use stream_console::{Effect, Failure, Refused, Schema, Subject};
use stream_metadata::MetadataImage;
use stream_schema::Named;
use stream_schema::registry::{self, Format, NewSchema, Reference, RegistryError, Request, VersionChoice};
use tokio::runtime::Handle;

use super::Pages;
use super::decoder::Part;
use crate::http::registry::execute;

/// Blocks: not for tasks.
pub(super) fn ask(pages: &Pages, request: Request) -> Result<Value, RegistryError> {
    Handle::current().block_on(execute(&pages.broker, &pages.session, request))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn subject_of(described: &Value) -> Subject {
    Subject {
        subject: text(&described["subject"]),
        // Avro is not named.
        kind: described["schemaType"].as_str().unwrap_or("AVRO").to_owned(),
        version: described["version"].as_i64().unwrap_or_default(),
        id: described["id"].as_i64().unwrap_or_default(),
    }
}

/// Every subject with its newest version.
pub(super) fn subjects(pages: &Pages) -> Result<Vec<Subject>, String> {
    let mut subjects = Vec::new();
    loop {
        let offset = subjects.len();
        let request =
            Request::Schemas { prefix: None, deleted: false, latest_only: true, offset, limit: None, rule_type: None };
        let page = ask(pages, request).map_err(|error| error.message)?;
        subjects.extend(page.as_array().into_iter().flatten().map(subject_of));
        if subjects.len() == offset {
            return Ok(subjects);
        }
    }
}

/// JSON with a field in each line, whatever spaces its author used; others stay as they are.
fn laid_out(schema: &str) -> String {
    let parsed: Result<Value, _> = serde_json::from_str(schema);
    parsed.ok().and_then(|value| serde_json::to_string_pretty(&value).ok()).unwrap_or_else(|| schema.to_owned())
}

/// One subject, at a version or at its newest, beside the text of another one.
pub(super) fn one(pages: &Pages, name: &str, version: Option<i32>, with: Option<i32>) -> Result<Schema, String> {
    let subject = registry::Subject::parse(name).map_err(|error| error.message)?;
    let choice = version.map_or(VersionChoice::Latest, VersionChoice::Number);
    let ask = |request| ask(pages, request).map_err(|error| error.message);
    let at =
        |version| Request::Version { subject: subject.clone(), version, deleted: false, format: Format::Canonical };
    let described = ask(at(choice))?;
    let before = with.map(|with| {
        Ok::<_, String>((i64::from(with), laid_out(&text(&ask(at(VersionChoice::Number(with)))?["schema"]))))
    });
    let versions = ask(Request::Versions { subject: subject.clone(), deleted: false, deleted_only: false })?;
    let used_by = ask(Request::ReferencedBy { subject: subject.clone(), version: choice, deleted: false })?;
    let config = ask(Request::Config { subject: Some(subject.clone()), default_to_global: true })?;
    let numbers = |value: &Value| value.as_array().into_iter().flatten().filter_map(Value::as_i64).collect();
    let uses = described["references"].as_array().into_iter().flatten();
    let mut topics = topics_of(&pages.broker.image(), &subject, &[Part::Key, Part::Value]);
    topics.retain(|topic| pages.sees_topic(topic));
    Ok(Schema {
        subject: subject_of(&described),
        topic: subject.topic().to_owned(),
        topics,
        compatibility: text(&config["compatibilityLevel"]),
        versions: numbers(&versions),
        text: laid_out(&text(&described["schema"])),
        reference_lines: uses
            .clone()
            .map(|uses| format!("{}={}:{}", text(&uses["name"]), text(&uses["subject"]), uses["version"]))
            .collect(),
        uses: uses.map(|uses| format!("{} version {}", text(&uses["subject"]), uses["version"])).collect(),
        used_by: numbers(&used_by),
        before: before.transpose()?,
    })
}

pub(super) fn refused(error: RegistryError) -> Refused {
    let failure = match error.code {
        40301 => Failure::Forbidden,
        50000..60000 => Failure::Unavailable,
        _ => Failure::Invalid,
    };
    Refused { failure, why: error.message }
}

/// Registers a schema, or checks its compatibility with earlier versions.
pub(super) fn register(
    pages: &Pages,
    (name, kind): (&str, &str),
    schema: &str,
    uses: &[String],
    executes: bool,
) -> Result<Effect, Refused> {
    let subject = registry::Subject::parse(name).map_err(refused)?;
    let references = references(uses)?;
    let new = NewSchema {
        schema: schema.to_owned(),
        schema_type: Some(kind.to_uppercase()),
        references: (!references.is_empty()).then_some(references),
        ..NewSchema::default()
    };
    if executes {
        let request = Request::Register { subject, schema: new, normalize: false, force: false };
        let answer = ask(pages, request).map_err(refused)?;
        return Ok(Effect {
            says: vec![format!("Registered for {name} with schema id {}.", answer["id"])],
            ..Effect::default()
        });
    }
    let versions = ask(pages, Request::Versions { subject: subject.clone(), deleted: false, deleted_only: false });
    let newest = versions.ok().and_then(|versions| versions.as_array()?.last()?.as_i64());
    let request = Request::Compatible { subject, version: None, schema: new, normalize: false, verbose: true };
    let answer = ask(pages, request).map_err(refused)?;
    if answer["is_compatible"] == false {
        let reasons = answer["messages"].as_array().into_iter().flatten().map(text);
        return Ok(Effect {
            says: vec![format!("The schema cannot be registered. Change it, or the compatibility level of {name}.")],
            warnings: reasons.map(|reason| format!("Incompatible, so the registry will reject it: {reason}")).collect(),
            will_be_refused: true,
            ..Effect::default()
        });
    }

    let says = match newest {
        Some(newest) => {
            format!("The schema becomes the version of {name} after {newest}, unless it is already registered.")
        }
        None => format!("{name} is a new subject, and this is its first version."),
    };
    Ok(Effect { says: vec![says], ..Effect::default() })
}

/// `NAME=SUBJECT:VERSION`
fn references(lines: &[String]) -> Result<Vec<Reference>, Refused> {
    let reference = |line: &String| {
        let (name, place) = line.rsplit_once('=')?;
        let (subject, version) = place.rsplit_once(':')?;
        Some(Reference { name: name.to_owned(), subject: subject.to_owned(), version: version.trim().parse().ok()? })
    };
    let wrong = || Refused::from("Write each schema reference as NAME=SUBJECT:VERSION, one per line.".to_owned());
    lines.iter().map(|line| reference(line).ok_or_else(wrong)).collect()
}

/// The topics whose keys or values, as `parts` says, have this subject.
pub(super) fn topics_of(image: &MetadataImage, subject: &registry::Subject, parts: &[Part]) -> Vec<String> {
    let has_subject = |topic: &str| parts.iter().any(|part| part.subject(image, topic).is_ok_and(|it| it == *subject));
    image.topics().iter().filter(|topic| has_subject(&topic.name)).map(|topic| topic.name.to_string()).collect()
}

/// The subject of a topic's keys or values, if it has a schema that the user may read.
pub(super) fn subject_of_topic(pages: &Pages, topic: &str, part: Part) -> Option<String> {
    let subject =
        part.subject(&pages.broker.image(), topic).ok().filter(|subject| pages.sees_topic(subject.topic()))?;
    pages.broker.schemas.registry().payload_schema(&subject, Named::No).map(|_| subject.to_string())
}
