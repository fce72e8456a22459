//! Assembles the `ServerConfig` from the merged settings, beginning with the listeners and their security.

use super::values::{
    audit_topic, backup_interval, backup_tail_interval, cluster_id, flush_policy, group_settings, log_dirs, log_format,
    log_level, log_settings, metrics_settings, millis, network_settings, offsets_settings, quota_settings,
    token_settings, topic_settings, transaction_settings,
};
use crate::declared::DeclaredAccess;
use crate::error::ConfigError;
use crate::machine::Machine;
use crate::reader::Reader;
use crate::settings::Settings;
use crate::{
    BackupOverrides, CaptureSettings, DiskSettings, Endpoint, HttpListener, RegistryListener, SaslSettings,
    ServerConfig, ShareStateSettings, TlsSettings, authorizer, capture, cluster, http, network, registry, rest, sasl,
    ssl,
};

/// The HTTP listeners, and the TLS settings of all listeners.
struct Endpoints {
    tls: Vec<TlsSettings>,
    http_listener: Option<HttpListener>,
    registry_listener: Option<RegistryListener>,
    capture: Option<CaptureSettings>,
    rest_listener: Option<Endpoint>,
}

pub(super) fn build(
    settings: Settings,
    machine: &Machine,
    declared: DeclaredAccess,
) -> Result<ServerConfig, ConfigError> {
    let (reader, network) = (Reader { settings: &settings }, network::resolve(&settings, machine)?);
    let (sasl, net) = (sasl_settings(&settings, &network, &declared)?, network_settings(reader, &network.listeners)?);
    let endpoints = endpoints(&settings, machine, &network, &sasl)?;
    Ok(ServerConfig {
        tls: endpoints.tls,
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
        http_listener: endpoints.http_listener,
        console: http::console(&settings),
        registry_listener: endpoints.registry_listener,
        capture: endpoints.capture,
        rest_listener: endpoints.rest_listener,
        rest_serves_queues: reader.bool("hanzo.rest.queues")?,
        log_dirs: log_dirs(reader)?,
        topics: topic_settings(reader)?,
        offsets: offsets_settings(reader)?,
        transactions: transaction_settings(reader)?,
        share_state: ShareStateSettings::read(reader)?,
        groups: group_settings(reader)?,
        network: net,
        sasl,
        tokens: token_settings(reader)?,
        quotas: quota_settings(reader)?,
        log: log_settings(reader)?,
        authorizer: authorizer::resolve(reader)?,
        accepts_subnet_acls: reader.bool("hanzo.upgrade.accept.subnet.acls")?,
        allow_unsecured: reader.bool("hanzo.allow.unsecured")?,
        mirror_source_file: reader.text("hanzo.mirror.source.file").map(Into::into),
        mirror_sync_interval: millis(reader, "hanzo.mirror.sync.interval.ms")?,
        start_wait: millis(reader, "hanzo.start.wait.ms")?,
        backup_interval: backup_interval(reader)?,
        backup_tail_interval: backup_tail_interval(reader)?,
        backup_overrides: BackupOverrides::default(),
        backup_retention: millis(reader, "hanzo.backup.retention.ms")?,
        flush_policy: flush_policy(reader),
        memory_bytes: reader.long("hanzo.memory.bytes")? as u64,
        memory_limit_bytes: machine.memory_bytes,
        producer_state_bytes: producer_state_bytes(reader)?,
        producer_idle_min: millis(reader, "hanzo.producer.state.min.idle.ms")?,
        disk: DiskSettings::read(reader)?,
        audit_topic: audit_topic(reader)?.filter(|_| network.roles.broker),
        audit_access_topics: reader.topic_names("hanzo.audit.access.topics")?,
        metrics: metrics_settings(reader)?,
        declared,
        store: None,
        archive_url: None,
        is_ephemeral: false,
        log_format: log_format(reader),
        log_level: log_level(reader)?,
        status_notes: Vec::new(),
        founding_refusal: None,
        arguments: None,
        settings,
    })
}

fn producer_state_bytes(reader: Reader<'_>) -> Result<u64, ConfigError> {
    const KEY: &str = "hanzo.producer.state.max.bytes";
    let bytes = if reader.text(KEY).is_some() { reader.long(KEY)? } else { reader.long("hanzo.memory.bytes")? / 2 };
    Ok(bytes as u64)
}

fn endpoints(
    settings: &Settings,
    machine: &Machine,
    network: &network::Network,
    sasl: &SaslSettings,
) -> Result<Endpoints, ConfigError> {
    let reader = Reader { settings };
    let tls = listener_tls(settings, network)?;
    let (http_listener, http_tls) = http::resolve(settings, &network.listeners, &tls, sasl)?.unzip();
    let image_http = http_listener.as_ref().filter(|_| machine.is_image);
    let (registry_listener, registry_tls) = registry::resolve(reader, &network.listeners, image_http)?.unzip();
    let (capture, capture_tls) = capture::resolve(reader, &network.listeners)?.filter(|_| network.roles.broker).unzip();
    let (rest_listener, rest_tls) = rest::resolve(reader, &network.listeners)?.unzip();

    let tls = with_http_tls(tls, [http_tls, registry_tls, capture_tls, rest_tls].map(Option::flatten));
    Ok(Endpoints { tls, http_listener, registry_listener, capture, rest_listener })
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
