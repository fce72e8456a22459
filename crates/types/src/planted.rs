//! Bugs that are planted on purpose, to see that a test finds them.
//!
//! The code asks `planted::is("name")` at the place where the bug would be. Without the cargo feature `planted` the answer
//! is a constant `false`, and the compiler removes the question together with the bug. With the feature, the variable
//! `HANZO_STREAM_PLANTED` of the broker's environment names the one bug that is there.
//!
//! `tests/planted/bugs.py` lists every bug that a test of the broker has to find, `tests/sim/tests/found.rs` those for the
//! simulator, and `tests/embedded/tests/embedded/planted.rs` those for brokers in one process.

#[cfg(feature = "planted")]
static CHOSEN: std::sync::OnceLock<String> = std::sync::OnceLock::new();

#[cfg(feature = "planted")]
std::thread_local! {
    static HERE: std::cell::RefCell<String> = const { std::cell::RefCell::new(String::new()) };
}

/// Whether the bug of this name is to happen.
#[cfg(feature = "planted")]
pub fn is(bug: &str) -> bool {
    HERE.with_borrow(|here| !here.is_empty() && here.split(',').any(|name| name == bug))
        || CHOSEN.get().is_some_and(|chosen| chosen == bug)
}

/// Has the bug of this name happen on this thread while `work` runs, which does not panic.
#[cfg(feature = "planted")]
pub fn with<R>(bug: &str, work: impl FnOnce() -> R) -> R {
    HERE.set(bug.to_owned());
    let result = work();
    HERE.take();
    result
}

/// Whether the bug of this name is to happen: never.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn is(_bug: &str) -> bool {
    false
}

/// Runs `work`: there are no bugs to have.
#[cfg(not(feature = "planted"))]
pub fn with<R>(bug: &str, work: impl FnOnce() -> R) -> R {
    on_this_thread(bug);
    work()
}

/// Has these bugs, separated by commas, happen on this thread from now on.
pub fn on_this_thread(bugs: &str) {
    #[cfg(feature = "planted")]
    HERE.set(bugs.to_owned());
    #[cfg(not(feature = "planted"))]
    assert!(bugs.is_empty(), "bugs are planted only in what is built with the cargo feature `planted`");
}

/// Has the bug of this name happen from now on. Only the first choice of a process counts.
#[cfg(feature = "planted")]
pub fn choose(bug: String) {
    CHOSEN.get_or_init(|| bug);
}

/// Panics if the bug of this name is to happen.
#[inline(always)]
pub fn panic_at(bug: &str) {
    assert!(!is(bug), "planted: {bug}");
}
