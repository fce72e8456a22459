//! `client.properties`, as Kafka's tools take it with `--command-config`.

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use stream_client::client_properties::ClientProperties;
use stream_client::client_properties::{self, filled};
use stream_client::{librdkafka, login_file};

use crate::error::CliError;

/// The properties of a file, for a client of the brokers.
pub(crate) fn load(path: &Path) -> Result<ClientProperties, CliError> {
    let mut properties = read_properties(path)?;
    add_jaas_login(&mut properties)?;
    ClientProperties::of(&properties).map_err(|reason| CliError::usage(format!("{}: {reason}", path.display())))
}

/// Takes a missing login from the JAAS file in `KAFKA_OPTS`. Only the tools do: a mirror must not send a broker's login to its source.
pub(crate) fn add_jaas_login(properties: &mut BTreeMap<String, String>) -> Result<(), CliError> {
    login_file::add_login(properties, &std::env::var("KAFKA_OPTS").unwrap_or_default()).map_err(CliError::usage)
}

/// The properties of a file, for whoever asks the schema registry.
pub(crate) fn registry_properties(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let mut properties = read_properties(path)?;
    if !properties.keys().any(|key| key.ends_with("basic.auth.user.info")) {
        add_jaas_login(&mut properties)?;
    }

    let needed = ["security.", "sasl.", "ssl.", "basic.auth.", "schema.registry."];
    filled(&properties, &needed)
        .and_then(|properties| librdkafka::to_java(&properties))
        .map_err(|reason| CliError::usage(format!("{}: {reason}", path.display())))
}

/// The pairs of a file of Java properties.
pub(crate) fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    client_properties::read_properties(path).map_err(CliError::usage)
}
