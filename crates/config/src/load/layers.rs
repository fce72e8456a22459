//! Merges the sources of settings. The environment overrides the file, and flags override both.

use std::borrow::Cow;
use std::path::Path;

use super::Arguments;
use crate::environment::Environment;
use crate::error::ConfigError;
use crate::machine::Machine;
use crate::settings::{Settings, Source};
use crate::{classify, ephemeral, image, properties, volumes};

pub(crate) fn layer(
    arguments: &Arguments,
    file: Option<&[u8]>,
    environment: Environment,
    machine: &Machine,
) -> Result<Settings, ConfigError> {
    let mut settings = match (&arguments.config_file, file) {
        (Some(path), Some(bytes)) => of_file(path, bytes)?,
        _ => Settings::default(),
    };
    let bitnami = environment.bitnami;
    for setting in environment.settings {
        if setting.certain || classify::is_plausible(&setting.key) {
            settings.set(setting.key, &setting.text, setting.source);
        }
    }
    for (key, text) in &arguments.set {
        settings.set(key.trim(), text, Source::Flag("--set"));
    }
    if let Some(path) = &arguments.data_dir {
        settings.set("log.dirs", &path.to_string_lossy(), Source::Flag("--data-dir"));
    }
    if arguments.ephemeral {
        ephemeral::infer(&mut settings);
    }
    image::infer_listeners(&mut settings, machine);
    volumes::infer_log_dirs(&mut settings, bitnami, machine);
    Ok(settings)
}

/// The settings of the file, each with what Java reads there if that is something else.
fn of_file(path: &Path, bytes: &[u8]) -> Result<Settings, ConfigError> {
    let mut settings = Settings::default();
    let text = properties::decode(bytes)
        .map_err(|error| ConfigError::Unreadable { path: path.to_owned(), error: error.into() })?;
    let syntax = |line, problem: &str| ConfigError::Syntax { path: path.to_owned(), line, problem: problem.to_owned() };
    let properties = properties::parse(&text).map_err(|error| syntax(error.line, error.problem))?;
    // Only a file that is valid UTF-8 has two readings.
    let has_two = !text.is_ascii() && matches!(text, Cow::Borrowed(_));
    let as_java = if has_two { properties::parse(&properties::as_java(bytes)) } else { Ok(Vec::new()) };
    let as_java = as_java.unwrap_or_default();
    for property in properties {
        if property.key.is_empty() {
            return Err(syntax(property.line, "there is no key before the value; write KEY=VALUE"));
        }
        settings.set(&property.key, &property.value, Source::File { path: path.to_owned(), line: property.line });
        let java = as_java.iter().find(|java| java.line == property.line);
        if let Some(java) = java.filter(|java| java.value != property.value) {
            settings.set_as_java(&property.key, &java.value);
        }
    }
    Ok(settings)
}
