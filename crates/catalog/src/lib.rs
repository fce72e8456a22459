//! Topics as code: YAML files say what must exist and who may reach it.
//!
//! [`Catalog::parse`] reads the text strictly: an unknown key, a repeated one or a value of the wrong kind is an error
//! with its line and column. Nothing is read from files or the environment here: of a password the catalog knows where
//! it is to be found, and never what it is. [`Catalog::acls`] is what its credentials come to; [`Catalog::warnings`]
//! says what looks wrong and is allowed.

mod access;
mod acl;
mod archive;
mod catalog;
mod config;
mod credential;
mod dead_letter;
mod doubts;
mod error;
mod fields;
mod group;
mod merge;
mod name_rules;
mod naming;
mod queue;
mod quota;
mod schema;
mod shorthands;
mod tiering;
mod topic;
mod units;
mod yaml;

pub use access::{AccessResource, DeclaredAcl, DeclaredOperation};
pub use acl::AclDeclaration;
pub use archive::ArchiveDeclaration;
pub use catalog::{Catalog, ClusterDeclaration};
pub use config::{is_group_setting, is_topic_setting, topic_default};
pub use credential::{Credential, PasswordSource};
pub use dead_letter::{DeadLetter, DeadLetterTopic, dead_letter_retention_ms};
pub use doubts::CatalogWarning;
pub use error::CatalogError;
pub use group::GroupDeclaration;
pub use merge::CatalogFile;
pub use name_rules::NameRules;
pub use naming::{GroupStyle, NamingPolicy, TopicStyle};
pub use queue::QueueDeclaration;
pub use quota::QuotaDeclaration;
pub use schema::{ReferenceDeclaration, SchemaDeclaration, SchemaEvolution, SchemaSource};
pub use stream_metadata::config_def::default_min_insync_replicas;
pub use stream_metadata::config_def::{DEAD_LETTER_ENABLE_KEY, DEAD_LETTER_TOPIC_KEY, retention_groups};
pub use stream_metadata::deletion_protection;
pub use stream_metadata::image::{ARCHIVE_GAP_KEY, ARCHIVE_GROUP_KEY, ARCHIVE_KEY};
pub use tiering::{TIERING_KEY, Tiering};
pub use topic::{
    Compatibility, DEAD_LETTER_KEY, DEFAULT_DEAD_LETTER_TOPIC, KEY_FIELD_KEY, RETENTION_KEY, TopicDeclaration,
    VALIDATION_KEY, Validation,
};
pub use units::{format_millis, parse_size};
pub use yaml::Position;
