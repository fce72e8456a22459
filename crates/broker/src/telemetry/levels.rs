//! Which lines are logged: `hanzo.log.level`, and on top of it the changes at run time, which last until a restart (KIP-412).
//!
//! The logger `stream_server` covers the crates `broker` and `server`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use parking_lot::RwLock;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer};

/// Kafka's name for the level of every target that has none of its own.
const ROOT: &str = "root";
const AUDIT: &str = "audit";
pub(super) const SERVER: &str = "stream_server";
/// Beside those that `hanzo.log.level` names.
const LOGGERS: [&str; 11] = [
    ROOT,
    AUDIT,
    "groups",
    "partitions",
    "request",
    "transactions",
    "stream_capture",
    "stream_http",
    "stream_rpc",
    SERVER,
    "stream_store",
];

static LEVELS: LazyLock<RwLock<Levels>> = LazyLock::new(|| RwLock::new(Levels::new("info")));

/// The layer that applies the levels.
pub(super) struct LevelLayer;

impl LevelLayer {
    /// `configured` is the value of `hanzo.log.level`.
    pub(super) fn new(configured: &str) -> LevelLayer {
        *LEVELS.write() = Levels::new(configured);
        LevelLayer
    }
}

impl<S: Subscriber> Layer<S> for LevelLayer {
    /// Each place in the source remembers this result, so a line that is not logged takes no lock.
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        is_enabled(metadata)
    }
}

fn is_enabled(metadata: &Metadata<'_>) -> bool {
    LEVELS.read().effective.would_enable(&logger_name(metadata.target()), metadata.level())
}

/// The target of a line, as filters and the JSON format have it.
pub(super) fn logger_name(target: &str) -> Cow<'_, str> {
    match target.strip_prefix("stream_broker") {
        Some(module) => Cow::Owned(format!("{SERVER}{module}")),
        None => Cow::Borrowed(target),
    }
}

/// Each logger and its level, in Kafka's spelling.
pub(crate) fn describe() -> BTreeMap<String, String> {
    let levels = LEVELS.read();
    levels
        .loggers()
        .map(|logger| (logger.to_owned(), level_of(&levels.effective, logger).to_string().to_uppercase()))
        .collect()
}

/// Sets levels, all or none. Without a level, a logger returns to the configured one. The error is for the operator.
pub(crate) fn alter(changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), String> {
    let mut levels = LEVELS.write();
    let altered = levels.altered(changes)?;
    if !validate_only {
        *levels = altered;
        // The rebuild reads the levels.
        drop(levels);
        tracing::callsite::rebuild_interest_cache();
    }
    Ok(())
}

#[derive(Debug)]
struct Levels {
    configured: Targets,
    changed: BTreeMap<String, LevelFilter>,
    effective: Targets,
}

impl Levels {
    fn new(text: &str) -> Levels {
        let mut configured = text.parse::<Targets>().unwrap_or_else(|_| Targets::new().with_default(Level::INFO));
        // With a level of its own, the audit trail follows no other: only a configuration that names it can turn it off.
        if !text.contains("audit=") {
            configured = configured.with_target(AUDIT, Level::INFO);
        }
        Levels { effective: configured.clone(), configured, changed: BTreeMap::new() }
    }

    fn loggers(&self) -> impl Iterator<Item = &str> {
        self.configured.iter().map(|(target, _)| target).chain(LOGGERS)
    }

    fn altered(&self, changes: &[(&str, Option<&str>)]) -> Result<Levels, String> {
        let mut changed = self.changed.clone();
        for &(logger, level) in changes {
            if !self.loggers().any(|known| known == logger) {
                return Err(format!("there is no logger '{logger}'; the loggers are {}", LOGGERS.join(", ")));
            }
            match level {
                Some(level) => changed.insert(logger.to_owned(), parse_level(level)?),
                None => changed.remove(logger),
            };
        }
        let mut effective = self.configured.clone();
        for (logger, level) in &changed {
            effective =
                if logger == ROOT { effective.with_default(*level) } else { effective.with_target(logger, *level) };
        }
        // The trail has no line below `info`.
        if level_of(&effective, AUDIT) < level_of(&self.effective, AUDIT).min(LevelFilter::INFO) {
            return Err(
                "the level of audit cannot be lowered at run time; set it in hanzo.log.level, and restart".to_owned()
            );
        }
        Ok(Levels { configured: self.configured.clone(), changed, effective })
    }
}

fn level_of(targets: &Targets, logger: &str) -> LevelFilter {
    let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
    levels.into_iter().find(|level| targets.would_enable(logger, level)).into()
}

fn parse_level(text: &str) -> Result<LevelFilter, String> {
    match text.to_lowercase().as_str() {
        // What ends the process is written whatever the level.
        "off" | "fatal" => Ok(LevelFilter::OFF),
        "error" => Ok(LevelFilter::ERROR),
        "warn" => Ok(LevelFilter::WARN),
        "info" => Ok(LevelFilter::INFO),
        "debug" => Ok(LevelFilter::DEBUG),
        "trace" => Ok(LevelFilter::TRACE),
        _ => Err(format!("'{text}' is not a log level; give off, error, warn, info, debug or trace")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_modules_of_the_broker_log_as_the_server() {
        assert_eq!(logger_name(module_path!()), "stream_server::telemetry::levels::tests");
        assert_eq!(logger_name("stream_broker::net::connection"), "stream_server::net::connection");
        assert_eq!(logger_name("audit"), "audit");
    }

    #[test]
    fn a_change_overrides_the_configuration_until_it_is_deleted() {
        let levels = Levels::new("warn,stream_server::net=debug");
        let levels = levels.altered(&[(ROOT, Some("OFF")), ("stream_server::net", Some("error"))]).unwrap();
        let found = ["groups", "stream_server::net", AUDIT].map(|logger| level_of(&levels.effective, logger));
        assert_eq!(found, [LevelFilter::OFF, LevelFilter::ERROR, LevelFilter::INFO]);
        let levels = levels.altered(&[(ROOT, None), ("stream_server::net", None)]).unwrap();
        assert_eq!(levels.effective, levels.configured);
    }
}
