//! From a configuration to a node that can register.
//!
//! Order matters: ports are bound and the data directory is locked before anything is written;
//! partitions are open before the first connection is accepted.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use stream_config::{FlushPolicy, Listener, ServerConfig, TlsSettings};
use stream_disk::Disk;
use stream_host::Host;
use stream_http::{BindError, Sockets};
use stream_log::{MemoryBudget, ProducerLimits};
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_partition::Shared;
use stream_quorum::NodeConfig;
use stream_rpc::Router;
use stream_types::{Uuid, limits};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::pools::PoolSizes;
use super::publish::Publisher;
use super::serve::Unserved;
use super::startup_retry::StartupRetry;
use super::{Node, NodeError, NodeFuture};
use super::{bind_addresses, cluster, founding, load_acls, owned_store};
use crate::broker::{Broker, ProducerIds};
use crate::clock::{self, Clock};
use crate::context::{Context, Metadata, Permits};
use crate::coordinators::shards::{GroupCoordinator, GroupMetadata};
use crate::coordinators::share_state::ShareState;
use crate::coordinators::transactions::Transactions;
use crate::exporter::http;
use crate::features::client_metrics::ClientMetrics;
use crate::features::lag::Lag;
use crate::features::mirror::{MirrorServices, Mirrors};
use crate::features::registry::Schemas;
use crate::features::retention_groups::RetentionGroups;
use crate::features::share::Queues;
use crate::features::store::StoreState;
use crate::features::topic_restore::TopicRestores;
use crate::features::validation::Validation;
use crate::fetch_sessions::FetchSessions;
use crate::http::{capture, registry, rest};
use crate::net::{self, BoundListener, ConnectionQuotas, ListenerInfo, ListenerTls, Memory};
use crate::quorum_driver::{self, ControllerStart};
use crate::security::audit::{AuditTrail, describe_change};
use crate::security::bearer_keys::BearerKeys;
use crate::security::credentials::Credentials;
use crate::security::delegation_tokens::DelegationTokens;
use crate::security::forwarding::Forwarding;
use crate::security::quotas::ClientQuotas;
use crate::stopping::Stopping;
use crate::storage::data_dir::{self, DataDir, DataDirError};
use crate::storage::disk_watch::DiskWatch;
use crate::storage::partitions::{
    DiskSpace, Flusher, LogDirs, Partition, PartitionTable, SpaceFloors, WorkerContext, Workers,
};
use crate::tasks::{self, LazyRuntime};
use crate::telemetry::clients::Clients;
use crate::telemetry::history::History;
use crate::telemetry::large_work::LargeWork;
use crate::telemetry::metrics::Metrics;

/// Committed images that may wait for this broker to work with them.
const PUBLISHED_MAX: usize = 1024;

impl Node {
    /// Binds the ports, opens the data directories and starts the node's part of the metadata quorum. Does not wait for other nodes.
    ///
    /// # Errors
    /// When the configuration, the environment or the storage does not allow a start.
    pub fn start(config: ServerConfig, host: Arc<dyn Host>) -> NodeFuture<'static, Node> {
        Node::start_with(config, host, |_| Ok(None))
    }

    /// As [`Node::start`]. `prepare` may change the data directories: it runs after every check that can fail without them.
    /// If it has suspended deletion, it returns the cause.
    ///
    /// # Errors
    /// Also those of `prepare`.
    pub fn start_with(config: ServerConfig, host: Arc<dyn Host>, prepare: Prepare) -> NodeFuture<'static, Node> {
        Box::pin(start(config, host, prepare))
    }
}

type Prepare = fn(&ServerConfig) -> Result<Option<String>, NodeError>;

