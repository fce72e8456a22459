//! Removes what brokers show to an operator, but a stranger must not see.

use regex::Regex;
use serde_json::Value;
use stream_client::ConfigEntry;
use stream_types::ProblemKind;

use crate::configs;

const REDACTED: &str = "[redacted]";

/// Parts of key names whose values are hidden even if a broker does not mark them as sensitive.
const SECRET_KEYS: &[&str] = &[
    "password",
    "passphrase",
    "secret",
    "jaas",
    "tokens",
    "keystore.key",
    "access.key",
    "api.key",
    "user.info",
    "oidc.parameters",
];

/// Patterns and their replacements, in the order in which they apply.
const PATTERNS: [(&str, &str); 4] = [
    // The user and password of a URL.
    (r#"://[^\s"]*@"#, "://[redacted]@"),
    // Tokens are put into the paths of web URLs, and into the queries of any.
    (r#"(?i)(https?://[^\s"/?#]*/)[^\s"]+"#, "${1}[redacted]"),
    (r#"(://[^\s"?#]*[?#])[^\s"]+"#, "${1}[redacted]"),
    // An object store's XML error can repeat the signed request.
    (r"(<Error>\s*(?:<Code>\w*</Code>)?).*", "${1}[redacted]"),
];

/// Applies [`PATTERNS`] to any text.
pub(super) struct Redactor(Vec<(Regex, &'static str)>);

impl Redactor {
    pub(super) fn new() -> Redactor {
        Redactor(PATTERNS.map(|(pattern, with)| (Regex::new(pattern).expect("a valid constant"), with)).into())
    }

    pub(super) fn text(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (pattern, with)| pattern.replace_all(&text, *with).into_owned())
    }

    pub(super) fn json(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.text(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.json(item)).collect(),
            Value::Object(fields) => fields.into_iter().map(|(name, field)| (name, self.json(field))).collect(),
            other => other,
        }
    }
}

/// As `configs describe` prints the entry, without a secret value.
pub(super) fn config(mut entry: ConfigEntry) -> Value {
    if entry.is_sensitive || SECRET_KEYS.iter().any(|part| entry.name.contains(part)) {
        entry.value = entry.value.map(|_| REDACTED.to_owned());
    }
    configs::describe::as_json(&entry)
}

/// The JSON of `cluster status` without the messages that can quote a client or a record.
pub(super) fn status(mut status: Value) -> Value {
    for list in ["problems", "notes"] {
        for problem in status[list].as_array_mut().into_iter().flatten() {
            let kind = problem["kind"].as_str().unwrap_or_default();
            if ProblemKind::from_name(kind).has_private_message() {
                problem["message"] = REDACTED.into();
            }
        }
    }
    status
}
