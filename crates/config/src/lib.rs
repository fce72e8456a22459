//! What the server is told: Kafka's keys from defaults, a file, the environment and flags, as one typed value.
//!
//! Later sources win: defaults, `--config` file, environment, `--set`. Every value remembers where it was given, and an
//! error names that place. A configuration is refused before anything is written.

mod apache_tls;
mod authorizer;
mod bitnami_tls;
#[cfg(test)]
mod brought;
mod capture;
mod check;
mod classify;
mod cluster;
mod connections;
mod declared;
mod disk;
mod disk_priority;
mod environment;
mod ephemeral;
mod error;
mod http;
mod image;
mod keys;
mod listener;
mod load;
mod login_file;
mod machine;
mod network;
mod node_login;
mod oidc;
mod placeholders;
mod ports;
mod reader;
mod registry;
mod relied_on;
mod rest;
mod sasl;
mod security;
mod settings;
mod share_state;
mod ssl;
mod store;
#[cfg(test)]
mod tests;
mod volumes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use disk::DiskSettings;
pub use disk_priority::DiskPriority;
pub use share_state::ShareStateSettings;
use stream_client::properties;
pub use stream_metadata::SecurityProtocol;
use stream_security::Secret;
use stream_security::acl::AuthorizerSettings;
use stream_security::quota::QuotaWindow;
use stream_store::{StoreConfig, StoreUrl};
use stream_types::NodeId;

pub use capture::{CaptureProcessConfig, CaptureSettings};
pub use capture::{NAME as CAPTURE_LISTENER, TOKENS as CAPTURE_TOKENS};
pub use classify::Warning;
pub use cluster::{ClusterSettings, OutgoingTls};
pub use connections::{ConnectionLimits, ListenerLimits};
pub use declared::acl_text;
pub use declared::{DeclaredAccess, DeclaredUser};
pub use error::ConfigError;
pub use http::NAME as HTTP_LISTENER;
pub use http::{ConsoleMode, HttpListener};
pub use listener::{BindAddress, Endpoint, Listener, Voter};
pub use load::{Arguments, Loaded};
pub use machine::Machine;
pub use oidc::OidcSettings;
pub use properties::parse as parse_properties;
pub use registry::NAME as REGISTRY_LISTENER;
pub use registry::RegistryListener;
pub use rest::NAME as REST_LISTENER;
pub use sasl::{BearerSettings, ListenerSasl, MechanismSettings, SaslSettings};
pub use settings::HIDDEN;
pub use settings::{Setting, Settings, Source};
pub use ssl::CIPHER_SUITES;
pub use ssl::{ClientAuth, Store, StoreContent, TlsSettings};
pub use volumes::Volumes;

/// Which of Kafka's process roles this node has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Roles {
    /// Serves clients.
    pub broker: bool,
    /// Votes in the metadata quorum.
    pub controller: bool,
}

/// When appended data is synced to the disk (`hanzo.flush.policy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlushPolicy {
    /// Before the answer while the in-sync set has one member; in the background with two or more.
    Auto,
    /// Before every in-sync replica reports the offset.
    Always,
    /// When the operating system likes, as Apache Kafka's default.
    Never,
}

impl FlushPolicy {
    /// The word of the configuration.
    pub fn name(self) -> &'static str {
        match self {
            FlushPolicy::Auto => "auto",
            FlushPolicy::Always => "always",
            FlushPolicy::Never => "never",
        }
    }
}

/// How much `/metrics` tells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MetricsSettings {
    /// `hanzo.metrics.partition.labels`
    pub partition_labels: bool,
    /// `hanzo.metrics.max.series`
    pub series_max: usize,
    /// `hanzo.metrics.exporter.names`
    pub exporter_names: bool,
}

/// How log lines are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Keys that decide how topics come into being.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSettings {
    /// `num.partitions`
    pub num_partitions: i32,
    /// `auto.create.topics.enable`
    pub auto_create: bool,
    /// `delete.topic.enable`
    pub delete_enable: bool,
}

