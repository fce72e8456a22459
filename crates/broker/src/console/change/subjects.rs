//! Soft-deleting schemas, and setting compatibility levels. A preview lets this broker's copy of the registry decide the request, and
//! discards the records.

use serde_json::Value;
use stream_admin::validation::subject_deletion_warning;
use stream_console::{Effect, Refused};
use stream_schema::registry::{Request, Settings, Subject, VersionChoice};
use stream_security::acl::{Operation, ResourceType};

use super::{Pages, authorize, sentence, try_run};
use crate::console::schemas::{ask, refused};
use crate::storage::partitions::TopicValidation;

const DECLARED: &str = "A catalog declares this subject. Change the catalog too, or the next apply may undo this.";

pub(super) fn delete(pages: &Pages, name: &str, version: Option<i32>, executes: bool) -> Result<Effect, Refused> {
    let (subject, versions, config) = look_up(pages, name, Operation::Delete)?;
    if let Some(unknown) = version.filter(|version| !versions.contains(&i64::from(*version))) {
        return Err(format!("Subject {name} has no version {unknown}.").into());
    }
    let (deleted, kept): (Vec<i64>, Vec<i64>) =
        versions.iter().partition(|it| version.is_none_or(|only| i64::from(only) == **it));
    let numbers: Vec<String> = deleted.iter().map(i64::to_string).collect();
    let mut says = vec![
        format!("Deletes version{} {} of {name}.", if numbers.len() == 1 { "" } else { "s" }, numbers.join(", ")),
        "This is a soft deletion: records that carry these schema ids can still be read.".to_owned(),
    ];
    says.extend(
        version.is_none().then(|| "The subject's own compatibility level and mode are removed too.".to_owned()),
    );
    let mut warnings = Vec::new();
    if kept.last() != versions.last() {
        says.extend(kept.last().map(|latest| format!("Version {latest} becomes the latest.")));
        warnings.extend(validation_warnings(pages, &subject, kept.last().copied()));
    }
    warnings.extend((config["protected"] == true).then(|| DECLARED.to_owned()));
    warnings.push("Producers that use a deleted version fail to look it up, or register it again.".to_owned());
    let request = match version {
        Some(number) => Request::DeleteVersion { subject, version: VersionChoice::Number(number), permanent: false },
        None => Request::DeleteSubject { subject, permanent: false },
    };
    submit(pages, request, executes)?;
    Ok(Effect { says, warnings, ..Effect::default() })
}

pub(super) fn set_compatibility(pages: &Pages, name: &str, level: &str, executes: bool) -> Result<Effect, Refused> {
    let (subject, _, config) = look_up(pages, name, Operation::AlterConfigs)?;
    let settings = Settings { compatibility: Some(level.to_owned()), ..Settings::default() };
    submit(pages, Request::SetConfig { subject: Some(subject), settings }, executes)?;
    let before = config["compatibilityLevel"].as_str().unwrap_or_default();
    let mut effect =
        Effect { says: vec![format!("Compatibility of {name}: {before} → {level}")], ..Effect::default() };
    let earlier = if level.ends_with("_TRANSITIVE") { "every earlier version" } else { "the latest version" };
    if level.starts_with("BACKWARD") || level.starts_with("FULL") {
        effect.says.push(format!("A new version must be able to read the records of {earlier}."));
    }
    if level.starts_with("FORWARD") || level.starts_with("FULL") {
        effect.says.push(format!("The records of a new version must be readable with {earlier}."));
    }
    effect
        .warnings
        .extend((level == "NONE").then(|| "New versions are not checked, and can break consumers.".to_owned()));
    effect.warnings.extend((config["protected"] == true).then(|| DECLARED.to_owned()));
    Ok(effect)
}

/// The subject with its versions and its configuration.
fn look_up(pages: &Pages, name: &str, operation: Operation) -> Result<(Subject, Vec<i64>, Value), Refused> {
    let subject = Subject::parse(name).map_err(refused)?;
    authorize(pages, operation, ResourceType::Topic, subject.topic())?;
    try_run(pages.broker.schemas.catch_up(false))?;
    let versions = ask(pages, Request::Versions { subject: subject.clone(), deleted: false, deleted_only: false })
        .map_err(refused)?;
    let config =
        ask(pages, Request::Config { subject: Some(subject.clone()), default_to_global: true }).map_err(refused)?;
    Ok((subject, versions.as_array().into_iter().flatten().filter_map(Value::as_i64).collect(), config))
}

fn submit(pages: &Pages, request: Request, executes: bool) -> Result<(), Refused> {
    match executes {
        true => ask(pages, request).map(drop).map_err(refused),
        false => pages.broker.schemas.registry().decide(&request).map(drop).map_err(refused),
    }
}

/// For the topics that validate with the subject. `latest` is the newest version that stays.
fn validation_warnings(pages: &Pages, subject: &Subject, latest: Option<i64>) -> Vec<String> {
    let mut warnings = Vec::new();
    for topic in TopicValidation::topics_of(&pages.broker.image(), subject) {
        let visible = pages.sees_topic(&topic).then_some(topic.as_str());
        warnings.push(sentence(&subject_deletion_warning(visible, latest, false)));
    }
    warnings.dedup();
    warnings
}