async fn start(mut config: ServerConfig, host: Arc<dyn Host>, prepare: Prepare) -> Result<Node, NodeError> {
    let cores = host.cpus();
    let pools = PoolSizes::of(cores, config.memory_limit_bytes);
    stream_store::set_threads(pools.store_threads);
    let clock = Clock::start();
    let startup_retry = StartupRetry::new(clock, config.start_wait);
    let bearer_keys = BearerKeys::load(&config).map_err(NodeError::configuration)?;
    let (listeners, certificates) = bind_all(&*host, &mut config, &startup_retry).await?;
    let http_sockets = bind_http(&config, &startup_retry).await?;
    let suspension_cause =
        startup_retry.retry(|error: &NodeError| error.is_retriable, async || prepare(&config)).await?;
    let data_dir = startup_retry.retry(DataDirError::may_pass, async || data_dir::open(&*host, &config)).await;
    let mut data_dir = data_dir.map_err(NodeError::configuration)?;
    let (disk_watch, disk) = DiskWatch::new(host.disk(), data_dir.paths());
    let (log_dirs, disk_space) = load_log_dirs(&host, &config, &disk, &mut data_dir)?;
    let static_config = registry::static_config(http_sockets.registry.as_ref(), &config);
    let (controller, images) = start_controller(&host, &config, &data_dir, &static_config, &disk, clock)?;
    let metadata = Metadata::new(&data_dir.cluster_id, controller.clone());
    let context = Arc::new(Context {
        router: Router::new(cluster::router_settings(&config), metadata.changes()),
        partitions: PartitionTable::default(),
        voter_clocks: Default::default(),
        stopping: Stopping::default(),
        permits: Permits::new(cores),
        large_work: LargeWork::new(&host),
        plans: Default::default(),
        host,
        config,
        static_config,
        clock,
        metadata,
        controller,
        log_dirs,
        disk_space,
        suspension_cause,
    });
    let resources = Resources { cores, pools, disk, disk_watch, certificates, bearer_keys };
    let (broker, to_review) = assemble(&context, resources, &data_dir)?;
    let publishing = follow(&broker, images);
    load_acls::start(&broker);
    let HttpSockets { console, registry, capture, rest } = http_sockets;
    // Probes and the other voters are served from here on. Clients have to wait for `Node::serve`.
    let health = http::start(console, &broker, registry::url(registry.as_ref(), &broker.config));
    let listeners = cluster::join_quorum(&broker, listeners);
    let unserved = Some(Unserved { listeners, registry, capture, rest, to_review });
    Ok(Node { broker, data_dir, health, publishing: Some(publishing), registration: None, unserved, maintenance: None })
}

/// What a start has opened for the broker's features.
struct Resources {
    cores: usize,
    pools: PoolSizes,
    disk: Arc<dyn Disk>,
    disk_watch: Arc<DiskWatch>,
    certificates: Vec<Arc<ListenerTls>>,
    bearer_keys: BearerKeys,
}

/// Builds every feature on the context. Also returns the partitions whose ISR is to be reviewed.
fn assemble(
    context: &Arc<Context>,
    Resources { cores, pools, disk, disk_watch, certificates, bearer_keys }: Resources,
    data_dir: &DataDir,
) -> Result<(Arc<Broker>, mpsc::Receiver<Arc<Partition>>), NodeError> {
    let (config, clock, shared) = (&context.config, context.clock, || Arc::clone(context));
    let (replication, to_review) = cluster::replication(context, &data_dir.cluster_id, pools.fetchers, &disk_watch);
    let (metrics, memory) = (Metrics::new(), memory(config));
    let flusher =
        Flusher::start(Arc::clone(&context.host), clock, Arc::clone(&metrics.flushes), Arc::clone(&disk_watch))
            .map_err(|error| NodeError::storage(format!("cannot start the flusher: {error}")))?;
    let workers = start_workers(context, data_dir, Arc::clone(&disk), flusher, memory.budget(), pools.append_threads)?;
    let tokens = Arc::new(DelegationTokens::new(config.tokens.secret_key.clone()));
    let group_metadata = Arc::new(GroupMetadata::new(&context.static_config, &memory));
    let groups = Arc::new(GroupCoordinator::start(clock, memory.budget(), config, &group_metadata, cores));
    let share_state = ShareState::start(shared(), memory.budget(), Arc::clone(&groups), Arc::clone(&group_metadata));
    let retention_groups = Arc::new(RetentionGroups::new(shared(), Arc::clone(&groups), Arc::clone(&share_state)));
    let store = Arc::new(StoreState::new(shared(), Arc::clone(&groups), Arc::clone(&retention_groups), &memory, disk));
    let schemas = Arc::new(Schemas::new(shared()));
    let audit = Arc::new(AuditTrail::new(clock, config.audit_topic.clone(), &config.audit_access_topics));
    let validation = Arc::new(Validation::new(shared(), Arc::clone(&schemas)));
    let queues = Queues::new(shared(), &share_state, &store, &validation, &memory);
    let transactions = Transactions::start(shared(), memory.budget(), Arc::clone(&groups), cores);
    let credentials = Arc::new(Credentials::new(config, data_dir.directory_id, bearer_keys, &tokens));
    let connection_quotas = ConnectionQuotas::new(
        clock,
        config.network.connections.clone().within(config.memory_limit_bytes),
        config.quotas.window,
    );
    let services = MirrorServices {
        groups: Arc::clone(&groups),
        share_state: Arc::clone(&share_state),
        transactions: Arc::clone(&transactions),
        retention_groups: Arc::clone(&retention_groups),
        store: Arc::clone(&store),
        schemas: Arc::clone(&schemas),
        credentials: Arc::clone(&credentials),
        audit: Arc::clone(&audit),
    };
    let broker = Broker {
        context: shared(),
        incarnation_id: Uuid::from_random(clock::random_16()),
        current_epoch: AtomicI64::new(-1),
        is_isolated: Default::default(),
        workers,
        replication,
        disk_watch,
        fetch_sessions: FetchSessions::new(config.network.fetch_sessions_max, memory.budget()),
        long_requests: LazyRuntime::new(Arc::clone(&context.host), "long-request", limits::LONG_REQUEST_THREADS),
        producer_ids: ProducerIds::default(),
        mirrors: Arc::new(Mirrors::new(shared(), services)),
        topic_restores: Arc::new(TopicRestores::new(shared(), Arc::clone(&store), Arc::clone(&groups))),
        transactions,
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
        authorization: load_acls::authorization(config, &certificates, &audit),
        certificates,
        refused_reloads: Default::default(),
        credentials,
        tokens,
        audit,
        connection_quotas: Arc::new(connection_quotas),
        quotas: ClientQuotas::new(clock, &config.quotas),
        client_metrics: ClientMetrics::new(&context.static_config, &memory),
        memory,
        metrics,
        inter_broker_checks: Default::default(),
        joining_nodes: Default::default(),
        history: History::new(clock.wall()),
        pending_letters: Default::default(),
        requested_compactions: Default::default(),
        clients: Clients::new(clock),
    };
    Ok((Arc::new(broker), to_review))
}

