//! `server --ephemeral`: a broker for the time of a test run. Its data goes when it ends, and it ends with the process that started it.
//!
//! - After a `kill -9` a shell that waits for the end of the broker removes the data directory.
//! - The directory is locked while its broker runs. The next ephemeral broker removes those that are not, because their shell was killed too.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use stream_client::clock;
use stream_config::Endpoint;
use stream_types::Uuid;

const PREFIX: &str = "hanzo-stream-ephemeral-";
/// Reads from a pipe of which the broker has the other end, and nothing is written to it: it is closed when the broker ends.
const REMOVE_AFTERWARDS: &str = "read -r nothing; exec rm -rf -- \"$1\"";
/// How often the process that started this one is looked for.
const PARENT_INTERVAL: Duration = Duration::from_millis(500);
/// A data directory among the temporary files, removed with this value.
#[derive(Debug)]
pub struct EphemeralDir {
    path: PathBuf,
    _lock: File,
    /// None where there is no shell.
    _remover: Option<Child>,
}

impl EphemeralDir {
    /// Makes a new one, and removes those that killed brokers left behind.
    ///
    /// # Errors
    /// When no directory can be made there.
    pub fn create() -> io::Result<EphemeralDir> {
        EphemeralDir::create_in(&std::env::temp_dir())
    }

    fn create_in(parent: &Path) -> io::Result<EphemeralDir> {
        remove_abandoned(parent);
        loop {
            let path = parent.join(format!("{PREFIX}{}", Uuid::from_random(clock::random_16())));
            DirBuilder::new().mode(0o700).create(&path)?;
            // Until it is locked, another broker may take it for an abandoned one.
            if let Some(lock) = lock(&path).filter(|_| path.exists()) {
                let remover = start_remover(&path).ok();
                return Ok(EphemeralDir { path, _lock: lock, _remover: remover });
            }
        }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for EphemeralDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            eprintln!("hanzo-stream: cannot remove {}: {error}", self.path.display());
        }
    }
}

fn start_remover(path: &Path) -> io::Result<Child> {
    let mut shell = Command::new("sh");
    shell.args(["-c", REMOVE_AFTERWARDS, "sh"]).arg(path);
    // It must outlive a signal to the broker's process group, and keep nobody waiting who reads the broker's output to its end.
    shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(PREFIX);
        if is_ours && let Some(_lock) = lock(&entry.path()) {
            // What belongs to another user stays.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// None if somebody else has the lock, or the directory is gone.
fn lock(dir: &Path) -> Option<File> {
    let file = File::open(dir).ok()?;
    match file.try_lock() {
        Ok(()) => Some(file),
        Err(TryLockError::WouldBlock | TryLockError::Error(_)) => None,
    }
}

/// Prints where clients connect, for whoever started the broker.
pub(crate) fn print_address(endpoint: &Endpoint) {
    let mut stdout = io::stdout().lock();
    // Who does not want to know has closed it.
    let _ = writeln!(stdout, "{endpoint}").and_then(|()| stdout.flush());
}

/// Completes once the process that started this one, as it is at the call, has ended.
pub(crate) fn parent_ended() -> impl Future<Output = ()> {
    let parent = rustix::process::getppid();
    async move {
        while rustix::process::getppid() == parent {
            tokio::time::sleep(PARENT_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_go_with_their_broker_or_with_the_next_one() {
        let parent = std::env::temp_dir().join(format!("hanzo-stream-ephemeral-test-{}", std::process::id()));
        fs::create_dir_all(&parent).unwrap();
        let first = EphemeralDir::create_in(&parent).unwrap();
        let killed = parent.join(format!("{PREFIX}killed"));
        fs::create_dir_all(killed.join("orders-0")).unwrap();
        let second = EphemeralDir::create_in(&parent).unwrap();
        assert!(first.path().exists() && second.path().exists() && !killed.exists());
        drop((first, second));
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
        fs::remove_dir_all(parent).unwrap();
    }
}
