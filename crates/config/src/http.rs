//! `hanzo.http.*`: where metrics and health are served, how, and who has to say who they are.

use std::net::IpAddr;

use stream_console::parse_path_prefix;
use stream_http::Network;
use stream_metadata::SecurityProtocol;

use super::error::ConfigError;
use super::listener::{Endpoint, Listener, list, parse_endpoint};
use super::oidc::{self, OidcSettings};
use super::reader::Reader;
use super::sasl::SaslSettings;
use super::settings::Settings;
use super::ssl::{self, ClientAuth, TlsSettings};

/// What the HTTP listener is called in logs and metrics, and in `listener.name.http.ssl.*`.
pub const NAME: &str = "HTTP";
pub(super) const LISTENER: &str = "hanzo.http.listener";
const METRICS: &str = "hanzo.http.metrics.auth";
const METRICS_USERS: &str = "hanzo.http.metrics.users";
const HEALTH: &str = "hanzo.http.health.auth";

const CONSOLE: &str = "hanzo.console";
const CONSOLE_HOSTS: &str = "hanzo.console.hosts";
const CONSOLE_PATH_PREFIX: &str = "hanzo.console.path.prefix";
const CONSOLE_TRUSTED_PROXIES: &str = "hanzo.console.trusted.proxies";

/// `hanzo.console`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsoleMode {
    /// It shows and changes.
    On,
    /// It shows.
    ReadOnly,
    /// It is closed.
    Off,
}

/// What the console is for; the key has one of its values.
pub(super) fn console(settings: &Settings) -> ConsoleMode {
    match (Reader { settings }).text_or_default(CONSOLE) {
        "off" => ConsoleMode::Off,
        "read-only" => ConsoleMode::ReadOnly,
        _ => ConsoleMode::On,
    }
}

/// Where `/metrics` and the health checks are served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpListener {
    /// Host and port.
    pub endpoint: Endpoint,
    /// Whether somebody named the port. A taken port that nobody named is a warning, a named one an error.
    pub explicit: bool,
    /// Whether TLS is spoken: its stores are those of the listener [`NAME`] in [`super::ServerConfig::tls`].
    pub tls: bool,
    /// Whether `/metrics` asks who comes.
    pub metrics_closed: bool,
    /// Users who may read `/metrics` without an ACL.
    pub metrics_users: Vec<String>,
    /// Whether `/healthz` and `/readyz` ask who comes.
    pub health_closed: bool,
    /// `hanzo.console.hosts`, without brackets and final dots.
    pub console_hosts: Vec<String>,
    /// `hanzo.console.path.prefix`, without a final slash.
    pub console_path_prefix: String,
    /// `hanzo.console.trusted.proxies`
    pub console_trusted_proxies: Vec<Network>,
    /// `hanzo.console.oidc.*`
    pub console_oidc: Option<OidcSettings>,
}

impl HttpListener {
    /// Whether it asks for passwords that could be read on their way: it then refuses all who come from elsewhere.
    pub fn refuses_all_from_elsewhere(&self) -> bool {
        self.metrics_closed && !self.tls && !self.endpoint.is_loopback()
    }
}

