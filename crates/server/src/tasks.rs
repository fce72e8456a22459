//! Starts the broker's long-lived tasks, and ends the process if one of them panics.
//!
//! A broker that has lost a task would stay ready while it does not replicate, apply metadata or clean. So every panic ends the process,
//! except in code that `stream_types::panics` isolates.

use std::sync::atomic::{AtomicBool, Ordering};

use stream_types::panics::{self, Scope};
use tokio::task::JoinHandle;

use crate::stopping::Stopping;
use crate::telemetry::logging;

static IS_SUPERVISING: AtomicBool = AtomicBool::new(false);

/// Panics end the process while this lives. Drop it before the runtime, whose shutdown makes timers panic.
#[derive(Debug)]
pub(crate) struct Supervisor(());

impl Supervisor {
    pub(crate) fn start() -> Supervisor {
        IS_SUPERVISING.store(true, Ordering::Release);
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if logging::finish() {
                report(info);
            }
            if let Scope::Critical(task) = panics::scope()
                && IS_SUPERVISING.load(Ordering::Acquire)
            {
                let thread = std::thread::current();
                let name = task.or(thread.name()).unwrap_or("unnamed");
                logging::last_words(format_args!(
                    "a bug has ended the task '{name}'; aborting, so that the node can be restarted"
                ));
                std::process::abort();
            }
        }));
        Supervisor(())
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        IS_SUPERVISING.store(false, Ordering::Release);
    }
}

/// Runs `task` until it ends or the broker stops.
pub(crate) fn spawn(name: &'static str, stopping: &Stopping, task: impl Future<Output = ()> + Send + 'static) {
    spawn_draining(name, until_stopped(stopping, task));
}

/// Runs a task that ends by itself, because it has work to finish while the broker stops.
pub(crate) fn spawn_draining<T: Send + 'static>(
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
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
