//! The HTTP listener: metrics and health of this broker, and its console. Who may ask for them is in `http/access`.
//!
//! A port that nobody named and that is taken is a warning, and the broker runs without; a named one is an error.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use stream_config::{HTTP_LISTENER, HttpListener, ServerConfig};
use stream_http::{Access, Backend, BindError, BodyCharge, Caller, Readiness, Resource, Sockets, Tls};
use stream_types::planted;

use super::families::Families;
use super::sampler::keep_history;
use super::{scrape, state};
use crate::broker::Broker;
use crate::console::ConsoleAuthenticator;
use crate::http::access::HttpAccess;
use crate::monitoring::health::readiness::StartProgress;
use crate::net::{HttpBodies, ListenerTls};
use crate::tasks;

/// Binds `hanzo.http.listener`, if it is on and free.
///
/// # Errors
/// When the listener was named and cannot be bound.
pub(crate) async fn bind(config: &ServerConfig) -> Result<Option<Sockets>, BindError> {
    let Some(listener) = &config.http_listener else { return Ok(None) };
    match Sockets::bind(&listener.endpoint.host, listener.endpoint.port).await {
        Ok(sockets) => Ok(Some(sockets)),
        Err(error) if listener.explicit => Err(error),
        Err(error) => {
            tracing::warn!("{error}; running without metrics and health, set hanzo.http.listener to enable them");
            Ok(None)
        }
    }
}

/// What the HTTP server asks, and the switch that says when clients can be served.
#[derive(Debug)]
pub(crate) struct Health {
    broker: Arc<Broker>,
    progress: Arc<StartProgress>,
    access: HttpAccess,
    bodies: HttpBodies,
}

impl Health {
    /// The logs are recovered: `/readyz` says yes as soon as this node has caught up with the others.
    pub(crate) fn set_serving(&self) {
        self.progress.set_serving(&self.broker);
    }

    /// What keeps one of the partitions offline whose logs are not open.
    fn why_offline(&self) -> String {
        let partitions = self.broker.partitions.all();
        let found =
            partitions.iter().find_map(|partition| Some(format!("{}: {}", partition.id, partition.unopened()?)));
        found.unwrap_or_else(|| "they are being opened".to_owned())
    }
}

/// Serves `sockets`, if there are any, and moves the rates on, until the broker stops. `registry` is where schemas are.
pub(crate) fn start(sockets: Option<Sockets>, broker: &Arc<Broker>, registry: Option<String>) -> Arc<Health> {
    let tls = broker.certificates.iter().find(|tls| tls.listener() == HTTP_LISTENER).cloned();
    let access = HttpAccess::new(broker, HTTP_LISTENER, tls.clone());
    let progress = StartProgress::watch(broker);
    let bodies = HttpBodies::new(&broker.memory);
    let health = Arc::new(Health { broker: Arc::clone(broker), progress, access, bodies });
    let ticking = Arc::clone(broker);
    broker.spawn("rates", async move { ticking.metrics.keep_ticking().await });
    if let Some(sockets) = sockets {
        let scheme = if tls.is_some() { "https" } else { "http" };
        for address in sockets.addresses() {
            tracing::info!("console, metrics and health on {scheme}://{address}");
        }
        if broker.config.http_listener.as_ref().is_some_and(HttpListener::refuses_all_from_elsewhere) {
            tracing::warn!(
                "/metrics is denied to other machines: it requires authentication, and passwords require TLS; set \
                 hanzo.http.listener=https://HOST:PORT, or hanzo.http.metrics.auth=open"
            );
        }
        // Nobody else could look at it.
        let noting = Arc::clone(broker);
        broker.spawn("history", async move { keep_history(&noting).await });
        let (backend, stopping) = (Arc::clone(&health), Arc::clone(broker));
        let site = stream_console::site(backend, Arc::new(ConsoleAuthenticator::new(broker, tls.clone(), registry)));
        let tls = tls.map(|tls| tls as Arc<dyn Tls>);
        tasks::spawn_draining("HTTP listener", async move {
            let shutdown = async move { stopping.stopping.requested().await };
            if let Err(error) = stream_http::serve(sockets, tls, site, shutdown).await {
                tracing::error!("the HTTP listener failed: {error}");
            }
        });
    }
    health
}

impl Backend for Health {
    fn readiness(&self) -> Readiness {
        planted::panic_at("panic-in-a-request");
        if let Some(obstacle) = self.progress.obstacle(&self.broker) {
            return Readiness::NotReady(obstacle);
        }
        match self.broker.workers.unopened().count() {
            _ if self.broker.disk_watch.is_withdrawn() => {
                Readiness::NotReady("fenced because a log directory hangs".into())
            }
            0 => Readiness::Ready,
            // Those that are well are served: nobody is to be sent elsewhere, or the broker to be restarted, for the others.
            count => Readiness::ReadyBut(format!("{count} partitions are offline: {}", self.why_offline())),
        }
    }

    fn metrics(&self) -> String {
        planted::panic_at("panic-in-a-request");
        *self.broker.metrics.scraped_at.write() = Some(self.broker.clock.monotonic());

        let broker = Arc::clone(&self.broker);
        self.broker.large_work.gathering.run_if(broker.groups.has_many_offsets(), move || {
            let mut families = Families::default();
            scrape::write(&mut families, &broker.metrics, &state::take(&broker), broker.config.metrics);
            families.into_text()
        })
    }

    fn body_charge(&self) -> Box<dyn BodyCharge> {
        self.bodies.charge()
    }

    fn is_open(&self, resource: Resource) -> bool {
        let Some(listener) = &self.broker.config.http_listener else { return true };
        match resource {
            Resource::Metrics | Resource::Schemas | Resource::Console => !listener.metrics_closed,
            Resource::Health => !listener.health_closed,
        }
    }

    fn access(&self, resource: Resource, caller: Caller) -> Pin<Box<dyn Future<Output = Access> + Send + '_>> {
        Box::pin(self.access.decide(&self.broker, resource, caller))
    }
}

impl Tls for ListenerTls {
    fn config(&self) -> Arc<rustls::ServerConfig> {
        ListenerTls::config(self)
    }

    fn handshake_failed(&self, peer: SocketAddr, reason: &str) {
        tracing::info!(%peer, listener = self.listener(), "TLS handshake failed: {reason}");
    }
}
