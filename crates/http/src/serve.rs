//! What is served where. The broker's own routes are here, those of the registry in `registry`.
//!
//! - `GET /healthz`, `GET /livez`: 200 while the process lives.
//! - `GET /readyz`: 200 when clients can be served, else 503 and the reason.
//! - `GET /metrics`: Prometheus text.
//! - All other paths: the console.
//!
//! Only the console changes anything, and it takes nothing that a page of somebody else could have a browser send (CSRF).

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Router, middleware};
use stream_types::panics::isolated;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::accept::{Acceptor, Peer};
use crate::guard::{guard, harden};
use crate::host::only_loopback;
use crate::metrics::MetricsText;
use crate::places::Places;
use crate::registry::{self, SchemaRegistry};
use crate::{Backend, Readiness, Resource, Sockets, Tls};

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// How long requests that have begun may take once the server is told to stop.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// What a listener serves.
#[allow(missing_debug_implementations)]
pub enum Site {
    /// Metrics and health, and the console.
    Broker(Arc<dyn Backend>, Pages),
    /// The schema registry.
    Registry(Arc<dyn SchemaRegistry>),
}

/// What serves the paths that are not the broker's own. The crate `console` provides it.
#[allow(missing_debug_implementations)]
pub struct Pages {
    /// The names that a loopback listener serves, beside `localhost` and IP addresses.
    pub hosts: Arc<[String]>,
    /// Makes the routes of the socket with this address.
    pub router: Box<dyn Fn(SocketAddr) -> Router + Send + Sync>,
}

/// Serves until `shutdown` completes, over TLS where there is one; requests that have begun are then answered, within a
/// second.
pub async fn serve(
    sockets: Sockets,
    tls: Option<Arc<dyn Tls>>,
    site: Site,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let (router, pages) = match site {
        Site::Broker(backend, pages) => (router(backend), Some(pages)),
        Site::Registry(registry) => (registry::router(registry), None),
    };
    let hosts = pages.as_ref().map(|pages| Arc::clone(&pages.hosts)).unwrap_or_default();
    let (stop, stopped) = watch::channel(());
    let places = Arc::new(Places::default());
    let mut servers = JoinSet::new();
    for listener in sockets.listeners {
        let mut stopped = stopped.clone();
        let address = listener.local_addr()?;
        let is_loopback = address.ip().is_loopback();
        let listener = Acceptor::new(listener, Arc::clone(&places), tls.clone());
        let router = match &pages {
            Some(pages) => router.clone().merge((pages.router)(address)),
            None => router.clone(),
        };
        let check_host = middleware::from_fn_with_state(Arc::clone(&hosts), only_loopback);
        let router = if is_loopback { router.layer(check_host) } else { router };
        let router = router.layer(middleware::map_response(harden));
        let router = router.layer(middleware::from_fn(|request: Request, next: Next| isolated(next.run(request))));
        let service = router.into_make_service_with_connect_info::<Peer>();
        let server = axum::serve(listener, service).with_graceful_shutdown(async move {
            let _ = stopped.changed().await;
        });
        servers.spawn(server.into_future());
    }
    drop(stopped);
    tokio::select! {
        () = shutdown => {}
        // A server ends by itself only on a failure of its socket.
        Some(ended) = servers.join_next() => return ended.unwrap_or_else(|error| Err(io::Error::other(error))),
    }
    drop(stop);
    let drained = async { while servers.join_next().await.is_some() {} };
    let _ = timeout(DRAIN_MAX, drained).await;
    Ok(())
}

fn router(backend: Arc<dyn Backend>) -> Router {
    let guarded = |resource| middleware::from_fn_with_state((Arc::clone(&backend), resource), guard);
    let health = Router::new()
        .route("/healthz", get(alive))
        .route("/livez", get(alive))
        .route("/readyz", get(ready))
        .route_layer(guarded(Resource::Health))
        .with_state(Arc::clone(&backend));
    let metrics = Router::new().route("/metrics", get(metrics)).route_layer(guarded(Resource::Metrics));
    health.merge(metrics.with_state(MetricsText::of(backend)))
}

async fn alive() -> &'static str {
    "ok\n"
}

async fn ready(State(backend): State<Arc<dyn Backend>>) -> (StatusCode, String) {
    match backend.readiness() {
        Readiness::Ready => (StatusCode::OK, "ready\n".to_owned()),
        Readiness::ReadyBut(missing) => (StatusCode::OK, format!("ready, but {missing}\n")),
        Readiness::NotReady(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
    }
}

async fn metrics(State(text): State<MetricsText>) -> impl IntoResponse {
    match text.get().await {
        Some(text) => ([(header::CONTENT_TYPE, METRICS_TYPE)], text).into_response(),
        None => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