/// Keys of `__consumer_offsets` and of what is committed to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetsSettings {
    /// `offsets.topic.num.partitions`
    pub num_partitions: i32,
    /// `offsets.topic.replication.factor`
    pub replication_factor: i16,
    /// `offsets.topic.segment.bytes`
    pub segment_bytes: i32,
    /// `offsets.retention.minutes`, if it is set.
    pub retention: Option<Duration>,
    /// `offsets.retention.check.interval.ms`
    pub retention_check_interval: Duration,
    /// `offset.metadata.max.bytes`
    pub metadata_bytes_max: usize,
}

/// Keys of `__transaction_state` and of the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionSettings {
    /// `transaction.state.log.num.partitions`
    pub num_partitions: i32,
    /// `transaction.state.log.replication.factor`
    pub replication_factor: i16,
    /// `transaction.state.log.min.isr`
    pub min_isr: i32,
    /// `transaction.state.log.segment.bytes`
    pub segment_bytes: i32,
    /// Timeouts and expiry.
    pub coordinator: stream_coordinator::transaction::TransactionConfig,
}

/// Keys of the classic group coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`
    pub session_timeout_max: Duration,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`
    pub size_max: usize,
    /// `hanzo.group.stuck.ms`
    pub stuck_after: Duration,
}

/// Keys of connections and requests.
#[derive(Clone, PartialEq, Debug)]
pub struct NetworkSettings {
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `queued.max.request.bytes`; none for no limit of its own.
    pub queued_request_bytes_max: Option<usize>,
    /// `connections.max.idle.ms`; none for never.
    pub connection_idle_max: Option<Duration>,
    /// How many connections there may be.
    pub connections: ConnectionLimits,
    /// `socket.listen.backlog.size`
    pub listen_backlog: i32,
    /// `max.incremental.fetch.session.cache.slots`
    pub fetch_sessions_max: usize,
    /// `fetch.max.bytes`
    pub fetch_bytes_max: usize,
}

/// Keys of delegation tokens that this broker itself acts on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenSettings {
    /// `delegation.token.secret.key`; none where there are no tokens.
    pub secret_key: Option<Secret>,
    /// `delegation.token.expiry.check.interval.ms`
    pub check_interval: Duration,
}

/// Keys of client quotas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuotaSettings {
    /// `quota.window.num` and `quota.window.size.seconds`
    pub window: QuotaWindow,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`
    pub mutation_window: QuotaWindow,
}

/// Keys of logs that are not a topic's own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSettings {
    /// `log.retention.check.interval.ms`, or `producer.id.expiration.check.interval.ms` if that is set and shorter.
    pub retention_check_interval: Duration,
    /// `hanzo.retention.grace.ms`
    pub retention_grace: Duration,
    /// `log.flush.offset.checkpoint.interval.ms`
    pub checkpoint_interval: Duration,
    /// `log.cleaner.enable`
    pub cleaner_enable: bool,
    /// `log.cleaner.backoff.ms`
    pub cleaner_backoff: Duration,
    /// `producer.id.expiration.ms`
    pub producer_id_expiration: Duration,
}

/// Constants of the backup that a simulation changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BackupOverrides {
    /// Smaller objects give a round of the tail several.
    pub tail_object_bytes: Option<usize>,
    /// In place of the week after which objects are rewritten, so that faults meet that.
    pub rewrite_after: Option<Duration>,
}

