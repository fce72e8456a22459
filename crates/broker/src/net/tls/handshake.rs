//! Handshakes: ten seconds, and one line for those that fail. Those that are not done make room for others as all connections do
//! whose client has shown nothing (`newcomers.rs`), so that half handshakes held open keep nobody out.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConnection;
use stream_types::limits;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::session::Socket;
use super::turns::Turns;
use super::{ListenerTls, TlsSession, principal};
use crate::net::{Closer, Service, quick_ack};

/// How long a client may take from its connection to the end of its handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(limits::TLS_HANDSHAKE_SECONDS);

/// Why there is no session.
#[derive(Debug)]
enum Failure {
    /// The client went away, as those do that only look whether the port is open.
    Left,
    /// Its first bytes are no TLS.
    OtherProtocol,
    /// It did not finish in time.
    Late,
    /// It was asked to end, for this reason.
    Asked(String),
    /// The two do not agree, or its certificate is not good enough.
    Refused(rustls::Error),
    /// Its certificate's name has no user.
    NoPrincipal(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Left => f.write_str("the client disconnected"),
            Failure::OtherProtocol => f.write_str("the client does not speak TLS"),
            Failure::Late => write!(f, "not done within {} s", HANDSHAKE_MAX.as_secs()),
            Failure::Asked(reason) => f.write_str(reason),
            Failure::Refused(error) => explain(error, f),
            Failure::NoPrincipal(problem) => f.write_str(problem),
        }
    }
}

/// Makes a session with the client; none if that fails or `closer` asks for its end, which is logged, or the broker stops.
pub(crate) async fn accept(
    stream: &TcpStream,
    peer: SocketAddr,
    tls: &ListenerTls,
    service: &impl Service,
    closer: &Closer,
) -> Option<Box<TlsSession>> {
    let accepted = tokio::select! {
        // First, so that a hello that came too late is not worked on.
        biased;
        reason = closer.closed() => Err(Failure::Asked(reason)),
        accepted = timeout(HANDSHAKE_MAX, begin(stream, tls)) => accepted.unwrap_or(Err(Failure::Late)),
        () = service.stopping().requested() => return None,
    };
    match accepted {
        Ok(session) => Some(session),
        Err(Failure::Left) => None,
        Err(failure @ (Failure::Refused(_) | Failure::NoPrincipal(_))) => {
            service.login_failed(tls.listener(), peer, "TLS", &failure.to_string());
            None
        }
        Err(failure) => {
            tracing::info!(%peer, listener = tls.listener(), "TLS handshake failed: {failure}");
            service.connection_refused(tls.listener(), peer.ip(), &failure.to_string());
            None
        }
    }
}

/// What the client should hear of, in words.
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
    let count = stream.peek(&mut first).await.map_err(|_| Failure::Left)?;
    match first[..count] {
        [] => return Err(Failure::Left),
        [0x16] | [0x16, 0x03] => {}
        _ => return Err(Failure::OtherProtocol),
    }
    let config = tls.current.load_full();
    let mut connection = ServerConnection::new(config).map_err(Failure::Refused)?;
    finish(stream, &mut connection, &tls.turns).await?;
    let principal = principal(&connection, tls.mapping()).map_err(Failure::NoPrincipal)?;
    Ok(Box::new(TlsSession::new(connection, principal)))
}

async fn finish(stream: &TcpStream, connection: &mut ServerConnection, turns: &Arc<Turns>) -> Result<(), Failure> {
    loop {
        while connection.wants_write() {
            match connection.write_tls(&mut Socket(stream)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    stream.writable().await.map_err(|_| Failure::Left)?;
                }
                Err(_) => return Err(Failure::Left),
            }
        }
        if !connection.is_handshaking() {
            return Ok(());
        }
        stream.readable().await.map_err(|_| Failure::Left)?;
        match connection.read_tls(&mut Socket(stream)) {
            Ok(0) => return Err(Failure::Left),
            Ok(_) => {
                let turn = turns.take().await;
                let processed = connection.process_new_packets();
                drop(turn);
                if let Err(error) = processed {
                    // The alert tells the client why.
                    let _ = connection.write_tls(&mut Socket(stream));
                    return Err(Failure::Refused(error));
                }
                if !connection.wants_write() {
                    quick_ack::acknowledge(stream);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return Err(Failure::Left),
        }
    }
}
