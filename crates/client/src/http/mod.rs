//! HTTP for what is no Kafka: a connection to a schema registry, with the TLS settings of Kafka's clients, and single requests.

pub(crate) mod address;
mod request;

use std::error::Error;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connection::plain;
use crate::error::ClientError;
use crate::security::{Tls, tls_error};
pub(crate) use address::HttpAddress;
pub use address::check_confidential;
pub use request::{check_proxy, encode_form, get, post_form};

/// A connection that carries one request after the other.
#[derive(Debug)]
pub(crate) struct HttpConnection {
    address: HttpAddress,
    sender: SendRequest<Full<Bytes>>,
}

impl HttpConnection {
    /// Dials one of `machines`, which are those of the address, and shakes hands, all within `wait`.
    pub(crate) async fn open(
        address: &HttpAddress,
        machines: &[SocketAddr],
        tls: Option<&Tls>,
        wait: Duration,
    ) -> Result<HttpConnection, ClientError> {
        timeout(wait, dial(address, machines, tls)).await.unwrap_or_else(|_| {
            let reason = format!("no response within {} ms", wait.as_millis());
            Err(ClientError::Connect { address: address.authority(), reason, kind: ErrorKind::TimedOut })
        })
    }

    /// Where it leads.
    pub(crate) fn address(&self) -> &HttpAddress {
        &self.address
    }

    /// Sends a request and reads an answer of at most `bytes_max`.
    pub(crate) async fn ask(
        &mut self,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> Result<(StatusCode, Bytes), ClientError> {
        let response = self.sender.send_request(request).await.map_err(|error| failed(&self.address, &error))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), bytes_max).collect().await;
        let body = body.map_err(|error| {
            let reason = format!("its response cannot be read: {error}");
            ClientError::Http { address: self.address.authority(), reason }
        })?;
        Ok((status, body.to_bytes()))
    }
}

async fn dial(
    address: &HttpAddress,
    machines: &[SocketAddr],
    tls: Option<&Tls>,
) -> Result<HttpConnection, ClientError> {
    let authority = address.authority();
    let failed = |error: std::io::Error| ClientError::Connect {
        address: authority.clone(),
        reason: plain(&error),
        kind: error.kind(),
    };
    let stream = TcpStream::connect(machines).await.map_err(failed)?;
    stream.set_nodelay(true).map_err(failed)?;
    match tls {
        None => converse(address, stream).await,
        Some(tls) => converse(address, tls.connect(&authority, stream, tls_error::PLAIN_HTTP).await?).await,
    }
}

async fn converse<S>(address: &HttpAddress, stream: S) -> Result<HttpConnection, ClientError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| failed(address, &error))?;
    // Ends with the sender.
    tokio::spawn(connection);
    Ok(HttpConnection { address: address.clone(), sender })
}

fn failed(address: &HttpAddress, error: &hyper::Error) -> ClientError {
    let system = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
    if let Some(refusal) = system.and_then(tls_error::tls_error) {
        let reason = tls_error::words(refusal, tls_error::PLAIN_HTTP);
        return ClientError::Tls { address: address.authority(), reason };
    }
    let speaks = if address.is_tls { "" } else { "; if it uses TLS, write https://" };
    if error.is_parse() {
        let reason = format!("it does not respond with HTTP{speaks}");
        return ClientError::Http { address: address.authority(), reason };
    }
    ClientError::Disconnected { address: address.authority(), reason: format!("{error}{speaks}") }
}