/// Reads the keys; `listeners` are those for clients, `tls` what they show. TLS of the HTTP listener is the second value.
pub(super) fn resolve(
    settings: &Settings,
    listeners: &[Listener],
    tls: &[TlsSettings],
    sasl: &SaslSettings,
) -> Result<Option<(HttpListener, Option<TlsSettings>)>, ConfigError> {
    let reader = Reader { settings };
    let Some(Place { mut endpoint, explicit, tls: speaks_tls }) = place(reader, LISTENER)? else { return Ok(None) };
    if !explicit && let Some(listener) = listeners.first() {
        endpoint.host = listener.endpoint.host.clone();
    }
    let own_tls = speaks_tls.then(|| own_tls(reader, LISTENER, NAME, &endpoint, listeners)).transpose()?;
    let clients_log_in = listeners.iter().any(|listener| listener.protocol.speaks_sasl());
    let shows_certificates = |tls: &&TlsSettings| listeners.iter().any(|listener| listener.name == tls.listener);
    let clients_show_certificates =
        tls.iter().filter(shows_certificates).any(|tls| tls.names_clients && tls.client_auth == ClientAuth::Required);
    let can_be_asked = clients_log_in || own_tls.as_ref().is_some_and(|tls| tls.client_auth != ClientAuth::None);
    let closed = |key| match reader.text_or_default(key) {
        "open" => Ok(false),
        "required" if !can_be_asked => Err(reader.invalid(
            key,
            "no user could authenticate: no client listener has SASL enabled, and the https listener does not request \
             client certificates",
        )),
        "required" => Ok(true),
        _ => Ok(clients_log_in || clients_show_certificates),
    };
    let (metrics_closed, health_closed) = (closed(METRICS)?, closed(HEALTH)?);
    let users = reader.text_or_default(METRICS_USERS).split(',').map(str::trim).filter(|user| !user.is_empty());
    let metrics_users = users.map(str::to_owned).collect();
    let console_hosts = console_hosts(reader)?;
    let console_path_prefix = parse_path_prefix(reader.text_or_default(CONSOLE_PATH_PREFIX))
        .map_err(|problem| reader.invalid(CONSOLE_PATH_PREFIX, problem))?;
    let listener = HttpListener {
        endpoint,
        explicit,
        tls: speaks_tls,
        metrics_closed,
        metrics_users,
        health_closed,
        console_hosts,
        console_oidc: oidc::resolve(reader, listeners, sasl, &console_path_prefix)?,
        console_path_prefix,
        console_trusted_proxies: trusted_proxies(reader)?,
    };
    Ok(Some((listener, own_tls)))
}

fn trusted_proxies(reader: Reader<'_>) -> Result<Vec<Network>, ConfigError> {
    let mut networks = Vec::new();
    for entry in list(reader.text_or_default(CONSOLE_TRUSTED_PROXIES)) {
        let invalid =
            |problem| reader.invalid(CONSOLE_TRUSTED_PROXIES, format!("'{}' {problem}", entry.escape_debug()));
        networks.push(entry.parse::<Network>().map_err(invalid)?);
    }
    Ok(networks)
}

fn console_hosts(reader: Reader<'_>) -> Result<Vec<String>, ConfigError> {
    let mut hosts = Vec::new();
    for entry in list(reader.text_or_default(CONSOLE_HOSTS)) {
        let host = entry.trim_matches(['[', ']']).trim_end_matches('.');
        let is_name =
            !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if !is_name && host.parse::<IpAddr>().is_err() {
            let problem =
                format!("'{}' is not a host name; write it without scheme, port or wildcard", entry.escape_debug());
            return Err(reader.invalid(CONSOLE_HOSTS, problem));
        }
        hosts.push(host.to_owned());
    }
    Ok(hosts)
}

/// Where one of our own listeners is.
pub(super) struct Place {
    pub(super) endpoint: Endpoint,
    /// Whether somebody named it.
    pub(super) explicit: bool,
    pub(super) tls: bool,
}

/// Reads an address with or without its scheme; none where it is empty.
pub(super) fn place(reader: Reader<'_>, key: &'static str) -> Result<Option<Place>, ConfigError> {
    let explicit = reader.settings.get(key).is_some();
    if explicit && reader.text(key).is_none() {
        return Ok(None);
    }
    let text = reader.text_or_default(key);
    let (tls, place) = match text.split_once("://") {
        None => (false, text),
        Some(("http", place)) => (false, place),
        Some(("https", place)) => (true, place),
        Some(_) => return Err(reader.invalid(key, "give HOST:PORT, or https://HOST:PORT")),
    };
    let endpoint = parse_endpoint(place).map_err(|problem| reader.invalid(key, format!("'{place}' {problem}")))?;
    Ok(Some(Place { endpoint, explicit, tls }))
}

