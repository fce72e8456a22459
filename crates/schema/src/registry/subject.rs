//! Names of subjects, with the context in front: `:.context:name`. The context without a name is `.`.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::RegistryError;

const SUBJECT_BYTES_MAX: usize = 512;

/// A subject, or a whole context where the name is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subject {
    context: Arc<str>,
    name: Arc<str>,
}

impl Subject {
    /// Reads a name as clients write it.
    ///
    /// # Errors
    /// What is not a name of a subject.
    pub fn parse(text: &str) -> Result<Subject, RegistryError> {
        let refuse = |problem: &str| {
            let shown: String = text.chars().take(80).collect();
            RegistryError::new(42208, format!("The specified subject '{shown}' is not a valid subject: {problem}"))
        };
        if text.len() > SUBJECT_BYTES_MAX {
            return Err(refuse("it has more than 512 bytes"));
        }
        if text.chars().any(char::is_control) {
            return Err(refuse("it has control characters"));
        }
        let (context, name) = match text.strip_prefix(":.") {
            None => ("", text),
            Some(rest) => {
                rest.split_once(':').ok_or_else(|| refuse("a context ends with a colon, as in :.team:name"))?
            }
        };
        if name == "__GLOBAL" || name == "__EMPTY" {
            return Err(refuse("the name is reserved"));
        }
        if name.is_empty() && context.is_empty() && !text.starts_with(":.") {
            return Err(refuse("it is empty"));
        }
        Ok(Subject { context: format!(".{context}").into(), name: name.into() })
    }

    /// The context, with the dot it begins with.
    #[must_use]
    pub fn context(&self) -> &str {
        &self.context
    }

    pub(super) fn shared_context(&self) -> Arc<str> {
        Arc::clone(&self.context)
    }

    /// The name in its context; empty where the whole context is meant.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What is set for the context as a whole.
    pub(super) fn whole_context(&self) -> Subject {
        Subject { context: self.shared_context(), name: "".into() }
    }

    /// The subject `text` in the context of `self`, unless it names another context.
    ///
    /// # Errors
    /// `text` is not the name of a subject.
    pub fn beside(&self, text: &str) -> Result<Subject, RegistryError> {
        let subject = Subject::parse(text)?;
        Ok(if text.starts_with(":.") {
            subject
        } else {
            Subject { context: self.shared_context(), name: subject.name }
        })
    }

    /// The topic whose records the schema is for, by the usual rule: `{topic}-key` and `{topic}-value`.
    #[must_use]
    pub fn topic(&self) -> &str {
        let name = self.name();
        name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if &*self.context == "." && !self.name.is_empty() {
            return f.write_str(&self.name);
        }
        write!(f, ":{}:{}", self.context, self.name)
    }
}

impl From<Subject> for String {
    fn from(subject: Subject) -> String {
        subject.to_string()
    }
}

impl TryFrom<String> for Subject {
    type Error = RegistryError;

    fn try_from(text: String) -> Result<Subject, RegistryError> {
        Subject::parse(&text)
    }
}
