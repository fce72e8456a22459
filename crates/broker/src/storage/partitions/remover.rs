//! Removes the files of deleted topics, on a background thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_host::{Host, spawn_thread};
use stream_log::delete;

/// The backoff before a directory that was still being written is removed again.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Queue {
    dirs: Vec<PathBuf>,
    /// A thread is at it; it ends when there is nothing left.
    has_thread: bool,
}

/// Removes directories that are marked as deleted. What it has not come to when the process ends is left to the next start.
#[derive(Debug)]
pub(super) struct Remover {
    host: Arc<dyn Host>,
    disk: Arc<dyn Disk>,
    queue: Arc<Mutex<Queue>>,
}

impl Remover {
    pub(super) fn new(host: &Arc<dyn Host>, disk: &Arc<dyn Disk>) -> Remover {
        Remover { host: Arc::clone(host), disk: Arc::clone(disk), queue: Arc::default() }
    }

    /// Has these directories removed.
    pub(super) fn remove(&self, dirs: Vec<PathBuf>) {
        let mut queue = self.queue.lock();
        queue.dirs.extend(dirs);
        if queue.dirs.is_empty() || queue.has_thread {
            return;
        }
        let (disk, in_thread) = (Arc::clone(&self.disk), Arc::clone(&self.queue));
        match spawn_thread(&self.host, thread::Builder::new().name("remover".into()), move || run(&*disk, &in_thread)) {
            Ok(_) => queue.has_thread = true,
            Err(error) => {
                tracing::warn!(
                    "cannot start the thread that removes files of deleted topics, the files stay for now: {error}"
                )
            }
        }
    }
}

fn run(disk: &dyn Disk, queue: &Mutex<Queue>) {
    loop {
        let mut dirs = {
            let mut queue = queue.lock();
            if queue.dirs.is_empty() {
                queue.has_thread = false;
                return;
            }
            std::mem::take(&mut queue.dirs)
        };
        dirs.sort();
        let mut left = Vec::new();
        for of_one_disk in dirs.chunk_by(|one, next| one.parent() == next.parent()) {
            let log_dir = of_one_disk.first().and_then(|dir| dir.parent()).unwrap_or(Path::new(""));
            match delete::remove_marked(disk, log_dir, of_one_disk) {
                Ok(written) => left.extend(written),
                Err(error) => {
                    tracing::error!("cannot remove the files of deleted topics, the next start retries: {error}")
                }
            }
        }
        if !left.is_empty() {
            thread::sleep(PAUSE);
            queue.lock().dirs.extend(left);
        }
    }
}
