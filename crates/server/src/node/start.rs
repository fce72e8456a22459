//! From a configuration to a serving broker.
//!
//! Order matters: ports are bound and the data directory is locked before anything is written;
//! partitions are open before the first connection is accepted.

use std::fmt::Display;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use stream_http::{BindError, Sockets};
use stream_log::MemoryBudget;
use stream_log::disk::Disk;
use stream_log::disk::file::FileDisk;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::controller::RegisterBroker;
use stream_partition::Shared;
use stream_quorum::NodeConfig;
use stream_rpc::Router;
use stream_types::{Uuid, limits};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::patience::Patience;
use super::publish::Publisher;
use super::stop::{self, StopSignals};
use super::{expired_tokens, founding, others, owned_store, redundant_credentials, register};
use crate::adopt::{AdoptError, adopt_at_start};
use crate::audit::{self, AuditTrail};
use crate::authorization::Authorization;
use crate::bearer_keys::BearerKeys;
use crate::broker::{Broker, ProducerIds};
use crate::client_metrics::ClientMetrics;
use crate::clients::Clients;
use crate::clock::{self, Clock};
use crate::config::{FlushPolicy, Listener, ServerConfig, TlsSettings};
use crate::context::{Context, Metadata};
use crate::controller::{self, ControllerStart};
use crate::coordinator::{GroupCoordinator, GroupMetadata};
use crate::credentials::Credentials;
use crate::data_dir::{self, DataDir, DataDirError};
use crate::delegation_tokens::DelegationTokens;
use crate::disk_watch::DiskWatch;
use crate::ephemeral;
use crate::fetch_sessions::FetchSessions;
use crate::forwarding::Forwarding;
use crate::history::History;
use crate::http::{capture, registry, rest};
use crate::lag::Lag;
use crate::maintenance::Maintenance;
use crate::mirror::Mirrors;
use crate::monitoring::http;
use crate::net::{self, Admission, BoundListener, ListenerInfo, ListenerTls, Memory};
use crate::partitions::{DiskSpace, Flusher, LogDirs, Partition, PartitionTable, WorkerContext, Workers};
use crate::quotas::ClientQuotas;
use crate::registry::Schemas;
use crate::retention_groups::RetentionGroups;
use crate::share::Queues;
use crate::share_state::ShareState;
use crate::stopping::Stopping;
use crate::store::StoreState;
use crate::tasks;
use crate::telemetry::logging;
use crate::telemetry::metrics::Metrics;
use crate::transactions::Transactions;
use crate::unsecured;
use crate::validation::Validation;

const EXIT_CONFIGURATION: u8 = 2;
const EXIT_STORAGE: u8 = 4;
/// Committed images that may wait for this broker to work with them.
const PUBLISHED_MAX: usize = 1024;
const WORKERS_MAX: usize = 4;

/// Why the broker did not start, and the exit code that says so.
pub(super) struct StartError {
    code: u8,
    text: String,
}

pub(super) fn surroundings(text: impl Display) -> StartError {
    StartError { code: EXIT_CONFIGURATION, text: text.to_string() }
}

pub(super) fn storage(text: impl Display) -> StartError {
    StartError { code: EXIT_STORAGE, text: text.to_string() }
}

/// Says what failed, as [`storage`] does.
fn cannot(what: &'static str) -> impl Fn(std::io::Error) -> StartError {
    move |error| storage(format!("cannot {what}: {error}"))
}

/// Log directories that are missing, which does not keep the broker from starting: one line each.
pub fn missing_log_dirs(config: &ServerConfig) -> Vec<String> {
    let missing = data_dir::missing(config).into_iter();
    missing
        .map(|dir| format!("log directory {} is missing: the partitions in it will be offline", dir.display()))
        .collect()
}

