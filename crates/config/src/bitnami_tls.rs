//! The Bitnami image's own variables of TLS as Kafka's keys, with the files where that image has them.
//!
//! - `KAFKA_TLS_TYPE` is JKS (the default) or PEM.
//! - `KAFKA_TLS_CLIENT_AUTH` is `ssl.client.auth`, and `KAFKA_TLS_<LISTENER>_CLIENT_AUTH` that of one listener. Without it the
//!   image asks every client for a certificate, and so does this broker: [`ImageTls`].
//! - JKS: `kafka.keystore.jks` and `KAFKA_TLS_TRUSTSTORE_FILE`, both under `KAFKA_CERTIFICATE_PASSWORD`.
//! - PEM: `kafka.keystore.key`, `kafka.keystore.pem` and `kafka.truststore.pem`; the password is the key's.
//! - `KAFKA_CFG_SSL_...` says more and wins.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::classify::Warning;
use super::environment::EnvironmentSetting;
use super::settings::{Settings, Source};
use super::ssl::{ClientAuth, TlsSettings};
use super::{HTTP_LISTENER, REGISTRY_LISTENER, REST_LISTENER};

pub(crate) const TYPE: &str = "KAFKA_TLS_TYPE";
pub(crate) const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
pub(crate) const TRUST_STORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
pub(crate) const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
pub(crate) const DIRECTORY: &str = "KAFKA_CERTS_DIR";
const DEFAULT_DIRECTORY: &str = "/opt/bitnami/kafka/config/certs";
/// From here the image copies files to its directory before it starts.
const MOUNTED_DIRECTORY: &str = "/bitnami/kafka/config/certs";
/// Where only that image keeps files.
const IMAGE_DIRECTORIES: &[&str] = &["/opt/bitnami/", "/bitnami/"];
const CLIENT_AUTH_KEY: &str = "ssl.client.auth";
const KEY_STORE_KEY: &str = "ssl.keystore.location";
const TRUST_STORE_KEY: &str = "ssl.truststore.location";
const REQUIRED: &str = "required";
/// Why a key has a value that nobody gave.
const IMAGE_DEFAULT: &str = "the Bitnami image's default for TLS";

/// Whether `name` is one of these variables.
pub(crate) fn is_variable(name: &str) -> bool {
    [TYPE, CLIENT_AUTH, TRUST_STORE, PASSWORD, DIRECTORY].contains(&name) || listener_of(name).is_some()
}

/// `INTERNAL` of `KAFKA_TLS_INTERNAL_CLIENT_AUTH`.
fn listener_of(name: &str) -> Option<&str> {
    name.strip_prefix("KAFKA_TLS_")?.strip_suffix("_CLIENT_AUTH").filter(|listener| !listener.is_empty())
}

