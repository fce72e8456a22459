//! The metadata image, its records' replay, the controller that decides new records, and the one
//! table of configuration keys.
//!
//! [`MetadataImage`] is what the metadata log says: an immutable value, cheap to clone, changed only
//! by [`MetadataImage::replay`]. [`Controller`] reads an image and proposes records; it changes
//! nothing. [`config_def`] names every configuration key, its type, default and scope.

pub mod acl;
pub mod adoption;
pub mod commands;
pub mod config_def;
pub mod image;
pub mod partition_events;
pub mod recovery;

pub mod deletion_protection;
mod error;
pub mod features;
pub mod migration;
mod record;
pub mod restore;
pub mod suspended_deletion;

pub use commands::{ApiError, Command, Controller, Decision, RandomSource, Reply};
pub use error::MetadataError;
pub use image::{
    Acls, BrokerRegistration, ConfigResource, ConfigResourceType, ControllerRegistration, Endpoint,
    LeaderRecoveryState, MetadataImage, PartitionImage, SecurityProtocol, SupportedVersions, TopicChanges, TopicImage,
    TopicsImage,
};
pub use record::{MetadataRecord, decode_entry, encode_entry};
