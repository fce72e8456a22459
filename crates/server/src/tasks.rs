//! Starts the broker's long-lived tasks.

use tokio::task::JoinHandle;

use crate::stopping::Stopping;

/// Runs `task` until it ends or the broker stops.
pub(crate) fn spawn(name: &'static str, stopping: &Stopping, task: impl Future<Output = ()> + Send + 'static) {
    spawn_draining(name, until_stopped(stopping, task));
}

/// Runs a task that ends by itself, because it has work to finish while the broker stops.
pub(crate) fn spawn_draining<T: Send + 'static>(
    _name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(task)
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
