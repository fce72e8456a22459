//! Finds the schemas of another registry that are copied with their ids, but cannot validate or decode records here.

use serde_json::Value;

use super::{Registry, Subject, record};

/// For each of a registry's versions, as `GET /schemas` lists them, why it cannot validate records; none if it can.
#[must_use]
pub fn validation_problems(versions: &[&Value]) -> Vec<Option<String>> {
    // All are replayed first, because a schema may refer to one that is listed later.
    let mut registry = Registry::default();
    let replayed: Vec<_> = versions.iter().map(|version| registry.replay_listed(version)).collect();

    let check = |(subject, id): (Subject, i32)| {
        let schema = registry.schema(&subject, id).map_err(|error| error.message)?;
        schema.validator().map(drop).map_err(|error| error.to_string())
    };
    replayed.into_iter().map(|version| version.and_then(check).err()).collect()
}

impl Registry {
    /// A listed version has the fields of its record.
    fn replay_listed(&mut self, version: &Value) -> Result<(Subject, i32), String> {
        let subject = Subject::parse(version["subject"].as_str().unwrap_or_default()).map_err(|error| error.message)?;
        let number = |name: &str| version[name].as_i64().and_then(|it| i32::try_from(it).ok()).unwrap_or_default();

        let key = record::schema_key(&subject, number("version"));
        self.replay(&key, Some(version.to_string().as_bytes())).map_err(|error| error.to_string())?;
        Ok((subject, number("id")))
    }
}