/// Runs the server until SIGTERM, Ctrl-C or a failure. 0: stopped as told; 2: the configuration or its surroundings do
/// not allow a start; 4: the storage failed.
pub fn run(config: ServerConfig) -> ExitCode {
    raise_file_limit();
    leave_no_core();
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    // One more than cores: a connection's thread may be inside a write (partitions/direct.rs).
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(cores + 1).enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return report(storage(format!("cannot start the runtime's threads: {error}"))),
    };
    let _supervisor = tasks::Supervisor::start();
    let orphaned = ephemeral::parent_ended();
    let served = runtime.block_on(async {
        stop::survive_quit().map_err(cannot("catch SIGQUIT"))?;
        Box::pin(serve(config, cores, orphaned)).await
    });
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report(error),
    }
}

pub(super) fn report(error: StartError) -> ExitCode {
    logging::last_words(error.text);
    ExitCode::from(error.code)
}

async fn serve(mut config: ServerConfig, cores: usize, orphaned: impl Future<Output = ()>) -> Result<(), StartError> {
    let clock = Clock::start();
    let patience = Patience::new(clock, config.start_wait);
    let bearer_keys = BearerKeys::load(&config).map_err(surroundings)?;
    let (listeners, certificates) = bind_all(&mut config, &patience).await?;
    let http_sockets = bind_http(&config, &patience).await?;
    let data_dir = open_data_dir(&config, &patience).await?;
    let (disk_watch, disk) = DiskWatch::new(Arc::new(FileDisk), data_dir.paths());
    let (log_dirs, disk_space) = load_log_dirs(&config, &disk, &data_dir)?;
    let static_config = registry::static_config(http_sockets.registry.as_ref(), &config);
    let (controller, images) = start_controller(&config, &data_dir, &static_config, &disk, clock)?;
    let metadata = Metadata::new(&data_dir.cluster_id, controller.clone());
    let context = Arc::new(Context {
        router: Router::new(others::router_settings(&config), metadata.changes()),
        partitions: PartitionTable::default(),
        voter_clocks: Default::default(),
        stopping: Stopping::default(),
        config,
        static_config,
        clock,
        metadata,
        controller,
        log_dirs,
        disk_space,
    });
    let resources = Resources { cores, disk, disk_watch, certificates, bearer_keys };
    let (broker, to_review) = assemble(&context, resources, &data_dir)?;
    let publishing = follow(&broker, images);
    join_and_serve(broker, data_dir, (listeners, http_sockets), publishing, to_review, orphaned).await
}

/// What a start has opened for the broker's features.
struct Resources {
    cores: usize,
    disk: Arc<dyn Disk>,
    disk_watch: Arc<DiskWatch>,
    certificates: Vec<Arc<ListenerTls>>,
    bearer_keys: BearerKeys,
}

