//! Ends the process at a panic, except in code that `stream_types::panics` isolates.

use std::sync::atomic::{AtomicBool, Ordering};

use stream_broker::logging;
use stream_types::panics::{self, Scope};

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
