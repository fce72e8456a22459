//! A topic that must exist.

use std::collections::BTreeMap;

use stream_metadata::config_def::topic_keys;
use stream_metadata::image::ARCHIVE_KEY;

use crate::archive::ArchiveDeclaration;
use crate::config::config;
use crate::dead_letter::dead_letter_retention_ms;
use crate::error::CatalogError;
use crate::fields::Fields;
use crate::shorthands::{add_dedup, add_retention_groups};
use crate::tiering::{TIERING_KEY, Tiering};
use crate::units::parse_millis;
use crate::yaml::{Node, Position};

/// The key of Kafka that `retention` is.
pub const RETENTION_KEY: &str = "retention.ms";
/// The topic configuration that `validation` sets.
pub const VALIDATION_KEY: &str = "hanzo.validation";
/// The topic configuration that `key` sets.
pub const KEY_FIELD_KEY: &str = "hanzo.validation.key";
/// The topic configuration that names the dead-letter topic.
pub const DEAD_LETTER_KEY: &str = "hanzo.dead.letter.topic";
/// What follows a topic's name in the subject of its values.
pub(crate) const VALUE_SUFFIX: &str = "-value";
/// Where brokers send dead letters unless a topic says otherwise.
pub const DEFAULT_DEAD_LETTER_TOPIC: &str = "dead_letter";
/// `retention` of a topic whose records are not deleted for their age.
const FOREVER: &str = "forever";

const KEYS: &[&str] = &[
    "partitions",
    "replication",
    "retention",
    "config",
    "key",
    "schema",
    "references",
    "compatibility",
    "validation",
    "archive",
    "tiering",
    "dedup",
    "retention_groups",
];

/// One entry of the `topics` part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicDeclaration {
    /// Where it begins.
    pub at: Position,
    /// Its name.
    pub name: String,
    /// How many partitions it has at least; none is the broker's default.
    pub partitions: Option<u32>,
    /// On how many brokers each partition is; none is the broker's default.
    pub replication: Option<u32>,
    /// `retention.ms`, -1 for ever; none is the broker's default.
    pub retention_ms: Option<i64>,
    /// Other keys of its configuration, with values as Kafka wants them.
    pub config: BTreeMap<String, String>,
    /// The field of an event that its key is.
    pub key: Option<String>,
    /// The file of its schema.
    pub schema: Option<String>,
    /// Where `schema` is given. Its path is relative to that file.
    pub schema_at: Position,
    /// Files of schemas that it uses, each after those that it uses itself.
    pub references: Vec<String>,
    /// Where `references` are given. Their paths are relative to that file.
    pub references_at: Position,
    /// Which changes of its schema are allowed; none is the registry's default.
    pub compatibility: Option<Compatibility>,
    /// What happens to an event that the schema does not allow.
    pub validation: Validation,
    /// Whether the file has `validation`, even if it is `off`.
    pub is_validation_declared: bool,
    /// How it is archived, if the file says so.
    pub archive: Option<ArchiveDeclaration>,
    /// Whether the file asks for tiered storage.
    pub tiering: Option<Tiering>,
    /// Where such events go, if the file says so. [`crate::Catalog::all_topics`] knows it.
    pub dead_letter_topic: Option<String>,
    /// Whether it takes the dead letters of others. [`crate::Catalog::all_topics`] knows it.
    pub has_dead_letters: bool,
}

/// What happens to an event that the topic's schema does not allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Validation {
    /// Nothing: events are not looked at.
    #[default]
    Off,
    /// Its producer is told.
    Reject,
    /// It goes to the dead letters.
    DeadLetter,
}

/// Which changes of a schema are allowed, in the words of Confluent's registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compatibility {
    /// Every change.
    None,
    /// The new schema reads what the last one wrote.
    Backward,
    /// The new schema reads what every earlier one wrote.
    BackwardTransitive,
    /// The last schema reads what the new one writes.
    Forward,
    /// Every earlier schema reads what the new one writes.
    ForwardTransitive,
    /// Both, with the last schema.
    Full,
    /// Both, with every earlier schema.
    FullTransitive,
}

impl Compatibility {
    /// Each level.
    pub const ALL: [Compatibility; 7] = [
        Compatibility::None,
        Compatibility::Backward,
        Compatibility::BackwardTransitive,
        Compatibility::Forward,
        Compatibility::ForwardTransitive,
        Compatibility::Full,
        Compatibility::FullTransitive,
    ];