/// Builds every feature on the context. Also returns the partitions whose ISR is to be reviewed.
fn assemble(
    context: &Arc<Context>,
    Resources { cores, disk, disk_watch, certificates, bearer_keys }: Resources,
    data_dir: &DataDir,
) -> Result<(Arc<Broker>, mpsc::Receiver<Arc<Partition>>), StartError> {
    let (config, clock, shared) = (&context.config, context.clock, || Arc::clone(context));
    let (replication, to_review) =
        others::replication(config, &data_dir.cluster_id, clock, &context.log_dirs, &context.disk_space);
    let (metrics, memory) = (Metrics::new(), memory(config));
    let workers = start_workers(config, clock, disk, &metrics, memory.budget(), cores)?;
    let tokens = Arc::new(DelegationTokens::new(config.tokens.secret_key.clone()));
    let group_metadata = Arc::new(GroupMetadata::new(&context.static_config, &memory));
    let groups = Arc::new(GroupCoordinator::start(clock, config, &group_metadata, cores));
    let share_state = ShareState::start(shared(), Arc::clone(&groups));
    let retention_groups = Arc::new(RetentionGroups::new(shared(), Arc::clone(&groups), Arc::clone(&share_state)));
    let store = Arc::new(StoreState::new(shared(), Arc::clone(&groups), Arc::clone(&retention_groups), &memory));
    let schemas = Arc::new(Schemas::new(shared()));
    let audit = Arc::new(AuditTrail::new(clock, config.audit_topic.clone()));
    let validation = Arc::new(Validation::new(shared(), Arc::clone(&schemas)));
    let queues = Queues::new(shared(), &share_state, &store, &validation, &memory);
    let broker = Broker {
        context: shared(),
        incarnation_id: Uuid::from_random(clock::random_16()),
        current_epoch: AtomicI64::new(-1),
        is_isolated: Default::default(),
        workers,
        replication,
        disk_watch,
        fetch_sessions: FetchSessions::new(config.network.fetch_sessions_max),
        producer_ids: ProducerIds::default(),
        mirrors: Arc::new(Mirrors::new(
            shared(),
            Arc::clone(&groups),
            Arc::clone(&share_state),
            Arc::clone(&audit),
            Arc::clone(&retention_groups),
        )),
        transactions: Transactions::start(shared(), Arc::clone(&groups), cores),
        groups,
        group_metadata,
        lag: Lag::new(shared(), Arc::clone(&store), Arc::clone(&share_state)),
        share_state,
        validation,
        queues,
        retention_groups,
        schemas,
        store,
        forwarding: Forwarding::new(shared()),
        capture: Default::default(),
        rest: Default::default(),
        certificates,
        credentials: Arc::new(Credentials::new(config, data_dir.directory_id, bearer_keys, &tokens)),
        tokens,
        authorization: Arc::new(Authorization::new(config.authorizer.clone(), Arc::clone(&audit))),
        audit,
        admission: Arc::new(Admission::new(clock, config.network.connections.clone(), config.quotas.window)),
        quotas: ClientQuotas::new(clock, &config.quotas),
        client_metrics: ClientMetrics::new(&context.static_config, &memory),
        memory,
        metrics,
        history: History::new(clock.wall()),
        clients: Clients::new(clock),
    };
    Ok((Arc::new(broker), to_review))
}

/// Joins the cluster, opens the ports, and serves until the broker is told to stop.
async fn join_and_serve(
    broker: Arc<Broker>,
    data_dir: DataDir,
    (listeners, http_sockets): (Vec<BoundListener>, HttpSockets),
    publishing: JoinHandle<Publisher>,
    to_review: mpsc::Receiver<Arc<Partition>>,
    orphaned: impl Future<Output = ()>,
) -> Result<(), StartError> {
    let health =
        http::start(http_sockets.console, &broker, registry::url(http_sockets.registry.as_ref(), &broker.config));
    let listeners = others::meet(&broker, listeners);
    // A node of a cluster catches signals while it registers. One that comes just after that must not be lost.
    let signals = (!broker.controller.started_alone()).then(StopSignals::catch);
    let Some(registration) = register(&broker, &data_dir).await? else { return Ok(()) };
    let (publishing, maintenance) = start_maintenance(&broker, publishing).await?;
    start_writing(&broker).await?;
    // From here on somebody may see that it serves and is ready, and stop it.
    let signals = signals.unwrap_or_else(StopSignals::catch).map_err(cannot("catch SIGTERM"))?;
    broker.credentials.start(&broker.stopping);
    others::join(&broker, &data_dir, registration, to_review).await;
    health.set_serving();
    registry::start(http_sockets.registry, &broker, &listeners);
    rest::start(http_sockets.rest, &broker, &listeners);
    listeners.into_iter().for_each(|listener| listener.start(&broker));
    capture::start(http_sockets.capture, &broker);
    announce(&broker, &data_dir);
    signals.wait(orphaned, broker.config.is_ephemeral).await;
    stop::stop(&broker, publishing, maintenance).await.map_err(storage)
}

