//! Results that need every group's offsets are computed one at a time, and once for all who are waiting for the same.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use stream_security::Principal;

use crate::net::Session;

/// After this wait a computation starts anyway: the one before it is probably waiting for a broker that is down.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);

/// Held by the running computation, of whatever kind.
static TURN: Mutex<()> = Mutex::new(());

/// What ACLs depend on, and the name of the subject.
type Key = (Principal, IpAddr, String);

/// One kind of result.
#[derive(Debug)]
pub(crate) struct SharedWork<T> {
    /// Computations that have not started.
    queued: Mutex<BTreeMap<Key, Arc<OnceLock<T>>>>,
}

impl<T: Clone> SharedWork<T> {
    pub(crate) const fn new() -> SharedWork<T> {
        SharedWork { queued: Mutex::new(BTreeMap::new()) }
    }

    /// The result of a computation that starts after this call, so that a user sees their own changes. Blocks: not for tasks.
    pub(crate) fn get(&self, session: &Session, name: &str, compute: impl FnOnce() -> T) -> T {
        self.get_by((session.principal.clone(), session.peer.ip(), name.to_owned()), compute)
    }

    fn get_by(&self, key: Key, compute: impl FnOnce() -> T) -> T {
        let result = Arc::clone(self.queued.lock().entry(key.clone()).or_default());
        let compute = || {
            let _turn = TURN.try_lock_for(TURN_WAIT_MAX);
            self.queued.lock().remove(&key);
            compute()
        };
        result.get_or_init(compute).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn those_who_wait_share_the_next_computation_if_they_are_the_same_user() {
        let (work, count) = (&SharedWork::new(), &AtomicUsize::new(0));
        let get = move |user| {
            work.get_by((Principal::user(user), [127, 0, 0, 1].into(), String::new()), || {
                (user, count.fetch_add(1, Ordering::SeqCst))
            })
        };
        let turn = TURN.lock();
        std::thread::scope(|scope| {
            let waiting = ["a", "a", "a", "b"].map(|user| scope.spawn(move || get(user)));
            while work.queued.lock().values().map(|result| Arc::strong_count(result) - 1).sum::<usize>() < 4 {
                std::thread::yield_now();
            }
            drop(turn);
            assert_eq!(waiting.map(|thread| thread.join().unwrap().0), ["a", "a", "a", "b"]);
        });
        assert_eq!(get("a"), ("a", 2), "two computations served four, and a finished one is not reused");
    }
}
