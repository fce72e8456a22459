//! Whether this process uses the calls that only Linux has, or their portable fallbacks.
//!
//! Each crate keeps those calls in its module `platform`. The choice is made at run time, so that every build compiles and lints the
//! fallbacks, and any suite can test them on Linux. See docs/contributors/platforms.md.

use std::sync::atomic::{AtomicBool, Ordering};

static USES_FALLBACKS: AtomicBool = AtomicBool::new(!cfg!(target_os = "linux"));

/// Always true outside Linux.
pub fn uses_fallbacks() -> bool {
    USES_FALLBACKS.load(Ordering::Relaxed)
}

/// Selects the fallbacks on Linux too. Call it before the process opens a log or starts a thread.
pub fn force_fallbacks() {
    USES_FALLBACKS.store(true, Ordering::Relaxed);
}
