//! The trait, and the values that cross it.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use stream_disk::Disk;

/// The machine and the process of one node.
pub trait Host: Debug + Send + Sync {
    /// The file system of the log directories.
    fn disk(&self) -> Arc<dyn Disk>;

    /// The space on the file system of `path`; `None` if it reports none, as some FUSE file systems do. May block.
    fn space(&self, path: &Path) -> io::Result<Option<Space>>;

    /// Creates a directory that only the broker's user and group can enter; `AlreadyExists` if there is one.
    fn create_private_dir(&self, dir: &Path) -> io::Result<()>;

    /// Changes with every boot. While it stays, unsynced writes of an earlier process are still in the page cache.
    fn boot_id(&self) -> Option<Vec<u8>>;

    /// Identifies a log directory, given its lock file.
    fn dir_identity(&self, log_dir: &Path, lock_file: &Path) -> DirIdentity;

    /// The number of CPUs that the node may use.
    fn cpus(&self) -> usize;

    /// The resident memory of the node, if it has a process of its own and the system tells.
    fn resident_bytes(&self) -> Option<u64> {
        None
    }

    /// Each thread that the node starts calls this first.
    fn enter_thread(&self) {}

    /// Ends the node at once, without closing its logs. `message` is its last line.
    fn exit(&self, exit: Exit, message: &str) -> !;
}

/// Why a node cannot start or go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// Its configuration or its environment is wrong.
    Configuration,
    /// Its storage has failed.
    Storage,
    /// It has to be started again, which repairs its metadata log.
    Restart,
}

impl Exit {
    /// The exit status of the process.
    pub fn status(self) -> u8 {
        match self {
            Exit::Configuration => 2,
            Exit::Storage | Exit::Restart => 4,
        }
    }
}

/// The space on a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Its size.
    pub total_bytes: u64,
    /// What this process may still write.
    pub free_bytes: u64,
}

/// Tells whether a log directory is as the previous process left it. A number that is not known is 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DirIdentity {
    /// Differs in a file-level copy. A block-level snapshot cannot be told apart this way.
    pub file_id: u64,
    /// Differs after the file system was mounted again, which drops its page cache as a reboot does.
    pub mount_id: u64,
}

/// Starts a thread of the node that runs on `host`.
pub fn spawn_thread(
    host: &Arc<dyn Host>,
    thread: Builder,
    run: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let host = Arc::clone(host);
    thread.spawn(move || {
        host.enter_thread();
        run();
    })
}
