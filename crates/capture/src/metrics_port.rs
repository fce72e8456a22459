//! The private port of the capture process: `/metrics`, and health probes that succeed while the process runs. A process that cannot
//! reach the brokers has to stay in its load balancer, because its 503 makes the SDKs retry.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use stream_http::Sockets;

use crate::listener::{Handler, Listener, Peer, RequestBody};
use crate::memory::HttpMemory;

const CONNECTIONS_MAX: usize = 64;

struct Metrics<F>(F);

/// Serves `sockets` until the result is dropped. `text` returns Prometheus' text format.
pub fn serve_metrics(sockets: Sockets, text: impl Fn() -> String + Send + Sync + 'static) -> Listener {
    for address in sockets.addresses() {
        tracing::info!("metrics and health on http://{address}");
    }
    Listener::start(sockets, None, &HttpMemory::new(usize::MAX, CONNECTIONS_MAX, drop), Arc::new(Metrics(text)))
}

impl<F: Fn() -> String + Send + Sync + 'static> Handler for Metrics<F> {
    async fn handle(&self, request: Request<RequestBody>, _: &Peer) -> Response<Bytes> {
        let (status, body) = match request.uri().path() {
            "/metrics" => (StatusCode::OK, (self.0)().into()),
            "/healthz" | "/livez" | "/readyz" => (StatusCode::OK, "ok\n".into()),
            _ => (StatusCode::NOT_FOUND, "not found\n".into()),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
        response
    }
}
