//! Reads keys, alone or in groups, into validated values of their types.

use std::path::PathBuf;
use std::time::Duration;

use stream_metadata::commands::check_topic_name;
use stream_metadata::image::is_internal_topic;
use stream_security::Secret;
use stream_security::quota::QuotaWindow;
use stream_types::Uuid;

use crate::environment::CLUSTER_ID_KEY;
use crate::error::ConfigError;
use crate::reader::Reader;
use crate::settings::{Settings, Source};
use crate::{
    FlushPolicy, GroupSettings, Listener, LogFormat, LogSettings, MetricsSettings, NetworkSettings, OffsetsSettings,
    QuotaSettings, TokenSettings, TopicSettings, TransactionSettings, connections, listener,
};

pub(super) fn metrics_settings(reader: Reader<'_>) -> Result<MetricsSettings, ConfigError> {
    Ok(MetricsSettings {
        exporter_names: reader.bool("hanzo.metrics.exporter.names")?,
        partition_labels: reader.bool("hanzo.metrics.partition.labels")?,
        series_max: usize::try_from(reader.long("hanzo.metrics.max.series")?).unwrap_or(usize::MAX),
    })
}

pub(super) fn flush_policy(reader: Reader<'_>) -> FlushPolicy {
    match reader.text_or_default("hanzo.flush.policy") {
        "always" => FlushPolicy::Always,
        "never" => FlushPolicy::Never,
        _ => FlushPolicy::Auto,
    }
}

/// Any text, as in Kafka, whose own ids are 22 characters of URL-safe base64: those may come with the padding that
/// other tools add.
pub(super) fn cluster_id(reader: Reader<'_>) -> Result<Option<String>, ConfigError> {
    match reader.text(CLUSTER_ID_KEY) {
        Some(text) if text.contains(char::is_control) => {
            Err(reader
                .invalid(CLUSTER_ID_KEY, "it must be one line of text, such as kafka-storage.sh random-uuid prints"))
        }
        Some(text) if text.parse::<Uuid>().is_ok() => Ok(Some(text.trim_end_matches('=').to_owned())),
        text => Ok(text.map(str::to_owned)),
    }
}

pub(super) fn log_dirs(reader: Reader<'_>) -> Result<Vec<PathBuf>, ConfigError> {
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
pub(super) fn audit_topic(reader: Reader<'_>) -> Result<Option<String>, ConfigError> {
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

pub(crate) fn log_format(reader: Reader<'_>) -> LogFormat {
    if reader.text_or_default("hanzo.log.format") == "json" { LogFormat::Json } else { LogFormat::Text }
}

pub(crate) fn log_level(reader: Reader<'_>) -> Result<String, ConfigError> {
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

pub(super) fn topic_settings(reader: Reader<'_>) -> Result<TopicSettings, ConfigError> {
    Ok(TopicSettings {
        num_partitions: reader.int("num.partitions")?,
        auto_create: reader.bool("auto.create.topics.enable")?,
        delete_enable: reader.bool("delete.topic.enable")?,
    })
}

pub(super) fn transaction_settings(reader: Reader<'_>) -> Result<TransactionSettings, ConfigError> {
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

pub(super) fn offsets_settings(reader: Reader<'_>) -> Result<OffsetsSettings, ConfigError> {
    const RETENTION: &str = "offsets.retention.minutes";
    let retention = Duration::from_secs(60 * reader.long(RETENTION)? as u64);

    Ok(OffsetsSettings {
        num_partitions: reader.int("offsets.topic.num.partitions")?,
        replication_factor: reader.int("offsets.topic.replication.factor")? as i16,
        segment_bytes: reader.int("offsets.topic.segment.bytes")?,
        retention: reader.text(RETENTION).is_some().then_some(retention),
        retention_check_interval: millis(reader, "offsets.retention.check.interval.ms")?,
        metadata_bytes_max: reader.size("offset.metadata.max.bytes")?,
    })
}

pub(super) fn group_settings(reader: Reader<'_>) -> Result<GroupSettings, ConfigError> {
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
        stuck_after: millis(reader, "hanzo.group.stuck.ms")?,
    })
}

pub(super) fn network_settings(reader: Reader<'_>, listeners: &[Listener]) -> Result<NetworkSettings, ConfigError> {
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

pub(super) fn token_settings(reader: Reader<'_>) -> Result<TokenSettings, ConfigError> {
    Ok(TokenSettings {
        secret_key: reader.text("delegation.token.secret.key").map(Secret::new),
        check_interval: millis(reader, "delegation.token.expiry.check.interval.ms")?,
    })
}

pub(super) fn quota_settings(reader: Reader<'_>) -> Result<QuotaSettings, ConfigError> {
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

pub(super) fn log_settings(reader: Reader<'_>) -> Result<LogSettings, ConfigError> {
    const PRODUCER_CHECK: &str = "producer.id.expiration.check.interval.ms";
    // The retention check also removes idle producers. The default of their interval must not override a longer one for
    // retention.
    let mut retention_check_interval = millis(reader, "log.retention.check.interval.ms")?;
    if reader.text(PRODUCER_CHECK).is_some() {
        retention_check_interval = retention_check_interval.min(millis(reader, PRODUCER_CHECK)?);
    }
    Ok(LogSettings {
        retention_check_interval,
        retention_grace: millis(reader, "hanzo.retention.grace.ms")?,
        checkpoint_interval: millis(reader, "log.flush.offset.checkpoint.interval.ms")?,
        cleaner_enable: reader.bool("log.cleaner.enable")?,
        cleaner_backoff: millis(reader, "log.cleaner.backoff.ms")?,
        producer_id_expiration: millis(reader, "producer.id.expiration.ms")?,
    })
}

/// A store means a backup of every topic. Without one, a restore returns the groups' offsets but not all the records.
pub(super) fn infer_continuous_backup(settings: &mut Settings) -> Result<(), ConfigError> {
    const KEY: &str = "hanzo.backup.continuous";
    if settings.text("hanzo.store.url").is_none() {
        return Ok(());
    }

    if !millis(Reader { settings }, "hanzo.backup.interval.ms")?.is_zero() {
        settings.infer(KEY, "true", "hanzo.store.url");
    } else if settings.text(KEY).is_none_or(|text| text.eq_ignore_ascii_case("true")) {
        // Also over a given `true`, which the chart and the overlays set: DescribeConfigs must show what applies.
        settings.set(KEY, "false", Source::Inferred("hanzo.backup.interval.ms=0"));
    }
    Ok(())
}

pub(super) fn backup_interval(reader: Reader<'_>) -> Result<Option<Duration>, ConfigError> {
    let is_tiered = reader.text("remote.log.storage.system.enable").is_some_and(|on| on.eq_ignore_ascii_case("true"));
    let is_on = is_tiered || reader.bool("hanzo.backup.continuous")?;
    Ok(Some(millis(reader, "hanzo.backup.interval.ms")?).filter(|interval| is_on && !interval.is_zero()))
}

pub(super) fn backup_tail_interval(reader: Reader<'_>) -> Result<Option<Duration>, ConfigError> {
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
        return Ok(None);
    }
    millis(reader, "hanzo.backup.continuous.interval.ms").map(Some)
}

pub(crate) fn millis(reader: Reader<'_>, key: &str) -> Result<Duration, ConfigError> {
    Ok(Duration::from_millis(u64::try_from(reader.long(key)?).unwrap_or(0)))
}