    /// The registry's word.
    pub fn name(self) -> &'static str {
        match self {
            Compatibility::None => "NONE",
            Compatibility::Backward => "BACKWARD",
            Compatibility::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Compatibility::Forward => "FORWARD",
            Compatibility::ForwardTransitive => "FORWARD_TRANSITIVE",
            Compatibility::Full => "FULL",
            Compatibility::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    fn parse(text: &str) -> Result<Compatibility, String> {
        Compatibility::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let names: Vec<&str> = Compatibility::ALL.iter().map(|level| level.name()).collect();
            format!("compatibility is one of {}", names.join(", "))
        })
    }
}

impl TopicDeclaration {
    pub(crate) fn parse(at: Position, name: &str, node: &Node) -> Result<TopicDeclaration, CatalogError> {
        let fields = Fields::of(node, "a topic", KEYS)?;
        let place = |key: &str| fields.node(key).map_or(at, |node| node.at);
        let validation = match fields.text("validation")? {
            None | Some("off") => Validation::Off,
            Some("reject") => Validation::Reject,
            Some("dead_letter") => Validation::DeadLetter,
            Some(_) => {
                return Err(CatalogError::new(place("validation"), "validation is off, reject or dead_letter"));
            }
        };
        let schema = fields.text("schema")?.map(str::to_owned);
        if validation != Validation::Off && schema.is_none() {
            return Err(CatalogError::new(place("validation"), "there is no schema to validate against; give schema"));
        }
        let references: Vec<String> =
            fields.texts("references")?.into_iter().map(|(_, name)| name.to_owned()).collect();
        if !references.is_empty() && schema.is_none() {
            return Err(CatalogError::new(place("references"), "there is no schema that uses them; give schema"));
        }
        let compatibility = compatibility(fields)?;
        if compatibility.is_some() && schema.is_none() {
            return Err(CatalogError::new(
                place("compatibility"),
                "there is no schema that it applies to; give schema",
            ));
        }
        let retention_ms = retention(fields)?;
        let mut config = config(fields, "a topic", topic_keys())?;
        add_dedup(fields, &mut config)?;
        add_retention_groups(fields, &mut config)?;
        if retention_ms.is_some() && config.contains_key(RETENTION_KEY) {
            let problem = format!("retention and {RETENTION_KEY} are the same; keep one");
            return Err(CatalogError::new(place("config"), problem));
        }
        let archive = archive(fields, &config)?;
        Ok(TopicDeclaration {
            at,
            name: name.to_owned(),
            partitions: fields.count("partitions")?,
            replication: replication(fields)?,
            retention_ms,
            tiering: Tiering::parse(fields, &config)?,
            config,
            key: fields.text("key")?.map(str::to_owned),
            schema,
            schema_at: place("schema"),
            references,
            references_at: place("references"),
            compatibility,
            validation,
            is_validation_declared: fields.node("validation").is_some(),
            archive,
            dead_letter_topic: None,
            has_dead_letters: false,
        })
    }

    /// One of which the file has only the name.
    pub(crate) fn with_defaults(at: Position, name: String) -> TopicDeclaration {
        TopicDeclaration {
            at,
            name,
            partitions: None,
            replication: None,
            retention_ms: None,
            config: BTreeMap::new(),
            key: None,
            schema: None,
            schema_at: at,
            references: Vec::new(),
            references_at: at,
            compatibility: None,
            validation: Validation::Off,
            is_validation_declared: false,
            archive: None,
            tiering: None,
            dead_letter_topic: None,
            has_dead_letters: false,
        }
    }

    /// Under which its schema is registered.
    pub fn subject(&self) -> String {
        format!("{}{VALUE_SUFFIX}", self.name)
    }

