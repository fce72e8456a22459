//! The whole catalog.

use std::collections::BTreeSet;
use std::path::Path;

use crate::acl::AclDeclaration;
use crate::credential::Credential;
use crate::dead_letter::{DeadLetter, DeadLetterTopic};
use crate::error::CatalogError;
use crate::fields::{Fields, list, map, text};
use crate::group::GroupDeclaration;
use crate::merge::{CatalogFile, merge};
use crate::naming::NamingPolicy;
use crate::queue::QueueDeclaration;
use crate::quota::QuotaDeclaration;
use crate::schema::{SchemaDeclaration, SchemaEvolution, in_order};
use crate::topic::{TopicDeclaration, VALUE_SUFFIX, Validation};
use crate::yaml::{self, Node, Position, Value};

/// What must exist, and who may reach it. Every name in it follows its `naming`.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// `cluster`
    pub cluster: Option<ClusterDeclaration>,
    /// `naming`
    pub naming: NamingPolicy,
    /// `dead_letter`
    pub dead_letter: Option<DeadLetter>,
    /// `topics`, in the order of the file.
    pub topics: Vec<TopicDeclaration>,
    /// `schemas`, each after those that it uses. Those of the topics are not among them.
    pub schemas: Vec<SchemaDeclaration>,
    /// `schema_evolution`
    pub schema_evolution: SchemaEvolution,
    /// `groups`, in the order of the file.
    pub groups: Vec<GroupDeclaration>,
    /// `queues`, in the order of the file.
    pub queues: Vec<QueueDeclaration>,
    /// `credentials`, in the order of the file; no username twice.
    pub credentials: Vec<Credential>,
    /// `acls`, in the order of the file. Those of the credentials are not among them.
    pub acls: Vec<AclDeclaration>,
    /// `quotas`, in the order of the file; nobody twice.
    pub quotas: Vec<QuotaDeclaration>,
    /// The parts that the file has.
    parts: Vec<&'static str>,
}

/// The only cluster that a catalog is for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterDeclaration {
    /// Where the id is.
    pub at: Position,
    /// The cluster id.
    pub id: String,
}

/// The keys of a file.
const PARTS: [&str; 11] = [
    "naming",
    "dead_letter",
    "topics",
    "schemas",
    "groups",
    "queues",
    "credentials",
    "acls",
    "quotas",
    "schema_evolution",
    "cluster",
];

impl Catalog {
    /// Reads the text of the file.
    ///
    /// # Errors
    /// The first thing that is wrong, with its place.
    pub fn parse(text: &str) -> Result<Catalog, CatalogError> {
        Catalog::parse_files(&[CatalogFile { name: "", directory: Path::new(""), text }])
    }

