//! The login file of a JVM, `KAFKA_OPTS=-Djava.security.auth.login.config=FILE`: its section `KafkaServer`, or `clients.KafkaServer` for
//! the listener CLIENTS, stands for `sasl.jaas.config` where that is not given.

use std::path::Path;

use stream_security::sasl::jaas;

use super::declared::Outside;
use super::error::ConfigError;
use super::settings::Settings;

/// The variable that names it.
pub(super) const VARIABLE: &str = "KAFKA_OPTS";
/// Bitnami's image writes this file from its variables for users.
pub(super) const GENERATED: &str = "/opt/bitnami/kafka/config/kafka_jaas.conf";
const SECTION: &str = "KafkaServer";
const KEY: &str = "sasl.jaas.config";

/// Gives listeners that speak SASL their section of the file. Returns whether every user of the machine can read it.
pub(super) fn infer(
    settings: &mut Settings,
    path: &Path,
    listeners: &[String],
    outside: &Outside<'_>,
) -> Result<bool, ConfigError> {
    if listeners.is_empty() || settings.text(KEY).is_some() {
        return Ok(false);
    }
    let file = (outside.read_file)(path).map_err(|error| ConfigError::SecretFile {
        variable: VARIABLE.to_owned(),
        path: path.to_owned(),
        error,
    })?;
    let sections = jaas::sections(&file.text)
        .map_err(|error| ConfigError::LoginFile { path: path.to_owned(), problem: error.to_string() })?;
    let section = |name: &str| sections.iter().find(|(found, _)| found == name).map(|(_, text)| *text);
    for listener in listeners {
        let listener = listener.to_ascii_lowercase();
        if let Some(text) = section(&format!("{listener}.{SECTION}")).or_else(|| section(SECTION)) {
            settings.infer(&format!("listener.name.{listener}.{KEY}"), text, "the login file of KAFKA_OPTS");
        }
    }
    Ok(file.others_read)
}