/// Has the broker do what the controller decides, and notice disks that fail.
fn follow(broker: &Arc<Broker>, images: mpsc::Receiver<quorum_driver::Published>) -> JoinHandle<Publisher> {
    tasks::spawn_draining("log directory failures", super::dir_failures::watch(Arc::clone(broker)));
    tasks::spawn_draining("metadata publisher", Publisher::new(Arc::clone(broker)).run(images))
}

fn start_workers(
    context: &Context,
    data_dir: &DataDir,
    disk: Arc<dyn Disk>,
    flusher: Flusher,
    memory: &Arc<MemoryBudget>,
    threads: usize,
) -> Result<Workers, NodeError> {
    let (host, config, clock) = (&context.host, &context.config, context.clock);
    let context = WorkerContext {
        clock,
        is_same_boot: data_dir::boot_id::is_known(&**host, &data_dir.metadata_dir()),
        flusher,
        shared: Shared {
            node_id: config.node_id,
            flush_policy: flush_policy(config),
            disk,
            memory: Arc::clone(memory),
        },
    };
    Workers::start(host, threads, context)
        .map_err(|error| NodeError::storage(format!("cannot start the log writers: {error}")))
}

fn memory(config: &ServerConfig) -> Arc<Memory> {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let producers = ProducerLimits { bytes_max: size(config.producer_state_bytes), idle_min: config.producer_idle_min };
    let budget = MemoryBudget::with_producer_limits(size(config.memory_bytes), producers);
    Memory::new(budget, config.network.queued_request_bytes_max.unwrap_or(limits::IN_FLIGHT_REQUEST_BYTES_MAX))
}

fn flush_policy(config: &ServerConfig) -> stream_replication::FlushPolicy {
    match config.flush_policy {
        FlushPolicy::Auto => stream_replication::FlushPolicy::Auto,
        FlushPolicy::Always => stream_replication::FlushPolicy::Always,
        FlushPolicy::Never => stream_replication::FlushPolicy::Never,
    }
}

