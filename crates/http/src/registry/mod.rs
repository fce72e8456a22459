//! The REST API of Confluent's schema registry.
//!
//! - Every response is JSON; `Accept` only selects its media type. Errors are `{"error_code", "message"}`.
//! - A body may have any type but those that a page of somebody else can have a browser send.
//! - The caller is authenticated before its body is read. Only constants and the cluster id, which probes use, need no login.

mod answer;
mod media_type;
pub(crate) mod query;
mod routes;
mod shape;

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use stream_schema::registry::{RegistryError, Request as Question};
use tokio::sync::Semaphore;

use crate::accept::Peer;
use crate::body::{BodyCharge, BodyLimits};
use crate::guard::credentials;
use crate::{Caller, Resource, host};
use answer::{fail, refuse, value};
use query::Query;
use routes::Route;

/// A body: a schema of a megabyte, written as a text in JSON.
const BODY: BodyLimits = BodyLimits { bytes_max: 4 * 1024 * 1024, wait_max: Duration::from_secs(10) };
/// Complete requests other than GET that are processed at the same time.
const TURNS_MAX: usize = 16;

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, RegistryRefusal>> + Send + 'a>>;

/// Why a question is not answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegistryRefusal {
    /// Who asks must say who they are, or did not prove it.
    Unknown {
        /// Whether a token would do.
        bearer: bool,
    },
    /// They may not, or there is no answer.
    Refused(RegistryError),
}

/// How a request reached a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    /// The address of this machine that the caller connected to.
    pub local_ip: Option<IpAddr>,
    /// Whether the peer and the Host header are loopback, and there is no forwarding header.
    pub is_direct_loopback: bool,
}

impl Arrival {
    /// Of a request from `peer` to `local_ip`.
    pub fn of(headers: &HeaderMap, peer: IpAddr, local_ip: Option<IpAddr>) -> Arrival {
        Arrival { local_ip, is_direct_loopback: host::Route::of(headers, peer, false, &[]) == host::Route::Local }
    }
}

/// The registry behind its listener.
pub trait SchemaRegistry: Send + Sync + 'static {
    /// The cluster whose schemas these are.
    fn cluster_id(&self) -> String;

    /// An empty charge for one request body.
    fn body_charge(&self) -> Box<dyn BodyCharge>;

    /// Authenticates a caller.
    fn authenticate(&self, caller: Caller, arrival: Arrival) -> Pending<'_, Box<dyn RegistrySession>>;
}

/// The registry with the permissions of one caller.
pub trait RegistrySession: Send + Sync {
    /// The subject that the configuration of a topic names for its values.
    fn subject_of(&self, topic: &str) -> Option<String>;

    /// The topics that validate with a subject; `None` for each that the caller may not describe.
    fn validating_topics(&self, subject: &stream_schema::registry::Subject) -> Vec<Option<String>>;

    /// Executes a request; a change is committed when this returns.
    fn execute(&self, request: Question) -> Pending<'_, serde_json::Value>;
}

#[derive(Clone)]
struct Site {
    registry: Arc<dyn SchemaRegistry>,
    turns: Arc<Semaphore>,
}

/// Every path of the registry.
pub(crate) fn router(registry: Arc<dyn SchemaRegistry>) -> Router {
    let site = Site { registry, turns: Arc::new(Semaphore::new(TURNS_MAX)) };
    Router::new().fallback(handle).with_state(site)
}

async fn handle(State(site): State<Site>, ConnectInfo(peer): ConnectInfo<Peer>, request: Request) -> Response {
    let content_type = media_type::negotiate(request.headers());
    let mut response = respond(site, peer, request).await;
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response.headers_mut().append(header::VARY, HeaderValue::from_static("Accept"));
    response
}

async fn respond(site: Site, peer: Peer, request: Request) -> Response {
    peer.ticket.asks_for(Resource::Schemas);
    let (parts, body) = request.into_parts();
    if let Err(error) = check_sender(&parts.method, &parts.headers) {
        return fail(&error);
    }
    let query = Query::parse(parts.uri.query().unwrap_or_default());
    match routes::find(&parts.method, parts.uri.path(), &query, &[]) {
        Ok(Route::Fixed(answer)) => return value(&answer),
        Ok(Route::ClusterId) => return value(&routes::cluster(&site.registry.cluster_id())),
        _ => {}
    }
    let Peer { address, local_ip, encrypted, certificate, .. } = peer;
    let caller = Caller { peer: address, encrypted, certificate, credentials: credentials(&parts.headers) };
    let session = match site.registry.authenticate(caller, Arrival::of(&parts.headers, address.ip(), local_ip)).await {
        Ok(session) => session,
        Err(refusal) => {
            BODY.discard(body);
            return refuse(refusal);
        }
    };
    let mut charge = site.registry.body_charge();
    let body = match BODY.read(body, &mut *charge).await {
        Ok(body) => body,
        Err(error) => return fail(&RegistryError::new(error.status().as_u16().into(), error.to_string())),
    };
    // The semaphore is never closed.
    let _turn = if parts.method == Method::GET { None } else { site.turns.acquire().await.ok() };
    let route = match routes::find(&parts.method, parts.uri.path(), &query, &body) {
        Ok(route) => route,
        Err(error) => return fail(&error),
    };
    let (question, shape) = match route {
        Route::Fixed(answer) => return value(&answer),
        Route::ClusterId => return value(&routes::cluster(&site.registry.cluster_id())),
        Route::SubjectOf(topic) => {
            let (cluster, subject) = (site.registry.cluster_id(), session.subject_of(&topic));
            return value(&routes::association(&cluster, &topic, subject));
        }
        Route::ValidatingTopics(subject) => return value(&serde_json::json!(session.validating_topics(&subject))),
        Route::Ask(question, shape) => (question, shape),
    };
    shape.respond(&*session, question).await.unwrap_or_else(refuse)
}

/// Browsers say where a page comes from that has them send something, and let it send some types of content without a question.
fn check_sender(method: &Method, headers: &HeaderMap) -> Result<(), RegistryError> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host = text(header::HOST).unwrap_or_default();
    if let Some(origin) = text(header::ORIGIN)
        && origin.split_once("://").is_none_or(|(_, from)| from != host)
    {
        return Err(RegistryError::new(403, "pages of other sites may not use this registry"));
    }
    let content_type = text(header::CONTENT_TYPE).unwrap_or_default().to_ascii_lowercase();
    let is_form = ["text/plain", "application/x-www-form-urlencoded", "multipart/"]
        .iter()
        .any(|kind| content_type.starts_with(kind));
    if *method != Method::GET && is_form {
        return Err(RegistryError::new(
            415,
            "send the body as application/vnd.schemaregistry.v1+json or application/json",
        ));
    }
    Ok(())
}
