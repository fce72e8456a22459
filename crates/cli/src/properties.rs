//! `client.properties`, as Kafka's tools take it with `--command-config`.

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use stream_client::client_properties::ClientProperties;
use stream_client::client_properties::{self, filled};

use crate::error::CliError;

/// The properties of a file, for whoever asks the schema registry.
pub(crate) fn registry_properties(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let needed = ["security.", "sasl.", "ssl.", "basic.auth.", "schema.registry."];
    filled(&read_properties(path)?, &needed).map_err(|reason| CliError::usage(format!("{}: {reason}", path.display())))
}

/// The pairs of a file of Java properties.
pub(crate) fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    client_properties::read_properties(path).map_err(CliError::usage)
}
