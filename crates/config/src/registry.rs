//! `hanzo.registry.listener`: where the schema registry is served, and how.

use super::error::ConfigError;
use super::http::{HttpListener, Place, own_tls, place};
use super::listener::{Endpoint, Listener};
use super::reader::Reader;
use super::ssl::TlsSettings;

/// What the listener is called in logs and metrics, and in `listener.name.registry.ssl.*`.
pub const NAME: &str = "REGISTRY";
pub(super) const LISTENER: &str = "hanzo.registry.listener";
const CLIENT_AUTH: &str = "listener.name.registry.ssl.client.auth";

/// Where the schema registry is served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegistryListener {
    /// Host and port.
    pub endpoint: Endpoint,
    /// Whether somebody named the port. A taken port that nobody named is a warning, a named one an error.
    pub explicit: bool,
}

/// Reads the key; `listeners` are those for clients. In the image a broker's registry defaults to the host of `image_http`, since
/// no client is on a container's loopback. TLS of the listener is the second value.
pub(super) fn resolve(
    reader: Reader<'_>,
    listeners: &[Listener],
    image_http: Option<&HttpListener>,
) -> Result<Option<(RegistryListener, Option<TlsSettings>)>, ConfigError> {
    let Some(Place { mut endpoint, explicit, tls }) = place(reader, LISTENER)? else { return Ok(None) };
    if !tls && reader.settings.text(CLIENT_AUTH) == Some("required") && listeners.iter().all(|kafka| kafka.name != NAME)
    {
        return Err(
            reader.invalid(CLIENT_AUTH, format!("client certificates need TLS: set {LISTENER}=https://HOST:PORT"))
        );
    }
    if let Some(http) = image_http.filter(|_| !explicit && !listeners.is_empty()) {
        endpoint.host.clone_from(&http.endpoint.host);
    }
    let own_tls = tls.then(|| own_tls(reader, LISTENER, NAME, &endpoint, listeners)).transpose()?;
    Ok(Some((RegistryListener { endpoint, explicit }, own_tls)))
}
