//! Results that need every group's offsets are computed one at a time, and once for all who are waiting for the same.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use stream_security::Principal;

use crate::large_work::GATHERING;
use crate::net::Session;

/// What ACLs depend on, and the name of the subject.
type Key = (Principal, IpAddr, String);

/// One kind of result.
#[derive(Debug)]
pub(crate) struct SharedWork<T> {
    /// Computations that have not started.
    queued: Mutex<BTreeMap<Key, Arc<OnceLock<T>>>>,
}

impl<T: Clone + Send + Sync + 'static> SharedWork<T> {
    pub(crate) const fn new() -> SharedWork<T> {
        SharedWork { queued: Mutex::new(BTreeMap::new()) }
    }

    /// The result of a computation that starts after this call, so that a user sees their own changes. Blocks: not for tasks.
    pub(crate) fn get(&'static self, session: &Session, name: &str, compute: impl FnOnce() -> T + Send + 'static) -> T {
        self.get_by((session.principal.clone(), session.peer.ip(), name.to_owned()), compute)
    }

    fn get_by(&'static self, key: Key, compute: impl FnOnce() -> T + Send + 'static) -> T {
        let result = Arc::clone(self.queued.lock().entry(key.clone()).or_default());
        let compute = move || {
            self.queued.lock().remove(&key);
            compute()
        };
        result.get_or_init(|| GATHERING.run(compute)).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn those_who_wait_share_the_next_computation_if_they_are_the_same_user() {
        static WORK: SharedWork<(&str, usize)> = SharedWork::new();
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let get = |user| {
            let key = (Principal::user(user), [127, 0, 0, 1].into(), String::new());
            WORK.get_by(key, move || (user, COUNT.fetch_add(1, Ordering::SeqCst)))
        };
        let waiting = GATHERING.run(move || {
            let waiting = ["a", "a", "a", "b"].map(|user| std::thread::spawn(move || get(user)));
            while WORK.queued.lock().values().map(|result| Arc::strong_count(result) - 1).sum::<usize>() < 4 {
                std::thread::yield_now();
            }
            waiting
        });
        assert_eq!(waiting.map(|thread| thread.join().unwrap().0), ["a", "a", "a", "b"]);
        assert_eq!(get("a"), ("a", 2), "two computations served four, and a finished one is not reused");
    }
}
