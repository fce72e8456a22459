//! Where the registry is, and what client properties say about login and TLS.
//!
//! Keys that are the registry's alone have Confluent's names; what they do not say, those of the brokers do.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::HeaderValue;
use stream_security::sasl::client::Credentials;

use super::RegistryError;
use crate::http::HttpAddress;
use crate::placeholders::left_over;
use crate::security::{Sasl, SecurityError, Tls};

const PREFIX: &str = "schema.registry.";
const USER_INFO: &str = "basic.auth.user.info";
const SOURCE: &str = "basic.auth.credentials.source";

type Properties = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) addresses: Vec<HttpAddress>,
    /// What is sent as Authorization; it does not show itself.
    pub(super) login: Option<HeaderValue>,
    /// Whether that is the login for the brokers.
    pub(super) has_brokers_login: bool,
    pub(super) tls: Option<Tls>,
    pub(super) warnings: Vec<String>,
}

impl Settings {
    pub(super) fn read(urls: &str, properties: &Properties) -> Result<Settings, RegistryError> {
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        let addresses: Result<Vec<_>, _> = urls.map(HttpAddress::parse).collect();
        let problem = |problem: &str| RegistryError::Address { problem: problem.to_owned() };
        let addresses = addresses.map_err(problem)?;
        if addresses.is_empty() {
            return Err(problem("there is no address: write http://HOST:PORT"));
        }
        let mut warnings = Vec::new();
        let tls = match addresses.iter().any(|address| address.is_tls) {
            true => Some(Tls::from_properties(&tls_properties(properties), &mut warnings)?),
            false => None,
        };

        let login = login(properties)?;
        let has_brokers_login = login.is_some() && text(properties, USER_INFO).is_none();
        Ok(Settings { addresses, login, has_brokers_login, tls, warnings })
    }
}

/// `schema.registry.ssl.*`, if there is any of it; else `ssl.*`.
fn tls_properties(properties: &Properties) -> Properties {
    let own = properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
    let own: Properties =
        own.filter(|(key, _)| key.starts_with("ssl.")).map(|(key, value)| (key.to_owned(), value.clone())).collect();
    if own.is_empty() { properties.clone() } else { own }
}

/// A value that may stand with or without the prefix.
fn text<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    let value = properties.get(&format!("{PREFIX}{key}")).or_else(|| properties.get(key))?;
    Some(value.as_str()).filter(|value| !value.trim().is_empty())
}

fn login(properties: &Properties) -> Result<Option<HeaderValue>, SecurityError> {
    let user_info = text(properties, USER_INFO);
    match (text(properties, SOURCE).map(str::trim), user_info) {
        (None | Some("USER_INFO"), Some(user_info)) => {
            let Some((_, password)) = user_info.split_once(':') else {
                return Err(SecurityError::new(USER_INFO, "write USER:PASSWORD"));
            };
            if let Some(placeholder) = left_over(password) {
                let problem = format!("the password is still the placeholder {placeholder}; write it in its place");
                return Err(SecurityError::new(USER_INFO, problem));
            }
            Ok(Some(header(&format!("Basic {}", STANDARD.encode(user_info)))))
        }
        (Some("USER_INFO"), None) => Err(SecurityError::new(USER_INFO, "it is missing: write USER:PASSWORD")),
        // An address has no login in it here.
        (Some("URL"), _) => Ok(None),
        (None | Some("SASL_INHERIT"), _) => brokers_login(properties),
        (Some(other), _) => {
            let problem = format!("'{other}' is none of USER_INFO, SASL_INHERIT and URL");
            Err(SecurityError::new(SOURCE, problem))
        }
    }
}

/// The login for the brokers, if there is one.
fn brokers_login(properties: &Properties) -> Result<Option<HeaderValue>, SecurityError> {
    let mechanism = text(properties, "sasl.mechanism");
    if text(properties, "sasl.jaas.config").is_none() && mechanism != Some("OAUTHBEARER") {
        return Ok(None);
    }
    let mut properties = properties.clone();
    // Over HTTP there is one way to show a password, whatever the mechanism.
    properties.entry("sasl.mechanism".to_owned()).or_insert_with(|| "PLAIN".to_owned());
    Ok(Some(match Sasl::from_properties(&properties)?.credentials()? {
        Credentials::Plain { username, password } | Credentials::Scram { username, password, .. } => {
            let mut login = format!("{username}:").into_bytes();
            login.extend_from_slice(password.as_bytes());
            header(&format!("Basic {}", STANDARD.encode(login)))
        }
        Credentials::Bearer { token, .. } => header(&format!("Bearer {}", String::from_utf8_lossy(token.as_bytes()))),
    }))
}

fn header(text: &str) -> HeaderValue {
    let mut value = HeaderValue::from_str(text).expect("tokens are checked, and the rest is base64");
    value.set_sensitive(true);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAAS: &str =
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"a\" password=\"b:c\";";

    fn read(urls: &str, pairs: &[(&str, &str)]) -> Result<Settings, String> {
        let properties = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Settings::read(urls, &properties).map_err(|error| error.to_string())
    }

    #[test]
    fn the_login_is_the_registrys_own_or_that_of_the_brokers() {
        let check = |pairs: &[(&str, &str)], expected: Option<&str>| {
            let settings = read("localhost:8081", pairs).expect("valid");
            let login = settings.login.as_ref().map(|login| login.to_str().expect("text").to_owned());
            assert_eq!(login, expected.map(|login| format!("Basic {}", STANDARD.encode(login))));
            assert!(login.is_none_or(|login| !format!("{settings:?}").contains(&login)));
        };
        check(&[], None);
        check(&[("sasl.jaas.config", JAAS)], Some("a:b:c"));
        check(&[("sasl.jaas.config", JAAS), ("sasl.mechanism", "SCRAM-SHA-512")], Some("a:b:c"));
        check(&[("sasl.jaas.config", JAAS), ("basic.auth.user.info", "d:e")], Some("d:e"));
        check(&[("sasl.jaas.config", JAAS), ("schema.registry.basic.auth.user.info", "d:e")], Some("d:e"));
        check(&[("sasl.jaas.config", JAAS), ("basic.auth.credentials.source", "URL")], None);
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_without_the_password() {
        for (urls, key, value, part) in [
            ("", "x", "y", "there is no address"),
            ("http://a:hunter2@b", "x", "y", "it contains a login"),
            ("b", "basic.auth.user.info", "hunter2", "write USER:PASSWORD"),
            ("b", "basic.auth.user.info", "a:${SECRET}", "still the placeholder ${SECRET}"),
            ("b", "basic.auth.credentials.source", "KEYCHAIN", "'KEYCHAIN' is none of"),
            ("b", "basic.auth.credentials.source", "USER_INFO", "it is missing"),
            ("https://b", "schema.registry.ssl.truststore.location", "/nowhere.pem", "cannot read /nowhere.pem"),
            ("https://b", "ssl.truststore.location", "/nowhere.pem", "cannot read /nowhere.pem"),
        ] {
            let problem = read(urls, &[(key, value)]).expect_err(part);
            assert!(problem.contains(part) && !problem.contains("hunter2"), "{problem}");
        }
    }
}
