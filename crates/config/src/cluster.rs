//! How this node works with the others of its cluster: times and sizes of replication, and how it logs in at their listeners.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use stream_client::{Security, SecurityError, TLS_KEYS};
use stream_controller::SnapshotLimits;
use stream_metadata::SecurityProtocol;

use super::declared::DeclaredUser;
use super::error::ConfigError;
use super::listener::Listener;
use super::node_login::NodeLogin;
use super::reader::{Reader, invalid};
use super::settings::Settings;

/// How long another node's machine may leave unconfirmed what it was sent, before there is a new connection.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(3);
const NAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// Keys of brokers that replicate each other's partitions.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// `broker.session.timeout.ms`
    pub session_timeout: Duration,
    /// When a snapshot of the metadata is due.
    pub snapshot_limits: SnapshotLimits,
    /// `hanzo.replicas.max`
    pub replicas_max: u32,
    /// `hanzo.metadata.max.bytes`
    pub metadata_bytes_max: u64,
    /// `controlled.shutdown.enable`
    pub controlled_shutdown: bool,
    /// `auto.leader.rebalance.enable` and `leader.imbalance.check.interval.seconds`; none for never.
    pub rebalance_interval: Option<Duration>,
    /// `replica.lag.time.max.ms`
    pub replica_lag_max: Duration,
    /// `replica.fetch.wait.max.ms`
    pub fetch_wait: Duration,
    /// `replica.selector.class`: whether consumers read from a replica in their rack.
    pub reads_closest: bool,
    /// `replica.fetch.max.bytes`
    pub partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_bytes_max: i32,
    /// How this node logs in at the others' listener for brokers.
    pub broker_security: Security,
    /// How it logs in at their controllers' listener.
    pub controller_security: Security,
    /// Those of the two that use TLS.
    pub outgoing_tls: Vec<OutgoingTls>,
}

/// What is needed to reload the stores of connections to one listener of the other nodes.
#[derive(Clone)]
pub struct OutgoingTls {
    pub listener: String,
    pub security: Security,
    /// `ssl.allow.dn.changes`
    pub may_change_name: bool,
    /// `ssl.allow.san.changes`
    pub may_lose_names: bool,
    /// They hold passwords.
    properties: BTreeMap<String, String>,
}

impl OutgoingTls {
    /// The stores that are files.
    pub fn files(&self) -> Vec<PathBuf> {
        let keys = ["ssl.keystore.location", "ssl.truststore.location"];
        keys.iter().filter_map(|key| self.properties.get(*key)).map(PathBuf::from).collect()
    }

    /// Reads the stores again.
    pub fn reopen(&self) -> Result<Security, SecurityError> {
        Security::from_properties(&self.properties)
    }
}

impl fmt::Debug for OutgoingTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutgoingTls").field("listener", &self.listener).finish_non_exhaustive()
    }
}

/// Two of them are the same where all that is written is: security is made of other keys.
impl PartialEq for ClusterSettings {
    fn eq(&self, other: &ClusterSettings) -> bool {
        let numbers = |settings: &ClusterSettings| {
            let ClusterSettings { session_timeout, controlled_shutdown, rebalance_interval, replica_lag_max, .. } =
                *settings;
            let fetching = (settings.fetch_wait, settings.partition_bytes_max, settings.response_bytes_max);
            (
                session_timeout,
                controlled_shutdown,
                rebalance_interval,
                replica_lag_max,
                settings.reads_closest,
                fetching,
                settings.snapshot_limits,
                settings.replicas_max,
                settings.metadata_bytes_max,
            )
        };
        numbers(self) == numbers(other)
    }
}