/// Starts the maintenance of logs. A broker that must not serve without its security settings is stopped instead.
async fn start_maintenance(
    broker: &Arc<Broker>,
    publishing: JoinHandle<Publisher>,
) -> Result<(JoinHandle<Publisher>, Maintenance), StartError> {
    let maintenance = Maintenance::start(broker).map_err(cannot("start the maintenance of logs"))?;
    if let Some(reason) = unsecured::refusal(&broker.config, &broker.image()) {
        stop::stop(broker, publishing, maintenance).await.map_err(storage)?;
        return Err(surroundings(reason));
    }
    Ok((publishing, maintenance))
}

/// Registers the broker with the controller; `None` when it is asked to stop before that.
async fn register(broker: &Arc<Broker>, data_dir: &DataDir) -> Result<Option<Option<RegisterBroker>>, StartError> {
    tokio::select! {
        registration = register::register(broker, data_dir) => registration.map(Some),
        () = stop::signal_while_waiting(broker) => {
            stop::before_joining(broker).await;
            Ok(None)
        }
    }
}

/// Has the broker do what the controller decides, and notice disks that fail.
fn follow(broker: &Arc<Broker>, images: mpsc::Receiver<controller::Published>) -> JoinHandle<Publisher> {
    tasks::spawn_draining("log directory failures", super::dir_failures::watch(Arc::clone(broker)));
    tasks::spawn_draining("metadata publisher", Publisher::new(Arc::clone(broker)).run(images))
}

/// Opens the data directory, after taking it over from Apache Kafka where it is one of its own.
async fn open_data_dir(config: &ServerConfig, patience: &Patience) -> Result<DataDir, StartError> {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let adopted = patience.keep_trying(AdoptError::may_pass, async || adopt_at_start(&disk, config)).await;
    adopted.map_err(|error| if error.is_storage() { storage(error) } else { surroundings(error) })?;
    patience.keep_trying(DataDirError::may_pass, async || data_dir::open(config)).await.map_err(surroundings)
}

fn start_workers(
    config: &ServerConfig,
    clock: Clock,
    disk: Arc<dyn Disk>,
    metrics: &Metrics,
    memory: &Arc<MemoryBudget>,
    cores: usize,
) -> Result<Workers, StartError> {
    let context = WorkerContext {
        clock,
        flusher: Flusher::start(clock, Arc::clone(&metrics.flushes))
            .map_err(|error| storage(format!("cannot start the flusher: {error}")))?,
        shared: Shared {
            node_id: config.node_id,
            flush_policy: flush_policy(config),
            disk,
            memory: Arc::clone(memory),
        },
    };
    Workers::start(cores.min(WORKERS_MAX), context)
        .map_err(|error| storage(format!("cannot start the log writers: {error}")))
}

fn memory(config: &ServerConfig) -> Arc<Memory> {
    let budget = MemoryBudget::new(usize::try_from(config.memory_bytes).unwrap_or(usize::MAX));
    Memory::new(budget, config.network.queued_request_bytes_max.unwrap_or(limits::IN_FLIGHT_REQUEST_BYTES_MAX))
}

fn flush_policy(config: &ServerConfig) -> stream_replica::FlushPolicy {
    match config.flush_policy {
        FlushPolicy::Auto => stream_replica::FlushPolicy::Auto,
        FlushPolicy::Always => stream_replica::FlushPolicy::Always,
        FlushPolicy::Never => stream_replica::FlushPolicy::Never,
    }
}

/// Opens the key stores of the listeners that speak TLS.
fn open_certificates(config: &ServerConfig) -> Result<Vec<Arc<ListenerTls>>, StartError> {
    let open = |settings: &TlsSettings| ListenerTls::open(settings.clone()).map(Arc::new);
    config.tls.iter().map(open).collect::<Result<_, _>>().map_err(surroundings)
}

/// A listener that cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {listener}: {error}; {hint}")]
struct ListenError {
    listener: Listener,
    error: std::io::Error,
    hint: &'static str,
}

impl ListenError {
    fn new(listener: &Listener, error: std::io::Error) -> ListenError {
        let hint = match error.kind() {
            std::io::ErrorKind::AddrInUse => "stop what uses the port, or set listeners to another one",
            std::io::ErrorKind::PermissionDenied => "ports below 1024 need a privilege; set listeners to a higher one",
            _ => "set listeners to a name or address of this machine, or leave the host out for every interface",
        };
        ListenError { listener: listener.clone(), error, hint }
    }

