//! A client of the schema registry: this broker's, or Confluent's, whose REST API both speak.
//!
//! - [`Registry`] is cheap to clone and shares its connections. It follows no redirects and asks no proxies.
//! - A login is only shown over TLS, or to the machine that the client runs on.

mod ask;
mod catalog;
mod error;
mod schema;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use ask::{Connections, part};
pub use catalog::SubjectSettings;
pub use error::RegistryError;
pub use schema::{NewSchema, SchemaId, SchemaReference, SchemaType, SchemaVersion, VersionChoice};
use settings::Settings;

/// Schemas in one answer of a list.
const PAGE: usize = 200;

/// A schema registry.
#[derive(Clone, Debug)]
pub struct Registry {
    connections: Arc<Connections>,
}

/// The error of a subject without a mode of its own.
const NO_MODE: i64 = 40409;
const LENIENT: &str = "LENIENT";

/// Whether a schema could be the next version of its subject.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Compatibility {
    /// Whether it could.
    pub is_compatible: bool,
    /// Why not, each in a sentence or two.
    pub reasons: Vec<String>,
}

impl Registry {
    /// The registry at `urls`, of which the first that can be reached is asked. Login and TLS are those of client
    /// properties; each request gets `timeout`. Nothing is connected yet.
    ///
    /// # Errors
    /// For what is no address, and for properties that cannot be honoured.
    pub fn new(
        urls: &str,
        properties: &BTreeMap<String, String>,
        timeout: Duration,
    ) -> Result<Registry, RegistryError> {
        let settings = Settings::read(urls, properties)?;
        Ok(Registry { connections: Arc::new(Connections::new(settings, timeout)) })
    }

    /// What the properties allow and is better not done.
    pub fn warnings(&self) -> &[String] {
        self.connections.warnings()
    }

    /// Whether it is sent the same password or token as the brokers.
    pub fn has_brokers_login(&self) -> bool {
        self.connections.has_brokers_login()
    }

    /// Where it is; of several addresses the first.
    pub fn address(&self) -> String {
        self.connections.address()
    }

    /// `/metrics`, if the address is a broker's HTTP listener. That takes the same TLS settings and credentials as its registry.
    ///
    /// # Errors
    /// The listener cannot be reached, or refuses.
    pub async fn metrics(&self) -> Result<String, RegistryError> {
        self.connections.text("/metrics").await
    }

