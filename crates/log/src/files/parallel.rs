//! Spreads file operations over threads that the caller provides.
//!
//! Replacing or removing a file takes a millisecond or more on many volumes, most of it waiting. Thousands of logs are
//! therefore closed side by side.

use std::sync::OnceLock;

use parking_lot::Mutex;

/// Runs a function on some threads at once, and returns when all have finished.
pub type Threads<'a> = &'a dyn Fn(&(dyn Fn() + Sync));

/// Only the calling thread.
pub const ONE_THREAD: Threads<'static> = &|work| work();

/// Applies `work` to every item. The results are in no particular order.
///
/// # Errors
/// The first error. No further item is begun after it.
pub fn try_map<T: Send, R: Send, E: Send + Sync>(
    threads: Threads<'_>,
    items: Vec<T>,
    work: impl Fn(T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let results = Mutex::new(Vec::with_capacity(items.len()));
    let items = Mutex::new(items.into_iter());
    let failure = OnceLock::new();

    threads(&|| {
        while failure.get().is_none() {
            let Some(item) = items.lock().next() else { return };
            match work(item) {
                Ok(result) => results.lock().push(result),
                Err(error) => _ = failure.set(error),
            }
        }
    });

    match failure.into_inner() {
        Some(error) => Err(error),
        None => Ok(results.into_inner()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUR_THREADS: Threads<'static> =
        &|work| std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(work)));

    #[test]
    fn every_item_is_worked_on_once_until_one_fails() {
        let mut doubled = try_map(FOUR_THREADS, (0..1000).collect(), |item| Ok::<_, ()>(2 * item)).unwrap();
        doubled.sort();
        assert!(doubled.into_iter().eq((0..2000).step_by(2)));

        let begun = Mutex::new(0);
        let failed = try_map(ONE_THREAD, (0..1000).collect(), |item| {
            *begun.lock() += 1;
            if item == 7 { Err(item) } else { Ok(()) }
        });
        assert_eq!((failed, begun.into_inner()), (Err(7), 8));
    }
}
