//! What the registry is asked. Brokers pass requests on to each other in this form.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{RegistryError, Subject};

/// A schema that somebody sends.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NewSchema {
    /// The text; an empty one asks for a change of metadata and rules of the newest version.
    pub schema: String,
    /// AVRO where it is not given.
    pub schema_type: Option<String>,
    /// Other schemas that it uses.
    pub references: Option<Vec<Reference>>,
    /// Kept as it is; if absent, that of the newest version.
    pub metadata: Option<Value>,
    /// The same: rules are for clients.
    pub rule_set: Option<Value>,
    /// In mode IMPORT only.
    pub id: Option<i32>,
    /// In mode IMPORT, and to make sure which version this becomes; -1 makes it the newest.
    pub version: Option<i32>,
}

/// Another schema by the name that this one uses for it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reference {
    /// The value of `$ref`, the file of an `import`, the full name of a type.
    pub name: String,
    /// Where it is registered.
    pub subject: String,
    /// Its version there; -1 is the newest.
    pub version: i32,
}

/// One version of a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum VersionChoice {
    /// The newest that is not deleted.
    Latest,
    /// This one.
    Number(i32),
}

impl VersionChoice {
    /// Reads it as it stands in a path.
    ///
    /// # Errors
    /// What is not a version.
    pub fn parse(text: &str) -> Result<VersionChoice, RegistryError> {
        match text.parse() {
            _ if text == "latest" => Ok(VersionChoice::Latest),
            Ok(-1) => Ok(VersionChoice::Latest),
            Ok(number) if number > 0 => Ok(VersionChoice::Number(number)),
            _ => {
                let shown: String = text.chars().take(40).collect();
                let message = format!(
                    "The specified version '{shown}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
                );
                Err(RegistryError::new(42202, message))
            }
        }
    }
}

/// How the text of a schema is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Format {
    /// As it is stored.
    #[default]
    Canonical,
    /// Protobuf as a FileDescriptorProto in base64.
    Serialized,
    /// Avro with the types of its references written out.
    Resolved,
    /// Protobuf without extensions and custom options.
    IgnoreExtensions,
}

/// What can be set for a subject, for a context or for all. What is not given stays.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    /// The level; also read by the name under which it is answered.
    #[serde(alias = "compatibilityLevel")]
    pub compatibility: Option<String>,
    /// STRICT or LENIENT.
    pub compatibility_policy: Option<String>,
    /// Whether schemas are normalized before they are registered or looked up.
    pub normalize: Option<bool>,
    /// Whether new versions of the subject need AlterConfigs, because a catalog declares it.
    pub protected: Option<bool>,
}

/// What is asked. Without a subject, config and mode are those of all.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Request {
    Subjects {
        prefix: Option<String>,
        deleted: bool,
        deleted_only: bool,
    },
    Versions {
        subject: Subject,
        deleted: bool,
        deleted_only: bool,
    },
    Version {
        subject: Subject,
        version: VersionChoice,
        deleted: bool,
        format: Format,
    },
    /// Soft-deleted versions too, as negative numbers.
    SignedVersions {
        subject: Subject,
    },
    ReferencedBy {
        subject: Subject,
        version: VersionChoice,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        deleted: bool,
    },
    /// The highest id of the subject's context.
    MaxId {
        subject: Option<Subject>,
    },
    Lookup {
        subject: Subject,
        schema: NewSchema,
        normalize: bool,
        deleted: bool,
    },
    SchemaById {
        id: i32,
        subject: Option<Subject>,
        format: Format,
    },
    SubjectsOf {
        id: i32,
        subject: Option<Subject>,
        deleted: bool,
    },
    VersionsOf {
        id: i32,
        subject: Option<Subject>,
        deleted: bool,
    },
    SchemaByGuid {
        guid: String,
        format: Format,
    },
    Schemas {
        prefix: Option<String>,
        deleted: bool,
        latest_only: bool,
        offset: usize,
        limit: Option<usize>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rule_type: Option<String>,
    },
    Contexts,
    Compatible {
        subject: Subject,
        version: Option<VersionChoice>,
        schema: NewSchema,
        normalize: bool,
        verbose: bool,
    },
    Config {
        subject: Option<Subject>,
        default_to_global: bool,
    },
    Mode {
        subject: Option<Subject>,
        default_to_global: bool,
    },
    Register {
        subject: Subject,
        schema: NewSchema,
        normalize: bool,
        /// Skips the compatibility check.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool,
    },
    DeleteSubject {
        subject: Subject,
        permanent: bool,
    },
    DeleteVersion {
        subject: Subject,
        version: VersionChoice,
        permanent: bool,
    },
    SetConfig {
        subject: Option<Subject>,
        settings: Settings,
    },
    DeleteConfig {
        subject: Option<Subject>,
    },
    SetMode {
        subject: Option<Subject>,
        mode: String,
        force: bool,
    },
    DeleteMode {
        subject: Option<Subject>,
        /// Also deletes the modes of the subjects in a context.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        recursive: bool,
    },
}

impl Request {
    /// Whether it may change something.
    #[must_use]
    pub fn is_change(&self) -> bool {
        matches!(
            self,
            Request::Register { .. }
                | Request::DeleteSubject { .. }
                | Request::DeleteVersion { .. }
                | Request::SetConfig { .. }
                | Request::DeleteConfig { .. }
                | Request::SetMode { .. }
                | Request::DeleteMode { .. }
        )
    }

    /// Whether a schema has to be read and compared for it, which takes milliseconds.
    #[must_use]
    pub fn is_long(&self) -> bool {
        match self {
            Request::Lookup { .. }
            | Request::Register { .. }
            | Request::Compatible { .. }
            | Request::Schemas { .. } => true,
            Request::Version { format, .. }
            | Request::SchemaById { format, .. }
            | Request::SchemaByGuid { format, .. } => *format != Format::Canonical,
            _ => false,
        }
    }

    /// The subject that it is about.
    #[must_use]
    pub fn subject(&self) -> Option<&Subject> {
        match self {
            Request::Versions { subject, .. }
            | Request::Version { subject, .. }
            | Request::SignedVersions { subject }
            | Request::ReferencedBy { subject, .. }
            | Request::Lookup { subject, .. }
            | Request::Compatible { subject, .. }
            | Request::Register { subject, .. }
            | Request::DeleteSubject { subject, .. }
            | Request::DeleteVersion { subject, .. } => Some(subject),
            Request::SchemaById { subject, .. }
            | Request::MaxId { subject }
            | Request::SubjectsOf { subject, .. }
            | Request::VersionsOf { subject, .. }
            | Request::Config { subject, .. }
            | Request::Mode { subject, .. }
            | Request::SetConfig { subject, .. }
            | Request::DeleteConfig { subject }
            | Request::SetMode { subject, .. }
            | Request::DeleteMode { subject, .. } => subject.as_ref(),
            Request::Subjects { .. } | Request::Schemas { .. } | Request::SchemaByGuid { .. } | Request::Contexts => {
                None
            }
        }
    }
}
