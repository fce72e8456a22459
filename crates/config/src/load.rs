//! From arguments, file and environment to one checked configuration.

use std::borrow::Cow;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt, fs, io};

use stream_metadata::controller::check_topic_name;
use stream_metadata::image::is_internal_topic;
use stream_security::quota::QuotaWindow;
use stream_security::{CertificateFacts, Secret};
use stream_types::Uuid;

use super::declared::{self, DeclaredAccess, Outside};
use super::environment::{self, CLUSTER_ID_KEY, Environment};
use super::ephemeral;
use super::error::ConfigError;
use super::machine::Machine;
use super::reader::{Reader, check_all};
use super::settings::{Settings, Source};
use super::{
    FlushPolicy, GroupSettings, Listener, LogFormat, LogSettings, MetricsSettings, NetworkSettings, OffsetsSettings,
    QuotaSettings, SaslSettings, ServerConfig, TlsSettings, TokenSettings, TopicSettings, TransactionSettings, Warning,
    authorizer, capture, classify, cluster, connections, http, image, listener, login_file, network, placeholders,
    ports, properties, registry, relied_on, rest, sasl, security, ssl, volumes,
};

/// What the command line says about the configuration.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Arguments {
    /// `--config`
    pub config_file: Option<PathBuf>,
    /// `--set key=value`, in order.
    pub set: Vec<(String, String)>,
    /// `--data-dir`
    pub data_dir: Option<PathBuf>,
    /// `--ephemeral`
    pub ephemeral: bool,
    /// Takes no keys from `KAFKA_*` variables. For a node inside a test, whose process has the environment of the user's shell.
    pub ignore_environment: bool,
}

impl fmt::Debug for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<&str> = self.set.iter().map(|(key, _)| key.as_str()).collect();
        let Arguments { config_file, data_dir, ephemeral, .. } = self;
        write!(f, "--config {config_file:?} --set {keys:?} --data-dir {data_dir:?} --ephemeral {ephemeral}")
    }
}

/// A configuration to start with, and what is to be said about it.
#[derive(Clone, PartialEq, Debug)]
pub struct Loaded {
    /// The configuration.
    pub config: ServerConfig,
    /// One line each.
    pub warnings: Vec<Warning>,
}

const MEMORY_BYTES_MIN: u64 = 16 << 20;
pub(super) const ADVERTISED: &str = "advertised.listeners";

