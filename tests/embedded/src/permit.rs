//! Limits the scripts that run at once to what the CPUs can carry, however many threads the test runner has.
//!
//! Beside thirty others on one CPU, a script in real time misses every session timeout, and makes no progress.

use parking_lot::{Condvar, Mutex};

static RUNNING: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

/// Lets one script run, until it is dropped.
pub(crate) struct Permit(());

impl Permit {
    pub(crate) fn acquire() -> Permit {
        // Two for each CPU, because a script in real time mostly waits.
        let limit = 2 * std::thread::available_parallelism().map_or(1, usize::from);

        let mut running = RUNNING.lock();
        RELEASED.wait_while(&mut running, |running| *running >= limit);
        *running += 1;
        Permit(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *RUNNING.lock() -= 1;
        RELEASED.notify_one();
    }
}
