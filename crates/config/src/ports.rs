//! Refuses a listener on the port of another one, because the error of the failed bind cannot name the keys.

use super::error::ConfigError;
use super::listener::Endpoint;
use super::reader::Reader;
use super::{ServerConfig, capture, http, registry, rest};

/// Compares the capture and REST listeners with each other, and with the listeners whose port must be free.
pub(super) fn check(config: &ServerConfig) -> Result<(), ConfigError> {
    let kafka = config.listeners.iter().chain(&config.controller_listeners);
    let mut taken: Vec<_> = kafka.map(|listener| ("listeners", &listener.endpoint)).collect();
    let http = config.http_listener.iter().filter(|listener| listener.explicit);
    taken.extend(http.map(|listener| (http::LISTENER, &listener.endpoint)));
    let registry = config.registry_listener.iter().filter(|listener| listener.explicit);
    taken.extend(registry.map(|listener| (registry::LISTENER, &listener.endpoint)));
    let capture = config.capture.iter().map(|settings| (capture::LISTENER, &settings.endpoint));
    let rest = config.rest_listener.iter().map(|endpoint| (rest::LISTENER, endpoint));
    for listener in capture.chain(rest) {
        check_free(Reader { settings: &config.settings }, listener, &taken)?;
        taken.push(listener);
    }
    Ok(())
}

/// Each listener is its key and its address.
pub(super) fn check_free(
    reader: Reader<'_>,
    (key, endpoint): (&str, &Endpoint),
    taken: &[(&str, &Endpoint)],
) -> Result<(), ConfigError> {
    let Some((other, _)) = taken.iter().find(|(_, other)| overlap(endpoint, other)) else { return Ok(()) };
    Err(reader.invalid(key, format!("{other} also uses port {}; give each its own", endpoint.port)))
}

fn overlap(one: &Endpoint, other: &Endpoint) -> bool {
    let others = other.bind_addresses();
    let shares_host = one.bind_addresses().iter().any(|own| others.iter().any(|address| address.host == own.host));
    one.port != 0 && one.port == other.port && (shares_host || one.is_wildcard() || other.is_wildcard())
}
