//! Flags that say how the current thread uses the disk.

use std::cell::Cell;
use std::thread::LocalKey;

/// Runs `work` with the flag set to `value`. The earlier value returns afterwards, also after a panic.
pub(crate) fn with_flag<T>(flag: &'static LocalKey<Cell<bool>>, value: bool, work: impl FnOnce() -> T) -> T {
    struct Restore(&'static LocalKey<Cell<bool>>, bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            self.0.set(self.1);
        }
    }

    let _restore = Restore(flag, flag.replace(value));
    work()
}
