//! Runs a node, or capture alone, as a process: its runtime, signals, resource limits and exit status.

mod limits;
mod signals;
mod supervisor;
mod umask;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use stream_broker::linux_host;
use stream_broker::logging;
use stream_broker::{Node, NodeError, notify_systemd, serve_capture};
use stream_config::{Arguments, CaptureProcessConfig, ServerConfig};
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_host::Host;

use self::limits::{leave_no_core, raise_file_limit};
use self::signals::StopSignals;
use self::supervisor::Supervisor;
use crate::adopt::{adopt_at_start, end_retention_check};
use crate::ephemeral;
use crate::service::{Service, is_in_use};

pub use self::signals::exit_at_stop_signals;
pub use self::umask::close_new_files_to_others;

/// Runs the server until SIGTERM, Ctrl-C or a failure. 0: stopped as told; 2: the configuration or the environment does not allow a
/// start; 4: the storage failed.
pub fn run_server(config: ServerConfig, service: Option<Service>) -> ExitCode {
    raise_file_limit();
    leave_no_core();
    close_new_files_to_others();
    let host = linux_host();

    // One thread may wait for the disk: in a direct append, in `sendfile`, or to open a segment. The spare one costs wake-ups, but
    // without it such a wait would stop the probes and heartbeats of a broker with one CPU.
    let threads = host.cpus() + 1;
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report(cannot("start the runtime's threads")(error)),
    };
    let _supervisor = Supervisor::start();
    let orphaned = ephemeral::parent_ended();
    runtime.block_on(Box::pin(serve(config, service, host, orphaned))).map_or_else(report, |()| ExitCode::SUCCESS)
}

async fn serve(
    config: ServerConfig,
    service: Option<Service>,
    host: Arc<dyn Host>,
    orphaned: impl Future<Output = ()>,
) -> Result<(), NodeError> {
    signals::survive_quit().map_err(cannot("catch SIGQUIT"))?;
    let is_ephemeral = config.is_ephemeral;
    let mut node = Node::start_with(config, host, adopt).await?;
    // Not earlier, so that a refused start prints only its reason.
    log_development_build();
    // A single node's registration waits only for the recovery of its logs, which a signal may simply cut short.
    if node.started_alone() {
        node.register().await?;
    }
    // Before it serves: a client that sees it ready may stop it at once.
    let mut stop = Box::pin(StopSignals::catch().map_err(cannot("catch SIGTERM"))?.wait(orphaned, is_ephemeral));
    if !node.started_alone() {
        // The operator may start the other nodes only after `systemctl start` has returned here.
        notify_systemd("READY=1\nSTATUS=joining the cluster");
        tokio::select! {
            registered = node.register() => registered?,
            () = &mut stop => return node.stop().await,
        }
    }
    if let Some(service) = service {
        record_cluster(service, &node);
    }

    node.serve().await?;
    notify_systemd("READY=1\nSTATUS=serving clients");
    end_retention_check(&*linux_host().disk(), node.config());
    if is_ephemeral {
        ephemeral::print_address(&node.config().advertised_listeners[0].endpoint);
    }
    // The image's launcher sets this to the phrases of Kafka's log that Testcontainers waits for.
    if let Ok(line) = std::env::var("HANZO_STREAM_READY_LINE") {
        let _ = writeln!(std::io::stdout(), "{line}");
    }
    stop.await;
    node.stop().await
}

/// After the registration, because a node that has never joined may still get another cluster id.
fn record_cluster(service: Service, node: &Node) {
    let mut metadata = node.metadata();
    let is_due = !service.is_provisional(node.config()) || is_in_use(&metadata.borrow());
    let log_dirs = node.config().log_dirs.clone();
    let record = move || {
        if let Err(error) = service.record(&log_dirs) {
            tracing::warn!("a start without the data disk would not be noticed: {error}");
        }
    };

    if is_due {
        return record();
    }
    tokio::spawn(async move {
        if metadata.wait_for(|image| is_in_use(image)).await.is_ok() {
            tokio::task::spawn_blocking(record);
        }
    });
}

/// Takes the data directories over from Apache Kafka, if they are Kafka's.
fn adopt(config: &ServerConfig) -> Result<Option<String>, NodeError> {
    adopt_at_start(&WatchedDisk::over(FileDisk), config).map_err(|error| {
        let failure = if error.is_storage() { NodeError::storage(&error) } else { NodeError::configuration(&error) };
        NodeError { is_retriable: error.may_pass(), ..failure }
    })
}

/// Runs capture until SIGTERM or Ctrl-C. 0: stopped as told; 2: the configuration does not allow a start.
pub fn run_capture(
    arguments: Arguments,
    bootstrap_server: Option<String>,
    command_config: Option<PathBuf>,
) -> ExitCode {
    let loaded = CaptureProcessConfig::load(&arguments).map_err(NodeError::configuration).and_then(|config| {
        let client = stream_cli::client_config(bootstrap_server, command_config).map_err(NodeError::configuration)?;
        config.require_tokens().map_err(NodeError::configuration)?;
        Ok((config, client))
    });
    let (config, client) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => return report(error),
    };
    logging::start(config.log_format, &config.log_level);
    logging::begin_with_version();
    for warning in config.warnings.iter().map(ToString::to_string).chain(client.security.warnings.iter().cloned()) {
        tracing::warn!(target: "configuration", "{warning}");
    }
    log_development_build();
    raise_file_limit();
    leave_no_core();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(NodeError::configuration);
    let served = runtime.and_then(|runtime| {
        let _supervisor = Supervisor::start();
        runtime.block_on(async {
            let signals = StopSignals::catch().map_err(NodeError::configuration)?;
            serve_capture(arguments, config, client, Box::pin(signals.wait(std::future::pending(), false))).await
        })
    });
    let status = served.map_or_else(report, |()| ExitCode::SUCCESS);
    logging::finish();
    status
}

/// At INFO, because this is the expected result of the README's first command.
fn log_development_build() {
    if cfg!(debug_assertions) {
        tracing::info!("this is an unoptimised build; for production and benchmarks, build with --release");
    }
    if stream_types::platform::uses_fallbacks() {
        tracing::info!("using portable fallbacks instead of Linux's system calls; they are for development only");
    }
}

fn cannot(what: &'static str) -> impl Fn(std::io::Error) -> NodeError {
    move |error| NodeError::storage(format!("cannot {what}: {error}"))
}

/// Lets `systemctl status` show why the start has failed.
pub fn notify_failure(reason: &str) {
    notify_systemd(&format!("STATUS={}", reason.replace('\n', " ")));
}

fn report(error: NodeError) -> ExitCode {
    notify_failure(&error.message);
    logging::last_words(error.message);
    ExitCode::from(error.exit.status())
}
