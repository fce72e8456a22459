//! Reloads certificates while the broker runs. One task polls the files of all listeners, and the stores for
//! connections to other nodes.
//!
//! - A file is loaded once it has changed and then stayed the same for one interval, so a half-written file or half of
//!   a renewed pair is not.
//! - An unusable file changes nothing. It is retried, and is a problem of the status meanwhile, because the next start
//!   would use it.
//! - Unless `ssl.allow.dn.changes` and `ssl.allow.san.changes` are set, a new certificate must keep the subject and the
//!   alternative names of the old one (KIP-978).

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_config::OutgoingTls;
use stream_security::CertificateFacts;

use super::{ListenerTls, build, files};
use crate::clock::Clock;
use crate::stopping::Stopping;
use crate::tasks;

const INTERVAL: Duration = Duration::from_secs(2);

/// The inode, size and change time of each file; `None` if it cannot be read. The change time includes a `chown`.
pub(super) type Fingerprint = Vec<Option<(u64, u64, i64, i64)>>;

/// The stores whose files cannot be reloaded: what uses each, and why. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RefusedReloads(Arc<Mutex<BTreeMap<String, String>>>);

impl RefusedReloads {
    pub(crate) fn all(&self) -> BTreeMap<String, String> {
        self.0.lock().clone()
    }

    /// Records the result of a reload. Returns the reason for a refusal, unless it repeats the last one.
    fn record(&self, user: &str, result: Result<(), String>) -> Option<String> {
        let mut refused = self.0.lock();
        match result {
            Ok(()) => refused.remove(user).and(None),
            Err(reason) => {
                (refused.insert(user.to_owned(), reason.clone()).as_ref() != Some(&reason)).then_some(reason)
            }
        }
    }
}

struct Files {
    paths: Vec<PathBuf>,
    /// When they were last loaded. `None` after a refusal.
    loaded: Option<Fingerprint>,
    /// At the last poll.
    seen: Fingerprint,
}

impl Files {
    fn new(paths: Vec<PathBuf>, loaded: Fingerprint) -> Files {
        Files { paths, seen: loaded.clone(), loaded: Some(loaded) }
    }

    /// Calls `load` if the files are not those in use, and have stayed the same since the last poll.
    fn poll(&mut self, load: impl FnOnce() -> Result<(), String>) -> Option<Result<(), String>> {
        let before = std::mem::replace(&mut self.seen, fingerprint(&self.paths));
        if self.seen != before || self.loaded.as_ref() == Some(&before) {
            return None;
        }

        let result = load();
        self.loaded = result.is_ok().then_some(before);
        Some(result)
    }
}

/// Which names a new certificate must keep.
struct NameRules {
    may_change_name: bool,
    may_lose_names: bool,
    /// By which this node is reached.
    hosts: Vec<String>,
}

impl NameRules {
    fn check(&self, old: &CertificateFacts, new: &CertificateFacts) -> Result<(), String> {
        // A node that was started with another's certificate has no names worth keeping.
        let is_own = |certificate: &CertificateFacts| self.hosts.iter().any(|host| certificate.is_for(host));
        if !is_own(old) && is_own(new) {
            return Ok(());
        }

        // Allowing the change would then load a certificate that no client accepts.
        let is_foreign = is_own(old) && !is_own(new);
        let advice = |key| match is_foreign {
            true => "it is not for this node's name, and may be another node's".to_owned(),
            false => format!("set {key}=true if that is intended"),
        };

        if !self.may_change_name && new.subject != old.subject {
            let (old, new) = (&old.subject, &new.subject);
            return Err(format!("the name is {new:?} and was {old:?}; {}", advice("ssl.allow.dn.changes")));
        }

        let lost: Vec<&str> = old.alternative_names.difference(&new.alternative_names).map(String::as_str).collect();
        if !self.may_lose_names && !lost.is_empty() {
            let lost = lost.join(", ");
            return Err(format!(
                "these subject alternative names are missing: {lost}; {}",
                advice("ssl.allow.san.changes")
            ));
        }
        Ok(())
    }
}

struct Watched {
    tls: Arc<ListenerTls>,
    files: Files,
    names: NameRules,
    /// Whether the certificate's expiry has been logged.
    has_logged_expiry: bool,
}

impl Watched {
    fn new(tls: Arc<ListenerTls>, hosts: Vec<String>) -> Watched {
        let settings = &tls.settings;
        let files = Files::new(files(settings), tls.opened.clone());
        let names =
            NameRules { may_change_name: settings.may_change_name, may_lose_names: settings.may_lose_names, hosts };
        Watched { tls, files, names, has_logged_expiry: false }
    }

