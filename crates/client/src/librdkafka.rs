//! The configuration keys of librdkafka, as in `kcat.conf`, translated to those of Kafka's Java client.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use crate::login_file::escape;
use crate::text_file;

type Properties = BTreeMap<String, String>;

const USERNAME: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const CA_LOCATION: &str = "ssl.ca.location";
const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
const VERIFICATION: &str = "enable.ssl.certificate.verification";

/// Each security key with Java's counterpart.
const KEYS: &[(&str, &str)] = &[
    ("sasl.mechanisms", "sasl.mechanism"),
    (PASSWORD, "sasl.jaas.config"),
    (CA_LOCATION, "ssl.truststore.certificates"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.location", "ssl.keystore.certificate.chain"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ssl.keystore.key"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// These select parts of OpenSSL and of Windows.
const WITHOUT_EFFECT: &[&str] = &["ssl.ca.certificate.stores", "ssl.providers"];

/// The properties with Java's keys in place of librdkafka's.
///
/// # Errors
/// If a file cannot be read, half of a login is missing, or two keys contradict each other.
pub fn to_java(given: &Properties) -> Result<Properties, String> {
    let mut properties = given.clone();
    properties.retain(|key, _| key != USERNAME && !WITHOUT_EFFECT.contains(&key.as_str()));
    if text(given, USERNAME).is_some() != text(given, PASSWORD).is_some() {
        return Err(format!("{USERNAME} and {PASSWORD} are needed together"));
    }

    for &(key, java_key) in KEYS {
        properties.remove(key);
        let Some(value) = text(given, key) else { continue };
        let value = match key {
            PASSWORD => login_module(text(given, USERNAME).unwrap_or_default(), value),
            // The system's certificates, which are the default.
            CA_LOCATION if value == "probe" => continue,
            _ if key.ends_with(".location") => {
                read_pem(Path::new(value)).map_err(|error| format!("{key}: cannot read {value}: {error}"))?
            }
            _ => value.to_owned(),
        };

        if text(&properties, java_key).is_some_and(|other| other != value) {
            return Err(format!("{key}: {} is given too; remove one", written_as(given, java_key)));
        }
        properties.insert(java_key.to_owned(), value);
    }

    if text(given, IDENTIFICATION).is_some_and(|name| name.eq_ignore_ascii_case("none")) {
        properties.insert(IDENTIFICATION.to_owned(), String::new());
    }
    Ok(properties)
}

/// The key that the user wrote for one of Java's, for errors.
pub(crate) fn written_as<'a>(given: &Properties, java_key: &'a str) -> &'a str {
    if text(given, java_key).is_some() {
        return java_key;
    }
    let found = KEYS.iter().find(|(key, counterpart)| *counterpart == java_key && text(given, key).is_some());
    found.map_or(java_key, |(key, _)| *key)
}

/// A warning if the properties turn off what this client always does.
pub(crate) fn verification_warning(given: &Properties) -> Option<String> {
    let is_off = matches!(text(given, VERIFICATION)?.to_ascii_lowercase().as_str(), "false" | "f" | "0");
    is_off.then(|| format!("{VERIFICATION}=false is ignored; put the broker's certificate or CA into {CA_LOCATION}"))
}

/// kcat's files have no escapes, so a backslash in its credentials must survive Java's syntax.
pub(crate) fn escape_credentials(file: &str) -> String {
    let mut escaped = String::with_capacity(file.len());
    for line in file.split_inclusive(['\n', '\r']) {
        if line.split_once('=').is_some_and(|(key, _)| matches!(key.trim(), USERNAME | PASSWORD)) {
            escaped.push_str(&line.replace('\\', "\\\\"));
        } else {
            escaped.push_str(line);
        }
    }
    escaped
}

fn text<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

/// The mechanism decides between PLAIN and SCRAM, whatever the module's class is.
fn login_module(username: &str, password: &str) -> String {
    format!("PlainLoginModule required username=\"{}\" password=\"{}\";", escape(username), escape(password))
}

/// A file, or the certificates that OpenSSL finds in a directory: those with names such as `5ed36f99.0`.
fn read_pem(path: &Path) -> io::Result<String> {
    let mut pem = String::new();
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            let file = entry?.path();
            let is_hashed = file.extension().is_some_and(|end| end.to_string_lossy().parse::<u32>().is_ok());
            if is_hashed && file.is_file() {
                pem.push_str(&text_file::read(&file)?);
                pem.push('\n');
            }
        }
    } else {
        pem = text_file::read(path)?;
    }

    // An empty value would count as unset, and the client would trust the system's certificates instead.
    if !pem.contains("-----BEGIN") {
        return Err(io::Error::other("it is neither a PEM file nor a directory that 'openssl rehash' has indexed"));
    }
    Ok(pem)
}