/// Opens the key stores of the listeners that speak TLS.
fn open_certificates(config: &ServerConfig) -> Result<Vec<Arc<ListenerTls>>, NodeError> {
    let open = |settings: &TlsSettings| ListenerTls::open(settings.clone()).map(Arc::new);
    config.tls.iter().map(open).collect::<Result<_, _>>().map_err(NodeError::configuration)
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
    host: &Arc<dyn Host>,
    config: &ServerConfig,
    disk: &Arc<dyn Disk>,
    data_dir: &mut DataDir,
) -> Result<(Arc<LogDirs>, Arc<DiskSpace>), NodeError> {
    let log_dirs = LogDirs::load(host, disk, data_dir).map_err(NodeError::storage)?;
    log_dirs.start_journals(config.disk.journal_bytes_max, config.disk.reserve_bytes);
    let floors = SpaceFloors::new(config.disk.reserve_bytes, &config.disk.priority, config.audit_topic.as_deref());
    Ok((Arc::new(log_dirs), Arc::new(DiskSpace::new(Arc::clone(host), &data_dir.paths(), floors))))
}

/// The HTTP ports that are on.
struct HttpSockets {
    /// With metrics and health.
    console: Option<Sockets>,
    registry: Option<Sockets>,
    capture: Option<Sockets>,
    rest: Option<Sockets>,
}

async fn bind_http(config: &ServerConfig, startup_retry: &StartupRetry) -> Result<HttpSockets, NodeError> {
    let console = startup_retry.retry(BindError::may_pass, async || http::bind(config).await).await;
    let console = console.map_err(NodeError::configuration)?;
    let registry = startup_retry.retry(BindError::may_pass, async || registry::bind(config).await).await;
    let registry = registry.map_err(NodeError::configuration)?;
    let capture = startup_retry.retry(BindError::may_pass, async || capture::bind(config).await).await;
    let capture = capture.map_err(NodeError::configuration)?;
    let rest = startup_retry.retry(BindError::may_pass, async || rest::bind(config).await).await;
    Ok(HttpSockets { console, registry, capture, rest: rest.map_err(NodeError::configuration)? })
}

/// Opens the key stores, binds every listener, and notes in the configuration which ports they got.
async fn bind_all(
    host: &dyn Host,
    config: &mut ServerConfig,
    startup_retry: &StartupRetry,
) -> Result<(Vec<BoundListener>, Vec<Arc<ListenerTls>>), NodeError> {
    let certificates = open_certificates(config)?;
    Box::pin(owned_store::check(host, config, startup_retry)).await.map_err(NodeError::configuration)?;
    // Reported after binding: a port that is in use is the more exact error.
    let may_found = founding::check(host, config).await;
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
        let addresses = bind_addresses::of(config, listener).await;
        let bind = async || {
            let listening = net::bind(Arc::clone(&info), &addresses, config.network.listen_backlog);
            listening.map_err(|error| ListenError::new(listener, error))
        };
        bound.push(startup_retry.retry(ListenError::may_pass, bind).await.map_err(NodeError::configuration)?);
    }
    may_found.map_err(NodeError::configuration)?;
    for listener in &bound {
        config.learn_port(listener.name(), listener.port().map_err(NodeError::configuration)?);
    }
    Ok((bound, certificates))
}

fn start_controller(
    host: &Arc<dyn Host>,
    config: &ServerConfig,
    data_dir: &DataDir,
    static_config: &Arc<StaticConfig>,
    disk: &Arc<dyn Disk>,
    clock: Clock,
) -> Result<(quorum_driver::ControllerHandle, mpsc::Receiver<quorum_driver::Published>), NodeError> {
    let (published, images) = mpsc::channel(PUBLISHED_MAX);
    let image = MetadataImage::empty(&data_dir.cluster_id);
    let node = NodeConfig {
        node_id: config.node_id,
        directory_id: data_dir.directory_id,
        cluster_id: Some(data_dir.cluster_id.clone()),
        new_cluster_id: data_dir.cluster_id.clone(),
        voters: config.quorum_voters.iter().map(|voter| voter.node_id).collect(),
    };
    let started = quorum_driver::start(ControllerStart {
        host: Arc::clone(host),
        disk: Arc::clone(disk),
        dir: data_dir.metadata_dir(),
        node,
        image,
        static_config: Arc::clone(static_config),
        clock,
        peers: cluster::peer_settings(config, &data_dir.cluster_id),
        session_timeout: config.cluster.session_timeout,
        snapshot_limits: config.cluster.snapshot_limits,
        metadata_bytes_max: config.cluster.metadata_bytes_max,
        describe_change,
        published,
    });
    let controller = started.map_err(|error| {
        let advice = if error.is_damage() { format!("; {}", data_dir::RECOVER_METADATA) } else { String::new() };
        NodeError::storage(format!("cannot open the metadata log: {error}{advice}"))
    })?;
    Ok((controller, images))
}
