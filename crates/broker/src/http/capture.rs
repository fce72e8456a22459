//! Capture inside a broker. It writes as `User:insights-capture` through an in-process client, so ACLs and validation apply.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use stream_capture::{Capture, HttpMemory, Tokens, USER};
use stream_config::{CAPTURE_LISTENER, CAPTURE_TOKENS, ServerConfig};
use stream_http::{BindError, Sockets, Tls};
use stream_security::Principal;

use super::access::HttpAccess;
use crate::broker::Broker;
use crate::handlers;
use crate::net::MemoryAccount;

/// A public listener gets this part of the file descriptors; logs and Kafka clients need the others.
const DESCRIPTORS_PART: usize = 3;

/// Binds `hanzo.capture.listener`, if it is set.
///
/// # Errors
/// When it cannot be bound.
pub(crate) async fn bind(config: &ServerConfig) -> Result<Option<Sockets>, BindError> {
    let Some(settings) = &config.capture else { return Ok(None) };
    Sockets::bind(&settings.endpoint.host, settings.endpoint.port).await.map(Some)
}

/// Serves `sockets`, if there are any.
pub(crate) fn start(sockets: Option<Sockets>, broker: &Arc<Broker>) {
    let (Some(sockets), Some(settings)) = (sockets, &broker.config.capture) else { return };
    let tls = broker.certificates.iter().find(|tls| tls.listener() == CAPTURE_LISTENER).cloned();
    let access = HttpAccess::new(broker, CAPTURE_LISTENER, tls.clone());
    let session = access.session_of((Ipv4Addr::LOCALHOST, 0).into(), Principal::user(USER));
    let client = handlers::client(broker, session, USER, Capture::COMMIT_WAIT_MAX);
    let listener = (sockets, tls.map(|tls| tls as Arc<dyn Tls>));
    broker
        .capture
        .get_or_init(|| Capture::start(listener, settings.service.clone(), tokens(broker), client, memory(broker)));
    // They may have changed while capture started.
    update_tokens(broker);
}

/// Applies `hanzo.capture.tokens` of the broker's current metadata.
pub(crate) fn update_tokens(broker: &Broker) {
    if let Some(capture) = broker.capture.get() {
        capture.update_tokens(|| tokens(broker));
    }
}

/// Closes the port, and waits for the responses to requests that have begun.
pub(crate) async fn stop(broker: &Broker) {
    if let Some(capture) = broker.capture.get() {
        capture.stop().await;
    }
}

/// Memory for one listener. It counts as unfinished requests: caches yield to it, and it never stops Kafka requests from being read.
pub(crate) fn memory(broker: &Broker) -> Arc<HttpMemory> {
    let mut share = MemoryAccount::new(&broker.memory);
    let account = move |bytes: usize| {
        let before = share.partial_bytes();
        if bytes > before {
            share.set_partial_bytes(bytes);
            share.add_request_bytes(bytes - before);
        } else if bytes < before {
            share.release_request_bytes(before - bytes);
            share.set_partial_bytes(bytes);
        }
    };
    HttpMemory::new(broker.memory.budget().bytes_max(), descriptors() / DESCRIPTORS_PART, account)
}

/// The limit of this process.
pub(crate) fn descriptors() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX)
}

fn tokens(broker: &Broker) -> Tokens {
    Tokens::parse(&broker.static_config.effective(&broker.image(), CAPTURE_TOKENS).unwrap_or_default())
}
