//! The Apache and Confluent images' own variables of TLS as Kafka's keys: names of files in `/etc/kafka/secrets`.
//!
//! - `KAFKA_SSL_KEYSTORE_FILENAME`, `KAFKA_SSL_TRUSTSTORE_FILENAME`: the stores.
//! - `KAFKA_SSL_KEYSTORE_CREDENTIALS`, `KAFKA_SSL_KEY_CREDENTIALS`, `KAFKA_SSL_TRUSTSTORE_CREDENTIALS`: files that hold a password.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::environment::EnvironmentSetting;
use super::error::ConfigError;
use super::settings::Source;

const DIRECTORY: &str = "/etc/kafka/secrets";
const TRUST_STORE_PASSWORD: &str = "KAFKA_SSL_TRUSTSTORE_CREDENTIALS";
/// Variables that name a store, and Kafka's keys.
const STORES: &[(&str, &str)] = &[
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
];
/// Variables that name a password's file, and Kafka's keys.
const PASSWORDS: &[(&str, &str)] = &[
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    (TRUST_STORE_PASSWORD, "ssl.truststore.password"),
];

/// Whether `name` is one of these variables.
pub(super) fn is_variable(name: &str) -> bool {
    STORES.iter().chain(PASSWORDS).any(|(variable, _)| name == *variable)
}

/// The keys that the variables stand for; `client_auth` is `KAFKA_SSL_CLIENT_AUTH`.
pub(super) fn settings(
    variables: &BTreeMap<String, String>,
    client_auth: Option<&str>,
    read_file: &dyn Fn(&Path) -> io::Result<String>,
) -> Result<Vec<EnvironmentSetting>, ConfigError> {
    let given = |name: &str| variables.get(name).map(String::as_str).filter(|text| !text.is_empty());
    let mut settings = Vec::new();
    let mut set = |key: &str, text: &str, variable: &str| {
        let source = Source::Environment(variable.to_owned());
        settings.push(EnvironmentSetting { key: key.to_owned(), text: text.to_owned(), source, certain: true });
    };
    let place = |file: &str| Path::new(DIRECTORY).join(file);
    for (variable, key) in STORES {
        if let Some(file) = given(variable) {
            set(key, &place(file).to_string_lossy(), variable);
        }
    }
    for (variable, key) in PASSWORDS {
        let Some(file) = given(variable) else { continue };
        let path: PathBuf = place(file);
        match read_file(&path) {
            Ok(text) => set(key, text.trim_end_matches('\n'), variable),
            // As in the images, nobody opens the trust store where no client shows a certificate.
            Err(_) if *variable == TRUST_STORE_PASSWORD && !client_auth.is_some_and(|text| text.starts_with("req")) => {
            }
            Err(error) => return Err(ConfigError::SecretFile { variable: (*variable).to_owned(), path, error }),
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(variables: &[(&str, &str)], client_auth: &str) -> Result<Vec<(String, String)>, String> {
        let variables = variables.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
        let read_file = |path: &Path| match path.to_str() {
            Some("/etc/kafka/secrets/creds") => Ok("hunter2\n".to_owned()),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let settings = settings(&variables, Some(client_auth), &read_file).map_err(|error| error.to_string())?;
        Ok(settings.into_iter().map(|setting| (setting.key, setting.text)).collect())
    }

    #[test]
    fn files_are_where_the_images_have_them() {
        let variables = [("KAFKA_SSL_KEYSTORE_FILENAME", "broker.jks"), ("KAFKA_SSL_KEY_CREDENTIALS", "creds")];
        let pair = |key: &str, text: &str| (key.to_owned(), text.to_owned());
        let expected =
            [pair("ssl.keystore.location", "/etc/kafka/secrets/broker.jks"), pair("ssl.key.password", "hunter2")];
        assert_eq!(check(&variables, "none").unwrap(), expected);
        let missing = [("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "nothing")];
        assert_eq!(check(&missing, "none"), Ok(vec![]));
        let error = check(&missing, "required").unwrap_err();
        assert!(error.starts_with("cannot read /etc/kafka/secrets/nothing named by KAFKA_SSL_TRUSTSTORE"), "{error}");
        assert!(!is_variable("KAFKA_SSL_CLIENT_AUTH") && is_variable("KAFKA_SSL_KEYSTORE_FILENAME"));
    }
}
