//! Takes over new certificates while the broker runs. Every few seconds one task looks at the files of all listeners; a
//! file that has changed and then stays as it is for one interval is opened, checked, and swapped in as a whole. One
//! that cannot be used changes nothing, and is one line; so is one for somebody else: unless `ssl.allow.dn.changes` and
//! `ssl.allow.san.changes` say otherwise, a new certificate has the name of the one before and at least its alternative names
//! (KIP-978). The same holds for the stores with which this node connects to the others.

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

/// What tells one state of a file from another; none if it cannot be looked at.
pub(super) type Print = Vec<Option<(u64, u64, i64, i64)>>;

struct Files {
    paths: Vec<PathBuf>,
    /// What was last opened, well or not.
    taken: Print,
    /// What was seen at the last look.
    seen: Print,
}

impl Files {
    fn new(paths: Vec<PathBuf>, taken: Print) -> Files {
        Files { paths, seen: taken.clone(), taken }
    }

    /// True once for each change, when the files have stayed the same since the last call.
    fn take_change(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, print(&self.paths));
        let is_due = self.seen == before && self.seen != self.taken;
        if is_due {
            self.taken = before;
        }
        is_due
    }
}

struct Watched {
    tls: Arc<ListenerTls>,
    files: Files,
    /// Whether the end of the certificate's validity has been said.
    said_expired: bool,
}

impl Watched {
    fn new(tls: Arc<ListenerTls>) -> Watched {
        let files = Files::new(files(&tls.settings), tls.opened.clone());
        Watched { tls, files, said_expired: false }
    }

    /// One look at the files, at `now_seconds` since 1970.
    fn look(&mut self, now_seconds: i64) {
        if self.files.take_change() {
            self.reload();
        }
        let is_expired = self.tls.not_after_seconds() < now_seconds;
        if is_expired && !self.said_expired {
            let listener = self.tls.listener();
            tracing::warn!(listener, "the certificate has expired; clients that check it do not connect");
        }
        self.said_expired = is_expired;
    }

    fn reload(&self) {
        let listener = self.tls.listener();
        let allowed = (self.tls.settings.may_change_name, self.tls.settings.may_lose_names);
        let built = build::build(&self.tls.settings).map_err(|error| error.to_string());
        let built = built.and_then(|built| match other_names(&self.tls.facts.load(), &built.facts, allowed) {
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
        WatchedOutgoing { tls: tls.clone(), files: Files::new(paths, Print::new()), is_shared }
    }

    fn look(&mut self) {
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
            && let Some(problem) = other_names(&old, &new, (self.tls.may_change_name, self.tls.may_lose_names))
        {
            return Err(problem);
        }
        self.tls.security.renew_tls(&renewed);
        Ok(())
    }
}

/// How the names of a new certificate differ from those of the one that is shown, if they may not.
fn other_names(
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

pub(super) fn print(files: &[PathBuf]) -> Print {
    let of = |path: &PathBuf| {
        let metadata = fs::metadata(path).ok()?;
        Some((metadata.ino(), metadata.len(), metadata.mtime(), metadata.mtime_nsec()))
    };
    files.iter().map(of).collect()
}

/// Looks after the certificates of all listeners and of outgoing connections until the broker stops.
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
        // A file system that hangs must not take a connection's thread with it.
        let looked = tokio::task::spawn_blocking(move || {
            watched.iter_mut().for_each(|watched| watched.look(now_seconds));
            outgoing.iter_mut().for_each(WatchedOutgoing::look);
            (watched, outgoing)
        });
        let Ok(looked) = looked.await else { return };
        (watched, outgoing) = looked;
        if !stopping.sleep(INTERVAL).await {
            return;
        }
    }
}