    /// Reads several files as one catalog. The rules of each, such as `naming`, hold for all.
    ///
    /// # Errors
    /// The first thing that is wrong, or in which two files conflict, with its place.
    pub fn parse_files(files: &[CatalogFile<'_>]) -> Result<Catalog, CatalogError> {
        let mut root = Node { at: Position::start(0), value: Value::Null };
        for (index, file) in files.iter().enumerate() {
            // Before the merge, which would call a file that is no catalog a conflict.
            let tree = yaml::parse(index, file.text)?;
            Fields::of(&tree, "a catalog", &PARTS)?;
            merge(files, &[], &mut root, tree)?;
        }
        Catalog::of_tree(&root)
    }

    fn of_tree(root: &Node) -> Result<Catalog, CatalogError> {
        let fields = Fields::of(root, "a catalog", &PARTS)?;
        let parts = PARTS.into_iter().filter(|part| fields.node(part).is_some()).collect();
        let mut catalog = Catalog { parts, cluster: cluster(root)?, ..Catalog::default() };
        if let Some(node) = fields.node("naming") {
            catalog.naming = NamingPolicy::parse(node)?;
        }
        catalog.dead_letter = fields.node("dead_letter").map(DeadLetter::parse).transpose()?;
        if let Some(node) = fields.node("topics") {
            for entry in map(node, "topics")? {
                catalog.topics.push(TopicDeclaration::parse(entry.at, &entry.key, &entry.node)?);
            }
        }
        if let Some(node) = fields.node("schemas") {
            catalog.schemas = catalog.schemas_of(node)?;
        }
        if let Some(node) = fields.node("schema_evolution") {
            catalog.schema_evolution = SchemaEvolution::parse(node)?;
        }
        if let Some(node) = fields.node("groups") {
            for entry in map(node, "groups")? {
                catalog.groups.push(GroupDeclaration::parse(entry.at, &entry.key, &entry.node)?);
            }
        }
        if let Some(node) = fields.node("credentials") {
            catalog.credentials = credentials(node)?;
        }
        if let Some(node) = fields.node("acls") {
            let items = list(node, "acls", "principal, allow, topic, ...")?;
            catalog.acls = items.iter().map(AclDeclaration::parse).collect::<Result<_, _>>()?;
        }
        if let Some(node) = fields.node("quotas") {
            catalog.quotas = quotas(node)?;
        }
        catalog.check_names()?;
        if let Some(node) = fields.node("queues") {
            map(node, "queues")?.iter().try_for_each(|entry| catalog.add_queue(entry.at, &entry.key, &entry.node))?;
        }
        Ok(catalog)
    }

    /// Whether the file has this part, though it may be empty. What it does not have is nothing that it says anything about.
    pub fn has(&self, part: &str) -> bool {
        self.parts.contains(&part)
    }

    /// Whether the file declares no resource. It may have empty parts, or only rules for names.
    pub fn is_empty(&self) -> bool {
        let Catalog { topics, schemas, groups, queues, credentials, acls, quotas, .. } = self;
        let counts =
            [topics.len(), schemas.len(), groups.len(), queues.len(), credentials.len(), acls.len(), quotas.len()];
        counts == [0; 7] && self.dead_letter.is_none()
    }

    /// Every topic that must exist: those of `topics`, then those for dead letters that are not among them.
    pub fn all_topics(&self) -> Vec<TopicDeclaration> {
        let mut topics = self.topics.clone();
        let Some(dead_letter) = &self.dead_letter else { return topics };
        for topic in topics.iter_mut().filter(|topic| topic.validation == Validation::DeadLetter) {
            topic.dead_letter_topic = Some(dead_letter.topic.of(&topic.name));
        }
        let names: Vec<String> = match &dead_letter.topic {
            DeadLetterTopic::One(name) => vec![name.clone()],
            per_topic => {
                let sources = self.topics.iter().map(|topic| topic.name.as_str());
                // What takes dead letters has none of its own.
                let sources = sources.filter(|name| per_topic.source_of(name).is_none());
                sources.map(|name| per_topic.of(name)).collect()
            }
        };
        for name in names {
            match topics.iter_mut().find(|topic| topic.name == name) {
                Some(topic) => dead_letter.complete(topic),
                None => topics.push(dead_letter.declaration(name)),
            }
        }
        topics
    }

    fn schemas_of(&self, node: &Node) -> Result<Vec<SchemaDeclaration>, CatalogError> {
        let mut schemas = Vec::new();
        for entry in map(node, "schemas")? {
            let mut topics = self.topics.iter().filter(|topic| topic.schema.is_some());
            let source = entry.key.strip_suffix(VALUE_SUFFIX);
            if let Some(topic) = topics.find(|topic| source == Some(topic.name.as_str())) {
                let problem = format!("topic {} has this schema already; keep one", topic.name);
                return Err(CatalogError::new(entry.at, problem));
            }
            schemas.push(SchemaDeclaration::parse(entry.at, &entry.key, &entry.node)?);
        }
        in_order(schemas)
    }

    fn check_names(&self) -> Result<(), CatalogError> {
        let topic =
            |at: Position, name: &str| self.naming.check_topic(name).map_err(|problem| CatalogError::new(at, problem));
        let group =
            |at: Position, name: &str| self.naming.check_group(name).map_err(|problem| CatalogError::new(at, problem));
        for declared in &self.topics {
            topic(declared.at, &declared.name)?;
        }
        for declared in &self.groups {
            group(declared.at, &declared.name)?;
            declared.topics.iter().try_for_each(|name| self.check_reached(declared.at, name))?;
        }
        for credential in &self.credentials {
            credential.topics().try_for_each(|name| self.check_reached(credential.at, name))?;
            credential.groups.iter().try_for_each(|name| group(credential.at, name))?;
        }
        if let Some(DeadLetter { at, topic: DeadLetterTopic::One(name), .. }) = &self.dead_letter {
            topic(*at, name)?;
        }
        Ok(())
    }

    /// A topic that somebody reaches; those of dead letters may have names of their own.
    fn check_reached(&self, at: Position, name: &str) -> Result<(), CatalogError> {
        let source = self.dead_letter.as_ref().and_then(|part| part.topic.source_of(name));
        if source.is_some_and(|source| self.naming.check_topic(source).is_ok()) {
            return Ok(());
        }
        self.naming.check_topic(name).map_err(|problem| CatalogError::new(at, problem))
    }
}

/// Unlike other keys, an empty `cluster` is an error: a template that failed to fill it in must not lift the guard.
fn cluster(root: &Node) -> Result<Option<ClusterDeclaration>, CatalogError> {
    let Some(entry) = map(root, "a catalog")?.iter().find(|entry| entry.key == "cluster") else { return Ok(None) };

    match text(&entry.node, "cluster") {
        Ok(id) if !id.is_empty() => Ok(Some(ClusterDeclaration { at: entry.node.at, id: id.to_owned() })),
        _ => Err(CatalogError::new(entry.at, "cluster must be the id that 'hanzo-stream cluster status' prints")),
    }
}

fn credentials(node: &Node) -> Result<Vec<Credential>, CatalogError> {
    let items = list(node, "credentials", "username, password_env, ...")?;
    let mut seen = BTreeSet::new();
    let mut credentials = Vec::with_capacity(items.len());
    for item in items {
        let credential = Credential::parse(item)?;
        if !seen.insert(credential.username.clone()) {
            return Err(CatalogError::new(
                credential.at,
                format!("the username {} is given twice", credential.username),
            ));
        }
        credentials.push(credential);
    }
    Ok(credentials)
}

fn quotas(node: &Node) -> Result<Vec<QuotaDeclaration>, CatalogError> {
    let mut quotas: Vec<QuotaDeclaration> = Vec::new();
    for item in list(node, "quotas", "user, producer_byte_rate, ...")? {
        let quota = QuotaDeclaration::parse(item)?;
        if let Some(first) = quotas.iter().find(|other| other.entity == quota.entity) {
            let problem = format!("these have quotas on line {} already; write them in one entry", first.at.line);
            return Err(CatalogError::new(quota.at, problem));
        }
        quotas.push(quota);
    }
    Ok(quotas)
}
