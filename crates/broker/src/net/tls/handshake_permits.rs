//! Limits the concurrent CPU-heavy steps of TLS handshakes, and serves the newest waiter first.
//!
//! The client chooses their cost (milliseconds with P-384), so a flood of ClientHellos is seconds of work. In FIFO order it would delay
//! every later client. In LIFO order the flood delays only itself, until its handshakes time out.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A LIFO semaphore.
#[derive(Debug)]
pub(super) struct HandshakePermits {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// The last goes first. Some may have been cancelled.
    waiting: Vec<oneshot::Sender<Permit>>,
}

/// Released on drop.
#[derive(Debug)]
pub(super) struct Permit {
    permits: Option<Arc<HandshakePermits>>,
}

impl HandshakePermits {
    pub(super) fn new(count: usize) -> Arc<HandshakePermits> {
        Arc::new(HandshakePermits { state: Mutex::new(State { free: count, waiting: Vec::new() }) })
    }

    pub(super) async fn acquire(self: &Arc<Self>) -> Permit {
        let permit = {
            let mut state = self.state.lock();
            if state.free > 0 {
                state.free -= 1;
                return Permit { permits: Some(Arc::clone(self)) };
            }
            let (sender, receiver) = oneshot::channel();
            if state.waiting.len() == state.waiting.capacity() {
                // Cancelled waiters at the bottom of the stack may never be popped, so they are removed before it grows.
                state.waiting.retain(|waiting| !waiting.is_closed());
            }
            state.waiting.push(sender);
            receiver
        };
        permit.await.expect("a released permit goes to a waiter")
    }

    fn release(self: Arc<Self>) {
        loop {
            let next = {
                let mut state = self.state.lock();
                let Some(next) = state.waiting.pop() else {
                    state.free += 1;
                    return;
                };
                next
            };
            // Outside the lock: a permit that is dropped with its receiver releases itself, which takes the lock.
            match next.send(Permit { permits: Some(Arc::clone(&self)) }) {
                Ok(()) => return,
                // The waiter was cancelled. Its permit is disarmed, so that this loop passes it on without recursion.
                Err(mut unwanted) => unwanted.permits = None,
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(permits) = self.permits.take() {
            permits.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn the_newest_waiter_goes_first_and_no_permit_is_lost() {
        let permits = HandshakePermits::new(1);
        let busy = permits.acquire().await;
        let (mut first, mut second) = (pin!(permits.acquire()), pin!(permits.acquire()));
        assert!(poll(first.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
        {
            let mut cancelled = pin!(permits.acquire());
            assert!(poll(cancelled.as_mut()).is_pending());
        }
        drop(busy);
        assert!(poll(first.as_mut()).is_pending());
        let Poll::Ready(permit) = poll(second.as_mut()) else { panic!("the last one goes first") };
        drop(permit);
        drop(first.await);
        // Cancelled after it was granted the permit.
        {
            let busy = permits.acquire().await;
            let mut gone = pin!(permits.acquire());
            assert!(poll(gone.as_mut()).is_pending());
            drop(busy);
        }
        drop(permits.acquire().await);
        assert_eq!(permits.state.lock().free, 1);
    }

    #[tokio::test]
    async fn cancelled_waiters_take_no_memory() {
        let permits = HandshakePermits::new(0);
        for _ in 0..10_000 {
            let mut cancelled = pin!(permits.acquire());
            assert!(poll(cancelled.as_mut()).is_pending());
        }
        assert!(permits.state.lock().waiting.capacity() < 100);
    }
}
