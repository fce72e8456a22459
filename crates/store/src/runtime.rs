//! The runtime of all work on the store: hashing, TLS and compression stay off the threads that serve clients.
//!
//! It is created on first use and never shut down, so a hung request or file system cannot delay the end of the process.

use std::sync::{LazyLock, OnceLock};

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinError, JoinHandle};

const WORKERS_MIN: usize = 2;
const WORKERS_MAX: usize = 4;
/// Also bounds the threads that a hung `file://` store can block.
const BLOCKING_THREADS_MAX: usize = 64;

static THREADS: OnceLock<usize> = OnceLock::new();

/// Sizes the runtime, if it has not been used yet. Without this, as in the command line, it has two to four threads.
pub fn set_threads(threads: usize) {
    THREADS.get_or_init(|| threads);
}

pub(crate) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(WORKERS_MIN, usize::from);
    Builder::new_multi_thread()
        .worker_threads(*THREADS.get_or_init(|| cores.clamp(WORKERS_MIN, WORKERS_MAX)))
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("store")
        .enable_all()
        .build()
        .expect("the process has descriptors and threads for one more runtime")
});

/// A task on the store's runtime that is cancelled when this is dropped.
#[derive(Debug)]
pub(crate) struct Scoped<T>(JoinHandle<T>);

impl<T: Send + 'static> Scoped<T> {
    pub(crate) fn spawn(task: impl Future<Output = T> + Send + 'static) -> Scoped<T> {
        Scoped(RUNTIME.spawn(task))
    }

    /// For a future that blocks its thread. It is not cancelled once it runs.
    pub(crate) fn spawn_blocking(task: impl Future<Output = T> + Send + 'static) -> Scoped<T> {
        Scoped(RUNTIME.spawn_blocking(move || RUNTIME.handle().block_on(task)))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    pub(crate) async fn join(mut self) -> Result<T, JoinError> {
        (&mut self.0).await
    }
}

impl<T> Drop for Scoped<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
