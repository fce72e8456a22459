//! Levels of compatibility, and what else is set for subjects.

use serde_json::{Map, Value, json};

use super::{Decision, Registry, RegistryError, Settings, Subject, record};
use crate::Policy;

/// What a new version is compared with, and how.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Level {
    /// The new version reads what others wrote.
    pub(super) backward: bool,
    /// Others read what the new version writes.
    pub(super) forward: bool,
    /// All versions, not only the last one.
    pub(super) transitive: bool,
}

const LEVELS: [(&str, Level); 7] = [
    ("NONE", Level { backward: false, forward: false, transitive: false }),
    ("BACKWARD", Level { backward: true, forward: false, transitive: false }),
    ("BACKWARD_TRANSITIVE", Level { backward: true, forward: false, transitive: true }),
    ("FORWARD", Level { backward: false, forward: true, transitive: false }),
    ("FORWARD_TRANSITIVE", Level { backward: false, forward: true, transitive: true }),
    ("FULL", Level { backward: true, forward: true, transitive: false }),
    ("FULL_TRANSITIVE", Level { backward: true, forward: true, transitive: true }),
];
const DEFAULT_LEVEL: &str = "BACKWARD";
const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];

/// What is set for a subject, a context or all, as its record has it: also what only other registries understand.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Config(Map<String, Value>);

impl Config {
    pub(super) fn stored(value: &Value) -> Config {
        let mut fields = value.as_object().cloned().unwrap_or_default();
        fields.remove("subject");
        fields.retain(|_, value| !value.is_null());
        Config(fields)
    }

    /// About how much memory its fields take.
    pub(super) fn bytes(&self) -> usize {
        super::memory::object_bytes(&self.0)
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.as_str()
    }
}

impl Registry {
    /// Where something may be set that counts for the subject, the closest first.
    fn configs_of(&self, subject: &Subject) -> impl Iterator<Item = &Config> {
        [Some(subject.clone()), Some(subject.whole_context()), None]
            .into_iter()
            .filter_map(|scope| self.configs.get(&scope).map(|config| &**config))
    }

    /// The level that counts for a subject, with its name.
    pub(super) fn level_of(&self, subject: &Subject) -> (&str, Level) {
        let name =
            self.configs_of(subject).find_map(|config| config.text("compatibilityLevel")).unwrap_or(DEFAULT_LEVEL);
        (name, level(name).unwrap_or_default())
    }

    pub(super) fn policy_of(&self, subject: &Subject) -> Policy {
        match self.configs_of(subject).find_map(|config| config.text("compatibilityPolicy")) {
            Some("LENIENT") => Policy::Lenient,
            _ => Policy::Strict,
        }
    }

    pub(super) fn normalizes(&self, subject: &Subject) -> bool {
        self.configs_of(subject).find_map(|config| config.0.get("normalize")?.as_bool()).unwrap_or_default()
    }

    pub(super) fn read_config(
        &self,
        subject: Option<&Subject>,
        default_to_global: bool,
    ) -> Result<Value, RegistryError> {
        let own = self.configs.get(&subject.cloned()).map(|config| config.0.clone());
        let (mut fields, level) = match subject {
            Some(subject) if default_to_global => (own.unwrap_or_default(), self.level_of(subject).0),
            Some(subject) => (own.ok_or_else(|| no_config(subject))?, self.level_of(subject).0),
            None => (own.unwrap_or_default(), DEFAULT_LEVEL),
        };
        fields.entry("compatibilityLevel").or_insert_with(|| level.into());
        Ok(Value::Object(fields))
    }

    pub(super) fn set_config(&self, subject: Option<&Subject>, settings: &Settings) -> Result<Decision, RegistryError> {
        let Settings { compatibility, compatibility_policy, normalize, protected } = settings;
        let mut fields = self.configs.get(&subject.cloned()).map(|config| config.0.clone()).unwrap_or_default();
        let mut answer = Map::new();
        if let Some(name) = compatibility {
            let name = name.to_ascii_uppercase();
            if level(&name).is_none() {
                let names = LEVELS.map(|(name, _)| name).join(", ");
                let message = format!("Invalid compatibility level. Valid values are {names}");
                return Err(RegistryError::new(42203, message));
            }
            answer.insert("compatibility".to_owned(), name.clone().into());
            fields.insert("compatibilityLevel".to_owned(), name.into());
        }
        if let Some(name) = compatibility_policy {
            let name = name.to_ascii_uppercase();
            if !POLICIES.contains(&name.as_str()) {
                return Err(RegistryError::new(
                    42203,
                    "Invalid compatibility policy. Valid values are STRICT and LENIENT",
                ));
            }
            answer.insert("compatibilityPolicy".to_owned(), name.clone().into());
            fields.insert("compatibilityPolicy".to_owned(), name.into());
        }
        if let Some(normalize) = normalize {
            answer.insert("normalize".to_owned(), (*normalize).into());
            fields.insert("normalize".to_owned(), (*normalize).into());
        }
        if let Some(protected) = protected {
            if subject.is_none_or(|subject| subject.name().is_empty()) {
                return Err(RegistryError::not_permitted("protected can be set for single subjects only"));
            }
            answer.insert("protected".to_owned(), (*protected).into());
            fields.insert("protected".to_owned(), (*protected).into());
        }
        let name = subject.map(ToString::to_string);
        let mut value = json!({"subject": name});
        value.as_object_mut().expect("it is one").extend(fields);
        Ok(Decision { records: vec![record::config(subject, Some(value))], answer: answer.into() })
    }

    pub(super) fn delete_config(&self, subject: Option<&Subject>) -> Result<Decision, RegistryError> {
        let answer = self.read_config(subject, false)?;
        Ok(Decision { records: vec![record::config(subject, None)], answer })
    }
}

fn level(name: &str) -> Option<Level> {
    LEVELS.into_iter().find(|(known, _)| *known == name).map(|(_, level)| level)
}

fn no_config(subject: &Subject) -> RegistryError {
    RegistryError::new(40408, format!("Subject '{subject}' does not have subject-level compatibility configured"))
}