/// The whole configuration of a server, checked.
#[derive(Clone, PartialEq, Debug)]
pub struct ServerConfig {
    /// `node.id`
    pub node_id: NodeId,
    /// `process.roles`
    pub roles: Roles,
    /// The cluster id that the environment asks for; none to keep or make one.
    pub cluster_id: Option<String>,
    /// `broker.rack`
    pub rack: Option<String>,
    /// Where clients and brokers connect.
    pub listeners: Vec<Listener>,
    /// What clients are told to connect to; a port of 0 is to be replaced by the one that was bound.
    pub advertised_listeners: Vec<Listener>,
    /// Where controllers and `--bootstrap-controller` connect; may be empty for a sole voter.
    pub controller_listeners: Vec<Listener>,
    /// TLS of those listeners that speak it.
    pub tls: Vec<TlsSettings>,
    /// `controller.listener.names`, or the inferred one.
    pub controller_listener_names: Vec<String>,
    /// `inter.broker.listener.name`
    pub inter_broker_listener_name: String,
    /// `controller.quorum.voters`; never empty.
    pub quorum_voters: Vec<Voter>,
    /// `log.dirs`; never empty. The first also holds the metadata log.
    pub log_dirs: Vec<PathBuf>,
    /// How topics come into being.
    pub topics: TopicSettings,
    /// `__consumer_offsets`.
    pub offsets: OffsetsSettings,
    /// Transactions.
    pub transactions: TransactionSettings,
    /// The share coordinator.
    pub share_state: ShareStateSettings,
    /// The group coordinator.
    pub groups: GroupSettings,
    /// Connections and requests.
    pub network: NetworkSettings,
    /// Who may log in how.
    pub sasl: SaslSettings,
    /// Delegation tokens.
    pub tokens: TokenSettings,
    /// How client quotas are measured.
    pub quotas: QuotaSettings,
    /// Logs.
    pub log: LogSettings,
    /// The other nodes.
    pub cluster: ClusterSettings,
    /// `authorizer.class.name`, `super.users` and `allow.everyone.if.no.acl.found`; none where everybody may do everything.
    pub authorizer: Option<AuthorizerSettings>,
    /// `hanzo.allow.unsecured`
    pub allow_unsecured: bool,
    /// `hanzo.upgrade.accept.subnet.acls`
    pub accepts_subnet_acls: bool,
    /// `hanzo.start.wait.ms`
    pub start_wait: Duration,
    /// `hanzo.backup.interval.ms`; `None` if it is 0, or both tiered storage and the continuous backup are off.
    pub backup_interval: Option<Duration>,
    /// `hanzo.backup.continuous.interval.ms`, if `hanzo.backup.continuous` is on.
    pub backup_tail_interval: Option<Duration>,
    /// No key sets these.
    pub backup_overrides: BackupOverrides,
    /// `hanzo.backup.retention.ms`.
    pub backup_retention: Duration,
    /// `hanzo.http.listener`; none for off.
    pub http_listener: Option<HttpListener>,
    /// `hanzo.console`
    pub console: ConsoleMode,
    /// `hanzo.registry.listener`; none for off.
    pub registry_listener: Option<RegistryListener>,
    /// `hanzo.capture.*`; none for off.
    pub capture: Option<CaptureSettings>,
    /// `hanzo.rest.listener`; none for off.
    pub rest_listener: Option<Endpoint>,
    /// `hanzo.rest.queues`
    pub rest_serves_queues: bool,
    /// `hanzo.flush.policy`
    pub flush_policy: FlushPolicy,
    /// `hanzo.memory.bytes`
    pub memory_bytes: u64,
    /// The limit of the container at the start, or else the machine's memory.
    pub memory_limit_bytes: u64,
    /// `hanzo.producer.state.max.bytes`
    pub producer_state_bytes: u64,
    /// `hanzo.producer.state.min.idle.ms`
    pub producer_idle_min: Duration,
    /// How the log directories are used and watched.
    pub disk: DiskSettings,
    /// How much `/metrics` tells.
    pub metrics: MetricsSettings,
    /// `hanzo.store.*`; none for off.
    pub store: Option<StoreConfig>,
    /// `hanzo.archive.url`, or its default; none without a store.
    pub archive_url: Option<StoreUrl>,
    /// `hanzo.audit.topic`
    pub audit_topic: Option<String>,
    /// `hanzo.audit.access.topics`
    pub audit_access_topics: Vec<String>,
    /// `hanzo.mirror.source.file`
    pub mirror_source_file: Option<PathBuf>,
    /// `hanzo.mirror.sync.interval.ms`
    pub mirror_sync_interval: Duration,
    /// Users and ACLs of `hanzo.catalog.file` and of the environment.
    pub declared: DeclaredAccess,
    /// `--ephemeral`
    pub is_ephemeral: bool,
    /// `hanzo.log.format`
    pub log_format: LogFormat,
    /// `hanzo.log.level`: a level, or `target=level` pairs separated by commas.
    pub log_level: String,
    /// The warnings that `cluster status` repeats, because records may depend on them.
    pub status_notes: Vec<Warning>,
    /// Why empty data directories must not become a new cluster. They may still join one. The service sets it.
    pub founding_refusal: Option<String>,
    /// With which [`ServerConfig::load`] has made it, so that `cluster check` can repeat that.
    pub arguments: Option<Arguments>,
    settings: Settings,
}

