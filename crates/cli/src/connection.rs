//! What every client command takes: where the cluster is, and how to print.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
pub(crate) use stream_client::client_properties::TIMEOUT;
use stream_client::client_properties::bootstrap_servers;
use stream_client::{Client, ClientConfig, parse_bootstrap};

use crate::error::CliError;
use crate::output::{Format, quoted};
use crate::properties::{self, ClientProperties, read_properties};
use crate::{profile, time};

/// Where the cluster is and how long to try.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionArguments {
    /// Bootstrap brokers, separated by commas [default: bootstrap.servers of --command-config or --profile, then
    /// $HANZO_STREAM_BOOTSTRAP, then localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    pub(crate) bootstrap_server: Option<String>,

    /// Read Kafka client properties from a file
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) command_config: Option<PathBuf>,

    /// Named client properties: NAME.properties in ~/.config/hanzo-stream [default: $HANZO_STREAM_PROFILE]
    #[arg(long, value_name = "NAME", conflicts_with = "command_config")]
    pub(crate) profile: Option<String>,

    /// Timeout for the command [default: 10s; for mirror 60s]
    #[arg(long, value_name = "TIME", value_parser = time::parse_duration)]
    pub(crate) timeout: Option<Duration>,

    /// Output format
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    pub(crate) output: Format,
}

const BOOTSTRAP_VARIABLE: &str = "HANZO_STREAM_BOOTSTRAP";
const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

impl ConnectionArguments {
    /// A client of the cluster; it connects when it is first used.
    pub fn client(&self) -> Result<Client, CliError> {
        let properties = self.properties()?;
        warn(&properties);
        self.client_with(properties)
    }

    /// As [`ConnectionArguments::client`], without a word about what is unsafe.
    pub(crate) fn silent_client(&self) -> Result<Client, CliError> {
        self.client_with(self.properties()?)
    }

    fn client_with(&self, properties: ClientProperties) -> Result<Client, CliError> {
        let variable = std::env::var(BOOTSTRAP_VARIABLE).ok();
        let (servers, given_by) = self.servers(&properties, variable.as_deref());
        connect(servers, given_by, properties.clone(), self.timeout)
    }

    /// What the file says that this command names, or the profile of this command, or that of every command.
    fn properties(&self) -> Result<ClientProperties, CliError> {
        let file = profile::properties_file(self.command_config.as_deref(), self.profile.as_deref())?;
        file.map_or_else(|| Ok(ClientProperties::default()), |path| properties::load(&path))
    }

    /// Where the cluster is, and who says so. A file that is named for this command counts more than the variable of every command.
    fn servers<'a>(&'a self, properties: &'a ClientProperties, variable: Option<&'a str>) -> (&'a str, &'static str) {
        let given = [
            (self.bootstrap_server.as_deref(), "--bootstrap-server"),
            (properties.bootstrap_servers.as_deref(), "bootstrap.servers of the client properties"),
            (variable, BOOTSTRAP_VARIABLE),
        ];
        let first = given.into_iter().find_map(|(text, by)| Some((text.filter(|text| !text.trim().is_empty())?, by)));
        first.unwrap_or((DEFAULT_BOOTSTRAP, "the default"))
    }

    /// Whether a flag, a file or a variable names a cluster.
    pub(crate) fn names_cluster(&self) -> Result<bool, CliError> {
        // Not as `ClientProperties`: a file for a registry alone need not be valid for brokers.
        let file = profile::properties_file(self.command_config.as_deref(), self.profile.as_deref())?;
        let in_file = file.as_deref().map(read_properties).transpose()?.and_then(|all| bootstrap_servers(&all));
        let given = [self.bootstrap_server.clone(), in_file, std::env::var(BOOTSTRAP_VARIABLE).ok()];
        Ok(given.iter().flatten().any(|servers| !servers.trim().is_empty()))
    }

    /// The flags that make a suggested command reach the same cluster as the same user, each after a space.
    pub(crate) fn flags(&self) -> String {
        let given = [
            ("bootstrap-server", self.bootstrap_server.clone()),
            ("command-config", self.command_config.as_ref().map(|path| path.display().to_string())),
            ("profile", self.profile.clone()),
        ];
        given.into_iter().filter_map(|(flag, value)| Some(format!(" --{flag}={}", quoted(&value?)))).collect()
    }

    /// Whether scripts read the output.
    pub fn is_json(&self) -> bool {
        self.output == Format::Json
    }
}

/// A client of the cluster at these addresses, with Kafka's client properties from a file; it connects when it is first
/// used.
pub(crate) fn client(
    bootstrap_server: &str,
    properties: Option<&Path>,
    timeout: Option<Duration>,
) -> Result<Client, CliError> {
    let properties = match properties {
        Some(path) => properties::load(path)?,
        None => ClientProperties::default(),
    };
    client_with(bootstrap_server, properties, timeout)
}

/// The client configuration for the flags `--bootstrap-server` and `--command-config`, with the defaults of every client command.
///
/// # Errors
/// If the file or an address is invalid.
pub fn client_config(
    bootstrap_server: Option<String>,
    command_config: Option<PathBuf>,
) -> Result<ClientConfig, CliError> {
    let arguments =
        ConnectionArguments { bootstrap_server, command_config, profile: None, timeout: None, output: Format::Table };
    Ok(arguments.silent_client()?.config().clone())
}

/// As [`client`], with properties that were read already.
pub(crate) fn client_with(
    bootstrap_server: &str,
    properties: ClientProperties,
    timeout: Option<Duration>,
) -> Result<Client, CliError> {
    warn(&properties);
    connect(bootstrap_server, "--bootstrap-server", properties, timeout)
}

fn warn(properties: &ClientProperties) {
    for warning in &properties.security.warnings {
        eprintln!("hanzo-stream: warning: {warning}");
    }
}

fn connect(
    servers: &str,
    given_by: &str,
    properties: ClientProperties,
    timeout: Option<Duration>,
) -> Result<Client, CliError> {
    let bootstrap = parse_bootstrap(servers).map_err(|error| CliError::usage(format!("{given_by}: {error}")))?;
    Ok(Client::new(properties.into_config(bootstrap, timeout)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_for_this_command_counts_before_what_is_said_for_all() {
        let check = |flag: Option<&str>, file: Option<&str>, variable: Option<&str>, expected: &str| {
            let arguments = ConnectionArguments {
                bootstrap_server: flag.map(str::to_owned),
                command_config: None,
                profile: None,
                timeout: None,
                output: Format::Table,
            };
            let properties =
                ClientProperties { bootstrap_servers: file.map(str::to_owned), ..ClientProperties::default() };
            assert_eq!(arguments.servers(&properties, variable).0, expected);
        };
        check(Some("flag:1"), Some("file:1"), Some("variable:1"), "flag:1");
        check(None, Some("file:1"), Some("variable:1"), "file:1");
        check(None, Some(" "), Some("variable:1"), "variable:1");
        check(None, None, Some(""), DEFAULT_BOOTSTRAP);
    }
}