    fn may_pass(&self) -> bool {
        stream_http::is_not_there_yet(&self.error)
    }
}

fn load_log_dirs(
    config: &ServerConfig,
    disk: &Arc<dyn Disk>,
    data_dir: &DataDir,
) -> Result<(Arc<LogDirs>, Arc<DiskSpace>), StartError> {
    let log_dirs = LogDirs::load(disk, data_dir).map_err(storage)?;
    log_dirs.start_journals(config.journal_bytes_max, config.disk_reserve_bytes);
    Ok((Arc::new(log_dirs), Arc::new(DiskSpace::new(&data_dir.paths(), config.disk_reserve_bytes))))
}

/// The HTTP ports that are on.
struct HttpSockets {
    /// With metrics and health.
    console: Option<Sockets>,
    registry: Option<Sockets>,
    capture: Option<Sockets>,
    rest: Option<Sockets>,
}

async fn bind_http(config: &ServerConfig, patience: &Patience) -> Result<HttpSockets, StartError> {
    let console = patience.keep_trying(BindError::may_pass, async || http::bind(config).await).await;
    let console = console.map_err(surroundings)?;
    let registry = patience.keep_trying(BindError::may_pass, async || registry::bind(config).await).await;
    let registry = registry.map_err(surroundings)?;
    let capture = patience.keep_trying(BindError::may_pass, async || capture::bind(config).await).await;
    let capture = capture.map_err(surroundings)?;
    let rest = patience.keep_trying(BindError::may_pass, async || rest::bind(config).await).await;
    Ok(HttpSockets { console, registry, capture, rest: rest.map_err(surroundings)? })
}

/// Opens the key stores, binds every listener, and notes in the configuration which ports they got.
async fn bind_all(
    config: &mut ServerConfig,
    patience: &Patience,
) -> Result<(Vec<BoundListener>, Vec<Arc<ListenerTls>>), StartError> {
    let certificates = open_certificates(config)?;
    Box::pin(owned_store::check(config, patience)).await.map_err(surroundings)?;
    // Reported after binding: a port that is in use is the more exact error.
    let may_found = founding::check(config).await;
    let clients = config.listeners.iter().map(|listener| (listener, false));
    let controllers = config.controller_listeners.iter().map(|listener| (listener, true));
    let mut bound = Vec::new();
    for (listener, is_controller) in clients.chain(controllers) {
        let info = Arc::new(ListenerInfo {
            name: listener.name.clone(),
            protocol: listener.protocol,
            sasl: config.sasl.listeners.get(&listener.name).cloned(),
            tls: certificates.iter().find(|tls| tls.listener() == listener.name).cloned(),
            frame_bytes_max: config.network.request_bytes_max,
            is_controller,
            is_inter_broker: config.listeners.len() > 1 && listener.name == config.inter_broker_listener_name,
        });
        let addresses = listener.endpoint.bind_addresses();
        let bind = async || {
            let listening = net::bind(Arc::clone(&info), &addresses, config.network.listen_backlog);
            listening.map_err(|error| ListenError::new(listener, error))
        };
        bound.push(patience.keep_trying(ListenError::may_pass, bind).await.map_err(surroundings)?);
    }
    may_found.map_err(surroundings)?;
    for listener in &bound {
        config.learn_port(listener.name(), listener.port().map_err(surroundings)?);
    }
    Ok((bound, certificates))
}