/// Where a store is: in the image's directory, or where the image would have copied it from.
fn find(
    variables: &BTreeMap<String, String>,
    default_name: &str,
    given: Option<&str>,
    read_file: &dyn Fn(&Path) -> io::Result<String>,
) -> PathBuf {
    let directory = variables.get(DIRECTORY).filter(|text| !text.is_empty());
    let directory = Path::new(directory.map_or(DEFAULT_DIRECTORY, String::as_str));
    let name = given.and_then(|path| Path::new(path).file_name()).unwrap_or(default_name.as_ref());
    let in_image = directory.join(name);
    let elsewhere =
        [in_image.clone(), Path::new(MOUNTED_DIRECTORY).join(name)].into_iter().chain(given.map(PathBuf::from));
    // A store that is no text is there all the same.
    let is_there = |path: &PathBuf| !read_file(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    elsewhere.into_iter().find(is_there).unwrap_or(in_image)
}

/// The keys that the variables stand for. `read_file` gives the text of a PEM file.
pub(crate) fn settings(
    variables: &BTreeMap<String, String>,
    read_file: &dyn Fn(&Path) -> io::Result<String>,
) -> Vec<EnvironmentSetting> {
    let given = |name: &str| variables.get(name).map(String::as_str).filter(|text| !text.is_empty());
    let mut settings = Vec::new();
    let mut set = |key: &str, text: &str, variable: &str| {
        let source = Source::Environment(variable.to_owned());
        settings.push(EnvironmentSetting { key: key.to_owned(), text: text.to_owned(), source, certain: true });
    };
    if let Some(text) = given(CLIENT_AUTH) {
        set(CLIENT_AUTH_KEY, text, CLIENT_AUTH);
    }
    for variable in variables.keys() {
        if let (Some(listener), Some(text)) = (listener_of(variable), given(variable)) {
            set(&format!("listener.name.{}.{CLIENT_AUTH_KEY}", listener.to_ascii_lowercase()), text, variable);
        }
    }
    if !asks_for_tls(variables) {
        return settings;
    }
    let kind = given(TYPE).unwrap_or("JKS");
    let find = |name: &str, given: Option<&str>| find(variables, name, given, read_file);
    set("ssl.keystore.type", kind, TYPE);
    set("ssl.truststore.type", kind, TYPE);
    if kind == "PEM" {
        for (key, file) in [
            ("ssl.keystore.key", find("kafka.keystore.key", None)),
            ("ssl.keystore.certificate.chain", find("kafka.keystore.pem", None)),
            ("ssl.truststore.certificates", find("kafka.truststore.pem", given(TRUST_STORE))),
        ] {
            // A listener that needs what is missing says so.
            if let Ok(text) = read_file(&file) {
                set(key, &text, TYPE);
            }
        }
        if let Some(password) = given(PASSWORD) {
            set("ssl.key.password", password, PASSWORD);
        }
        return settings;
    }
    set(KEY_STORE_KEY, &find("kafka.keystore.jks", None).to_string_lossy(), TYPE);
    if let Some(path) = given(TRUST_STORE) {
        set(TRUST_STORE_KEY, &find("kafka.truststore.jks", Some(path)).to_string_lossy(), TRUST_STORE);
    }
    if let Some(password) = given(PASSWORD) {
        for key in ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"] {
            set(key, password, PASSWORD);
        }
    }
    settings
}

/// A directory alone asks for nothing: the image always has it.
fn asks_for_tls(variables: &BTreeMap<String, String>) -> bool {
    [TYPE, TRUST_STORE, PASSWORD].iter().any(|name| variables.get(*name).is_some_and(|text| !text.is_empty()))
}

/// What the image itself would do with its variables.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ImageTls {
    /// `KAFKA_TLS_CLIENT_AUTH`; the image's default is that each client has to show a certificate.
    client_auth: String,
    /// Where it looks for a trust store that no variable names; none with PEM.
    trust_store: Option<PathBuf>,
}

impl ImageTls {
    /// None without TLS of the image. `settings` are the `KAFKA_CFG_` variables: a key store in a directory that only the image has
    /// shows whose environment this is.
    pub(crate) fn of(
        variables: &BTreeMap<String, String>,
        settings: &[EnvironmentSetting],
        read_file: &dyn Fn(&Path) -> io::Result<String>,
    ) -> Option<ImageTls> {
        let given = |name: &str| variables.get(name).map(String::as_str).filter(|text| !text.is_empty());
        let is_in_image = |setting: &EnvironmentSetting| {
            setting.key == KEY_STORE_KEY
                && IMAGE_DIRECTORIES.iter().any(|directory| setting.text.starts_with(directory))
        };
        if !asks_for_tls(variables) && !settings.iter().any(is_in_image) {
            return None;
        }
        Some(ImageTls {
            client_auth: given(CLIENT_AUTH).unwrap_or(REQUIRED).to_owned(),
            trust_store: (given(TYPE) != Some("PEM")).then(|| find(variables, "kafka.truststore.jks", None, read_file)),
        })
    }

    /// Does as the image where no source says otherwise.
    pub(crate) fn infer(&self, settings: &mut Settings) {
        settings.infer(CLIENT_AUTH_KEY, &self.client_auth, IMAGE_DEFAULT);
        if let Some(path) = &self.trust_store
            && settings.text("ssl.truststore.certificates").is_none()
        {
            settings.infer(TRUST_STORE_KEY, &path.to_string_lossy(), IMAGE_DEFAULT);
        }
    }

