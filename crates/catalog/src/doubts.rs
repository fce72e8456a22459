//! What is allowed and probably not meant.

use std::fmt;

use stream_metadata::config_def::{DEAD_LETTER_ENABLE_KEY, DEAD_LETTER_TOPIC_KEY, nearest_name};

use crate::catalog::Catalog;
use crate::dead_letter::DeadLetterTopic;
use crate::yaml::Position;

/// Something to tell whoever wrote the catalog.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogWarning {
    /// Where in the file.
    pub at: Position,
    /// One sentence, without a final dot.
    pub text: String,
}

impl fmt::Display for CatalogWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.text)
    }
}

impl Catalog {
    /// What looks wrong, in the order of the file's parts.
    pub fn warnings(&self) -> Vec<CatalogWarning> {
        let mut warnings = Vec::new();
        let mut warn = |at, text: String| warnings.push(CatalogWarning { at, text });
        for group in &self.groups {
            if let Some(topic) = group.config.get(DEAD_LETTER_TOPIC_KEY).filter(|topic| !topic.is_empty())
                && let Some(problem) = self.dead_letter_problem(topic)
            {
                warn(group.at, format!("group {} sends dead letters to topic {topic}, which {problem}", group.name));
            }
            for topic in group.topics.iter().filter(|topic| !self.knows_topic(topic)) {
                let text = format!("group {} reads topic {topic}, which {}", group.name, self.undeclared_topic(topic));
                warn(group.at, text);
            }
        }
        for credential in &self.credentials {
            let user = &credential.username;
            for topic in credential.topics().filter(|topic| !self.knows_topic(topic)) {
                warn(credential.at, format!("{user} names topic {topic}, which {}", self.undeclared_topic(topic)));
            }
            for name in &credential.groups {
                let Some(group) = self.groups.iter().find(|group| group.name == *name) else {
                    if !self.groups.is_empty() {
                        let near = nearest_name(name, self.groups.iter().map(|group| group.name.as_str()));
                        warn(credential.at, format!("{user} is in group {name}, which {}", undeclared("groups", near)));
                    }
                    continue;
                };
                for topic in group.topics.iter().filter(|topic| !credential.read.contains(topic)) {
                    warn(credential.at, format!("{user} is in group {name} and may not read its topic {topic}"));
                }
            }
            if credential.read.is_empty() && !credential.groups.is_empty() {
                warn(credential.at, format!("{user} is in groups and may read no topic"));
            }
        }
        warnings
    }

    /// Why the topic would not take a share group's dead letters.
    fn dead_letter_problem(&self, name: &str) -> Option<String> {
        if !self.knows_topic(name) {
            return Some(self.undeclared_topic(name));
        }
        let declared = self.topics.iter().find(|topic| topic.name == name);
        let is_enabled = declared
            .and_then(|topic| topic.config.get(DEAD_LETTER_ENABLE_KEY))
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        (!is_enabled && !self.topics.is_empty()).then(|| format!("needs {DEAD_LETTER_ENABLE_KEY}: true in its config"))
    }

    /// Whether the topic is declared; without any declared topic, all are.
    fn knows_topic(&self, name: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|topic| topic.name == name) || self.is_dead_letter(name)
    }

    fn is_dead_letter(&self, name: &str) -> bool {
        match self.dead_letter.as_ref().map(|part| &part.topic) {
            None => false,
            Some(DeadLetterTopic::One(topic)) => topic == name,
            Some(per_topic) => self.topics.iter().any(|topic| per_topic.of(&topic.name) == name),
        }
    }

    fn undeclared_topic(&self, name: &str) -> String {
        undeclared("topics", nearest_name(name, self.topics.iter().map(|topic| topic.name.as_str())))
    }
}

fn undeclared(part: &str, nearest: Option<&str>) -> String {
    match nearest {
        Some(nearest) => format!("{part} does not declare; did you mean {nearest}?"),
        None => format!("{part} does not declare"),
    }
}
