//! `hanzo.rest.listener`: where REST produce is served.

use super::error::ConfigError;
use super::http::{Place, own_tls, place};
use super::listener::{Endpoint, Listener};
use super::reader::Reader;
use super::ssl::TlsSettings;

/// What the listener is called in logs and metrics, and in `listener.name.rest.ssl.*`.
pub const NAME: &str = "REST";
pub(super) const LISTENER: &str = "hanzo.rest.listener";
const CLIENT_AUTH: &str = "listener.name.rest.ssl.client.auth";

/// Reads the key; `listeners` are those for clients, which a controller does not have. TLS of the listener is the second value.
pub(super) fn resolve(
    reader: Reader<'_>,
    listeners: &[Listener],
) -> Result<Option<(Endpoint, Option<TlsSettings>)>, ConfigError> {
    if reader.text(LISTENER).is_none() || listeners.is_empty() {
        return Ok(None);
    }
    let Some(Place { endpoint, tls, .. }) = place(reader, LISTENER)? else { return Ok(None) };
    if !tls && reader.text(CLIENT_AUTH) == Some("required") && listeners.iter().all(|kafka| kafka.name != NAME) {
        let problem = format!("client certificates need TLS: set {LISTENER}=https://HOST:PORT");
        return Err(reader.invalid(CLIENT_AUTH, problem));
    }
    let tls = tls.then(|| own_tls(reader, LISTENER, NAME, &endpoint, listeners)).transpose()?;
    Ok(Some((endpoint, tls)))
}
