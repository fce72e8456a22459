//! Authentication on the listeners of the registry and of REST produce: as on the listeners for Kafka's clients.

use std::sync::Arc;

use stream_config::{ClientAuth, Endpoint};
use stream_http::{Arrival, Caller, Tls};

use super::access::{HttpAccess, Refusal};
use super::anonymous::AnonymousAccess;
use crate::broker::Broker;
use crate::net::{BoundListener, ListenerTls, Session};

/// The authentication of one listener.
#[derive(Debug)]
pub(crate) struct HttpLogin {
    /// The listener's name.
    name: &'static str,
    tls: Option<Arc<ListenerTls>>,
    access: HttpAccess,
    anonymous: AnonymousAccess,
}

/// Why a caller has no session.
pub(crate) enum LoginError {
    /// Its credentials are missing or wrong.
    Unauthenticated {
        /// Whether a bearer token would do.
        bearer: bool,
    },
    /// Only a client certificate would do.
    NeedsCertificate,
    /// No credentials can help, for this reason.
    Forbidden(String),
}

impl LoginError {
    /// The message of [`LoginError::NeedsCertificate`].
    pub(crate) const NEEDS_CERTIFICATE: &str = "a client certificate is required";
}

impl HttpLogin {
    pub(crate) fn new(broker: &Broker, name: &'static str, endpoint: &Endpoint, kafka: &[BoundListener]) -> HttpLogin {
        let tls = broker.certificates.iter().find(|tls| tls.listener() == name).cloned();
        let anonymous = AnonymousAccess::new(&broker.config, endpoint.is_loopback(), kafka);
        HttpLogin { name, access: HttpAccess::new(broker, name, tls.clone()), tls, anonymous }
    }

    /// The listener's TLS, if it uses https.
    pub(crate) fn tls(&self) -> Option<Arc<dyn Tls>> {
        self.tls.clone().map(|tls| tls as Arc<dyn Tls>)
    }

    pub(crate) async fn session(
        &self,
        broker: &Arc<Broker>,
        mut caller: Caller,
        arrival: Arrival,
    ) -> Result<Session, LoginError> {
        if !self.access.has_users() {
            // Clients may be configured with a password before the broker has SASL.
            caller.credentials = None;
        }
        if caller.credentials.is_none() && caller.certificate.is_none() {
            if self.anonymous.admits(caller.peer.ip(), arrival) {
                return Ok(self.access.anybody(caller.peer));
            }
            if !self.access.has_users() {
                return Err(self.without_users(broker));
            }
        }
        match self.access.user(broker, caller).await {
            Ok((session, _)) => Ok(session),
            Err(Refusal::Unknown { bearer }) => Err(LoginError::Unauthenticated { bearer }),
            Err(Refusal::NeedsTls(line)) => Err(LoginError::Forbidden(line)),
        }
    }

    fn without_users(&self, broker: &Broker) -> LoginError {
        if broker.config.tls.iter().any(|tls| tls.listener == self.name && tls.client_auth != ClientAuth::None) {
            return LoginError::NeedsCertificate;
        }
        let name = self.name.to_ascii_lowercase();
        LoginError::Forbidden(format!(
            "no Kafka listener for clients admits anonymous callers on this address, so this listener does not either; for client \
             certificates set hanzo.{name}.listener=https://HOST:PORT and listener.name.{name}.ssl.client.auth=required"
        ))
    }
}
