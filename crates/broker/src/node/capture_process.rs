//! `hanzo-stream capture`: capture as a client of a cluster, which can respond with 503 while the brokers are down.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use stream_capture::{Capture, HttpMemory, Tokens, USER};
use stream_client::{Client, ClientConfig};
use stream_config::{Arguments, CaptureProcessConfig, Endpoint};
use stream_http::{Sockets, Tls};

use super::{NodeError, NodeFuture};
use crate::clock::Clock;
use crate::exporter::capture::process_text;
use crate::net::{self, ListenerTls};
use crate::stopping::Stopping;
use crate::tasks;

/// How often the configuration file is read for new tokens.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// The listener leaves this part of the file descriptors to connections to brokers.
const RESERVED_DESCRIPTORS_PART: usize = 8;

/// Serves until `stop` completes.
///
/// # Errors
/// When a port or a certificate cannot be opened.
pub fn serve_capture(
    arguments: Arguments,
    config: CaptureProcessConfig,
    client: ClientConfig,
    stop: LocalBoxFuture<'static, ()>,
) -> NodeFuture<'static, ()> {
    Box::pin(serve(arguments, config, client, stop))
}

async fn serve(
    arguments: Arguments,
    config: CaptureProcessConfig,
    mut client: ClientConfig,
    stop: LocalBoxFuture<'static, ()>,
) -> Result<(), NodeError> {
    let tls = config.tls.map(ListenerTls::open).transpose().map_err(NodeError::configuration)?.map(Arc::new);
    let sockets = bind(&config.capture.endpoint).await?;
    let http_sockets = match &config.http_listener {
        Some(endpoint) => Some(bind(endpoint).await?),
        None => None,
    };
    let stopping = Stopping::default();
    let certificates = net::CertificateWatch::new(tls.as_slice(), &[], |_| Vec::new());
    certificates.spawn(net::RefusedReloads::default(), Clock::start(), &stopping);
    (client.timeout, client.request_timeout) = (Capture::COMMIT_WAIT_MAX, Capture::COMMIT_WAIT_MAX);
    client.client_id = USER.to_owned();
    let descriptors = crate::http::capture::descriptors();
    let memory = HttpMemory::new(config.memory_bytes, descriptors - descriptors / RESERVED_DESCRIPTORS_PART, drop);
    let (listener, tokens) = ((sockets, tls.map(|tls| tls as Arc<dyn Tls>)), Tokens::parse(&config.tokens));
    let capture = Arc::new(Capture::start(listener, config.capture.service, tokens, Client::new(client), memory));
    let scraped = Arc::clone(&capture);
    let _metrics =
        http_sockets.map(|sockets| stream_capture::serve_metrics(sockets, move || process_text(&scraped.stats())));
    if arguments.config_file.is_some() {
        tasks::spawn_draining(
            "capture tokens",
            reload_tokens(arguments, config.tokens, Arc::clone(&capture), stopping.clone()),
        );
    }
    stop.await;
    stopping.request();
    capture.stop().await;
    tracing::info!("stopped");
    Ok(())
}

async fn bind(endpoint: &Endpoint) -> Result<Sockets, NodeError> {
    Sockets::bind(&endpoint.host, endpoint.port).await.map_err(NodeError::configuration)
}

/// Applies what two reads in a row agree on: a file that is being written may lack tokens for a moment, and SDKs drop events on 401.
async fn reload_tokens(arguments: Arguments, tokens: String, capture: Arc<Capture>, stopping: Stopping) {
    let mut applied = Ok(tokens);
    let mut previous = applied.clone();
    while stopping.sleep(RELOAD_INTERVAL).await {
        let arguments = arguments.clone();
        let load = move || {
            CaptureProcessConfig::load(&arguments).map(|config| config.tokens).map_err(|error| error.to_string())
        };
        let Ok(current) = tokio::task::spawn_blocking(load).await else { return };
        if current == previous && current != applied {
            match &current {
                Ok(tokens) => {
                    capture.update_tokens(|| Tokens::parse(tokens));
                    tracing::info!("hanzo.capture.tokens reloaded");
                }
                Err(error) => tracing::warn!("the previous tokens stay in use: {error}"),
            }
            applied = current.clone();
        }
        previous = current;
    }
}
