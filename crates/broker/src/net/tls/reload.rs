//! Reloads certificates while the broker runs. One task polls the files of all listeners. A file is loaded once it has changed and then
//! stayed the same for one interval, so a half-written file or half of a renewed pair is not. An unusable file is logged and changes
//! nothing. Unless `ssl.allow.dn.changes` and `ssl.allow.san.changes` are set, a new certificate must keep the subject and the alternative
//! names of the old one (KIP-978). The same applies to the stores for connections to other nodes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stream_config::OutgoingTls;
use stream_security::CertificateFacts;

use super::{ListenerTls, build, files};
use crate::clock::Clock;
use crate::stopping::Stopping;
use crate::tasks;

const INTERVAL: Duration = Duration::from_secs(2);

/// The inode, size and modification time of each file; `None` if it cannot be read.
pub(super) type Fingerprint = Vec<Option<(u64, u64, i64, i64)>>;

struct Files {
    paths: Vec<PathBuf>,
    /// At the last attempt to load them, successful or not.
    loaded: Fingerprint,
    /// At the last poll.
    seen: Fingerprint,
}

impl Files {
    fn new(paths: Vec<PathBuf>, loaded: Fingerprint) -> Files {
        Files { paths, seen: loaded.clone(), loaded }
    }

    /// True once for each change, when the files have stayed the same since the last call.
    fn take_change(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, fingerprint(&self.paths));
        let is_due = self.seen == before && self.seen != self.loaded;
        if is_due {
            self.loaded = before;
        }
        is_due
    }
}

struct Watched {
    tls: Arc<ListenerTls>,
    files: Files,
    /// Whether the certificate's expiry has been logged.
    has_logged_expiry: bool,
}

impl Watched {
    fn new(tls: Arc<ListenerTls>) -> Watched {
        let files = Files::new(files(&tls.settings), tls.opened.clone());
        Watched { tls, files, has_logged_expiry: false }
    }

    /// Polls the files, at `now_seconds` since 1970.
    fn poll(&mut self, now_seconds: i64) {
        if self.files.take_change() {
            self.reload();
        }
        let is_expired = self.tls.not_after_seconds() < now_seconds;
        if is_expired && !self.has_logged_expiry {
            let listener = self.tls.listener();
            tracing::warn!(listener, "the certificate has expired; clients that check it do not connect");
        }
        self.has_logged_expiry = is_expired;
    }

    fn reload(&self) {
        let listener = self.tls.listener();
        let allowed = (self.tls.settings.may_change_name, self.tls.settings.may_lose_names);
        let built = build::build(&self.tls.settings).map_err(|error| error.to_string());
        let built =
            built.and_then(|built| match forbidden_name_change(&self.tls.facts.load(), &built.facts, allowed) {
                None => Ok(built),
                Some(problem) => Err(problem),
            });
        match built {
            Ok(built) => {
                tracing::info!(listener, "a new certificate is in use: {}", built.facts.subject);
                self.tls.current.store(built.config);
                self.tls.facts.store(Arc::new(built.facts));
            }
            Err(error) => {
                tracing::error!(listener, "the new certificate cannot be used, the old one stays in use: {error}")
            }
        }
    }
}

/// The stores of outgoing connections. They need not be a listener's: a broker has no controller listener.
struct WatchedOutgoing {
    tls: OutgoingTls,
    files: Files,
    /// Whether a listener has the same files, and logs what is wrong with them.
    is_shared: bool,
}

impl WatchedOutgoing {
    fn new(tls: &OutgoingTls, listeners: &[Watched]) -> WatchedOutgoing {
        let paths = tls.files();
        let is_shared = listeners.iter().any(|listener| listener.files.paths == paths);
        // They may have changed since the configuration was read, so they are opened once more.
        WatchedOutgoing { tls: tls.clone(), files: Files::new(paths, Fingerprint::new()), is_shared }
    }

    fn poll(&mut self) {
        if self.files.take_change()
            && let Err(error) = self.reload()
            && !self.is_shared
        {
            let listener = self.tls.listener.as_str();
            tracing::error!(listener, "connections to other nodes keep the old key store and trust store: {error}");
        }
    }

    fn reload(&self) -> Result<(), String> {
        let renewed = self.tls.reopen().map_err(|error| error.to_string())?;
        if let (Some(old), Some(new)) = (self.tls.security.certificate(), renewed.certificate())
            && let Some(problem) =
                forbidden_name_change(&old, &new, (self.tls.may_change_name, self.tls.may_lose_names))
        {
            return Err(problem);
        }
        self.tls.security.renew_tls(&renewed);
        Ok(())
    }
}

/// Why the names of a new certificate may not replace those of the current one.
fn forbidden_name_change(
    old: &CertificateFacts,
    new: &CertificateFacts,
    (may_change_name, may_lose_names): (bool, bool),
) -> Option<String> {
    if !may_change_name && new.subject != old.subject {
        let (old, new) = (&old.subject, &new.subject);
        return Some(format!("the name is {new:?} and was {old:?}; set ssl.allow.dn.changes=true if that is intended"));
    }
    let lost: Vec<&str> = old.alternative_names.difference(&new.alternative_names).map(String::as_str).collect();
    if !may_lose_names && !lost.is_empty() {
        let lost = lost.join(", ");
        return Some(format!(
            "these subject alternative names are missing: {lost}; set ssl.allow.san.changes=true if that is intended"
        ));
    }
    None
}

pub(super) fn fingerprint(files: &[PathBuf]) -> Fingerprint {
    let of = |path: &PathBuf| {
        let metadata = fs::metadata(path).ok()?;
        Some((metadata.ino(), metadata.len(), metadata.mtime(), metadata.mtime_nsec()))
    };
    files.iter().map(of).collect()
}

/// Watches the certificates of all listeners and of outgoing connections until the broker stops.
pub(crate) fn watch(certificates: &[Arc<ListenerTls>], outgoing: &[OutgoingTls], clock: Clock, stopping: &Stopping) {
    if !certificates.is_empty() || !outgoing.is_empty() {
        let watched: Vec<Watched> = certificates.iter().cloned().map(Watched::new).collect();
        let outgoing = outgoing.iter().map(|tls| WatchedOutgoing::new(tls, &watched)).collect();
        tasks::spawn_draining("certificate reload", watch_all(watched, outgoing, clock, stopping.clone()));
    }
}

async fn watch_all(mut watched: Vec<Watched>, mut outgoing: Vec<WatchedOutgoing>, clock: Clock, stopping: Stopping) {
    loop {
        let now_seconds = clock.wall().0 / 1000;
        // On a blocking thread, so that a hung file system does not stall connections.
        let polled = tokio::task::spawn_blocking(move || {
            watched.iter_mut().for_each(|watched| watched.poll(now_seconds));
            outgoing.iter_mut().for_each(WatchedOutgoing::poll);
            (watched, outgoing)
        });
        let Ok(polled) = polled.await else { return };
        (watched, outgoing) = polled;
        if !stopping.sleep(INTERVAL).await {
            return;
        }
    }
}
