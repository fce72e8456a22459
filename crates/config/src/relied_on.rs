//! Refuses settings without an effect here that somebody relies on: ignoring them would lose, expose or fill something.

use stream_metadata::config_def;

use super::error::ConfigError;
use super::listener::list;
use super::reader::{Reader, invalid};

/// Refuses every such key that says something else than Kafka's default.
pub(crate) fn refuse(reader: Reader<'_>) -> Result<(), ConfigError> {
    for (key, setting) in reader.settings.iter() {
        let Some(row) = config_def::broker_key(key).filter(|row| !row.instead.is_empty()) else { continue };
        if !setting.text.is_empty() && !row.default.is_some_and(|default| default.eq_ignore_ascii_case(&setting.text)) {
            return Err(invalid(key, Some(setting), row.instead));
        }
    }
    const TIERING: &str = "remote.log.storage.system.enable";
    let is_broker = list(reader.text("process.roles").unwrap_or("broker")).any(|role| role == "broker");
    if reader.bool(TIERING)? && is_broker && reader.text("hanzo.store.url").is_none() {
        return Err(reader.invalid(TIERING, "tiered storage needs an object store; set hanzo.store.url"));
    }
    const STORAGE_CLASS: &str = "remote.log.storage.manager.class.name";
    if reader.bool(TIERING)? && reader.text(STORAGE_CLASS).is_some() {
        let problem = "Java storage plug-ins do not run here, and their segments cannot be read; remove the key";
        return Err(reader.invalid(STORAGE_CLASS, problem));
    }
    const METADATA: &str = "metadata.log.dir";
    let first = list(reader.text("log.dirs").or(reader.text("log.dir")).unwrap_or_default()).next();
    if reader.text(METADATA).is_some_and(|dir| first != Some(dir)) {
        return Err(reader.invalid(
            METADATA,
            "the metadata log is in the first directory of log.dirs; list this directory first there, or remove the key",
        ));
    }
    Ok(())
}
