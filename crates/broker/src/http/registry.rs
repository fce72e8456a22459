//! The schema registry's listener. Clients authenticate as on the Kafka listeners.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use serde_json::Value;
use stream_config::{Endpoint, REGISTRY_LISTENER, ServerConfig};
use stream_http::{
    Arrival, BindError, BodyCharge, Caller, RegistryRefusal, RegistrySession, SchemaRegistry, Site, Sockets,
};
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{ConfigResource, ConfigResourceType};
use stream_schema::registry::{RegistryError, Request, Subject};
use stream_security::acl::{Operation, ResourceType};
use stream_security::quota::QuotaType;

use super::access::REVOKED;
use super::login::{HttpLogin, LoginError};
use crate::broker::Broker;
use crate::features::registry::RegistryUser;
use crate::net::{BoundListener, HttpBodies, Session};
use crate::storage::partitions::TopicValidation;
use crate::tasks;

/// Binds `hanzo.registry.listener`, if it is on and free.
///
/// # Errors
/// When the listener was named and cannot be bound.
pub(crate) async fn bind(config: &ServerConfig) -> Result<Option<Sockets>, BindError> {
    let Some(listener) = &config.registry_listener else { return Ok(None) };
    match Sockets::bind(&listener.endpoint.host, listener.endpoint.port).await {
        Ok(sockets) => Ok(Some(sockets)),
        Err(error) if listener.explicit => Err(error),
        Err(error) => {
            tracing::warn!("{error}; running without a schema registry, set hanzo.registry.listener to enable it");
            Ok(None)
        }
    }
}

/// What clients are told, if there is a registry.
pub(crate) fn url(sockets: Option<&Sockets>, config: &ServerConfig) -> Option<String> {
    let port = sockets?.addresses().first()?.port();
    let listener = config.registry_listener.as_ref()?;
    let host = if listener.endpoint.is_wildcard() { "localhost" } else { &listener.endpoint.host };
    let scheme = if config.tls.iter().any(|tls| tls.listener == REGISTRY_LISTENER) { "https" } else { "http" };
    Some(format!("{scheme}://{}", Endpoint { host: host.to_owned(), port }))
}

/// The broker's static configuration, with the bound port in place of port 0: the CLI finds the registry by DescribeConfigs.
pub(crate) fn static_config(sockets: Option<&Sockets>, config: &ServerConfig) -> Arc<StaticConfig> {
    let mut values = config.static_config();
    if let Some(port) = sockets.and_then(|sockets| Some(sockets.addresses().first()?.port()))
        && let Some(listener) = values.get_mut("hanzo.registry.listener")
        && let Some(host) = listener.strip_suffix(":0")
    {
        *listener = format!("{host}:{port}");
    }
    Arc::new(StaticConfig::new(config.node_id, values))
}

/// Serves `sockets`, if there are any, until the broker stops.
pub(crate) fn start(sockets: Option<Sockets>, broker: &Arc<Broker>, kafka_listeners: &[BoundListener]) {
    let (Some(sockets), Some(listener)) = (sockets, &broker.config.registry_listener) else { return };
    let login = HttpLogin::new(broker, REGISTRY_LISTENER, &listener.endpoint, kafka_listeners);
    let tls = login.tls();
    let scheme = if tls.is_some() { "https" } else { "http" };
    for address in sockets.addresses() {
        tracing::info!("schema registry on {scheme}://{address}");
    }
    let bodies = HttpBodies::new(&broker.memory);
    let site = Site::Registry(Arc::new(Authenticator { broker: Arc::clone(broker), login, bodies }));
    let stopping = Arc::clone(broker);
    tasks::spawn_draining("registry listener", async move {
        let shutdown = async move { stopping.stopping.requested().await };
        if let Err(error) = stream_http::serve(sockets, tls, site, shutdown).await {
            tracing::error!("the listener of the schema registry failed: {error}");
        }
    });
}

struct Authenticator {
    broker: Arc<Broker>,
    login: HttpLogin,
    bodies: HttpBodies,
}

struct Authenticated {
    broker: Arc<Broker>,
    session: Session,
}

impl SchemaRegistry for Authenticator {
    fn cluster_id(&self) -> String {
        self.broker.image().cluster_id().to_owned()
    }

    fn body_charge(&self) -> Box<dyn BodyCharge> {
        self.bodies.charge()
    }

    fn authenticate(
        &self,
        caller: Caller,
        arrival: Arrival,
    ) -> Pin<Box<dyn Future<Output = Result<Box<dyn RegistrySession>, RegistryRefusal>> + Send + '_>> {
        Box::pin(async move {
            let refused = |code: i32, message: &str| RegistryRefusal::Refused(RegistryError::new(code, message));
            let session = self.login.session(&self.broker, caller, arrival).await.map_err(|error| match error {
                LoginError::Unauthenticated { bearer } => RegistryRefusal::Unknown { bearer },
                LoginError::NeedsCertificate => refused(401, LoginError::NEEDS_CERTIFICATE),
                LoginError::Forbidden(reason) => refused(40301, &reason),
            })?;
            Ok(Box::new(Authenticated { broker: Arc::clone(&self.broker), session }) as Box<dyn RegistrySession>)
        })
    }
}

impl RegistrySession for Authenticated {
    fn subject_of(&self, topic: &str) -> Option<String> {
        if !self.broker.would_let(&self.session, Operation::Describe, ResourceType::Topic, topic) {
            return None;
        }
        let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.to_owned() };
        let image = self.broker.image();
        let configured = image.configs().value(&resource, "hanzo.validation.subject");
        configured.map(|subject| subject.replace("{topic}", topic))
    }

    fn validating_topics(&self, subject: &Subject) -> Vec<Option<String>> {
        let sees = |topic: &str| self.broker.would_let(&self.session, Operation::Describe, ResourceType::Topic, topic);
        if !sees(subject.topic()) {
            return Vec::new();
        }
        let topics = TopicValidation::topics_of(&self.broker.image(), subject);
        let mut topics: Vec<_> = topics.into_iter().map(|topic| sees(&topic).then_some(topic)).collect();
        // Not even the number of hidden topics is told.
        topics.sort();
        topics.dedup();
        topics
    }

    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Result<Value, RegistryRefusal>> + Send + '_>> {
        Box::pin(async move {
            if self.broker.is_revoked(&self.session) {
                return Err(RegistryRefusal::Refused(RegistryError::new(401, REVOKED)));
            }
            execute(&self.broker, &self.session, request).await.map_err(RegistryRefusal::Refused)
        })
    }
}

/// Serves a request with the user's permissions and quotas, and audits a change.
///
/// # Errors
/// As the registry's API.
pub(crate) async fn execute(broker: &Arc<Broker>, session: &Session, request: Request) -> Result<Value, RegistryError> {
    let user = RegistryUser { authorization: Arc::clone(&broker.authorization), session: session.clone() };
    user.authorize(&broker.schemas, &request).await?;
    let began = broker.clock.monotonic();
    let result = broker.schemas.handle(&broker.audit, &user, request.clone()).await;
    let spent = broker.clock.monotonic().since(began).as_secs_f64() * 100.0;
    let usage = broker.quotas.record(QuotaType::Request, session, None, spent);
    if !usage.throttle.is_zero() {
        tokio::time::sleep_until(broker.clock.deadline(usage.throttle)).await;
    }

    let mut response = result?;
    user.filter(&request, &mut response);
    Ok(response)
}
