//! Starts the broker's long-lived tasks.
//!
//! A broker that has lost a task would stay ready while it does not replicate, apply metadata or clean. So the binary ends at every panic,
//! except in code that `stream_types::panics` isolates.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use stream_host::Host;
use stream_types::panics::Scope;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::stopping::Stopping;

/// Runs `task` until it ends or the broker stops.
pub(crate) fn spawn(name: &'static str, stopping: &Stopping, task: impl Future<Output = ()> + Send + 'static) {
    spawn_draining(name, until_stopped(stopping, task));
}

/// Runs a task that ends by itself, because it has work to finish while the broker stops.
pub(crate) fn spawn_draining<T: Send + 'static>(
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    // Tokio's task code is generic, so without the box it would be compiled once for each type of future.
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(Scope::Critical(Some(name)).wrap(task))
}

/// `task`, cancelled when the broker stops.
pub(crate) fn until_stopped<F: Future<Output = ()>>(stopping: &Stopping, task: F) -> impl Future<Output = ()> + use<F> {
    let (stopping, task) = (stopping.clone(), Box::pin(task));
    async move {
        tokio::select! {
            biased;
            () = stopping.requested() => {}
            () = task => {}
        }
    }
}

/// A runtime beside the node's main one. Its threads start with its first task.
#[derive(Debug)]
pub(crate) struct LazyRuntime {
    host: Arc<dyn Host>,
    name: &'static str,
    threads: usize,
    handle: OnceLock<Option<Handle>>,
    runtime: Mutex<Option<Runtime>>,
}

impl LazyRuntime {
    pub(crate) fn new(host: Arc<dyn Host>, name: &'static str, threads: usize) -> LazyRuntime {
        LazyRuntime { host, name, threads, handle: OnceLock::new(), runtime: Mutex::new(None) }
    }

    /// `None` if the operating system gives no threads. The caller then does the work on its own.
    pub(crate) fn handle(&self) -> Option<Handle> {
        self.handle.get_or_init(|| self.start()).clone()
    }

    /// Cancels its tasks, without waiting for one that blocks.
    pub(crate) fn shut_down(&self) {
        // First, so that a late request cannot start it again.
        self.handle.get_or_init(|| None);
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }

    fn start(&self) -> Option<Handle> {
        let host = Arc::clone(&self.host);
        let built = Builder::new_multi_thread()
            .worker_threads(self.threads)
            .thread_name(self.name)
            .on_thread_start(move || host.enter_thread())
            .enable_time()
            .build();
        let runtime =
            built.inspect_err(|error| tracing::warn!("cannot start the {} threads: {error}", self.name)).ok()?;
        Some(self.runtime.lock().insert(runtime).handle().clone())
    }
}

impl Drop for LazyRuntime {
    fn drop(&mut self) {
        self.shut_down();
    }
}
