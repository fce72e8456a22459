//! Bugs that are planted on purpose, to see that a test finds them.
//!
//! The code asks `planted::is("name")` at the place where the bug would be. Without this crate's cargo feature `planted`, the answer is a
//! constant `false` in every profile. With it, a test can turn bugs on for a thread. Only with the server's feature of the same name does
//! the variable `HANZO_STREAM_PLANTED` name one for a whole broker.
//!
//! They calibrate the checkers: `tests/planted` names those for the tests of the binary, `found.rs` in `tests/sim` those for the simulator,
//! and `planted.rs` in `tests/embedded` those for the ledger. Its scripts name theirs in `script_finds`.
//! A few set a test's scene, such as a panic in a certain task.
//!
//! Do not plant a bug for a regression test: see the test fail before its fix, or revert the fix once. Every reader of the code has to
//! subtract each site, so `tests/tidy` holds their total.

use std::cell::RefCell;
use std::sync::OnceLock;

/// Whether this build has the bugs.
pub const ARE_AVAILABLE: bool = cfg!(feature = "planted");

static CHOSEN: OnceLock<String> = OnceLock::new();

std::thread_local! {
    static HERE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Whether the bug of this name is to happen.
#[inline(always)]
pub fn is(bug: &str) -> bool {
    ARE_AVAILABLE && is_turned_on(bug)
}

fn is_turned_on(bug: &str) -> bool {
    // A destructor may ask while its thread ends.
    let names = |bugs: &str| !bugs.is_empty() && bugs.split(',').any(|name| name == bug);
    HERE.try_with(|here| names(&here.borrow())) == Ok(true) || CHOSEN.get().is_some_and(|chosen| names(chosen))
}

/// Has the bug of this name happen on this thread while `work` runs, which does not panic.
pub fn with<R>(bug: &str, work: impl FnOnce() -> R) -> R {
    on_this_thread(bug);
    let result = work();
    HERE.take();
    result
}

/// Has these bugs, separated by commas, happen on this thread from now on.
pub fn on_this_thread(bugs: &str) {
    assert!(ARE_AVAILABLE || bugs.is_empty(), "planted bugs need `--features stream-types/planted`");
    HERE.set(bugs.to_owned());
}

/// Has these bugs happen on every thread from now on, if this build has them. Only the first choice of a process counts.
pub fn choose(bugs: String) {
    CHOSEN.get_or_init(|| bugs);
}

/// Panics if the bug of this name is to happen.
#[inline(always)]
pub fn panic_at(bug: &str) {
    assert!(!is(bug), "planted: {bug}");
}
