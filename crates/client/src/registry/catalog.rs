//! Requests with which `plan` and `apply` identify a registry and bring a subject to its declared state.

use reqwest::Method;
use serde_json::{Value, json};

use super::ask::part;
use super::{LENIENT, NewSchema, Registry, RegistryError, config_path, schema, unless_missing};

const PROTECTED: &str = "protected";

/// Settings of a subject beside its compatibility level; none for one that is not set, or is not to change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SubjectSettings {
    /// Whether `compatibilityPolicy` is LENIENT.
    pub is_lenient: Option<bool>,
    /// Whether new versions need AlterConfigs.
    pub is_protected: Option<bool>,
}

impl Registry {
    /// The id of the Kafka cluster that stores the schemas; none if the registry does not report it.
    ///
    /// # Errors
    /// The registry cannot be reached.
    pub async fn cluster_id(&self) -> Result<Option<String>, RegistryError> {
        let response = self.get_optional("/v1/metadata/id").await?;
        Ok(response["scope"]["clusters"]["kafka-cluster"].as_str().map(str::to_owned))
    }

    /// Whether the registry has the setting `protected`, which Confluent's does not.
    ///
    /// # Errors
    /// The registry cannot be reached.
    pub async fn can_protect(&self) -> Result<bool, RegistryError> {
        let response = self.get_optional("/v1/metadata/extensions").await?;
        Ok(response.as_array().is_some_and(|names| names.iter().any(|name| name == PROTECTED)))
    }

    /// The topics that validate with a subject, with `None` for those that the user may not describe. The outer `None` is a registry
    /// that does not tell.
    ///
    /// # Errors
    /// The registry cannot be reached.
    pub async fn validating_topics(&self, subject: &str) -> Result<Option<Vec<Option<String>>>, RegistryError> {
        let response = self.get_optional(&format!("/v1/validating-topics/{}", part(subject))).await?;
        Ok(serde_json::from_value(response).ok())
    }

    /// The settings of a subject, or the global ones.
    ///
    /// # Errors
    /// The registry cannot be reached, or refuses.
    pub async fn subject_settings(&self, subject: Option<&str>) -> Result<SubjectSettings, RegistryError> {
        let response = unless_missing(self.get(&config_path(subject)).await)?.unwrap_or_default();
        Ok(SubjectSettings {
            is_lenient: response["compatibilityPolicy"].as_str().map(|policy| policy == LENIENT),
            is_protected: response[PROTECTED].as_bool(),
        })
    }

    /// Changes the settings that are given.
    ///
    /// # Errors
    /// The registry cannot be reached, or refuses.
    pub async fn configure(&self, subject: &str, settings: SubjectSettings) -> Result<(), RegistryError> {
        let mut body = json!({});
        if let Some(is_lenient) = settings.is_lenient {
            body["compatibilityPolicy"] = json!(if is_lenient { LENIENT } else { "STRICT" });
        }
        if let Some(is_protected) = settings.is_protected {
            body[PROTECTED] = json!(is_protected);
        }
        self.connections.ask(Method::PUT, &config_path(Some(subject)), Some(body)).await.map(drop)
    }

    /// The numbers of a subject's versions; with `deleted`, also of the soft-deleted ones.
    ///
    /// # Errors
    /// The subject does not exist, or the registry cannot be reached.
    pub async fn version_numbers(&self, subject: &str, deleted: bool) -> Result<Vec<i32>, RegistryError> {
        let query = if deleted { "?deleted=true" } else { "" };
        Ok(schema::numbers(&self.get(&format!("/subjects/{}/versions{query}", part(subject))).await?))
    }

    /// Registers the schema of an older version as the newest version. Older registries ignore this request.
    ///
    /// # Errors
    /// As [`Registry::register`].
    pub async fn register_again(&self, subject: &str, schema: &NewSchema) -> Result<(), RegistryError> {
        let mut body = schema.body();
        body["version"] = json!(-1);
        self.connections.ask(Method::POST, &format!("/subjects/{}/versions", part(subject)), Some(body)).await.map(drop)
    }

    /// Null for a route that the registry, or a proxy before it, does not serve.
    async fn get_optional(&self, path: &str) -> Result<Value, RegistryError> {
        match self.get(path).await {
            Err(RegistryError::Refused { .. } | RegistryError::NoRegistry { .. }) => Ok(Value::Null),
            response => response,
        }
    }
}
