//! The raw texts of all configuration sources, later ones over earlier ones; each text remembers where it came from.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use stream_metadata::config_def::{broker_key, normalize};
use stream_security::Secret;

/// What is shown instead of a secret.
pub const HIDDEN: &str = "[hidden]";

/// Where a value was given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// Nobody gave it.
    Default,
    /// Concluded from other values; the text says from what.
    Inferred(&'static str),
    /// A line of the `--config` file.
    File {
        /// The file as named on the command line.
        path: PathBuf,
        /// From 1.
        line: usize,
    },
    /// A variable of the environment.
    Environment(String),
    /// A flag such as `--set`.
    Flag(&'static str),
}

impl Source {
    /// Whether somebody wrote this value down, rather than leaving it to the broker.
    pub fn is_explicit(&self) -> bool {
        !matches!(self, Source::Default | Source::Inferred(_))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("the default"),
            Source::Inferred(from) => write!(f, "inferred from {from}"),
            Source::File { path, line } => write!(f, "{} line {line}", path.display()),
            Source::Environment(name) => write!(f, "environment variable {name}"),
            Source::Flag(flag) => f.write_str(flag),
        }
    }
}

/// A text and where it came from. The text may be a secret, so `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// The value in its standard spelling, without surrounding white space.
    pub text: String,
    /// Who wrote it.
    pub source: Source,
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value of {}", self.source)
    }
}

/// All values that somebody gave, by key. A later [`Settings::set`] of a key wins.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Settings {
    values: BTreeMap<String, Setting>,
    /// What Java reads of those values that a file in UTF-8 gives, where that is something else.
    as_java: BTreeMap<String, Secret>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.values.iter().map(|(key, setting)| (key, shown(key, &setting.text)))).finish()
    }
}

/// What may be shown of the value of `key`.
pub(crate) fn shown<'a>(key: &str, text: &'a str) -> &'a str {
    if stream_security::is_secret_key(key) { HIDDEN } else { text }
}

impl Settings {
    /// Gives `key` the value `text`, over whatever an earlier source said.
    pub fn set(&mut self, key: impl Into<String>, text: &str, source: Source) {
        let key = key.into();
        self.as_java.remove(&key);
        let text = normalize(broker_key(&key), text.trim()).into_owned();
        self.values.insert(key, Setting { text, source });
    }

    /// Notes what Java reads where the value of `key` stands.
    pub fn set_as_java(&mut self, key: &str, text: &str) {
        self.as_java.insert(key.to_owned(), Secret::new(text.trim()));
    }

    /// What Java reads where the value of `key` stands, if that is something else.
    pub fn as_java(&self, key: &str) -> Option<&str> {
        self.as_java.get(key).and_then(|text| std::str::from_utf8(text.as_bytes()).ok())
    }

    /// Gives `key` a value unless a source already gave one that is not empty.
    pub fn infer(&mut self, key: &str, text: &str, from: &'static str) {
        if self.text(key).is_none() {
            self.set(key, text, Source::Inferred(from));
        }
    }

    /// What the sources say about `key`.
    pub fn get(&self, key: &str) -> Option<&Setting> {
        self.values.get(key)
    }

    /// The text of `key`, if one was given that is not empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key).map(|setting| setting.text.as_str()).filter(|text| !text.is_empty())
    }

    /// Where `key` was given.
    pub fn source(&self, key: &str) -> Source {
        self.get(key).map_or(Source::Default, |setting| setting.source.clone())
    }

    /// Whether a secret was given in this file.
    pub fn has_secret_of(&self, file: &Path) -> bool {
        self.values.iter().any(|(key, setting)| {
            stream_security::is_secret_key(key) && matches!(&setting.source, Source::File { path, .. } if path == file)
        })
    }

    /// All keys that were given, in their order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.values.iter().map(|(key, setting)| (key.as_str(), setting))
    }
}
