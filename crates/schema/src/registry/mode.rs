//! Whether a subject, a context or the whole registry takes changes.

use serde_json::{Value, json};

use super::{Decision, Registry, RegistryError, Subject, record};

/// What may be changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Nothing, and what is set for a subject does not count.
    ReadOnlyOverride,
    /// Schemas come with the ids that they have elsewhere.
    Import,
}

const MODES: [Mode; 4] = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];

impl Mode {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub(super) fn parse(name: &str) -> Option<Mode> {
        MODES.into_iter().find(|mode| mode.as_str().eq_ignore_ascii_case(name))
    }
}

impl Registry {
    /// The mode that counts for a subject.
    pub(super) fn mode_of(&self, subject: &Subject) -> Mode {
        let all = self.modes.get(&None).copied().unwrap_or_default();
        if all == Mode::ReadOnlyOverride {
            return all;
        }
        let own = self.modes.get(&Some(subject.clone()));
        own.or_else(|| self.modes.get(&Some(subject.whole_context()))).copied().unwrap_or(all)
    }

    /// # Errors
    /// Where it takes none.
    pub(super) fn check_takes_changes(&self, subject: &Subject) -> Result<(), RegistryError> {
        match self.mode_of(subject) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            Mode::ReadOnly | Mode::ReadOnlyOverride => {
                Err(RegistryError::not_permitted(format!("Subject {subject} is in read-only mode")))
            }
        }
    }

    pub(super) fn read_mode(&self, subject: Option<&Subject>, default_to_global: bool) -> Result<Value, RegistryError> {
        let mode = match subject {
            Some(subject) if default_to_global => self.mode_of(subject),
            Some(subject) => *self.modes.get(&Some(subject.clone())).ok_or_else(|| no_mode(subject))?,
            None => self.modes.get(&None).copied().unwrap_or_default(),
        };
        Ok(json!({"mode": mode.as_str()}))
    }

    pub(super) fn set_mode(
        &self,
        subject: Option<&Subject>,
        name: &str,
        force: bool,
    ) -> Result<Decision, RegistryError> {
        let mode = Mode::parse(name).filter(|mode| subject.is_none() || *mode != Mode::ReadOnlyOverride);
        let mode = mode.ok_or_else(|| {
            let shown: String = name.chars().take(40).collect();
            let message = format!("Invalid mode '{shown}'. Valid values are READWRITE, READONLY, READONLY_OVERRIDE (for all subjects only) and IMPORT");
            RegistryError::new(42204, message)
        })?;
        let is_there = |(known, versions): (&Subject, &std::sync::Arc<super::Versions>)| {
            let is_meant = subject.is_none_or(|subject| {
                known == subject || (subject.name().is_empty() && known.context() == subject.context())
            });
            is_meant && versions.values().any(|version| !version.is_deleted)
        };
        if mode == Mode::Import && !force && self.subjects.iter().any(is_there) {
            let message = "Cannot import since found existing subjects; force=true allows it, and ids could then mean other schemas than elsewhere";
            return Err(RegistryError::not_permitted(message));
        }
        Ok(Decision { records: vec![record::mode(subject, Some(mode))], answer: json!({"mode": mode.as_str()}) })
    }

    pub(super) fn delete_mode(&self, subject: Option<&Subject>, recursive: bool) -> Result<Decision, RegistryError> {
        let answer = match subject {
            Some(_) => self.read_mode(subject, false)?,
            None => self.read_mode(None, false)?,
        };

        let mut records = vec![record::mode(subject, None)];
        if recursive && subject.is_none_or(|subject| subject.name().is_empty()) {
            let context = subject.map_or(".", Subject::context);
            let inside = self.modes.keys().flatten().filter(|it| it.context() == context && !it.name().is_empty());
            records.extend(inside.map(|subject| record::mode(Some(subject), None)));
        }
        Ok(Decision { records, answer })
    }
}

fn no_mode(subject: &Subject) -> RegistryError {
    RegistryError::new(40409, format!("Subject '{subject}' does not have subject-level mode configured"))
}
