//! `hanzo.deletion.suspended`: no broker deletes by a configuration that may be outdated, until the operator has checked it.

use stream_codec::stored::metadata::ConfigRecord;

use crate::deletion_protection::is_on;
use crate::{ConfigResource, MetadataImage, MetadataRecord};

/// The key, which counts only as a dynamic value for all brokers.
pub const KEY: &str = "hanzo.deletion.suspended";
/// What the operator runs to end it.
pub const RESUME_COMMAND: &str = "hanzo-stream configs alter --all-brokers --delete hanzo.deletion.suspended";

/// The record that suspends deletion.
pub fn record() -> MetadataRecord {
    set(Some("true"))
}

/// The record that resumes it.
pub fn resume_record() -> MetadataRecord {
    set(None)
}

fn set(value: Option<&str>) -> MetadataRecord {
    let resource = ConfigResource::default_broker();
    let (resource_type, resource_name) = (resource.kind.code(), resource.name.into());
    ConfigRecord { resource_type, resource_name, name: KEY.into(), value: value.map(Into::into) }.into()
}

impl MetadataImage {
    /// Whether retention, compaction and deletion in the object store are suspended.
    pub fn is_deletion_suspended(&self) -> bool {
        self.configs().value(&ConfigResource::default_broker(), KEY).is_some_and(is_on)
    }
}
