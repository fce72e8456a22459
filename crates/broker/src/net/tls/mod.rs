//! TLS on listeners: key stores and trust stores, handshakes, and the encryption of a connection.
//!
//! - TLS 1.3, and 1.2 if it is enabled. There is no 0-RTT, renegotiation or resumption: every connection presents its certificate, and no
//!   state is kept for a later one.
//! - A client that has sent nothing costs a socket. One whose first bytes are no TLS is closed before a session exists.
//! - Certificates are replaced atomically. Open connections keep those of their handshake.

mod build;
mod handshake;
mod handshake_permits;
mod reload;
mod session;
#[cfg(test)]
mod tests;
mod warnings;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls_pki_types::CertificateDer;
use stream_config::{ClientAuth, ConfigError, StoreContent, TlsSettings};
use stream_security::mapping::PrincipalMapping;
use stream_security::{CertificateFacts, Principal};

pub(crate) use handshake::accept;
pub(crate) use reload::{CertificateWatch, RefusedReloads};
pub(crate) use session::TlsSession;
pub(in crate::net) use session::with_scratch;
pub use warnings::client_warnings;

/// The TLS configuration of one listener, with its current certificates.
pub(crate) struct ListenerTls {
    settings: TlsSettings,
    current: ArcSwap<rustls::ServerConfig>,
    /// Of the listener's certificate.
    facts: ArcSwap<CertificateFacts>,
    /// Of the files, before they were first read.
    opened: reload::Fingerprint,
    permits: Arc<handshake_permits::HandshakePermits>,
}

impl std::fmt::Debug for ListenerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenerTls").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl ListenerTls {
    /// Opens the stores of a listener.
    ///
    /// # Errors
    /// When one cannot be used; the text names its key and file.
    pub(crate) fn open(settings: TlsSettings) -> Result<ListenerTls, ConfigError> {
        // Before the files are read, so that a change in between is reloaded and not missed.
        let opened = reload::fingerprint(&files(&settings));
        let built = build::build(&settings)?;
        Ok(ListenerTls {
            current: ArcSwap::new(built.config),
            facts: ArcSwap::from_pointee(built.facts),
            opened,
            settings,
            permits: handshake_permits::HandshakePermits::new(
                std::thread::available_parallelism().map_or(2, usize::from),
            ),
        })
    }

    /// The listener's name.
    pub(crate) fn listener(&self) -> &str {
        &self.settings.listener
    }

    /// When the listener's certificate expires (seconds since 1970).
    pub(crate) fn not_after_seconds(&self) -> i64 {
        self.facts.load().not_after_seconds
    }

    /// The configuration for the next handshake.
    pub(crate) fn config(&self) -> Arc<rustls::ServerConfig> {
        self.current.load_full()
    }

    /// The principal of a verified client certificate.
    ///
    /// # Errors
    /// When no mapping rule matches its subject.
    pub(crate) fn principal_of(&self, certificate: &CertificateDer<'_>) -> Result<Principal, String> {
        match self.mapping() {
            None => Ok(Principal::anonymous()),
            Some(mapping) => named_by(certificate, mapping),
        }
    }

    /// The principal of a client that has a certificate with this subject, and shows it if it is asked for one.
    pub(crate) fn principal_of_subject(&self, subject: &str) -> Option<Principal> {
        match self.mapping() {
            Some(mapping) if self.settings.client_auth != ClientAuth::None => {
                mapping.apply(subject).map(|name| Principal::user(&name))
            }
            _ => Some(Principal::anonymous()),
        }
    }

    /// `ssl.principal.mapping.rules`, if certificates identify this listener's clients.
    fn mapping(&self) -> Option<&PrincipalMapping> {
        self.settings.names_clients.then_some(&*self.settings.mapping)
    }
}

/// The store files, which are watched for changes.
fn files(settings: &TlsSettings) -> Vec<PathBuf> {
    let stores = std::iter::once(&settings.key_store).chain(&settings.trust_store);
    let files = stores.filter_map(|store| match &store.content {
        StoreContent::File(path) => Some(path.clone()),
        StoreContent::Inline { .. } => None,
    });
    files.collect()
}

/// Validates the stores of a listener, for `--check` and before a start writes anything. Returns the facts of its certificate.
///
/// # Errors
/// As [`ListenerTls::open`].
pub(crate) fn check(settings: &TlsSettings) -> Result<CertificateFacts, ConfigError> {
    build::build(settings).map(|built| built.facts)
}

/// The CAs above a listener's certificate, as far as its key store and trust store have them. Reads their files.
pub(crate) fn own_authorities(settings: &TlsSettings) -> Vec<CertificateFacts> {
    let facts = |certificates: Vec<CertificateDer<'_>>| -> Vec<CertificateFacts> {
        certificates.iter().filter_map(|certificate| stream_security::certificate_facts(certificate)).collect()
    };
    let mut chain = facts(build::read_key(settings).map(|key| key.chain).unwrap_or_default());
    let trusted = facts(settings.trust_store.iter().flat_map(build::read_trusted).flatten().collect());

    // A trust store may hold unrelated CAs, and an old certificate of this one beside its successor.
    let Some(last) = chain.last() else { return Vec::new() };
    let roots = trusted.into_iter().filter(|root| root.subject == last.issuer);
    let root = roots.max_by_key(|root| root.not_after_seconds);
    chain.split_off(1).into_iter().chain(root).collect()
}

/// The principal of the client's certificate; anonymous without a certificate or a mapping.
fn principal(connection: &rustls::ServerConnection, mapping: Option<&PrincipalMapping>) -> Result<Principal, String> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let (Some(certificate), Some(mapping)) = (certificate, mapping) else { return Ok(Principal::anonymous()) };
    named_by(certificate, mapping)
}

fn named_by(certificate: &CertificateDer<'_>, mapping: &PrincipalMapping) -> Result<Principal, String> {
    let facts = stream_security::certificate_facts(certificate);
    let subject = facts.ok_or("its certificate's name cannot be read")?.subject;
    match mapping.apply(&subject) {
        Some(name) => Ok(Principal::user(&name)),
        None => Err(format!("no rule of ssl.principal.mapping.rules matches its name {subject}")),
    }
}

fn display(path: &Path) -> String {
    path.display().to_string().escape_debug().to_string()
}
