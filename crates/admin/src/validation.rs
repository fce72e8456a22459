//! Changes after which a topic validates with a subject that has no schema. It then rejects records in both modes.

use std::time::Duration;

use stream_catalog::VALIDATION_KEY;
use stream_client::{Client, ConfigChange, ConfigEntry};
use tokio::time::timeout;

use crate::text::escaped;

const SUBJECT_KEY: &str = "hanzo.validation.subject";
/// A broker first catches up with the registry's leader.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A topic whose subject has no schema, or may have none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingSchema {
    /// A clause for the user.
    pub text: String,
    /// False if it could not be checked.
    pub is_certain: bool,
}

/// The subject that a topic validates with after `changes`; `None` if they change nothing about that. `entries` is its
/// configuration, and is empty if that could not be read.
///
/// # Errors
/// A clause for the user, if the subject depends on a configuration that could not be read.
pub fn subject_after(topic: &str, entries: &[ConfigEntry], changes: &[ConfigChange]) -> Result<Option<String>, String> {
    let change_of = |key: &str| changes.iter().rfind(|change| change.name == key);
    let turns_off =
        change_of(VALIDATION_KEY).is_some_and(|change| change.value.as_ref().is_none_or(|mode| mode == "off"));
    if !changes_validation(changes) || turns_off {
        return Ok(None);
    }
    if entries.is_empty() && (change_of(VALIDATION_KEY).is_none() || change_of(SUBJECT_KEY).is_none()) {
        return Err(format!(
            "whether topic {topic} has a schema to validate with could not be checked, because its configuration was not \
             read; without one, validation rejects all records"
        ));
    }

    Ok(subject_of(topic, |key| match change_of(key) {
        Some(change) => change.value.clone(),
        None => entries.iter().find(|entry| entry.name == key)?.value.clone(),
    }))
}

/// Whether [`subject_after`] can have a result.
pub fn changes_validation(changes: &[ConfigChange]) -> bool {
    changes.iter().any(|change| change.name == VALIDATION_KEY || change.name == SUBJECT_KEY)
}

/// The subject that a topic validates with if it is created with these keys.
pub fn subject_of_new_topic(topic: &str, configs: &[(String, String)]) -> Option<String> {
    subject_of(topic, |key| Some(configs.iter().rfind(|(name, _)| name == key)?.1.clone()))
}

/// Checks topics, each with its subject, in one request.
pub async fn find_missing_schemas(client: &Client, topics: &[(String, String)]) -> Vec<MissingSchema> {
    if topics.is_empty() {
        return Vec::new();
    }
    let subjects: Vec<&str> = topics.iter().map(|(_, subject)| subject.as_str()).collect();
    let found = timeout(WAIT_MAX, client.have_schemas(&subjects)).await.ok().and_then(Result::ok).unwrap_or_default();

    let mut missing = Vec::new();
    for (index, (topic, subject)) in topics.iter().enumerate() {
        let has_schema = found.get(index).copied().flatten();
        let subject = escaped(subject);
        let text = match has_schema {
            Some(true) => continue,
            Some(false) => format!(
                "subject {subject} has no schema, so topic {topic} rejects all records until one is registered; none \
                 becomes a dead letter"
            ),
            None => format!(
                "whether subject {subject} has a schema could not be checked; without one, topic {topic} rejects all records"
            ),
        };
        missing.push(MissingSchema { text, is_certain: has_schema.is_some() });
    }
    missing
}

/// For deleting versions of a subject that `topic` validates with; `None` is a topic that the user may not describe. `latest` is the
/// newest version that stays. Records that name a soft-deleted schema by its id stay valid.
pub fn subject_deletion_warning(topic: Option<&str>, latest: Option<i64>, is_permanent: bool) -> String {
    let topic = topic.map_or_else(|| "a topic that you may not describe".to_owned(), |name| format!("topic {name}"));
    let outcome = match latest {
        Some(latest) => format!("new records without a schema id are validated with version {latest}"),
        None if is_permanent => "all new records are rejected, and none becomes a dead letter".to_owned(),
        None => "new records without a schema id are all rejected, and none becomes a dead letter".to_owned(),
    };
    format!("{topic} validates with this subject: {outcome}")
}

fn subject_of(topic: &str, value: impl Fn(&str) -> Option<String>) -> Option<String> {
    if value(VALIDATION_KEY)? == "off" {
        return None;
    }
    let subject = value(SUBJECT_KEY).filter(|subject| !subject.is_empty());
    Some(subject.as_deref().unwrap_or("{topic}-value").replace("{topic}", topic))
}

#[cfg(test)]
mod tests {
    use stream_client::ConfigOperation;

    use super::*;

    #[test]
    fn the_subject_is_not_guessed_without_the_configuration() {
        let set = |name: &str, value: &str| ConfigChange {
            name: name.to_owned(),
            operation: ConfigOperation::Set,
            value: Some(value.to_owned()),
        };
        let after = |changes: &[ConfigChange]| subject_after("orders", &[], changes).ok();

        assert_eq!(after(&[set(VALIDATION_KEY, "reject")]), None);
        assert_eq!(after(&[set(SUBJECT_KEY, "events")]), None);
        assert_eq!(after(&[set(VALIDATION_KEY, "off")]), Some(None));
        assert_eq!(
            after(&[set(VALIDATION_KEY, "reject"), set(SUBJECT_KEY, "events")]),
            Some(Some("events".to_owned()))
        );
    }
}