impl ServerConfig {
    /// Reads the file, the environment of the process and the machine. `check_certificates` opens the key stores of a listener.
    pub fn load(
        arguments: &Arguments,
        check_certificates: impl Fn(&TlsSettings) -> Result<CertificateFacts, ConfigError>,
    ) -> Result<Loaded, ConfigError> {
        let open_files = RefCell::new(Vec::new());
        let read_secret = |path: &Path| {
            let file = declared::read_file(path)?;
            let mut open_files = open_files.borrow_mut();
            if file.others_read && !is_certificates(&file.text) && !open_files.iter().any(|open| open == path) {
                open_files.push(path.to_owned());
            }
            Ok(file.text)
        };
        let mounted = image::mounted_config().filter(|_| arguments.config_file.is_none());
        let arguments =
            &Arguments { config_file: mounted.or_else(|| arguments.config_file.clone()), ..arguments.clone() };
        let bytes = match &arguments.config_file {
            None => None,
            Some(path) => match fs::read(path) {
                Ok(bytes) => Some(bytes),
                Err(error) => return Err(ConfigError::Unreadable { path: path.clone(), error }),
            },
        };
        let variables =
            env::vars_os().filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok())));
        let variables = variables.filter(|_| !arguments.ignore_environment);
        let environment = environment::read(variables, read_secret)?;
        let outside = Outside { variable: &|name| env::var(name).ok(), read_file: &declared::read_file };
        let mut loaded =
            ServerConfig::from_sources(arguments, bytes.as_deref(), environment, &Machine::probe(), &outside)?;
        loaded.config.refuse_missing()?;
        for tls in &loaded.config.tls {
            let certificate = check_certificates(tls)?;
            loaded.warnings.extend(loaded.config.other_name(tls, &certificate));
            loaded.warnings.extend(loaded.config.common_name_only(tls, &certificate));
        }
        let mut paths = open_files.into_inner();
        if let Some(path) = &arguments.config_file
            && loaded.config.settings.has_secret_of(path)
            && declared::others_read(path)
        {
            paths.push(path.clone());
        }
        paths.append(&mut loaded.config.declared.open_files);
        if !paths.is_empty() {
            loaded.warnings.push(Warning::OpenSecrets { paths });
        }
        Ok(loaded)
    }

    /// What clients will say who are told to connect to a name that the listener's certificate does not have.
    fn other_name(&self, tls: &TlsSettings, certificate: &CertificateFacts) -> Option<Warning> {
        let advertised = self.advertised_listeners.iter().find(|listener| listener.name == tls.listener)?;
        let host = &advertised.endpoint.host;
        (tls.names_are_checked && !certificate.is_for(host)).then(|| Warning::OtherName {
            listener: tls.listener.clone(),
            host: host.clone(),
            names: certificate.alternative_names.iter().cloned().chain([certificate.subject.clone()]).collect(),
        })
    }

    /// Java's clients accept a host in the common name. Our brokers do not, when they connect to each other.
    fn common_name_only(&self, tls: &TlsSettings, certificate: &CertificateFacts) -> Option<Warning> {
        let is_between_nodes = self.cluster.outgoing_tls.iter().any(|outgoing| outgoing.listener == tls.listener);
        let advertised = self.advertised_listeners.iter().find(|listener| listener.name == tls.listener);
        let voter = || self.quorum_voters.iter().find(|voter| voter.node_id == self.node_id);
        let host = &advertised.map(|listener| &listener.endpoint).or_else(|| Some(&voter()?.endpoint))?.host;
        let is_name = host.parse::<std::net::IpAddr>().is_err();
        (is_between_nodes
            && tls.names_are_checked
            && is_name
            && certificate.is_for(host)
            && !certificate.has_host_names())
        .then(|| Warning::CommonNameOnly { listener: tls.listener.clone(), host: host.clone() })
    }

    /// Refuses what clusters of several nodes do not have yet.
    pub(super) fn refuse_missing(&self) -> Result<(), ConfigError> {
        let reader = Reader { settings: &self.settings };
        if self.quorum_voters.is_empty() {
            let problem =
                "there is no controller; add controller, or list those of the cluster in controller.quorum.voters";
            return Err(reader.invalid("process.roles", problem));
        }
        const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
        let is_listed = self.source_of("controller.quorum.voters").is_explicit();
        if !is_listed && listener::list(reader.text(BOOTSTRAP).unwrap_or_default()).count() > 1 {
            let problem = "each node would form a separate cluster; list the nodes in controller.quorum.voters, such as \
                 1@HOST:9094,2@HOST:9094,3@HOST:9094";
            return Err(reader.invalid(BOOTSTRAP, problem));
        }
        Ok(())
    }

    /// The same from values; only what they name is read.
    pub(crate) fn from_sources(
        arguments: &Arguments,
        file: Option<&[u8]>,
        environment: Environment,
        machine: &Machine,
        outside: &Outside<'_>,
    ) -> Result<Loaded, ConfigError> {
        let (credentials, mut users) = (environment.credentials.clone(), environment.users.clone());
        let (image_tls, login_file) = (environment.image_tls.clone(), environment.login_file.clone());
        let names_topics = environment.names_topics;
        let mut settings = layer(arguments, file, environment, machine)?;
        let mut open_files = placeholders::fill(&mut settings, &mut users, outside)?;
        check_all(&settings)?;
        let mut declared = DeclaredAccess::read(&settings, users, outside)?;
        placeholders::check_users(&declared.users)?;
        declared.open_files.append(&mut open_files);
        declared.infer(&mut settings);
        security::refuse_unhonoured(&settings, &credentials)?;
        relied_on::refuse(Reader { settings: &settings })?;
        let mut warnings = classify::classify(&settings);
        warnings.append(&mut declared.warnings);
        warnings.extend(names_topics.then_some(Warning::CreateTopics));
        network::infer(&mut settings)?;
        if let Some(image_tls) = &image_tls {
            image_tls.infer(&mut settings);
        }
        let is_replaced = |path: &PathBuf| {
            path == Path::new(login_file::GENERATED)
                && !declared.users.is_empty()
                && (outside.read_file)(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        if let Some(path) = login_file.filter(|path| !is_replaced(path)) {
            let listeners = network::sasl_listeners(&settings)?;
            if login_file::infer(&mut settings, &path, &listeners, outside)? {
                declared.open_files.push(path);
            }
        }
        infer_memory(&mut settings, machine);
        let mut config = build(settings, machine, declared)?;
        config.is_ephemeral = arguments.ephemeral;
        ports::check(&config)?;
        if config.capture.is_some() && config.settings.text(capture::TOKENS).is_none_or(str::is_empty) {
            warnings.push(Warning::NoCaptureTokens);
        }
        let mut policies =
            config.sasl.listeners.values().filter_map(|listener| Some(&listener.bearer.as_ref()?.policy));
        if policies.any(|policy| policy.user_claim == "email" && !policy.requires_verified_email) {
            warnings.push(Warning::UnverifiedEmail);
        }
        (config.store, config.archive_url) =
            super::store::resolve(Reader { settings: &config.settings }, &config.log_dirs, outside)?.unzip();
        let advertised: Vec<String> = config.advertised_listeners.iter().map(ToString::to_string).collect();
        config.settings.infer(ADVERTISED, &advertised.join(","), "the listeners");
        config.settings.infer("inter.broker.listener.name", &config.inter_broker_listener_name, "the listeners");
        if let Some(listener) = config.registry_listener.as_ref().filter(|_| machine.is_image) {
            config.settings.infer(registry::LISTENER, &listener.endpoint.to_string(), image::THIS_IMAGE);
        }
        ssl::infer(&mut config.settings, config.tls.is_empty());
        let source_file = config.mirror_source_file.as_ref().filter(|path| config.roles.broker && !path.is_file());
        warnings.extend(source_file.cloned().map(Warning::NoMirrorSource));
        warnings.extend(image_tls.and_then(|image_tls| image_tls.warning(&config.settings, &config.tls)));
        let is_lasting = machine.is_image && !arguments.ephemeral;
        let unmounted = config.log_dirs.iter().filter(|dir| is_lasting && machine.volumes.lack(dir));
        warnings.extend(unmounted.cloned().map(Warning::NoVolume));
        config.status_notes = warnings.iter().filter(|warning| warning.status_code().is_some()).cloned().collect();
        Ok(Loaded { config, warnings })
    }
}

pub(super) fn infer_memory(settings: &mut Settings, machine: &Machine) {
    let memory = (machine.memory_bytes / 4).max(MEMORY_BYTES_MIN).to_string();
    settings.infer("hanzo.memory.bytes", &memory, "a quarter of this machine's or container's memory");
}

/// Whether a file has certificates and no key: the Bitnami image's directory holds both, and certificates are for everybody.
fn is_certificates(text: &str) -> bool {
    text.contains("-----BEGIN CERTIFICATE-----") && !text.contains("PRIVATE KEY-----")
}

/// The settings of the file, each with what Java reads there if that is something else.
fn of_file(path: &Path, bytes: &[u8]) -> Result<Settings, ConfigError> {
    let mut settings = Settings::default();
    let text = properties::decode(bytes).map_err(|problem| ConfigError::Unreadable {
        path: path.to_owned(),
        error: io::Error::new(io::ErrorKind::InvalidData, problem),
    })?;
    let syntax = |line, problem: &str| ConfigError::Syntax { path: path.to_owned(), line, problem: problem.to_owned() };
    let properties = properties::parse(&text).map_err(|error| syntax(error.line, error.problem))?;
    // Only a file that is valid UTF-8 has two readings.
    let has_two = !text.is_ascii() && matches!(text, Cow::Borrowed(_));
    let as_java = if has_two { properties::parse(&properties::as_java(bytes)) } else { Ok(Vec::new()) };
    let as_java = as_java.unwrap_or_default();
    for property in properties {
        if property.key.is_empty() {
            return Err(syntax(property.line, "there is no key before the value; write KEY=VALUE"));
        }
        settings.set(&property.key, &property.value, Source::File { path: path.to_owned(), line: property.line });
        let java = as_java.iter().find(|java| java.line == property.line);
        if let Some(java) = java.filter(|java| java.value != property.value) {
            settings.set_as_java(&property.key, &java.value);
        }
    }
    Ok(settings)
}

pub(super) fn layer(
    arguments: &Arguments,
    file: Option<&[u8]>,
    environment: Environment,
    machine: &Machine,
) -> Result<Settings, ConfigError> {
    let mut settings = match (&arguments.config_file, file) {
        (Some(path), Some(bytes)) => of_file(path, bytes)?,
        _ => Settings::default(),
    };
    let bitnami = environment.bitnami;
    for setting in environment.settings {
        if setting.certain || classify::is_plausible(&setting.key) {
            settings.set(setting.key, &setting.text, setting.source);
        }
    }
    for (key, text) in &arguments.set {
        settings.set(key.trim(), text, Source::Flag("--set"));
    }
    if let Some(path) = &arguments.data_dir {
        settings.set("log.dirs", &path.to_string_lossy(), Source::Flag("--data-dir"));
    }
    if arguments.ephemeral {
        ephemeral::infer(&mut settings);
    }
    image::infer_listeners(&mut settings, machine);
    volumes::infer_log_dirs(&mut settings, bitnami, machine);
    Ok(settings)
}

fn build(settings: Settings, machine: &Machine, declared: DeclaredAccess) -> Result<ServerConfig, ConfigError> {
    let reader = Reader { settings: &settings };
    let network = network::resolve(&settings, machine)?;
    let (sasl, net) = (sasl_settings(&settings, &network, &declared)?, network_settings(reader, &network.listeners)?);
    let tls = listener_tls(&settings, &network)?;
    let (http_listener, http_tls) = http::resolve(&settings, &network.listeners, &tls, &sasl)?.unzip();
    let image_http = http_listener.as_ref().filter(|_| machine.is_image);
    let (registry_listener, registry_tls) = registry::resolve(reader, &network.listeners, image_http)?.unzip();
    let (capture, capture_tls) = capture::resolve(reader, &network.listeners)?.filter(|_| network.roles.broker).unzip();
    let (rest_listener, rest_tls) = rest::resolve(reader, &network.listeners)?.unzip();
    Ok(ServerConfig {
        tls: with_http_tls(tls, [http_tls, registry_tls, capture_tls, rest_tls].map(Option::flatten)),
        cluster: cluster_settings(&settings, &network, &declared)?,
        node_id: network.node_id,
        roles: network.roles,
        cluster_id: cluster_id(reader)?,
        rack: reader.text("broker.rack").map(str::to_owned),
        listeners: network.listeners,
        advertised_listeners: network.advertised_listeners,
        controller_listeners: network.controller_listeners,
        controller_listener_names: network.controller_listener_names,
        inter_broker_listener_name: network.inter_broker_listener_name,
        quorum_voters: network.quorum_voters,
        http_listener,
        console: http::console(&settings),
        registry_listener,
        capture,
        rest_listener,
        rest_fails_uncommitted: reader.bool("hanzo.rest.fail.uncommitted")?,
        rest_serves_queues: reader.bool("hanzo.rest.queues")?,
        log_dirs: log_dirs(reader)?,
        topics: topic_settings(reader)?,
        offsets: offsets_settings(reader)?,
        transactions: transaction_settings(reader)?,
        share_state: super::ShareStateSettings::read(reader)?,
        groups: group_settings(reader)?,
        network: net,
        sasl,
        tokens: token_settings(reader)?,
        quotas: quota_settings(reader)?,
        log: log_settings(reader)?,
        authorizer: authorizer::resolve(reader)?,
        allow_unsecured: reader.bool("hanzo.allow.unsecured")?,
        mirror_source_file: reader.text("hanzo.mirror.source.file").map(Into::into),
        mirror_sync_interval: millis(reader, "hanzo.mirror.sync.interval.ms")?,
        start_wait: millis(reader, "hanzo.start.wait.ms")?,
        backup_interval: backup_interval(reader)?,
        backup_tail_interval: backup_tail_interval(reader)?,
        backup_tail_object_bytes: None,
        backup_retention: millis(reader, "hanzo.backup.retention.ms")?,
        flush_policy: flush_policy(reader),
        memory_bytes: reader.long("hanzo.memory.bytes")? as u64,
        set_aside_bytes_max: reader.long("hanzo.set.aside.max.bytes")? as u64,
        scrub_bytes_per_second: std::num::NonZeroU64::new(reader.long("hanzo.scrub.bytes.per.second")? as u64),
        disk_timeout: millis(reader, "hanzo.disk.timeout.ms")?,
        journal_bytes_max: reader.long("hanzo.journal.bytes")? as u64,
        disk_reserve_bytes: reader.long("hanzo.disk.reserve.bytes")? as u64,
        disk_priority: super::DiskPriority::read(reader)?,
        audit_topic: audit_topic(reader)?.filter(|_| network.roles.broker),
        metrics: metrics_settings(reader)?,
        declared,
        store: None,
        archive_url: None,
        is_ephemeral: false,
        log_format: log_format(reader),
        log_level: log_level(reader)?,
        status_notes: Vec::new(),
        founding_refusal: None,
        settings,
    })
}

fn listener_tls(settings: &Settings, network: &network::Network) -> Result<Vec<TlsSettings>, ConfigError> {
    let listeners: Vec<_> = network.listeners.iter().chain(&network.controller_listeners).collect();
    ssl::resolve(settings, &listeners, network.controllers.as_ref())
}

fn with_http_tls(kafka: Vec<TlsSettings>, http: impl IntoIterator<Item = Option<TlsSettings>>) -> Vec<TlsSettings> {
    kafka.into_iter().chain(http.into_iter().flatten()).collect()
}

fn cluster_settings(
    settings: &Settings,
    network: &network::Network,
    declared: &DeclaredAccess,
) -> Result<cluster::ClusterSettings, ConfigError> {
    let may_be_alone = network.quorum_voters.len() <= 1 && network.roles.controller;
    let peers = network.listeners.iter().find(|listener| listener.name == network.inter_broker_listener_name);
    cluster::resolve(settings, &declared.users, may_be_alone, peers, network.controllers.as_ref())
}

fn metrics_settings(reader: Reader<'_>) -> Result<MetricsSettings, ConfigError> {
    Ok(MetricsSettings {
        exporter_names: reader.bool("hanzo.metrics.exporter.names")?,
        partition_labels: reader.bool("hanzo.metrics.partition.labels")?,
        series_max: usize::try_from(reader.long("hanzo.metrics.max.series")?).unwrap_or(usize::MAX),
    })
}

fn flush_policy(reader: Reader<'_>) -> FlushPolicy {
    match reader.text_or_default("hanzo.flush.policy") {
        "always" => FlushPolicy::Always,
        "never" => FlushPolicy::Never,
        _ => FlushPolicy::Auto,
    }
}

fn sasl_settings(
    settings: &Settings,
    network: &network::Network,
    declared: &DeclaredAccess,
) -> Result<SaslSettings, ConfigError> {
    declared.check_listeners(network.uses_sasl())?;
    let listeners = || network.listeners.iter().chain(&network.controller_listeners);
    sasl::check_listener_names(settings, listeners().map(|listener| listener.name.as_str()))?;
    let sasl = sasl::resolve(settings, listeners())?;
    let own = sasl.listeners.get(&network.inter_broker_listener_name);
    sasl::check_own_mechanism(settings, "sasl.mechanism.inter.broker.protocol", own)?;
    let controllers = network.controller_listener_names.first().and_then(|name| sasl.listeners.get(name));
    sasl::check_own_mechanism(settings, "sasl.mechanism.controller.protocol", controllers)?;
    declared.check_logins(&sasl)?;
    if declared.users.is_empty() {
        sasl.check_somebody_can_log_in(&network.listeners)?;
    }
    Ok(sasl)
}

/// Any text, as in Kafka, whose own ids are 22 characters of URL-safe base64: those may come with the padding that other tools add.
fn cluster_id(reader: Reader<'_>) -> Result<Option<String>, ConfigError> {
    match reader.text(CLUSTER_ID_KEY) {
        Some(text) if text.contains(char::is_control) => {
            Err(reader
                .invalid(CLUSTER_ID_KEY, "it must be one line of text, such as kafka-storage.sh random-uuid prints"))
        }
        Some(text) if text.parse::<Uuid>().is_ok() => Ok(Some(text.trim_end_matches('=').to_owned())),
        text => Ok(text.map(str::to_owned)),
    }
}

fn log_dirs(reader: Reader<'_>) -> Result<Vec<PathBuf>, ConfigError> {
    let key = if reader.text("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    let mut dirs: Vec<PathBuf> = Vec::new();
    for dir in listener::list(reader.text_or_default(key)) {
        let dir = PathBuf::from(dir);
        if dirs.contains(&dir) {
            return Err(reader.invalid(key, format!("{} is listed twice", dir.display())));
        }
        dirs.push(dir);
    }
    if dirs.is_empty() {
        return Err(reader.invalid(key, "it names no directory"));
    }
    Ok(dirs)
}

/// A node that is only a controller has no credentials for the brokers: its events are in its log.
fn audit_topic(reader: Reader<'_>) -> Result<Option<String>, ConfigError> {
    const KEY: &str = "hanzo.audit.topic";
    let Some(name) = reader.text(KEY) else { return Ok(None) };
    if is_internal_topic(name) {
        return Err(reader.invalid(KEY, "this is an internal topic; give the audit log a separate one"));
    }
    match check_topic_name(name) {
        Ok(()) => Ok(Some(name.to_owned())),
        Err(refusal) => Err(reader.invalid(KEY, refusal.message)),
    }
}

pub(super) fn log_format(reader: Reader<'_>) -> LogFormat {
    if reader.text_or_default("hanzo.log.format") == "json" { LogFormat::Json } else { LogFormat::Text }
}

pub(super) fn log_level(reader: Reader<'_>) -> Result<String, ConfigError> {
    const KEY: &str = "hanzo.log.level";
    let text = reader.text_or_default(KEY);
    // A word alone that is no level would be taken for a target.
    let is_level = |word: &str| word.contains('=') || word.trim().parse::<tracing::metadata::LevelFilter>().is_ok();
    match text.parse::<tracing_subscriber::filter::Targets>() {
        Ok(_) if text.split(',').all(is_level) => Ok(text.to_owned()),
        _ => Err(reader
            .invalid(KEY, "give off, error, warn, info, debug or trace, or pairs such as info,stream_server=debug")),
    }
}

fn topic_settings(reader: Reader<'_>) -> Result<TopicSettings, ConfigError> {
    Ok(TopicSettings {
        num_partitions: reader.int("num.partitions")?,
        default_replication_factor: reader.int("default.replication.factor")? as i16,
        auto_create: reader.bool("auto.create.topics.enable")?,
        delete_enable: reader.bool("delete.topic.enable")?,
    })
}

fn transaction_settings(reader: Reader<'_>) -> Result<TransactionSettings, ConfigError> {
    Ok(TransactionSettings {
        num_partitions: reader.int("transaction.state.log.num.partitions")?,
        replication_factor: reader.int("transaction.state.log.replication.factor")? as i16,
        min_isr: reader.int("transaction.state.log.min.isr")?,
        segment_bytes: reader.int("transaction.state.log.segment.bytes")?,
        coordinator: stream_coordinator::transaction::TransactionConfig {
            timeout_max_ms: reader.int("transaction.max.timeout.ms")?,
            wait_max: millis(reader, "add.partitions.to.txn.retry.backoff.max.ms")?,
            id_expiration: millis(reader, "transactional.id.expiration.ms")?,
            expiration_check_interval: millis(reader, "transaction.remove.expired.transaction.cleanup.interval.ms")?,
        },
    })
}

fn offsets_settings(reader: Reader<'_>) -> Result<OffsetsSettings, ConfigError> {
    Ok(OffsetsSettings {
        num_partitions: reader.int("offsets.topic.num.partitions")?,
        replication_factor: reader.int("offsets.topic.replication.factor")? as i16,
        segment_bytes: reader.int("offsets.topic.segment.bytes")?,
        retention: Duration::from_secs(60 * reader.long("offsets.retention.minutes")? as u64),
        retention_check_interval: millis(reader, "offsets.retention.check.interval.ms")?,
        metadata_bytes_max: reader.size("offset.metadata.max.bytes")?,
    })
}

fn group_settings(reader: Reader<'_>) -> Result<GroupSettings, ConfigError> {
    const MIN: &str = "group.min.session.timeout.ms";
    const MAX: &str = "group.max.session.timeout.ms";
    if reader.int(MIN)? > reader.int(MAX)? {
        let key = if reader.text(MIN).is_some() { MIN } else { MAX };
        return Err(reader.invalid(key, format!("{MIN} is above {MAX}")));
    }
    Ok(GroupSettings {
        session_timeout_min: millis(reader, MIN)?,
        session_timeout_max: millis(reader, MAX)?,
        initial_rebalance_delay: millis(reader, "group.initial.rebalance.delay.ms")?,
        size_max: reader.size("group.max.size")?,
    })
}

fn network_settings(reader: Reader<'_>, listeners: &[Listener]) -> Result<NetworkSettings, ConfigError> {
    const QUEUED: &str = "queued.max.request.bytes";
    const DELAY: &str = "connection.failed.authentication.delay.ms";
    let queued = reader.long(QUEUED)?;
    let idle = reader.long("connections.max.idle.ms")?;
    if queued > 0 && queued < reader.long("socket.request.max.bytes")? {
        let problem =
            "a single request of socket.request.max.bytes would not fit; give at least that, or -1 for no limit";
        return Err(reader.invalid(QUEUED, problem));
    }
    if idle >= 0 && reader.long(DELAY)? >= idle {
        return Err(
            reader.invalid(DELAY, "it must be below connections.max.idle.ms, which would close the connection first")
        );
    }
    Ok(NetworkSettings {
        request_bytes_max: reader.size("socket.request.max.bytes")?,
        queued_request_bytes_max: usize::try_from(queued).ok().filter(|bytes| *bytes > 0),
        connection_idle_max: u64::try_from(idle).ok().map(Duration::from_millis),
        connections: connections::resolve(reader, listeners.iter())?,
        listen_backlog: reader.int("socket.listen.backlog.size")?,
        fetch_sessions_max: reader.size("max.incremental.fetch.session.cache.slots")?,
        fetch_bytes_max: reader.size("fetch.max.bytes")?,
    })
}

fn token_settings(reader: Reader<'_>) -> Result<TokenSettings, ConfigError> {
    Ok(TokenSettings {
        secret_key: reader.text("delegation.token.secret.key").map(Secret::new),
        check_interval: millis(reader, "delegation.token.expiry.check.interval.ms")?,
    })
}

fn quota_settings(reader: Reader<'_>) -> Result<QuotaSettings, ConfigError> {
    let window = |samples, seconds| -> Result<QuotaWindow, ConfigError> {
        Ok(QuotaWindow {
            samples: reader.int(samples)? as u32,
            sample: Duration::from_secs(reader.int(seconds)? as u64),
        })
    };
    Ok(QuotaSettings {
        window: window("quota.window.num", "quota.window.size.seconds")?,
        mutation_window: window("controller.quota.window.num", "controller.quota.window.size.seconds")?,
    })
}

fn log_settings(reader: Reader<'_>) -> Result<LogSettings, ConfigError> {
    const PRODUCER_CHECK: &str = "producer.id.expiration.check.interval.ms";
    // The retention check also removes idle producers. The default of their interval must not override a longer one for retention.
    let mut retention_check_interval = millis(reader, "log.retention.check.interval.ms")?;
    if reader.text(PRODUCER_CHECK).is_some() {
        retention_check_interval = retention_check_interval.min(millis(reader, PRODUCER_CHECK)?);
    }
    Ok(LogSettings {
        retention_check_interval,
        checkpoint_interval: millis(reader, "log.flush.offset.checkpoint.interval.ms")?,
        cleaner_enable: reader.bool("log.cleaner.enable")?,
        cleaner_backoff: millis(reader, "log.cleaner.backoff.ms")?,
        producer_id_expiration: millis(reader, "producer.id.expiration.ms")?,
    })
}

fn backup_interval(reader: Reader<'_>) -> Result<Option<Duration>, ConfigError> {
    let is_tiered = reader.text("remote.log.storage.system.enable").is_some_and(|on| on.eq_ignore_ascii_case("true"));
    let is_on = is_tiered || reader.bool("hanzo.backup.continuous")?;
    Ok(Some(millis(reader, "hanzo.backup.interval.ms")?).filter(|interval| is_on && !interval.is_zero()))
}

fn backup_tail_interval(reader: Reader<'_>) -> Result<Option<Duration>, ConfigError> {
    const KEY: &str = "hanzo.backup.continuous";
    if !reader.bool(KEY)? {
        return Ok(None);
    }
    // A dedicated controller takes no backups, and may share the brokers' file.
    let is_broker = reader.text("process.roles").is_none_or(|roles| roles.contains("broker"));
    if is_broker && reader.text("hanzo.store.url").is_none() {
        let problem = format!("{KEY}=true needs it; give s3://BUCKET/PREFIX or file:///DIRECTORY");
        return Err(ConfigError::Missing { key: "hanzo.store.url", problem });
    }
    if backup_interval(reader)?.is_none() {
        return Err(reader.invalid(
            "hanzo.backup.interval.ms",
            format!("0 turns backups off, and {KEY}=true needs their checkpoints"),
        ));
    }
    millis(reader, "hanzo.backup.continuous.interval.ms").map(Some)
}

pub(super) fn millis(reader: Reader<'_>, key: &str) -> Result<Duration, ConfigError> {
    Ok(Duration::from_millis(u64::try_from(reader.long(key)?).unwrap_or(0)))
}