    /// What to say at the start about clients that show a certificate because of the image's default, or that show none although the
    /// image would have asked for one.
    pub(crate) fn warning(&self, settings: &Settings, listeners: &[TlsSettings]) -> Option<Warning> {
        let has_own = |tls: &TlsSettings| {
            settings.text(&format!("listener.name.{}.{CLIENT_AUTH_KEY}", tls.listener.to_ascii_lowercase())).is_some()
        };
        let with = |is_meant: fn(&TlsSettings) -> bool| -> Vec<String> {
            let meant = listeners.iter().filter(|tls| !has_own(tls) && tls.names_clients && is_meant(tls));
            meant
                .map(|tls| tls.listener.clone())
                .filter(|name| name != HTTP_LISTENER && name != REGISTRY_LISTENER && name != REST_LISTENER)
                .collect()
        };
        let warning = match settings.source(CLIENT_AUTH_KEY) {
            Source::Inferred(IMAGE_DEFAULT) => {
                Warning::CertificatesAsked { listeners: with(|tls| tls.client_auth == ClientAuth::Required) }
            }
            Source::Environment(variable) if variable != CLIENT_AUTH && self.client_auth == REQUIRED => {
                Warning::CertificatesNotAsked {
                    variable,
                    listeners: with(|tls| tls.client_auth != ClientAuth::Required),
                }
            }
            _ => return None,
        };
        match &warning {
            Warning::CertificatesAsked { listeners } | Warning::CertificatesNotAsked { listeners, .. }
                if listeners.is_empty() =>
            {
                None
            }
            _ => Some(warning),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(variables: &[(&str, &str)], expected: &[(&str, &str)]) {
        let variables = variables.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
        let read_file = |path: &Path| match path.to_str().unwrap() {
            "/certs/kafka.keystore.key" => Ok("key".to_owned()),
            "/certs/kafka.keystore.pem" => Ok("chain".to_owned()),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let settings = settings(&variables, &read_file);
        let found: Vec<_> = settings.iter().map(|setting| (setting.key.as_str(), setting.text.as_str())).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn jks_stores_are_where_the_image_has_them() {
        check(
            &[(PASSWORD, "hunter2"), (TRUST_STORE, "/elsewhere/ca.jks"), (CLIENT_AUTH, "required")],
            &[
                ("ssl.client.auth", "required"),
                ("ssl.keystore.type", "JKS"),
                ("ssl.truststore.type", "JKS"),
                ("ssl.keystore.location", "/opt/bitnami/kafka/config/certs/kafka.keystore.jks"),
                ("ssl.truststore.location", "/opt/bitnami/kafka/config/certs/ca.jks"),
                ("ssl.keystore.password", "hunter2"),
                ("ssl.key.password", "hunter2"),
                ("ssl.truststore.password", "hunter2"),
            ],
        );
    }

    #[test]
    fn pem_files_are_read() {
        check(
            &[(TYPE, "PEM"), (DIRECTORY, "/certs"), (PASSWORD, "hunter2")],
            &[
                ("ssl.keystore.type", "PEM"),
                ("ssl.truststore.type", "PEM"),
                ("ssl.keystore.key", "key"),
                ("ssl.keystore.certificate.chain", "chain"),
                ("ssl.key.password", "hunter2"),
            ],
        );
    }

    #[test]
    fn a_listener_has_its_own_variable() {
        check(
            &[(CLIENT_AUTH, "none"), ("KAFKA_TLS_INTERNAL_CLIENT_AUTH", "required"), ("KAFKA_TLS_B_CLIENT_AUTH", "")],
            &[("ssl.client.auth", "none"), ("listener.name.internal.ssl.client.auth", "required")],
        );
        assert!(is_variable("KAFKA_TLS_INTERNAL_CLIENT_AUTH") && !is_variable("KAFKA_TLS__CLIENT_AUTH"));
    }

    #[test]
    fn a_directory_alone_and_no_client_certificates_ask_for_nothing() {
        check(&[(DIRECTORY, "/certs"), (CLIENT_AUTH, "none"), (TRUST_STORE, "")], &[("ssl.client.auth", "none")]);
    }
}
