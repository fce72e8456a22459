//! The topic keys of deduplication by event id.

use std::collections::BTreeMap;

use super::effective::Values;
use super::{StaticConfig, TieringConfig, list_items};
use crate::{ConfigResource, MetadataImage};

/// Where a record has its id.
pub const ID_KEY: &str = "hanzo.dedup.id";
/// How long an id is remembered.
pub const WINDOW_KEY: &str = "hanzo.dedup.window.ms";

const LOCATION_BYTES_MAX: usize = 1024;

/// A value of [`ID_KEY`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IdLocation {
    /// The record's key.
    Key,
    /// The last header with this name.
    Header(String),
    /// A field of the value, as in `hanzo.validation.key`.
    Value(String),
}

/// The keys of a topic that deduplicates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DedupSettings {
    /// [`ID_KEY`]
    pub id: IdLocation,
    /// [`WINDOW_KEY`]
    pub window_ms: i64,
    /// `hanzo.validation.subject`, whose schemas decode Avro and Protobuf values.
    pub subject: String,
}

impl IdLocation {
    /// `None` for the empty value, which turns deduplication off.
    pub(super) fn parse(value: &str) -> Result<Option<IdLocation>, String> {
        let reason = match value.split_once(':') {
            None if value.is_empty() => return Ok(None),
            None if value == "key" => return Ok(Some(IdLocation::Key)),
            _ if value.len() > LOCATION_BYTES_MAX => {
                return Err(format!("it has more than {LOCATION_BYTES_MAX} bytes"));
            }
            _ if value.contains(char::is_control) => "it must not contain control characters",
            _ if value.contains(',') => "it takes one location, not a list, such as value:/id",
            Some((_, name)) if name.starts_with(' ') => "remove the space after the colon",
            Some(("header", "")) => "the header's name is missing, as in header:event_id",
            Some(("header", name)) => return Ok(Some(IdLocation::Header(name.to_owned()))),
            Some(("value", path)) => match path_error(path) {
                None => return Ok(Some(IdLocation::Value(path.to_owned()))),
                Some(reason) => reason,
            },
            _ => "it must be value:PATH, header:NAME or key, such as value:/id",
        };
        Err(reason.to_owned())
    }
}

fn path_error(path: &str) -> Option<&'static str> {
    match path.strip_prefix('/') {
        None if path.is_empty() => Some("the path is missing, as in value:/id"),
        None if path.contains('/') || path.starts_with("$.") => Some("a path must begin with /, as in value:/data/id"),
        None if path.contains('.') => {
            Some("write a nested field as value:/data/id, and a name with a dot as value:/a.b")
        }
        Some(steps) if steps.split('/').any(str::is_empty) => Some("the path has an empty field name"),
        Some(steps) if steps.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) => {
            Some("in a path, write ~0 for ~ and ~1 for /")
        }
        _ => None,
    }
}

impl DedupSettings {
    /// `None` if it is off, also if the topic has become compacted through the brokers' default.
    pub fn of(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Option<DedupSettings> {
        let own = image.configs().get(&ConfigResource::topic(topic))?;
        let (id, values) = (IdLocation::parse(own.get(ID_KEY)?.trim()).ok()??, Values { image, config, own });
        let subject = values.text("hanzo.validation.subject").replace("{topic}", topic);
        (!has_policy(&values, "compact")).then(|| DedupSettings { id, window_ms: values.long(WINDOW_KEY), subject })
    }
}

/// Validates a topic's own keys together with the broker's defaults.
pub(crate) fn check(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
) -> Result<(), String> {
    let values = Values { image, config, own };
    if values.text(ID_KEY).is_empty() {
        return Ok(());
    }
    if has_policy(&values, "compact") {
        return Err(format!(
            "{ID_KEY} cannot be set for a topic whose cleanup.policy includes compact: a record that is written, deleted and \
             written again would stay deleted"
        ));
    }
    let (key, retention_ms) = match TieringConfig::of(&values) {
        Some(tiering) => ("local.retention.ms", tiering.local_retention_ms),
        None => ("retention.ms", values.long("retention.ms")),
    };
    let window_ms = values.long(WINDOW_KEY);
    if has_policy(&values, "delete") && (0..window_ms).contains(&retention_ms) {
        return Err(format!(
            "{WINDOW_KEY} ({window_ms}) must not exceed {key} ({retention_ms}): ids are read from the local log"
        ));
    }
    Ok(())
}

fn has_policy(values: &Values<'_>, policy: &str) -> bool {
    list_items(&values.text("cleanup.policy")).contains(&policy)
}