impl ServerConfig {
    /// The free space at which a log directory is full for topics without priority: the reserve and the headroom.
    pub fn disk_floor_bytes(&self) -> u64 {
        self.disk.reserve_bytes.saturating_add(self.disk.priority.headroom_bytes)
    }

    /// Every key that was given or inferred, as DescribeConfigs shows it under STATIC_BROKER_CONFIG.
    pub fn static_config(&self) -> BTreeMap<String, String> {
        self.settings.iter().map(|(key, setting)| (key.to_owned(), setting.text.clone())).collect()
    }

    /// Where a key was given.
    pub fn source_of(&self, key: &str) -> Source {
        self.settings.source(key)
    }

    /// The log directory in which a new cluster begins its metadata log.
    pub fn first_log_dir(&self) -> &Path {
        &self.log_dirs[0]
    }

    /// Notes which port a listener got: where 0 let the operating system choose, this is the one to connect to.
    pub fn learn_port(&mut self, listener: &str, port: u16) {
        let all = self.listeners.iter_mut().chain(&mut self.advertised_listeners).chain(&mut self.controller_listeners);
        for known in all.filter(|known| known.name == listener && known.endpoint.port == 0) {
            known.endpoint.port = port;
        }
        if !self.source_of(load::ADVERTISED).is_explicit() {
            let texts: Vec<String> = self.advertised_listeners.iter().map(ToString::to_string).collect();
            self.settings.set(load::ADVERTISED, &texts.join(","), Source::Inferred("the listeners"));
        }
    }

    /// Where somebody wrote the address of ZooKeeper, if nothing says how the brokers find each other without it, or that there is one alone:
    /// on empty directories each of them would become a cluster of its own.
    pub fn waits_for_zookeeper(&self) -> Option<Source> {
        let is_given = |key| self.source_of(key).is_explicit() && self.settings.text(key).is_some();
        let is_single = is_given("offsets.topic.replication.factor") && self.offsets.replication_factor == 1;
        let finds_others = ["process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"]
            .into_iter()
            .any(is_given);
        let waits = is_given("zookeeper.connect") && !finds_others && !is_single;
        waits.then(|| self.source_of("zookeeper.connect"))
    }

    /// Whether this listener requires SASL or a client certificate.
    pub fn authenticates(&self, listener: &Listener) -> bool {
        let requires_certificate =
            |tls: &TlsSettings| tls.listener == listener.name && tls.client_auth == ClientAuth::Required;
        listener.protocol.speaks_sasl() || self.tls.iter().any(requires_certificate)
    }

    /// Whether any client listener does.
    pub fn authenticates_clients(&self) -> bool {
        self.listeners.iter().any(|listener| self.authenticates(listener))
    }

    /// `hanzo.oauth.groups.claim.name`, if clients can log in with a token. It is the same on every listener.
    pub fn groups_claim(&self) -> Option<&str> {
        self.sasl.first_bearer(&self.listeners)?.policy.groups_claim.as_deref()
    }

    /// Whether this node is the only voter of its cluster.
    pub fn is_sole_voter(&self) -> bool {
        self.quorum_voters.len() == 1 && self.quorum_voters[0].node_id == self.node_id
    }

    /// The effective configuration as a properties text, secrets hidden (`server --check`).
    pub fn describe(&self) -> String {
        check::describe(self)
    }
}