/// Reads the keys. `may_be_alone`: this is the only voter, so missing credentials are an error only once it connects to another node.
pub(super) fn resolve(
    settings: &Settings,
    users: &[DeclaredUser],
    may_be_alone: bool,
    broker_listener: Option<&Listener>,
    controller_listener: Option<&Listener>,
) -> Result<ClusterSettings, ConfigError> {
    let reader = Reader { settings };
    let millis = |key| -> Result<Duration, ConfigError> {
        Ok(Duration::from_millis(u64::try_from(reader.long(key)?).unwrap_or(0)))
    };
    let rebalances = reader.bool("auto.leader.rebalance.enable")?;
    let interval = u64::try_from(reader.long("leader.imbalance.check.interval.seconds")?).unwrap_or(0);
    let mut outgoing_tls = Vec::new();
    let mut security = |listener: Option<&Listener>, login: NodeLogin<'_>| {
        let Some(listener) = listener else { return Ok(Security::default()) };
        match login_at(settings, listener, login, &mut outgoing_tls) {
            Ok(security) => Ok(security.with_unconfirmed_max(UNCONFIRMED_MAX)),
            Err(error) if may_be_alone => Ok(Security::unusable(error.to_string())),
            Err(error) => Err(error),
        }
    };
    Ok(ClusterSettings {
        session_timeout: millis("broker.session.timeout.ms")?,
        replicas_max: reader.int("hanzo.replicas.max")?.unsigned_abs(),
        metadata_bytes_max: reader.long("hanzo.metadata.max.bytes")?.unsigned_abs(),
        snapshot_limits: SnapshotLimits {
            bytes: reader.long("metadata.log.max.record.bytes.between.snapshots")?.unsigned_abs(),
            interval: Some(millis("metadata.log.max.snapshot.interval.ms")?).filter(|interval| !interval.is_zero()),
        },
        controlled_shutdown: reader.bool("controlled.shutdown.enable")?,
        rebalance_interval: rebalances.then(|| Duration::from_secs(interval)),
        replica_lag_max: millis("replica.lag.time.max.ms")?,
        fetch_wait: millis("replica.fetch.wait.max.ms")?,
        reads_closest: reads_closest(reader)?,
        partition_bytes_max: reader.int("replica.fetch.max.bytes")?,
        response_bytes_max: reader.int("replica.fetch.response.max.bytes")?,
        broker_security: security(broker_listener, NodeLogin::at_brokers(users))?,
        controller_security: security(controller_listener, NodeLogin::at_controllers(users))?,
        outgoing_tls,
    })
}

/// Kafka has two selectors, and takes anybody's class.
fn reads_closest(reader: Reader<'_>) -> Result<bool, ConfigError> {
    const KEY: &str = "replica.selector.class";
    match reader.text(KEY).map(|class| class.strip_prefix("org.apache.kafka.common.replica.").unwrap_or(class)) {
        None | Some("LeaderSelector") => Ok(false),
        Some("RackAwareReplicaSelector") => Ok(true),
        Some(_) => Err(reader.invalid(
            KEY,
            "this broker has LeaderSelector and RackAwareReplicaSelector of org.apache.kafka.common.replica",
        )),
    }
}

/// How a node connects to a listener that is like its own of the same name: with the same key store, and with `login`.
fn login_at(
    settings: &Settings,
    listener: &Listener,
    login: NodeLogin<'_>,
    outgoing_tls: &mut Vec<OutgoingTls>,
) -> Result<Security, ConfigError> {
    let prefix = format!("listener.name.{}.", listener.name.to_ascii_lowercase());
    let find = |key: &str| settings.text(&format!("{prefix}{key}")).or_else(|| settings.text(key));
    let mut properties = BTreeMap::new();
    let mut put = |key: &str, text: &str| drop(properties.insert(key.to_owned(), text.to_owned()));
    put("security.protocol", listener.protocol.name());
    let is_tls = matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
    if is_tls {
        TLS_KEYS.iter().filter_map(|key| Some((key, find(key)?))).for_each(|(key, text)| put(key, text));
        // Only for this key does an empty value differ from none: it turns host name verification off.
        if let Some(setting) = settings.get(&format!("{prefix}{NAME_CHECK}")).or_else(|| settings.get(NAME_CHECK)) {
            put(NAME_CHECK, &setting.text);
        }
    }
    if listener.protocol.speaks_sasl() {
        let (mechanism, jaas) = login.resolve(settings, &prefix);
        put("sasl.mechanism", mechanism);
        if let Some(text) = jaas {
            put("sasl.jaas.config", &text);
        }
    }
    let security = Security::from_properties(&properties).map_err(|error| {
        let problem = format!("cannot authenticate to the inter-broker listener {}: {}", listener.name, error.problem);
        let key = format!("{prefix}{}", error.key);
        let given = settings.get(&key).map(|setting| (key.as_str(), setting));
        let (key, setting) = given.map_or((error.key.as_str(), settings.get(&error.key)), |(key, it)| (key, Some(it)));
        invalid(key, setting, problem)
    })?;
    if is_tls {
        let is_true = |key: &str| find(key).is_some_and(|text| text.eq_ignore_ascii_case("true"));
        outgoing_tls.push(OutgoingTls {
            listener: listener.name.clone(),
            security: security.clone(),
            may_change_name: is_true("ssl.allow.dn.changes"),
            may_lose_names: is_true("ssl.allow.san.changes"),
            properties,
        });
    }
    Ok(security)
}