    /// Every key of its configuration, `retention` as Kafka's key.
    pub fn settings(&self) -> BTreeMap<String, String> {
        let retention = self.retention_ms.map(|millis| (RETENTION_KEY.to_owned(), millis.to_string()));
        let mode = match self.validation {
            Validation::Off => None,
            Validation::Reject => Some("reject"),
            Validation::DeadLetter => Some("dead_letter"),
        };
        let mode = mode.map(|mode| (VALIDATION_KEY.to_owned(), mode.to_owned()));
        let key = self.key.clone().filter(|_| mode.is_some()).map(|key| (KEY_FIELD_KEY.to_owned(), key));
        let letters = self.dead_letter_topic.clone().filter(|topic| topic != DEFAULT_DEAD_LETTER_TOPIC);
        let letters = letters.map(|topic| (DEAD_LETTER_KEY.to_owned(), topic));
        let archive = self.archive.iter().flat_map(ArchiveDeclaration::settings);
        let tiering = self.tiering.map(|_| (TIERING_KEY.to_owned(), "true".to_owned()));
        let config = self.config.clone().into_iter().chain(tiering);
        config.chain(retention).chain(mode).chain(key).chain(letters).chain(archive).collect()
    }

    /// [`settings`](TopicDeclaration::settings) for a topic that exists. Values that change nothing on a new topic, such as
    /// `validation: off`, are included only for keys that the topic has: Apache Kafka does not know these keys.
    pub fn settings_over(&self, has_key: impl Fn(&str) -> bool) -> BTreeMap<String, String> {
        let is_off = self.is_validation_declared && self.validation == Validation::Off;
        let mut settings = self.settings();
        for (key, value) in [
            (VALIDATION_KEY, is_off.then_some("off")),
            (KEY_FIELD_KEY, self.key.as_deref().filter(|_| is_off)),
            (DEAD_LETTER_KEY, self.dead_letter_topic.as_deref()),
            (ARCHIVE_KEY, self.archive.as_ref().filter(|archive| archive.is_off).map(|_| "off")),
        ] {
            if let Some(value) = value.filter(|_| has_key(key)) {
                settings.entry(key.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        settings
    }

    /// The subject against which brokers validate its records; none if the file does not switch validation on.
    pub fn validation_subject(&self) -> Option<String> {
        let is_on = self.settings().get(VALIDATION_KEY).is_some_and(|mode| mode != "off");
        let configured = self.config.get("hanzo.validation.subject").filter(|subject| !subject.is_empty());
        is_on.then(|| configured.map_or_else(|| self.subject(), |subject| subject.replace("{topic}", &self.name)))
    }

    /// What it is created with. Where it exists already, only [`settings`](TopicDeclaration::settings) are asked for.
    pub fn first_settings(&self) -> BTreeMap<String, String> {
        let mut settings = self.settings();
        if self.has_dead_letters && !settings.contains_key(RETENTION_KEY) {
            settings.insert(RETENTION_KEY.to_owned(), dead_letter_retention_ms(&self.name).to_string());
        }
        settings
    }
}

/// `archive`, whose keys `config` must not have too.
fn archive(fields: Fields<'_>, config: &BTreeMap<String, String>) -> Result<Option<ArchiveDeclaration>, CatalogError> {
    let Some(node) = fields.node("archive") else { return Ok(None) };
    match config.keys().find(|key| key.starts_with(ARCHIVE_KEY)) {
        Some(key) => Err(CatalogError::new(node.at, format!("archive and {key} in config are the same; keep one"))),
        None => ArchiveDeclaration::parse(node).map(Some),
    }
}

/// `compatibility`, of a topic or a schema.
pub(crate) fn compatibility(fields: Fields<'_>) -> Result<Option<Compatibility>, CatalogError> {
    let place = fields.node("compatibility").map_or(fields.at, |node| node.at);
    let level = fields.text("compatibility")?.map(Compatibility::parse).transpose();
    level.map_err(|problem| CatalogError::new(place, problem))
}

/// `retention` as `retention.ms`.
pub(crate) fn retention(fields: Fields<'_>) -> Result<Option<i64>, CatalogError> {
    let Some(text) = fields.text("retention")? else { return Ok(None) };
    if text == FOREVER {
        return Ok(Some(-1));
    }
    let place = fields.node("retention").map_or(fields.at, |node| node.at);
    let problem = |problem| CatalogError::new(place, format!("retention: {problem}, or {FOREVER}"));
    parse_millis(text).map(Some).map_err(problem)
}

/// `replication`: Kafka counts replicas in 16 bits.
pub(crate) fn replication(fields: Fields<'_>) -> Result<Option<u32>, CatalogError> {
    let replication = fields.count("replication")?;
    if replication.is_some_and(|count| count > i16::MAX as u32) {
        let place = fields.node("replication").map_or(fields.at, |node| node.at);
        return Err(CatalogError::new(place, format!("replication is at most {}", i16::MAX)));
    }
    Ok(replication)
}
