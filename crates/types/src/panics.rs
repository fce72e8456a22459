//! What a panic may end. The broker's panic hook reads [`scope`], and ends the process unless the code is isolated.
//!
//! Isolate only a client's connection, and computations on a client's input that change no shared state. A spawned task or thread does
//! not inherit the scope.

use std::cell::Cell;
use std::future::{Future, poll_fn};

/// What runs on this thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// A panic ends the process. The name is for the log.
    Critical(Option<&'static str>),
    /// A panic ends only this task.
    Isolated,
}

std::thread_local! {
    static SCOPE: Cell<Scope> = const { Cell::new(Scope::Critical(None)) };
}

/// Restores the enclosing scope, also during unwinding.
struct Restore(Scope);

impl Drop for Restore {
    fn drop(&mut self) {
        SCOPE.set(self.0);
    }
}

impl Scope {
    /// Runs `work` in this scope.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(SCOPE.replace(self));
        work()
    }

    /// `future`, polled in this scope on whichever thread.
    pub fn wrap<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        let mut future = Box::pin(future);
        poll_fn(move |context| self.run(|| future.as_mut().poll(context)))
    }
}

/// The scope of the code that runs now.
pub fn scope() -> Scope {
    SCOPE.get()
}

/// A task for a client's connection or request.
pub fn isolated<F: Future>(future: F) -> impl Future<Output = F::Output> {
    Scope::Isolated.wrap(future)
}

/// A computation on a client's input, for a thread that may block.
pub fn isolated_fn<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || Scope::Isolated.run(work)
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_task_is_isolated_only_while_it_is_polled() {
        let append = Scope::Critical(Some("append"));
        let task = pin!(isolated(poll_fn(|_| Poll::Ready((append.run(scope), scope())))));
        assert_eq!(scope(), Scope::Critical(None));
        assert_eq!(task.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready((append, Scope::Isolated)));
        assert_eq!(scope(), Scope::Critical(None));
    }

    #[test]
    fn an_isolated_panic_does_not_isolate_the_next_task_of_its_thread() {
        assert!(catch_unwind(isolated_fn(|| panic!("a request"))).is_err());
        assert_eq!(scope(), Scope::Critical(None));
    }
}