    /// Polls the files, at `now_seconds` since 1970.
    fn poll(&mut self, now_seconds: i64, refused: &RefusedReloads) {
        let listener = self.tls.listener();
        if let Some(result) = self.files.poll(|| reload_listener(&self.tls, &self.names))
            && let Some(error) = refused.record(&format!("listener {listener}"), result)
        {
            tracing::error!(listener, "the new certificate cannot be used, the old one stays in use: {error}");
        }

        let is_expired = self.tls.not_after_seconds() < now_seconds;
        if is_expired && !self.has_logged_expiry {
            tracing::warn!(listener, "the certificate has expired; clients that check it do not connect");
        }
        self.has_logged_expiry = is_expired;
    }
}

fn reload_listener(tls: &ListenerTls, names: &NameRules) -> Result<(), String> {
    let built = build::build(&tls.settings).map_err(|error| error.to_string())?;
    names.check(&tls.facts.load(), &built.facts)?;

    tracing::info!(listener = tls.listener(), "a new certificate is in use: {}", built.facts.subject);
    tls.current.store(built.config);
    tls.facts.store(Arc::new(built.facts));
    Ok(())
}

/// The stores of outgoing connections. They need not be a listener's: a broker has no controller listener.
struct WatchedOutgoing {
    tls: OutgoingTls,
    files: Files,
    names: NameRules,
    /// Whether a listener has the same files, and logs what is wrong with them.
    is_shared: bool,
}

impl WatchedOutgoing {
    fn new(tls: &OutgoingTls, hosts: Vec<String>, listeners: &[Watched]) -> WatchedOutgoing {
        let paths = tls.files();
        let is_shared = listeners.iter().any(|listener| listener.files.paths == paths);
        let names = NameRules { may_change_name: tls.may_change_name, may_lose_names: tls.may_lose_names, hosts };

        // They may have changed since the configuration was read, so they are opened once more.
        WatchedOutgoing { tls: tls.clone(), files: Files::new(paths, Fingerprint::new()), names, is_shared }
    }

    fn poll(&mut self, refused: &RefusedReloads) {
        let listener = self.tls.listener.as_str();
        if let Some(result) = self.files.poll(|| reload_outgoing(&self.tls, &self.names))
            && let Some(error) = refused.record(&format!("connections to other nodes' {listener}"), result)
            && !self.is_shared
        {
            tracing::error!(listener, "connections to other nodes keep the old key store and trust store: {error}");
        }
    }
}

fn reload_outgoing(tls: &OutgoingTls, names: &NameRules) -> Result<(), String> {
    let renewed = tls.reopen().map_err(|error| error.to_string())?;
    if let (Some(old), Some(new)) = (tls.security.certificate(), renewed.certificate()) {
        names.check(&old, &new)?;
    }

    tls.security.renew_tls(&renewed);
    Ok(())
}

pub(super) fn fingerprint(files: &[PathBuf]) -> Fingerprint {
    let of = |path: &PathBuf| {
        let metadata = fs::metadata(path).ok()?;
        Some((metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
    };
    files.iter().map(of).collect()
}

/// All stores that a process reloads.
pub(crate) struct CertificateWatch {
    listeners: Vec<Watched>,
    outgoing: Vec<WatchedOutgoing>,
}

impl CertificateWatch {
    /// `hosts_of` gives the hosts by which this node is reached on a listener.
    pub(crate) fn new(
        listeners: &[Arc<ListenerTls>],
        outgoing: &[OutgoingTls],
        hosts_of: impl Fn(&str) -> Vec<String>,
    ) -> CertificateWatch {
        let watched = |tls: &Arc<ListenerTls>| Watched::new(Arc::clone(tls), hosts_of(tls.listener()));
        let listeners: Vec<Watched> = listeners.iter().map(watched).collect();
        let outgoing = outgoing.iter().map(|tls| WatchedOutgoing::new(tls, hosts_of(&tls.listener), &listeners));
        CertificateWatch { outgoing: outgoing.collect(), listeners }
    }

    /// Polls the files until the process stops.
    pub(crate) fn spawn(self, refused: RefusedReloads, clock: Clock, stopping: &Stopping) {
        if !self.listeners.is_empty() || !self.outgoing.is_empty() {
            tasks::spawn_draining("certificate reload", self.run(refused, clock, stopping.clone()));
        }
    }

    async fn run(mut self, refused: RefusedReloads, clock: Clock, stopping: Stopping) {
        loop {
            let (now_seconds, refused) = (clock.wall().0 / 1000, refused.clone());

            // On a blocking thread, so that a hung file system does not stall connections.
            let polled = tokio::task::spawn_blocking(move || {
                self.listeners.iter_mut().for_each(|watched| watched.poll(now_seconds, &refused));
                self.outgoing.iter_mut().for_each(|watched| watched.poll(&refused));
                self
            });
            let Ok(polled) = polled.await else { return };
            self = polled;

            if !stopping.sleep(INTERVAL).await {
                return;
            }
        }
    }
}
