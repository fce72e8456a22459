//! TLS failures in words that say what to do.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use crate::error::ClientError;

/// What is to be written for servers of Kafka's protocol that do not speak TLS.
pub(crate) const PLAIN_KAFKA: &str = "security.protocol=PLAINTEXT or SASL_PLAINTEXT";
/// The same for those of HTTP.
pub(crate) const PLAIN_HTTP: &str = "http://";

/// A handshake that failed; `plain` is what to write for servers without TLS.
pub(crate) fn explain(address: &str, error: &io::Error, plain: &str) -> ClientError {
    let address = address.to_owned();
    match tls_error(error) {
        Some(error) => ClientError::Tls { address, reason: words(error, plain) },
        // Somebody who starts again ends connections too, so this is worth another try.
        None if error.kind() == io::ErrorKind::UnexpectedEof || error.kind() == io::ErrorKind::ConnectionReset => {
            let reason =
                format!("it closed the connection during the TLS handshake; if the listener has no TLS, use {plain}");
            ClientError::Connect { address, reason, kind: error.kind() }
        }
        None => ClientError::Connect { address, reason: crate::connection::plain(error), kind: error.kind() },
    }
}

/// What rustls said, if it was rustls.
pub(crate) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
}

/// What happened and what to do; `plain` is what to write for servers without TLS.
pub(crate) fn words(error: &Error, plain: &str) -> String {
    match error {
        Error::InvalidCertificate(problem) => certificate(problem),
        Error::AlertReceived(alert) => refusal(*alert),
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } => {
            format!("it does not respond with TLS; if the listener has no TLS, use {plain}")
        }
        Error::PeerIncompatible(_) => "no TLS version or cipher suite in common; see ssl.enabled.protocols".to_owned(),
        other => other.to_string(),
    }
}

fn certificate(problem: &CertificateError) -> String {
    use CertificateError::*;
    match problem {
        UnknownIssuer | BadSignature => {
            "its certificate is signed by an untrusted CA; add the CA's certificate to ssl.truststore.location"
                .to_owned()
        }
        Expired | ExpiredContext { .. } => "its certificate has expired; it has to be renewed there".to_owned(),
        NotValidYet | NotValidYetContext { .. } => "its certificate is not valid yet; check the clocks".to_owned(),
        NotValidForName => "its certificate is for another host name".to_owned(),
        NotValidForNameContext { expected, presented } => {
            let names = presented.join(", ");
            let names = if names.is_empty() { "without a subjectAltName".to_owned() } else { format!("for {names}") };
            format!("its certificate is {names} and not for {}; connect by a name that it has", expected.to_str())
        }
        Revoked => "its certificate has been revoked".to_owned(),
        Other(error) if error.to_string().contains("CaUsedAsEndEntity") => {
            "its certificate is an untrusted CA certificate; add it to ssl.truststore.location".to_owned()
        }
        other => format!("its certificate is not accepted: {other}"),
    }
}

fn refusal(alert: AlertDescription) -> String {
    use AlertDescription::*;
    match alert {
        CertificateRequired | BadCertificate | UnknownCA | CertificateUnknown | CertificateExpired
        | CertificateRevoked | UnsupportedCertificate => {
            format!("it requires a trusted client certificate; see ssl.keystore.location ({alert:?})")
        }
        ProtocolVersion => "it uses another TLS version; see ssl.enabled.protocols".to_owned(),
        HandshakeFailure => {
            "it aborted the handshake (HandshakeFailure); it may require a client certificate (ssl.keystore.location), or other TLS versions (ssl.enabled.protocols)".to_owned()
        }
        other => format!("it aborted TLS ({other:?})"),
    }
}
