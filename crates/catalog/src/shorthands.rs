//! `dedup` and `retention_groups` of a topic, which stand for keys of its `config`.

use std::collections::BTreeMap;

use stream_metadata::config_def::dedup::{ID_KEY, WINDOW_KEY};
use stream_metadata::config_def::retention_groups::{GROUPS_KEY, MAX_BYTES_KEY};
use stream_metadata::config_def::{topic_key, validate_value};

use crate::error::CatalogError;
use crate::fields::{Fields, text};
use crate::units::plain_value;
use crate::yaml::{Node, Value};

type Config = BTreeMap<String, String>;

/// `dedup: ID`, `dedup: off` or `dedup: {id, window}`.
pub(crate) fn add_dedup(topic: Fields<'_>, config: &mut Config) -> Result<(), CatalogError> {
    let Some(mut node) = topic.node("dedup") else { return Ok(()) };
    if let Value::Map(_) = node.value {
        let fields = Fields::of(node, "dedup", &["id", "window"])?;
        if let Some(window) = fields.node("window") {
            set(config, WINDOW_KEY, window, text(window, "window")?)?;
        }
        node = fields.node("id").ok_or_else(|| CatalogError::new(fields.at, "dedup needs an id, such as value:/id"))?;
    }
    match text(node, "the id of dedup")? {
        "off" => set(config, ID_KEY, node, ""),
        "false" | "no" | "none" => Err(CatalogError::new(node.at, "to turn deduplication off, write dedup: off")),
        _ if config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) => {
            Err(CatalogError::new(node.at, "a compacted topic cannot be deduplicated"))
        }
        id => set(config, ID_KEY, node, id),
    }
}

/// `retention_groups: [GROUP]` or `retention_groups: {groups, max_bytes}`.
pub(crate) fn add_retention_groups(topic: Fields<'_>, config: &mut Config) -> Result<(), CatalogError> {
    let Some(node) = topic.node("retention_groups") else { return Ok(()) };
    let groups = if let Value::Map(_) = node.value {
        let fields = Fields::of(node, "retention_groups", &["groups", "max_bytes"])?;
        if let Some(bytes) = fields.node("max_bytes") {
            set(config, MAX_BYTES_KEY, bytes, text(bytes, "max_bytes")?)?;
        }
        fields.node("groups").ok_or_else(|| CatalogError::new(node.at, "retention_groups needs groups"))?;
        fields.texts("groups")?
    } else {
        topic.texts("retention_groups")?
    };
    if let Some((at, _)) = groups.iter().find(|(_, group)| group.trim().is_empty() || group.contains(',')) {
        return Err(CatalogError::new(*at, "a group in retention_groups needs a name without a comma"));
    }
    set(config, GROUPS_KEY, node, &groups.iter().map(|(_, group)| *group).collect::<Vec<_>>().join(","))
}

fn set(config: &mut Config, key: &str, node: &Node, value: &str) -> Result<(), CatalogError> {
    let value = plain_value(key, value);
    let row = topic_key(key).expect("a shorthand stands for a known key");
    validate_value(row, &value).map_err(|reason| CatalogError::new(node.at, reason))?;
    match config.insert(key.to_owned(), value) {
        Some(_) => Err(CatalogError::new(node.at, format!("this and {key} in config are the same; keep one"))),
        None => Ok(()),
    }
}
