//! How a client shows who it is and learns who the broker is: TLS and SASL, from Kafka's own client properties.
//!
//! Whatever cannot be honoured is an error that names the key; nothing secret is in an error, a warning or `Debug`.

mod keys;
mod link;
mod sasl;
mod tls;
pub(crate) mod tls_error;

use std::collections::BTreeMap;
use std::time::Duration;

use stream_security::{CertificateFacts, certificate_facts};

pub use keys::TLS_KEYS;
pub use link::Link;
pub(crate) use sasl::Sasl;
pub(crate) use tls::Tls;
pub use tls::crypto_provider;

use keys::Keys;

/// Why client properties cannot be honoured.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct SecurityError {
    /// The key.
    pub key: String,
    /// What is wrong with it, and what to write instead.
    pub problem: String,
}

impl SecurityError {
    pub(crate) fn new(key: &str, problem: impl Into<String>) -> SecurityError {
        SecurityError { key: key.to_owned(), problem: problem.into() }
    }
}

/// What connections are secured with; by default nothing (PLAINTEXT).
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Sasl>,
    /// What is used in place of sockets.
    pub(crate) link: Option<Link>,
    /// How long the other machine may leave unconfirmed what was sent.
    pub(crate) unconfirmed_max: Option<Duration>,
    /// What is allowed and better not done.
    pub warnings: Vec<String>,
}

impl Security {
    /// The user that it authenticates as, with PLAIN or SCRAM.
    pub fn username(&self) -> Option<String> {
        self.sasl.as_ref()?.username()
    }

    /// Reads `security.protocol`, `ssl.*` and `sasl.*`, and the stores they name. Other keys are not looked at.
    ///
    /// # Errors
    /// For a key of these that nobody knows or that cannot be honoured, and for stores that cannot be read.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Security, SecurityError> {
        let keys = Keys::new(properties)?;
        let protocol = keys.text("security.protocol").unwrap_or("PLAINTEXT");
        let (tls, sasl) = match protocol.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                let problem = format!("'{protocol}' is none of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL");
                return Err(SecurityError::new("security.protocol", problem));
            }
        };
        let mut warnings = Vec::new();
        Ok(Security {
            tls: tls.then(|| Tls::from_keys(&keys, &mut warnings)).transpose()?,
            sasl: sasl.then(|| Sasl::from_keys(&keys, tls, &mut warnings)).transpose()?,
            link: None,
            unconfirmed_max: None,
            warnings,
        })
    }

    /// Ends a connection when the other machine has not confirmed for so long what was sent. Otherwise TCP waits twice as long before
    /// each new try, and after an hour without a network some minutes more.
    #[must_use]
    pub fn with_unconfirmed_max(mut self, wait: Duration) -> Security {
        self.unconfirmed_max = Some(wait);
        self
    }

    /// The same without a SASL login, which is enough for ApiVersions.
    #[must_use]
    pub fn without_sasl(mut self) -> Security {
        self.sasl = None;
        self
    }

    /// The certificate that is presented to servers, if there is one.
    pub fn certificate(&self) -> Option<CertificateFacts> {
        certificate_facts(&self.tls.as_ref()?.certificate()?)
    }

    /// New connections of this value and of all its clones use the key store and trust store of `renewed`.
    pub fn renew_tls(&self, renewed: &Security) {
        if let (Some(tls), Some(renewed)) = (&self.tls, &renewed.tls) {
            tls.replace(renewed);
        }
    }

    /// Fails every connection with `reason`.
    pub fn unusable(reason: String) -> Security {
        Security::by(Link::new(move |_| std::future::ready(Err(std::io::Error::other(reason.clone())))))
    }

    /// Connects by `link`, and so needs neither TLS nor SASL.
    pub fn by(link: Link) -> Security {
        Security { link: Some(link), ..Security::default() }
    }

    /// Kafka's name for it.
    pub fn protocol(&self) -> &'static str {
        match (&self.tls, &self.sasl) {
            (None, None) => "PLAINTEXT",
            (Some(_), None) => "SSL",
            (None, Some(_)) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }
}
