//! The login file of a JVM, `KAFKA_OPTS=-Djava.security.auth.login.config=FILE`: its section `KafkaServer`, or `clients.KafkaServer` for
//! the listener CLIENTS, stands for `sasl.jaas.config` where that is not given.

use std::path::{Path, PathBuf};

use stream_security::sasl::jaas;

use super::declared::Outside;
use super::error::ConfigError;
use super::settings::Settings;

/// The variable that names it.
pub(super) const VARIABLE: &str = "KAFKA_OPTS";
const OPTION: &str = "-Djava.security.auth.login.config=";
/// Bitnami's image writes this file from its variables for users.
pub(super) const GENERATED: &str = "/opt/bitnami/kafka/config/kafka_jaas.conf";
const SECTION: &str = "KafkaServer";
const KEY: &str = "sasl.jaas.config";

/// The file that options of a JVM name.
pub(super) fn named_in(options: &str) -> Option<PathBuf> {
    let path = options
        .split_whitespace()
        .filter_map(|word| word.trim_matches(['"', '\'']).strip_prefix(OPTION))
        .next_back()?;
    // With a second equals sign it replaces the JVM's own file, which does not matter here.
    let path = path.trim_start_matches('=').trim_matches(['"', '\'']);
    let path = path.strip_prefix("file:").unwrap_or(path);
    (!path.is_empty()).then(|| PathBuf::from(path))
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_found_among_the_options() {
        for (options, expected) in [
            ("-Xmx1g -Djava.security.auth.login.config=/etc/kafka/jaas.conf -Dx=y", Some("/etc/kafka/jaas.conf")),
            ("-Djava.security.auth.login.config==\"/a b\"", Some("/a")),
            ("'-Djava.security.auth.login.config=file:/a'", Some("/a")),
            ("-Djava.security.krb5.conf=/etc/krb5.conf", None),
            ("", None),
        ] {
            assert_eq!(named_in(options), expected.map(PathBuf::from), "{options}");
        }
    }
}
