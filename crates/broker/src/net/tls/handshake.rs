//! TLS handshakes, with a timeout and one log line for each failure. A connection can be evicted during its handshake
//! (`pending_connections.rs`), so stalled handshakes cannot lock clients out.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConnection;
use stream_types::limits;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::handshake_permits::HandshakePermits;
use super::session::Socket;
use super::{ListenerTls, TlsSession, principal};
use crate::net::{Closer, Service, platform};

/// How long a client may take from its connection to the end of its handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(limits::TLS_HANDSHAKE_SECONDS);

/// Why there is no session.
#[derive(Debug)]
enum Failure {
    /// The client disconnected, as port probes do.
    Disconnected,
    /// Its first bytes are no TLS.
    OtherProtocol,
    /// It did not finish in time.
    TimedOut,
    /// It was evicted, for this reason.
    CloseRequested(String),
    /// The negotiation failed, or a certificate was rejected.
    Refused(rustls::Error),
    /// No mapping rule matches its certificate's subject.
    NoPrincipal(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Disconnected => f.write_str("the client disconnected"),
            Failure::OtherProtocol => f.write_str("the client does not speak TLS"),
            Failure::TimedOut => write!(f, "not done within {} s", HANDSHAKE_MAX.as_secs()),
            Failure::CloseRequested(reason) => f.write_str(reason),
            Failure::Refused(error) => explain(error, f),
            Failure::NoPrincipal(problem) => f.write_str(problem),
        }
    }
}

/// Performs the handshake. `None` if it fails or the connection is evicted, which is logged, or if the broker stops.
pub(crate) async fn accept(
    stream: &TcpStream,
    peer: SocketAddr,
    tls: &ListenerTls,
    service: &impl Service,
    closer: &Closer,
) -> Option<Box<TlsSession>> {
    let accepted = tokio::select! {
        // First, so that no CPU is spent on the ClientHello of an evicted connection.
        biased;
        reason = closer.closed() => Err(Failure::CloseRequested(reason)),
        accepted = timeout(HANDSHAKE_MAX, begin(stream, tls)) => accepted.unwrap_or(Err(Failure::TimedOut)),
        () = service.stopping().requested() => return None,
    };
    match accepted {
        Ok(session) => Some(session),
        Err(Failure::Disconnected) => None,
        Err(failure @ (Failure::Refused(_) | Failure::NoPrincipal(_))) => {
            service.authentication_failed(tls.listener(), peer, "TLS", &failure.to_string());
            None
        }
        Err(failure) => {
            tracing::info!(%peer, listener = tls.listener(), "TLS handshake failed: {failure}");
            service.connection_refused(tls.listener(), peer.ip(), &failure.to_string());
            None
        }
    }
}

/// Describes a failed handshake for the operator.
fn explain(error: &rustls::Error, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    use rustls::{CertificateError as Bad, Error};
    f.write_str(match error {
        Error::NoCertificatesPresented => "the client presented no certificate",
        Error::InvalidCertificate(Bad::Expired | Bad::ExpiredContext { .. }) => "the client's certificate has expired",
        Error::InvalidCertificate(Bad::NotValidYet | Bad::NotValidYetContext { .. }) => {
            "the client's certificate is not valid yet"
        }
        Error::InvalidCertificate(Bad::UnknownIssuer) => {
            "the client's certificate is signed by an untrusted CA"
        }
        Error::InvalidCertificate(Bad::InvalidPurpose | Bad::InvalidPurposeContext { .. }) => {
            "the client's certificate is not valid for client authentication"
        }
        Error::InvalidCertificate(bad) => return write!(f, "the client's certificate cannot be used: {bad}"),
        Error::AlertReceived(alert) => {
            return write!(f, "the client rejected this broker's certificate ({alert:?}): it does not trust the CA, or connected by a name that is not in the certificate");
        }
        Error::PeerIncompatible(_) => {
            return write!(f, "the client supports no TLS version or cipher suite of this listener: {error}");
        }
        other => return fmt::Display::fmt(other, f),
    })
}

async fn begin(stream: &TcpStream, tls: &ListenerTls) -> Result<Box<TlsSession>, Failure> {
    let mut first = [0; 2];
    let count = stream.peek(&mut first).await.map_err(|_| Failure::Disconnected)?;
    match first[..count] {
        [] => return Err(Failure::Disconnected),
        [0x16] | [0x16, 0x03] => {}
        _ => return Err(Failure::OtherProtocol),
    }
    let config = tls.current.load_full();
    let mut connection = ServerConnection::new(config).map_err(Failure::Refused)?;
    finish(stream, &mut connection, &tls.permits).await?;
    let principal = principal(&connection, tls.mapping()).map_err(Failure::NoPrincipal)?;
    Ok(Box::new(TlsSession::new(connection, principal)))
}

async fn finish(
    stream: &TcpStream,
    connection: &mut ServerConnection,
    permits: &Arc<HandshakePermits>,
) -> Result<(), Failure> {
    loop {
        while connection.wants_write() {
            match connection.write_tls(&mut Socket(stream)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    stream.writable().await.map_err(|_| Failure::Disconnected)?;
                }
                Err(_) => return Err(Failure::Disconnected),
            }
        }
        if !connection.is_handshaking() {
            return Ok(());
        }
        stream.readable().await.map_err(|_| Failure::Disconnected)?;
        match connection.read_tls(&mut Socket(stream)) {
            Ok(0) => return Err(Failure::Disconnected),
            Ok(_) => {
                // Only around the computation, so that a client that stalls between two messages holds no permit.
                let permit = permits.acquire().await;
                let processed = connection.process_new_packets();
                drop(permit);
                if let Err(error) = processed {
                    // The alert tells the client why.
                    let _ = connection.write_tls(&mut Socket(stream));
                    return Err(Failure::Refused(error));
                }
                if !connection.wants_write() {
                    platform::acknowledge(stream);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return Err(Failure::Disconnected),
        }
    }
}