fn start_controller(
    config: &ServerConfig,
    data_dir: &DataDir,
    static_config: &Arc<StaticConfig>,
    disk: &Arc<dyn Disk>,
    clock: Clock,
) -> Result<(controller::ControllerHandle, mpsc::Receiver<controller::Published>), StartError> {
    let (published, images) = mpsc::channel(PUBLISHED_MAX);
    let image = MetadataImage::empty(&data_dir.cluster_id);
    let node = NodeConfig {
        node_id: config.node_id,
        directory_id: data_dir.directory_id,
        cluster_id: Some(data_dir.cluster_id.clone()),
        new_cluster_id: data_dir.cluster_id.clone(),
        voters: config.quorum_voters.iter().map(|voter| voter.node_id).collect(),
    };
    let started = controller::start(ControllerStart {
        disk: Arc::clone(disk),
        dir: data_dir.metadata_dir(),
        node,
        image,
        static_config: Arc::clone(static_config),
        clock,
        peers: others::peer_settings(config, &data_dir.cluster_id),
        session_timeout: config.cluster.session_timeout,
        snapshot_limits: config.cluster.snapshot_limits,
        published,
    });
    let controller = started.map_err(|error| storage(format!("cannot open the metadata log: {error}")))?;
    Ok((controller, images))
}

/// Starts what writes by itself.
async fn start_writing(broker: &Arc<Broker>) -> Result<(), StartError> {
    register::declare_acls(broker).await?;
    audit::start(&broker.context, &broker.audit);
    broker.schemas.start();
    broker.mirrors.start();
    expired_tokens::start(broker);
    redundant_credentials::start(broker);
    broker.store.start(broker.replication.remote_starts());
    Ok(())
}

fn announce(broker: &Broker, data_dir: &DataDir) {
    let config = &broker.config;
    let open = config.sasl.readable_passwords(&config.listeners, &config.controller_listeners);
    if !open.is_empty() {
        tracing::warn!(
            "passwords and tokens are sent unencrypted to {}: PLAIN or OAUTHBEARER without TLS",
            open.join(", ")
        );
    }
    unsecured::warnings(config).iter().for_each(|line| tracing::warn!("{line}"));
    if let Some(warning) = unsecured::staged_users_warning(config, &broker.image()) {
        tracing::warn!("{warning}");
    }
    let list = |listeners: &[crate::config::Listener]| {
        listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    };
    if !config.listeners.is_empty() {
        tracing::info!("listening on {}", list(&config.listeners));
    }
    if !config.controller_listeners.is_empty() {
        tracing::info!("controller on {}", list(&config.controller_listeners));
    }
    let dirs: Vec<String> = data_dir.paths().iter().map(|dir| dir.display().to_string()).collect();
    let new = if data_dir.is_new { "new " } else { "" };
    tracing::info!("data in {} ({new}cluster {}, node {})", dirs.join(", "), data_dir.cluster_id, config.node_id);
    let acknowledged = match config.flush_policy {
        FlushPolicy::Auto if broker.controller.started_alone() => "every acknowledged record is synced to disk",
        FlushPolicy::Auto => "every acknowledged record is in all in-sync replicas, and synced where that is one",
        FlushPolicy::Always => "every acknowledged record is synced on each in-sync replica",
        FlushPolicy::Never => "the operating system decides when records reach the disk",
    };
    tracing::info!("ready: {} partitions; {acknowledged}", broker.partitions.all().len());
    if config.is_ephemeral {
        ephemeral::print_address(&config.advertised_listeners[0].endpoint);
    }
}

/// A core would hold passwords and keys. 1 instead of 0: the kernel then hands none to a program either.
pub(super) fn leave_no_core() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Core);
    let most = limit.maximum.map_or(1, |maximum| maximum.min(1));
    if let Err(error) = setrlimit(Resource::Core, Rlimit { current: Some(most), maximum: Some(most) }) {
        tracing::warn!("cannot turn core dumps off: {error}");
    }
}

/// Every connection and open segment is a descriptor: take what the system allows, and let logs know how much that is.
pub(super) fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        // The soft limit stays as it is where the system says no.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    }
    if let Some(count) = getrlimit(Resource::Nofile).current {
        stream_log::limit_descriptors(usize::try_from(count).unwrap_or(usize::MAX));
    }
}
