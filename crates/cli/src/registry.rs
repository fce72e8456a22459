//! Where the schema registry is, and who asks it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use stream_client::Registry;

use crate::catalog::find_own_registry;
use crate::connection::{ConnectionArguments, TIMEOUT};
use crate::error::{CliError, Tried};
use crate::profile;
use crate::properties::registry_properties;

const VARIABLE: &str = "HANZO_STREAM_REGISTRY";
const DEFAULT: &str = "http://localhost:8081";
const BY_DEFAULT: &str = "the schema registry";
const URL: &str = "schema.registry.url";

/// Where the registry is and how long to try.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct RegistryArguments {
    /// The schema registry [default: schema.registry.url of --command-config or --profile, then
    /// $HANZO_STREAM_REGISTRY, then the cluster's own, or http://localhost:8081 if no cluster is named]
    #[arg(long, value_name = "URL", value_hint = clap::ValueHint::Url)]
    pub(crate) registry: Option<String>,

    #[command(flatten)]
    pub(crate) connection: ConnectionArguments,
}

impl RegistryArguments {
    /// The registry that is named, else that of the cluster that is named, else the default one.
    pub(crate) async fn registry(&self) -> Result<Registry, CliError> {
        let registry = self.silent_registry().await?;
        for warning in registry.warnings() {
            eprintln!("hanzo-stream: warning: {warning}");
        }
        Ok(registry)
    }

    /// As [`RegistryArguments::registry`], without a word about what is unsafe.
    pub(crate) async fn silent_registry(&self) -> Result<Registry, CliError> {
        let (named, connection) = (self.registry.as_deref(), &self.connection);
        if is_named(named, connection)? || !connection.names_cluster()? {
            return of_connection(named, connection);
        }
        Box::pin(find_own_registry(&connection.silent_client()?, connection)).await
    }

    /// Whether scripts read the output.
    pub(crate) fn is_json(&self) -> bool {
        self.connection.is_json()
    }
}

/// Names the registry that a command changes. On standard error, because scripts parse the output.
pub(crate) fn print_address(registry: &Registry) {
    eprintln!("schema registry: {}", registry.address());
}

/// The registry that an option names, or a file of client properties, or the environment.
pub(crate) fn registry(
    named: Option<&str>,
    properties: Option<&Path>,
    timeout: Option<Duration>,
) -> Result<Registry, CliError> {
    let properties = properties.map(registry_properties).transpose()?.unwrap_or_default();
    let variable = std::env::var(VARIABLE).ok();
    let (url, given_by) = place(named, &properties, variable.as_deref());
    Registry::new(url, &properties, timeout.unwrap_or(TIMEOUT)).tried(|| given_by.to_owned())
}

/// The registry of a command that talks to brokers, with the login that it has for them.
pub(crate) fn of_connection(named: Option<&str>, connection: &ConnectionArguments) -> Result<Registry, CliError> {
    let ConnectionArguments { command_config, profile, timeout, .. } = connection;
    let file = profile::properties_file(command_config.as_deref(), profile.as_deref())?;
    registry(named, file.as_deref(), *timeout)
}

/// Whether an option, the client properties or the environment name a registry.
pub(crate) fn is_named(named: Option<&str>, connection: &ConnectionArguments) -> Result<bool, CliError> {
    let file = profile::properties_file(connection.command_config.as_deref(), connection.profile.as_deref())?;
    let properties = file.as_deref().map(registry_properties).transpose()?.unwrap_or_default();
    Ok(place(named, &properties, std::env::var(VARIABLE).ok().as_deref()).1 != BY_DEFAULT)
}

/// Each address that the client properties or the environment name. Empty if they name none.
pub(crate) fn named_urls(connection: &ConnectionArguments) -> Result<Vec<String>, CliError> {
    let file = profile::properties_file(connection.command_config.as_deref(), connection.profile.as_deref())?;
    let properties = file.as_deref().map(registry_properties).transpose()?.unwrap_or_default();
    let variable = std::env::var(VARIABLE).ok();

    let (urls, given_by) = place(None, &properties, variable.as_deref());
    if given_by == BY_DEFAULT {
        return Ok(Vec::new());
    }
    Ok(urls.split(',').map(str::trim).filter(|url| !url.is_empty()).map(str::to_owned).collect())
}

/// Where the registry is, and who says so.
fn place<'a>(
    named: Option<&'a str>,
    properties: &'a BTreeMap<String, String>,
    variable: Option<&'a str>,
) -> (&'a str, &'static str) {
    let given = [(named, "--registry"), (properties.get(URL).map(String::as_str), URL), (variable, VARIABLE)];
    let first = given.into_iter().find_map(|(text, by)| Some((text.filter(|text| !text.trim().is_empty())?, by)));
    first.unwrap_or((DEFAULT, BY_DEFAULT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_for_this_command_counts_before_what_is_said_for_all() {
        let file = BTreeMap::from([(URL.to_owned(), "http://file:1".to_owned())]);
        let check = |named, file: &BTreeMap<String, String>, variable, expected| {
            assert_eq!(place(named, file, variable).0, expected);
        };
        check(Some("http://flag:1"), &file, Some("http://variable:1"), "http://flag:1");
        check(None, &file, Some("http://variable:1"), "http://file:1");
        check(None, &BTreeMap::new(), Some("http://variable:1"), "http://variable:1");
        check(Some(" "), &BTreeMap::new(), Some(""), DEFAULT);
    }
}