    /// The names of the subjects.
    ///
    /// # Errors
    /// As of every question: nobody answers, or the registry refuses.
    pub async fn subjects(&self) -> Result<Vec<String>, RegistryError> {
        let answer = self.get("/subjects").await?;
        let names = answer.as_array().ok_or_else(|| self.unreadable())?;
        Ok(names.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }

    /// Every version of every subject, if wanted with those that were deleted and not for good.
    ///
    /// # Errors
    /// Nobody answers, or the registry refuses.
    pub async fn versions(&self, deleted: bool) -> Result<Vec<SchemaVersion>, RegistryError> {
        Ok(self.described_versions(deleted).await?.into_iter().map(|(version, _)| version).collect())
    }

    /// The same, each with the registry's whole response.
    ///
    /// # Errors
    /// As [`Registry::versions`].
    pub async fn described_versions(&self, deleted: bool) -> Result<Vec<(SchemaVersion, Value)>, RegistryError> {
        let mut seen = BTreeSet::new();
        let mut versions = Vec::new();
        loop {
            let offset = versions.len();
            let path = format!("/schemas?deleted={deleted}&offset={offset}&limit={PAGE}");
            let page = self.get(&path).await?;
            for described in page.as_array().ok_or_else(|| self.unreadable())? {
                let version = SchemaVersion::read(described).ok_or_else(|| self.unreadable())?;
                if seen.insert((version.subject.clone(), version.version)) {
                    versions.push((version, described.clone()));
                }
            }
            // The end; or a registry that does not know pages, and has given everything at once.
            if versions.len() < offset + PAGE {
                return Ok(versions);
            }
        }
    }

    /// A version of a subject, with the registry's whole answer.
    ///
    /// # Errors
    /// There is none, nobody answers, or the registry refuses.
    pub async fn version(
        &self,
        subject: &str,
        version: VersionChoice,
    ) -> Result<(SchemaVersion, Value), RegistryError> {
        let answer = self.get(&format!("/subjects/{}/versions/{version}", part(subject))).await?;
        Ok((SchemaVersion::read(&answer).ok_or_else(|| self.unreadable())?, answer))
    }

    /// The latest version of a subject, if it has one.
    ///
    /// # Errors
    /// Nobody answers, or the registry refuses.
    pub async fn latest(&self, subject: &str) -> Result<Option<SchemaVersion>, RegistryError> {
        let found = self.version(subject, VersionChoice::Latest).await;
        Ok(unless_missing(found)?.map(|(version, _)| version))
    }

    /// The registry's whole answer about the schema of an id; its text is `schema`.
    ///
    /// # Errors
    /// There is none, nobody answers, or the registry refuses.
    pub async fn schema_of_id(&self, id: i32) -> Result<Value, RegistryError> {
        self.get(&format!("/schemas/ids/{id}")).await
    }

    /// The schema that a record names, if the registry has it. Its subject is empty, and its version and id are 0.
    ///
    /// # Errors
    /// The registry cannot be reached, or denies the request.
    pub async fn writer_schema(&self, id: SchemaId) -> Result<Option<SchemaVersion>, RegistryError> {
        let kind = if matches!(id, SchemaId::Id(_)) { "ids" } else { "guids" };
        let Some(response) = unless_missing(self.get(&format!("/schemas/{kind}/{id}")).await)? else { return Ok(None) };
        let Value::Object(mut fields) = response else { return Err(self.unreadable()) };
        fields.extend([("subject".into(), json!("")), ("version".into(), json!(0)), ("id".into(), json!(0))]);
        SchemaVersion::read(&fields.into()).map(Some).ok_or_else(|| self.unreadable())
    }

    /// The version of a subject that has this schema.
    ///
    /// # Errors
    /// The schema is none, nobody answers, or the registry refuses.
    pub async fn lookup(
        &self,
        subject: &str,
        schema: &NewSchema,
        normalize: bool,
    ) -> Result<Option<SchemaVersion>, RegistryError> {
        let path = format!("/subjects/{}?normalize={normalize}", part(subject));
        let answer = unless_missing(self.connections.ask(Method::POST, &path, Some(schema.body())).await)?;
        answer.map(|answer| SchemaVersion::read(&answer).ok_or_else(|| self.unreadable())).transpose()
    }

    /// Registers a schema as the next version of a subject, unless one has it already; its id.
    ///
    /// # Errors
    /// The schema is none or not compatible, nobody answers, or the registry refuses.
    pub async fn register(&self, subject: &str, schema: &NewSchema, normalize: bool) -> Result<i32, RegistryError> {
        let path = format!("/subjects/{}/versions?normalize={normalize}", part(subject));
        let answer = self.connections.ask(Method::POST, &path, Some(schema.body())).await?;
        schema::number(&answer["id"]).ok_or_else(|| self.unreadable())
    }

    /// Registers a version that another registry has `described`, with its id and number. The subject is in IMPORT mode meanwhile.
    ///
    /// # Errors
    /// The id or the number stands for another schema, or the registry cannot be reached or refuses.
    pub async fn import(&self, subject: &str, described: &Value) -> Result<(), RegistryError> {
        let fields = ["id", "version", "schemaType", "schema", "references", "metadata", "ruleSet"];
        let body = fields.into_iter().filter_map(|name| Some((name, described.get(name)?.clone()))).collect();
        let mode_path = format!("/mode/{}", part(subject));
        let before = match self.get(&mode_path).await {
            Err(error) if error.is_missing() || error.code() == Some(NO_MODE) => None,
            mode => Some(mode?).filter(|mode| mode["mode"] != "IMPORT"),
        };
        self.connections.ask(Method::PUT, &format!("{mode_path}?force=true"), Some(json!({"mode": "IMPORT"}))).await?;
        let registered =
            self.connections.ask(Method::POST, &format!("/subjects/{}/versions", part(subject)), Some(body)).await;
        let restored =
            self.connections.ask(if before.is_some() { Method::PUT } else { Method::DELETE }, &mode_path, before).await;
        registered.and(restored).map(drop)
    }

    /// Whether a schema could be registered, as the subject's level wants it.
    ///
    /// # Errors
    /// The schema is none, nobody answers, or the registry refuses to say.
    pub async fn compatible(
        &self,
        subject: &str,
        schema: &NewSchema,
        normalize: bool,
    ) -> Result<Compatibility, RegistryError> {
        let path = format!("/compatibility/subjects/{}/versions?verbose=true&normalize={normalize}", part(subject));
        let answer = match self.connections.ask(Method::POST, &path, Some(schema.body())).await {
            // The first version fits whatever it is.
            Err(error) if error.is_missing() => json!({"is_compatible": true}),
            answer => answer?,
        };
        let is_compatible = answer["is_compatible"].as_bool().ok_or_else(|| self.unreadable())?;
        let messages = answer["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Ok(Compatibility { is_compatible, reasons: schema::reasons(messages) })
    }

    /// The compatibility level that was set for a subject, or for all.
    ///
    /// # Errors
    /// Nobody answers, or the registry refuses.
    pub async fn level(&self, subject: Option<&str>) -> Result<Option<String>, RegistryError> {
        self.read_level(&config_path(subject)).await
    }

    /// The compatibility level that counts for a subject, whoever it was set for.
    ///
    /// # Errors
    /// Nobody answers, or the registry refuses.
    pub async fn level_in_force(&self, subject: &str) -> Result<Option<String>, RegistryError> {
        match self.read_level(&format!("{}?defaultToGlobal=true", config_path(Some(subject)))).await? {
            Some(level) => Ok(Some(level)),
            None => self.level(None).await,
        }
    }

    async fn read_level(&self, path: &str) -> Result<Option<String>, RegistryError> {
        let answer = unless_missing(self.get(path).await)?;
        Ok(answer.and_then(|answer| answer["compatibilityLevel"].as_str().map(str::to_owned)))
    }

    /// Sets the compatibility level of a subject, or of all that have none of their own.
    ///
    /// # Errors
    /// There is no such level, nobody answers, or the registry refuses.
    pub async fn set_level(&self, subject: Option<&str>, level: &str) -> Result<(), RegistryError> {
        let body = json!({"compatibility": level});
        self.connections.ask(Method::PUT, &config_path(subject), Some(body)).await.map(drop)
    }

    /// Has JSON schemas of a subject compared as if objects had the fields that they list and no others.
    ///
    /// # Errors
    /// Nobody answers, or the registry refuses.
    pub async fn set_lenient(&self, subject: &str) -> Result<(), RegistryError> {
        let body = json!({"compatibilityPolicy": LENIENT});
        self.connections.ask(Method::PUT, &config_path(Some(subject)), Some(body)).await.map(drop)
    }

    /// Deletes a subject or one of its versions; the versions that were. Only with `permanent` they cannot be read any
    /// more: what was deleted before is then deleted for good.
    ///
    /// # Errors
    /// It does not exist or another schema needs it, nobody answers, or the registry refuses.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<VersionChoice>,
        permanent: bool,
    ) -> Result<Vec<i32>, RegistryError> {
        let mut path = format!("/subjects/{}", part(subject));
        match version {
            Some(VersionChoice::Number(number)) => path.push_str(&format!("/versions/{number}")),
            // For registries the latest version to delete may be one that was deleted already.
            Some(VersionChoice::Latest) => {
                let (latest, _) = self.version(subject, VersionChoice::Latest).await?;
                path.push_str(&format!("/versions/{}", latest.version));
            }
            None => {}
        }
        let deleted = match self.connections.ask(Method::DELETE, &path, None).await {
            Err(error) if permanent && error.is_deleted_already() => Vec::new(),
            answer => schema::numbers(&answer?),
        };
        if !permanent {
            return Ok(deleted);
        }
        path.push_str("?permanent=true");
        Ok(schema::numbers(&self.connections.ask(Method::DELETE, &path, None).await?))
    }

    async fn get(&self, path: &str) -> Result<Value, RegistryError> {
        self.connections.ask(Method::GET, path, None).await
    }

    fn unreadable(&self) -> RegistryError {
        self.connections.unreadable()
    }
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", part(subject)))
}

/// None for what the registry does not have.
fn unless_missing<T>(answer: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error),
    }
}
