//! The open connections of a listener, in the order of their last activity.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

#[derive(Debug)]
pub(super) struct Connections {
    pub(super) max: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    next_number: u64,
    /// What evicts each connection, by the number of its last activity.
    by_activity: BTreeMap<u64, Arc<Notify>>,
    evicted: u64,
}

/// One connection. It counts until it is dropped or evicted.
#[derive(Debug)]
pub(super) struct Slot {
    connections: Arc<Connections>,
    evict: Arc<Notify>,
    last_activity: Mutex<(u64, Instant)>,
}

impl Connections {
    pub(super) fn new(max: usize) -> Connections {
        Connections { max, state: Mutex::default() }
    }

    pub(super) fn admit(self: &Arc<Self>) -> Slot {
        let evict = Arc::new(Notify::new());
        let mut state = self.state.lock();
        if state.by_activity.len() >= self.max
            && let Some((_, oldest)) = state.by_activity.pop_first()
        {
            oldest.notify_one();
            state.evicted += 1;
        }
        let number = state.push(Arc::clone(&evict));
        Slot { connections: Arc::clone(self), evict, last_activity: Mutex::new((number, Instant::now())) }
    }

    pub(super) fn count(&self) -> usize {
        self.state.lock().by_activity.len()
    }

    pub(super) fn evicted(&self) -> u64 {
        self.state.lock().evicted
    }
}

impl State {
    fn push(&mut self, evict: Arc<Notify>) -> u64 {
        self.next_number += 1;
        self.by_activity.insert(self.next_number, evict);
        self.next_number
    }
}

impl Slot {
    /// A request has begun or was served.
    pub(super) fn touch(&self) {
        let mut last_activity = self.last_activity.lock();
        let mut state = self.connections.state.lock();
        if let Some(evict) = state.by_activity.remove(&last_activity.0) {
            *last_activity = (state.push(evict), Instant::now());
        }
    }

    /// Completes when the connection is evicted, or has had no activity for `idle_max`.
    pub(super) async fn expired(&self, idle_max: Duration) {
        loop {
            let (number, at) = *self.last_activity.lock();
            let is_evicted = timeout_at(at + idle_max, self.evict.notified()).await.is_ok();
            if is_evicted || self.last_activity.lock().0 == number {
                return;
            }
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.connections.state.lock().by_activity.remove(&self.last_activity.get_mut().0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_least_recently_active_connection_is_evicted() {
        let connections = Arc::new(Connections::new(2));
        let (first, second) = (connections.admit(), connections.admit());
        first.touch();
        let third = connections.admit();
        second.expired(Duration::from_secs(3600)).await;
        second.touch();
        assert_eq!((connections.count(), connections.evicted()), (2, 1));
        drop((first, second, third));
        assert_eq!(connections.count(), 0);
    }

    #[tokio::test]
    async fn an_idle_connection_expires() {
        let slot = Arc::new(Connections::new(1)).admit();
        let (idle_max, before) = (Duration::from_millis(30), Instant::now());
        slot.touch();
        slot.expired(idle_max).await;
        assert!(before.elapsed() >= idle_max);
        assert_eq!(slot.connections.evicted(), 0);
    }
}
