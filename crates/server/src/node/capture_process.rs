//! `hanzo-stream capture`: capture as a client of a cluster, which can respond with 503 while the brokers are down.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use stream_capture::{Capture, HttpMemory, Tokens, USER};
use stream_client::{Client, ClientConfig};
use stream_http::{Sockets, Tls};

use super::start::{StartError, leave_no_core, raise_file_limit, report, surroundings};
use super::stop::StopSignals;
use crate::clock::Clock;
use crate::config::{Arguments, CaptureProcessConfig, Endpoint};
use crate::monitoring::capture::process_text;
use crate::net::{self, ListenerTls};
use crate::stopping::Stopping;
use crate::tasks;
use crate::telemetry::logging;

/// How often the configuration file is read for new tokens.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);
/// The listener leaves this part of the file descriptors to connections to brokers.
const RESERVED_DESCRIPTORS_PART: usize = 8;

/// Runs capture until SIGTERM or Ctrl-C. 0: stopped as told; 2: the configuration does not allow a start.
pub fn run_capture(
    arguments: Arguments,
    bootstrap_server: Option<String>,
    command_config: Option<PathBuf>,
) -> ExitCode {
    let loaded = CaptureProcessConfig::load(&arguments).map_err(surroundings).and_then(|config| {
        let client = stream_cli::client_config(bootstrap_server, command_config).map_err(surroundings)?;
        config.require_tokens().map_err(surroundings)?;
        Ok((config, client))
    });
    let (config, client) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => return report(error),
    };
    logging::start(config.log_format, &config.log_level);
    for warning in config.warnings.iter().map(ToString::to_string).chain(client.security.warnings.iter().cloned()) {
        tracing::warn!(target: "configuration", "{warning}");
    }
    raise_file_limit();
    leave_no_core();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(surroundings);
    let served = runtime.and_then(|runtime| {
        let _supervisor = tasks::Supervisor::start();
        runtime.block_on(Box::pin(serve(arguments, config, client)))
    });
    let status = served.map_or_else(report, |()| ExitCode::SUCCESS);
    logging::finish();
    status
}

async fn serve(arguments: Arguments, config: CaptureProcessConfig, mut client: ClientConfig) -> Result<(), StartError> {
    let signals = StopSignals::catch().map_err(surroundings)?;
    let tls = config.tls.map(ListenerTls::open).transpose().map_err(surroundings)?.map(Arc::new);
    let sockets = bind(&config.capture.endpoint).await?;
    let http_sockets = match &config.http_listener {
        Some(endpoint) => Some(bind(endpoint).await?),
        None => None,
    };
    let stopping = Stopping::default();
    net::watch_certificates(tls.as_slice(), &[], Clock::start(), &stopping);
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
    signals.wait(std::future::pending(), false).await;
    stopping.request();
    capture.stop().await;
    tracing::info!("stopped");
    Ok(())
}

async fn bind(endpoint: &Endpoint) -> Result<Sockets, StartError> {
    Sockets::bind(&endpoint.host, endpoint.port).await.map_err(surroundings)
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
