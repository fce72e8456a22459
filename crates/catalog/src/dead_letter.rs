//! Where events go that cannot be processed.

use crate::error::CatalogError;
use crate::fields::Fields;
use crate::topic::{DEFAULT_DEAD_LETTER_TOPIC, RETENTION_KEY, TopicDeclaration, replication, retention};
use crate::yaml::{Node, Position};

/// What stands for a topic's name in [`DeadLetterTopic::PerTopic`].
const PLACEHOLDER: &str = "{topic}";

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// `retention.ms` of a topic for dead letters that is created, by a broker or by `apply`, where nobody says how long they are kept:
/// 30 days in the one for all topics, 14 in any other.
pub fn dead_letter_retention_ms(topic: &str) -> i64 {
    if topic == DEFAULT_DEAD_LETTER_TOPIC { 30 * DAY_MS } else { 14 * DAY_MS }
}

/// The `dead_letter` part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    /// Where it begins.
    pub at: Position,
    /// Which topic.
    pub topic: DeadLetterTopic,
    /// `writers: authenticated`: every declared principal may write to it. Otherwise who lists it under `write`.
    pub writers_authenticated: bool,
    /// `retention.ms` of the topics; none is what `topics` says, or for new ones [`dead_letter_retention_ms`].
    pub retention_ms: Option<i64>,
    /// How many partitions the topics have at least; none is the broker's default.
    pub partitions: Option<u32>,
    /// On how many brokers each of their partitions is; none is the broker's default.
    pub replication: Option<u32>,
}

/// Which topic takes dead letters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeadLetterTopic {
    /// One for all.
    One(String),
    /// One for each topic: the topic's name between these.
    PerTopic {
        /// Before the name.
        before: String,
        /// After the name.
        after: String,
    },
}

impl DeadLetterTopic {
    /// The topic for the dead letters of `topic`.
    pub fn of(&self, topic: &str) -> String {
        match self {
            DeadLetterTopic::One(name) => name.clone(),
            DeadLetterTopic::PerTopic { before, after } => format!("{before}{topic}{after}"),
        }
    }
}

impl DeadLetterTopic {
    /// The topic whose dead letters `name` takes, where each topic has its own.
    pub(crate) fn source_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        match self {
            DeadLetterTopic::One(_) => None,
            DeadLetterTopic::PerTopic { before, after } => {
                name.strip_prefix(before.as_str())?.strip_suffix(after.as_str()).filter(|inner| !inner.is_empty())
            }
        }
    }
}

impl DeadLetter {
    pub(crate) fn parse(node: &Node) -> Result<DeadLetter, CatalogError> {
        let fields = Fields::of(node, "dead_letter", &["topic", "writers", "retention", "partitions", "replication"])?;
        let place = |key: &str| fields.node(key).map_or(fields.at, |node| node.at);
        let Some(topic) = fields.text("topic")? else {
            return Err(CatalogError::new(fields.at, "dead_letter has no topic; give topic: dead_letter"));
        };
        let topic = match topic.split_once(PLACEHOLDER) {
            None => DeadLetterTopic::One(topic.to_owned()),
            Some((before, after)) => {
                if before.is_empty() && after.is_empty() {
                    let problem = "{topic} alone would send dead letters back to their topic; write \"{topic}.dlq\"";
                    return Err(CatalogError::new(place("topic"), problem));
                }
                DeadLetterTopic::PerTopic { before: before.to_owned(), after: after.to_owned() }
            }
        };
        // Any name of a topic fits every pattern if one does.
        if let Err(error) = stream_metadata::commands::check_topic_name(&topic.of("topic")) {
            return Err(CatalogError::new(place("topic"), error.message));
        }
        let writers_authenticated = match fields.text("writers")? {
            None => false,
            Some("authenticated") => true,
            Some(_) => {
                let problem = "writers is authenticated: one rule for each declared principal; or leave it out";
                return Err(CatalogError::new(place("writers"), problem));
            }
        };
        Ok(DeadLetter {
            at: fields.at,
            topic,
            writers_authenticated,
            retention_ms: retention(fields)?,
            partitions: fields.count("partitions")?,
            replication: replication(fields)?,
        })
    }

    /// A topic for dead letters that `topics` does not have.
    pub(crate) fn declaration(&self, name: String) -> TopicDeclaration {
        TopicDeclaration {
            partitions: self.partitions,
            replication: self.replication,
            retention_ms: self.retention_ms,
            has_dead_letters: true,
            ..TopicDeclaration::with_defaults(self.at, name)
        }
    }

    /// Adds what `topics` leaves open of a topic that it has.
    pub(crate) fn complete(&self, topic: &mut TopicDeclaration) {
        topic.has_dead_letters = true;
        topic.partitions = topic.partitions.or(self.partitions);
        topic.replication = topic.replication.or(self.replication);
        if !topic.config.contains_key(RETENTION_KEY) {
            topic.retention_ms = topic.retention_ms.or(self.retention_ms);
        }
    }
}
