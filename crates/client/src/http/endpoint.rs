//! Requests to one HTTP server, whose failures are explained like those of a connection to a broker.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::{Client, Method, StatusCode, Url};

use super::{HttpAddress, client_builder, read_body};
use crate::connection::plain;
use crate::error::ClientError;
use crate::security::{Tls, tls_error};

/// The server may just be closing a connection that has been idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// Lets the timeout of connecting expire before that of the request. Only the first proves that nothing was sent.
const CONNECT_HEAD_START: Duration = Duration::from_millis(100);

/// A server, and the pool of connections to it.
#[derive(Debug)]
pub(crate) struct Endpoint {
    address: HttpAddress,
    client: Client,
    timeout: Duration,
    /// Whether requests carry a login without TLS, and so must stay on this machine.
    needs_loopback: bool,
}

/// Why a request has no response.
#[derive(Debug)]
pub(crate) enum EndpointError {
    /// Nothing was sent, because others could read the login.
    Unencrypted,
    /// Nothing was sent, because there is no connection.
    Unreachable(ClientError),
    /// The server may have received the request.
    Failed(ClientError),
}

/// Resolves a name to its loopback addresses only.
struct LoopbackResolver;

#[derive(Debug, thiserror::Error)]
#[error("it has no loopback address")]
struct NotLoopback;

impl Endpoint {
    /// Every request gets `headers` and `timeout`. Nothing is connected yet.
    pub(crate) fn new(address: HttpAddress, tls: Option<&Tls>, headers: HeaderMap, timeout: Duration) -> Endpoint {
        let needs_loopback = !address.is_tls && headers.contains_key(AUTHORIZATION);
        let mut builder = client_builder(tls.map_or_else(Tls::trusting_nobody, Tls::config))
            .default_headers(headers)
            .pool_idle_timeout(IDLE_MAX)
            .connect_timeout(timeout)
            .timeout(timeout.saturating_add(CONNECT_HEAD_START));
        if needs_loopback {
            builder = builder.dns_resolver(LoopbackResolver);
        }

        let client = builder.build().expect("TLS is configured already, and the user agent is a constant");
        Endpoint { address, client, timeout, needs_loopback }
    }

    pub(crate) fn address(&self) -> &HttpAddress {
        &self.address
    }

    /// Sends a request for `path`, which follows the address's own, and reads a response of at most `bytes_max` bytes.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        bytes_max: usize,
    ) -> Result<(StatusCode, Bytes), EndpointError> {
        let url = format!("{}{}{path}", self.address, self.address.path.trim_end_matches('/'));
        let invalid = |_| EndpointError::Unreachable(ClientError::InvalidAddress { address: self.address.authority() });
        let url = Url::parse(&url).map_err(invalid)?;

        // An IP address never reaches the resolver.
        let ip = url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse().ok());
        if self.needs_loopback && ip.is_some_and(|ip| !is_loopback(ip)) {
            return Err(EndpointError::Unencrypted);
        }

        let response =
            self.client.request(method, url).body(body).send().await.map_err(|error| self.explain(&error))?;
        let status = response.status();
        let reason = match read_body(response, bytes_max).await {
            Ok(Some(body)) => return Ok((status, body)),
            Ok(None) => format!("its response has more than {bytes_max} bytes"),
            Err(error) if error.is_timeout() => return Err(self.explain(&error)),
            Err(error) => format!("its response cannot be read: {}", innermost(&error)),
        };
        Err(EndpointError::Failed(ClientError::Http { address: self.address.authority(), reason }))
    }

    fn explain(&self, error: &reqwest::Error) -> EndpointError {
        if cause::<NotLoopback>(error).is_some() {
            EndpointError::Unencrypted
        } else if error.is_connect() {
            EndpointError::Unreachable(self.explain_connecting(error))
        } else {
            EndpointError::Failed(self.explain_request(error))
        }
    }

    fn explain_connecting(&self, error: &reqwest::Error) -> ClientError {
        let address = self.address.authority();
        if error.is_timeout() {
            let reason = format!("no response within {} ms", self.timeout.as_millis());
            return ClientError::Connect { address, reason, kind: ErrorKind::TimedOut };
        }

        match cause::<io::Error>(error) {
            Some(error) if self.address.is_tls => tls_error::explain(&address, error, tls_error::PLAIN_HTTP),
            Some(error) => ClientError::Connect { address, reason: plain(error), kind: error.kind() },
            None => ClientError::Connect { address, reason: innermost(error), kind: ErrorKind::Other },
        }
    }

    fn explain_request(&self, error: &reqwest::Error) -> ClientError {
        let address = self.address.authority();
        if error.is_timeout() {
            return ClientError::NoAnswer { address, api: "the request", waited: self.timeout, is_throttled: false };
        }

        // In TLS 1.3, the server refuses a client's certificate only after the handshake.
        if let Some(refusal) = cause::<rustls::Error>(error) {
            return ClientError::Tls { address, reason: tls_error::words(refusal, tls_error::PLAIN_HTTP) };
        }

        let hint = if self.address.is_tls { "" } else { "; if it uses TLS, write https://" };
        if cause::<hyper::Error>(error).is_some_and(hyper::Error::is_parse) {
            return ClientError::Http { address, reason: format!("it does not respond with HTTP{hint}") };
        }
        ClientError::Disconnected { address, reason: format!("{}{hint}", innermost(error)) }
    }
}

impl Resolve for LoopbackResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let local: Vec<SocketAddr> = found.filter(|address| is_loopback(address.ip())).collect();
            if local.is_empty() {
                return Err(NotLoopback.into());
            }
            Ok(Box::new(local.into_iter()) as Addrs)
        })
    }
}

fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// The error and its causes, outermost first.
fn causes(error: &reqwest::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    // The `source` of an `io::Error` skips the error that it wraps.
    std::iter::successors(Some(error as &(dyn Error + 'static)), |error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => (*error).source(),
    })
}

/// The innermost cause of this type.
fn cause<E: Error + 'static>(error: &reqwest::Error) -> Option<&E> {
    causes(error).filter_map(|cause| cause.downcast_ref()).last()
}

fn innermost(error: &reqwest::Error) -> String {
    causes(error).last().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_in_the_clear_stays_on_this_machine() {
        for (ip, expected) in [
            ("127.0.0.1", true),
            ("127.8.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("192.0.2.1", false),
            ("::ffff:192.0.2.1", false),
            ("0.0.0.0", false),
        ] {
            assert_eq!(is_loopback(ip.parse().expect("an address")), expected, "{ip}");
        }
    }
}
