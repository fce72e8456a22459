//! This broker's disks, certificates, rejected clients and health findings, for users with Describe on the cluster.

use serde::{Deserialize, Serialize};
use stream_admin::problems::{Certificate, FillingCause, Note, RefusalKind, TokensSeen};
use stream_client::Finding;
use stream_config::{CAPTURE_LISTENER, HTTP_LISTENER, REGISTRY_LISTENER, REST_LISTENER};
use stream_console::{DirState, LogDir, TurnedAway};
use stream_security::acl::ResourceType;

use super::Reporter;
use crate::broker::Broker;
use crate::monitoring::{disk_usage, health};
use crate::security::audit::{Refused, Why};

/// A rejected client is reported for this long (milliseconds).
const REFUSALS_MILLIS: i64 = 600_000;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) log_dirs: Vec<LogDir>,
    /// `hanzo.disk.reserve.bytes`
    pub(crate) reserve_bytes: u64,
    /// `hanzo.disk.priority.headroom.bytes`
    pub(crate) headroom_bytes: u64,
    /// Those that the user may describe.
    pub(crate) priority_topics: Vec<String>,
    /// Paths of log directories, with the seconds until they are full.
    pub(crate) filling: Vec<(String, f64)>,
    pub(crate) filling_causes: Vec<FillingCause>,
    pub(crate) notes: Vec<Note>,
    pub(crate) certificates: Vec<Certificate>,
    pub(crate) refusals: Vec<TurnedAway>,
    /// `None` unless the status was requested.
    pub(crate) tokens: Option<TokensSeen>,
}

pub(super) fn status(reporter: Reporter<'_>) -> Status {
    let broker = reporter.broker;
    let now = broker.clock.wall().0;
    let usages = disk_usage::measure(broker);
    let forecasts = reporter.disk_forecasts(&usages);
    let priority = &broker.config.disk.priority;

    Status {
        log_dirs: log_dirs(broker),
        reserve_bytes: broker.config.disk.reserve_bytes,
        headroom_bytes: priority.headroom_bytes,
        priority_topics: priority
            .topics
            .iter()
            .filter(|topic| reporter.sees(ResourceType::Topic, topic))
            .cloned()
            .collect(),
        filling: forecasts.iter().map(|(cause, seconds)| (cause.path.clone(), *seconds)).collect(),
        filling_causes: forecasts.into_iter().map(|(cause, _)| cause).collect(),
        notes: [reporter.refused_records(), reporter.expired_arrivals(), reporter.retention_notes(&usages)].concat(),
        certificates: certificates(broker),
        refusals: refusals(reporter).into_iter().filter(|refusal| now - refusal.at < REFUSALS_MILLIS).collect(),
        tokens: Some(broker.credentials.tokens_seen(&broker.config)),
    }
}

pub(super) fn findings(reporter: Reporter<'_>) -> String {
    let findings = health::visible_findings(reporter.broker, reporter.session, health::findings(reporter.broker));
    String::from_utf8_lossy(&Finding::encode_all(&findings)).into_owned()
}

/// The connections, logins and operations that this broker rejected last, the newest first. A denial names its resource, so
/// it needs Describe on that.
pub(super) fn refusals(reporter: Reporter<'_>) -> Vec<TurnedAway> {
    let is_visible = |refused: &Refused| match &refused.why {
        Why::Right { resource_type, name, .. } => reporter.sees(*resource_type, name),
        Why::Connection { .. } | Why::Login { .. } => true,
    };
    reporter.broker.audit.refusals().into_iter().filter(is_visible).map(refusal).collect()
}

fn refusal(refused: Refused) -> TurnedAway {
    let Refused { at, count, from, listener, why } = refused;
    let (kind, why) = match why {
        Why::Connection { reason } => (RefusalKind::Connection, reason),
        Why::Login { mechanism, reason } => (RefusalKind::Login, format!("{mechanism}: {reason}")),
        Why::Right { principal, operation, resource_type, name } => {
            let (operation, resource) = (operation.name().to_owned(), resource_type.name().to_owned());
            let what = resource.to_lowercase().replace('_', " ");
            let why = format!("{principal} may not {} the {what} {name}", operation.to_lowercase().replace('_', " "));
            (RefusalKind::Right { principal, operation, resource, name }, why)
        }
    };
    let address = from.map(|from| from.to_string()).unwrap_or_default();
    TurnedAway { at, count, address, listener, kind, why }
}

/// Reads free space from the file systems, which may block.
fn log_dirs(broker: &Broker) -> Vec<LogDir> {
    let (failed, missing) = (broker.log_dirs.offline(), broker.log_dirs.missing());
    let mut dirs: Vec<LogDir> = Vec::new();
    for path in &broker.config.log_dirs {
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let is_offline = missing.contains(&absolute) || failed.iter().any(|failed| failed.path == *path);
        let is_full = broker.disk_space.known().any(|(known, _, is_full)| known == path && is_full);
        let space = if is_offline { None } else { broker.host.space(path).ok().flatten() };
        let mut dir = LogDir {
            broker: broker.node_id().get(),
            path: absolute.to_string_lossy().into_owned(),
            ..LogDir::default()
        };
        dir.state = match (is_offline, is_full) {
            (true, _) => DirState::Offline,
            (false, true) => DirState::Full,
            (false, false) => DirState::Online,
        };
        if let Some(space) = space {
            (dir.total_bytes, dir.free_bytes) = (space.total_bytes, space.free_bytes);
        }
        for partition in broker.partitions.all() {
            let Some(reader) = partition.reader() else { continue };
            if reader.dir().parent() == Some(path.as_path()) {
                dir.partitions += 1;
                dir.used_bytes += reader.size().bytes;
            }
        }
        dirs.push(dir);
    }
    dirs
}

fn certificates(broker: &Broker) -> Vec<Certificate> {
    let address = |listener: &str| {
        if listener == HTTP_LISTENER {
            return broker.config.http_listener.as_ref().map(|http| http.endpoint.to_string());
        }
        if listener == REGISTRY_LISTENER {
            return broker.config.registry_listener.as_ref().map(|registry| registry.endpoint.to_string());
        }
        if let Some(endpoint) = broker.config.rest_listener.as_ref().filter(|_| listener == REST_LISTENER) {
            return Some(endpoint.to_string());
        }
        if listener == CAPTURE_LISTENER {
            return broker.config.capture.as_ref().map(|capture| capture.endpoint.to_string());
        }
        let config = &broker.config;
        let mut known = config.advertised_listeners.iter().chain(&config.listeners).chain(&config.controller_listeners);
        known.find(|known| known.name == listener).map(|known| known.endpoint.to_string())
    };
    let certificates = broker.certificates.iter().map(|tls| Certificate {
        broker: broker.node_id().get(),
        listener: tls.listener().to_owned(),
        address: address(tls.listener()).unwrap_or_default(),
        ends: tls.not_after_seconds().saturating_mul(1000),
    });
    certificates.collect()
}
