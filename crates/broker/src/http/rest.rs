//! REST produce in this broker: its listener, and the logins, ACLs and clients that `stream_capture::Rest` needs.

use std::sync::Arc;

use stream_capture::{QueueName, QueueRequest, QueueResponse, Refusal, Rest, RestBackend};
use stream_client::Client;
use stream_config::{REST_LISTENER, ServerConfig};
use stream_http::{Arrival, BindError, Caller, Sockets};
use stream_security::acl::{Operation, ResourceType};
use stream_types::Uuid;

use super::capture;
use super::login::{HttpLogin, LoginError};
use super::queues::{self, CLIENT_ID};
use crate::broker::Broker;
use crate::handlers;
use crate::net::{BoundListener, Session};

struct Backend {
    broker: Arc<Broker>,
    login: HttpLogin,
}

/// Binds `hanzo.rest.listener`, if it is set.
///
/// # Errors
/// If the address cannot be bound.
pub(crate) async fn bind(config: &ServerConfig) -> Result<Option<Sockets>, BindError> {
    let Some(endpoint) = &config.rest_listener else { return Ok(None) };
    Sockets::bind(&endpoint.host, endpoint.port).await.map(Some)
}

/// Serves `sockets`, if there are any.
pub(crate) fn start(sockets: Option<Sockets>, broker: &Arc<Broker>, kafka_listeners: &[BoundListener]) {
    let (Some(sockets), Some(endpoint)) = (sockets, &broker.config.rest_listener) else { return };
    let login = HttpLogin::new(broker, REST_LISTENER, endpoint, kafka_listeners);
    let tls = login.tls();
    let scheme = if tls.is_some() { "https" } else { "http" };
    for address in sockets.addresses() {
        tracing::info!("REST produce on {scheme}://{address}");
    }
    let backend = Backend { broker: Arc::clone(broker), login };
    broker.rest.get_or_init(|| Rest::start(sockets, tls, &capture::memory(broker), backend));
}

/// Closes the port, and waits for the requests that have begun.
pub(crate) async fn stop(broker: &Broker) {
    if let Some(rest) = broker.rest.get() {
        broker.queues.http.stopping.request();
        rest.stop().await;
    }
}

impl RestBackend for Backend {
    type Session = Session;

    async fn authenticate(&self, caller: Caller, arrival: Arrival) -> Result<Session, Refusal> {
        self.login.session(&self.broker, caller, arrival).await.map_err(|error| match error {
            LoginError::Unauthenticated { bearer } => {
                Refusal::unauthenticated("log in as a user of this broker", bearer)
            }
            LoginError::NeedsCertificate => Refusal::unauthenticated(LoginError::NEEDS_CERTIFICATE, false),
            LoginError::Forbidden(reason) => Refusal::forbidden(reason),
        })
    }

    fn admit(&self, session: &Session, topic: &str) -> Result<Uuid, Refusal> {
        queues::check_credential(&self.broker, session)?;
        if !self.broker.may(session, Operation::Write, ResourceType::Topic, topic) {
            return Err(Refusal::forbidden(format!("{} may not Write the topic {topic}", session.principal)));
        }
        let id = self.broker.image().topic(topic).map(|found| found.id);
        id.ok_or_else(|| Refusal::unknown_topic(topic))
    }

    fn serves_queues(&self) -> bool {
        self.broker.config.rest_serves_queues
    }

    fn admit_queue(&self, session: &Session, name: &QueueName) -> Result<Uuid, Refusal> {
        queues::admit(&self.broker, session, name)
    }

    async fn serve_queue(
        &self,
        session: &Session,
        queue: (QueueName, Uuid),
        request: QueueRequest,
    ) -> Result<QueueResponse, Refusal> {
        queues::serve(&self.broker, session, queue, request).await
    }

    fn principal(&self, session: &Session) -> String {
        session.principal.encode()
    }

    fn client(&self, session: &Session) -> Client {
        handlers::client(&self.broker, session.clone(), CLIENT_ID, Rest::COMMIT_WAIT_MAX)
    }
}