/// `ssl.*` and `listener.name.NAME.ssl.*`. Health checks show no certificate: `ssl.client.auth=required` asks for one here, and
/// only the listener's own key demands it.
pub(super) fn own_tls(
    reader: Reader<'_>,
    key: &'static str,
    name: &str,
    endpoint: &Endpoint,
    listeners: &[Listener],
) -> Result<TlsSettings, ConfigError> {
    if listeners.iter().any(|listener| listener.name == name) {
        return Err(reader.invalid("listeners", format!("{name} is the name of {key}; rename this listener")));
    }
    let listener = Listener { name: name.to_owned(), protocol: SecurityProtocol::Ssl, endpoint: endpoint.clone() };
    let mut tls = ssl::of(reader.settings, &listener).map_err(|error| match error {
        ConfigError::Missing { key: missing, .. } => ConfigError::Missing {
            key: missing,
            problem: format!(
                "{key} uses https, which needs a key and its certificates, such as ssl.keystore.type=PEM and \
                 ssl.keystore.location=/etc/tls/broker.pem"
            ),
        },
        other => other,
    })?;
    let own_key = format!("listener.name.{}.ssl.client.auth", name.to_ascii_lowercase());
    let is_own = reader.settings.get(&own_key).is_some();
    if tls.client_auth == ClientAuth::Required && !is_own {
        tls.client_auth = ClientAuth::Requested;
    }
    Ok(tls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn with(pairs: &[(&str, &str)], protocol: SecurityProtocol) -> Result<Option<HttpListener>, String> {
        let mut settings = Settings::default();
        for (key, text) in pairs {
            settings.set((*key).to_owned(), text, Source::Flag("--set"));
        }
        let endpoint = Endpoint { host: String::new(), port: 9092 };
        let listeners = [Listener { name: "CLIENTS".to_owned(), protocol, endpoint }];
        let resolved =
            resolve(&settings, &listeners, &[], &SaslSettings::default()).map_err(|error| error.to_string())?;
        Ok(resolved.map(|(listener, _)| listener))
    }

    #[test]
    fn metrics_are_closed_once_clients_have_to_log_in() {
        let closed = |auth, protocol| with(&[(METRICS, auth)], protocol).map(|http| http.expect("on").metrics_closed);
        assert_eq!(closed("auto", SecurityProtocol::Plaintext), Ok(false));
        assert_eq!(closed("auto", SecurityProtocol::SaslPlaintext), Ok(true));
        assert_eq!(closed("open", SecurityProtocol::SaslPlaintext), Ok(false));
        assert_eq!(closed("required", SecurityProtocol::SaslPlaintext), Ok(true));
        assert!(
            closed("required", SecurityProtocol::Plaintext)
                .is_err_and(|text| text.contains("no user could authenticate"))
        );
    }

    #[test]
    fn health_is_open_unless_it_is_closed() {
        let closed = |pairs| with(pairs, SecurityProtocol::SaslPlaintext).map(|http| http.expect("on").health_closed);
        assert_eq!(closed(&[]), Ok(false));
        assert_eq!(closed(&[(HEALTH, "required")]), Ok(true));
    }

    #[test]
    fn a_scheme_says_whether_tls_is_spoken() {
        let at = |text| with(&[(LISTENER, text)], SecurityProtocol::Plaintext);
        let http = at("http://127.0.0.1:8080").expect("good").expect("on");
        assert_eq!((http.endpoint.to_string().as_str(), http.tls), ("127.0.0.1:8080", false));
        assert!(at("https://127.0.0.1:8080").is_err_and(|text| text.contains("ssl.keystore.location")));
        assert!(at("ftp://127.0.0.1:8080").is_err_and(|text| text.contains("https://HOST:PORT")));
        assert_eq!(at(""), Ok(None));
    }
}
