//! The public keys of identity providers, read from a file or over HTTP and read again in the background.
//!
//! - Only what the configuration names is read; a token cannot name another place.
//! - A key that is unknown, or does not verify a token, makes one reading at once, at most every [`ASKED_INTERVAL`].
//! - A reading that fails keeps the keys that are there.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use stream_client::{Finding, http, text_file};
use stream_config::ServerConfig;
use stream_security::sasl::KeySet;
use stream_types::{NodeId, ProblemKind};
use tokio::sync::Notify;

use crate::stopping::Stopping;
use crate::tasks;

/// Shortest time between two readings that tokens ask for.
const ASKED_INTERVAL: Duration = Duration::from_secs(10);
/// Shortest time after a failed reading, whatever is configured.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Shortest time between two readings, whatever is configured.
const REFRESH_MIN: Duration = Duration::from_secs(1);
const KIND: ProblemKind = ProblemKind::IdentityProviderKeys;
/// Largest set of keys (bytes).
const SET_BYTES_MAX: usize = 1024 * 1024;

/// The keys of every place that the configuration names.
#[derive(Debug, Default)]
pub(crate) struct BearerKeys {
    sources: BTreeMap<String, Arc<Source>>,
}

#[derive(Debug)]
struct Source {
    url: String,
    refresh: Duration,
    backoff: (Duration, Duration),
    proxy: Option<String>,
    keys: ArcSwap<KeySet>,
    /// Why the last reading has failed.
    failure: Mutex<Option<String>>,
    asked: Notify,
}

impl BearerKeys {
    /// The places that listeners name, and what those that are files hold.
    ///
    /// # Errors
    /// When a file cannot be read or holds no keys.
    pub(crate) fn load(config: &ServerConfig) -> Result<BearerKeys, String> {
        let mut keys = BearerKeys::default();
        for bearer in config.sasl.listeners.values().filter_map(|listener| listener.bearer.as_ref()) {
            let url = &bearer.keys_url;
            let set = match url.strip_prefix("file://") {
                Some(path) => text_file::read(Path::new(path))
                    .map_err(|error| error.to_string())
                    .and_then(|json| KeySet::parse(json.as_bytes()))
                    .map_err(|problem| format!("sasl.oauthbearer.jwks.endpoint.url={url}: {problem}"))?,
                None => KeySet::default(),
            };
            let refresh = bearer.keys_refresh.max(REFRESH_MIN);
            let source = Source {
                url: url.clone(),
                refresh,
                backoff: bearer.keys_backoff,
                proxy: bearer.proxy.clone(),
                failure: Mutex::default(),
                keys: ArcSwap::from_pointee(set),
                asked: Notify::new(),
            };
            keys.sources.insert(url.clone(), Arc::new(source));
        }
        Ok(keys)
    }

    /// Reads them again from now on, until the broker stops.
    pub(crate) fn start(&self, stopping: &Stopping) {
        for source in self.sources.values() {
            tasks::spawn_draining("OAuth keys", keep_fresh(Arc::clone(source), stopping.clone()));
        }
    }

    /// The keys of a place.
    pub(crate) fn of(&self, url: &str) -> Arc<KeySet> {
        self.sources.get(url).map(|source| source.keys.load_full()).unwrap_or_default()
    }

    /// A problem for each place without keys, whose tokens are all refused; a note for one whose keys may be old.
    pub(crate) fn findings(&self, node: NodeId) -> Vec<Finding> {
        let finding = |source: &Arc<Source>| {
            let (url, failure) = (&source.url, source.failure.lock().clone()?);
            let cannot = format!("broker {node} cannot read the identity provider's keys from {url}");
            Some(match source.keys.load().is_empty() {
                true => Finding::new(KIND, node.to_string(), format!("{cannot}, and refuses every token: {failure}")),
                false => {
                    Finding::new(KIND, node.to_string(), format!("{cannot}, and keeps those that it has: {failure}"))
                        .problem_if(false)
                }
            })
        };
        self.sources.values().filter_map(finding).collect()
    }

    /// Asks for a reading before its time.
    pub(crate) fn ask_again(&self, url: &str) {
        if let Some(source) = self.sources.get(url) {
            source.asked.notify_one();
        }
    }
}

async fn keep_fresh(source: Arc<Source>, stopping: Stopping) {
    let mut is_known = !source.keys.load().is_empty();
    let mut wait = if is_known { source.refresh } else { Duration::ZERO };
    let mut backoff = source.backoff.0;
    loop {
        tokio::select! {
            () = stopping.requested() => return,
            () = tokio::time::sleep(wait) => {}
            () = source.asked.notified(), if is_known => {}
        }
        match read(&source.url, source.proxy.as_deref()).await {
            Ok(keys) => {
                if keys != **source.keys.load() {
                    tracing::info!(url = source.url, "loaded {} keys of the identity provider", keys.len());
                    source.keys.store(Arc::new(keys));
                }
                (is_known, wait, backoff) = (true, source.refresh, source.backoff.0);
                *source.failure.lock() = None;
            }
            Err(problem) => {
                if source.failure.lock().replace(problem.clone()).as_ref() != Some(&problem) {
                    tracing::warn!(url = source.url, "the identity provider's keys cannot be read: {problem}");
                }
                wait = backoff.min(source.backoff.1).min(source.refresh).max(BACKOFF_MIN);
                backoff = wait * 2;
            }
        }
        // What was asked for meanwhile is answered by this reading.
        let rest = ASKED_INTERVAL.min(wait);
        tokio::select! {
            () = stopping.requested() => return,
            () = tokio::time::sleep(rest) => wait -= rest,
        }
    }
}

async fn read(url: &str, proxy: Option<&str>) -> Result<KeySet, String> {
    let json = match url.strip_prefix("file://") {
        Some(path) => {
            let path = path.to_owned();
            let read = tokio::task::spawn_blocking(move || text_file::read(Path::new(&path)));
            read.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?.into()
        }
        None => http::get(url, proxy, SET_BYTES_MAX).await?,
    };
    KeySet::parse(&json)
}
