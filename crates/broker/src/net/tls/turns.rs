//! Turns for the dear steps of handshakes: whoever came last goes first.
//!
//! A client decides how dear they are (milliseconds with P-384), and a flood of hellos is worth seconds of work. Served in
//! their order, they would hold up everybody who comes after them; so they hold up each other, until they are late.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// So many turns at the same time.
#[derive(Debug)]
pub(super) struct Turns {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// The last one goes first. Some may have given up.
    waiting: Vec<oneshot::Sender<Turn>>,
}

/// The right to compute, passed on when it is dropped.
#[derive(Debug)]
pub(super) struct Turn {
    turns: Option<Arc<Turns>>,
}

impl Turns {
    pub(super) fn new(count: usize) -> Arc<Turns> {
        Arc::new(Turns { state: Mutex::new(State { free: count, waiting: Vec::new() }) })
    }

    pub(super) async fn take(self: &Arc<Self>) -> Turn {
        let turn = {
            let mut state = self.state.lock();
            if state.free > 0 {
                state.free -= 1;
                return Turn { turns: Some(Arc::clone(self)) };
            }
            let (sender, receiver) = oneshot::channel();
            if state.waiting.len() == state.waiting.capacity() {
                // Before it grows: those below the newest might stay for ever.
                state.waiting.retain(|waiting| !waiting.is_closed());
            }
            state.waiting.push(sender);
            receiver
        };
        turn.await.expect("a turn is always passed on")
    }

    fn pass_on(self: Arc<Self>) {
        loop {
            let next = {
                let mut state = self.state.lock();
                let Some(next) = state.waiting.pop() else {
                    state.free += 1;
                    return;
                };
                next
            };
            match next.send(Turn { turns: Some(Arc::clone(&self)) }) {
                Ok(()) => return,
                // He has given up; it is somebody else's.
                Err(mut unwanted) => unwanted.turns = None,
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(turns) = self.turns.take() {
            turns.pass_on();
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
    async fn the_last_who_still_waits_goes_first_and_no_turn_is_lost() {
        let turns = Turns::new(1);
        let busy = turns.take().await;
        let (mut first, mut second) = (pin!(turns.take()), pin!(turns.take()));
        assert!(poll(first.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
        {
            let mut impatient = pin!(turns.take());
            assert!(poll(impatient.as_mut()).is_pending());
        }
        drop(busy);
        assert!(poll(first.as_mut()).is_pending());
        let Poll::Ready(turn) = poll(second.as_mut()) else { panic!("the last one goes first") };
        drop(turn);
        drop(first.await);
        // Given a turn, and gone before it was taken.
        {
            let busy = turns.take().await;
            let mut gone = pin!(turns.take());
            assert!(poll(gone.as_mut()).is_pending());
            drop(busy);
        }
        drop(turns.take().await);
        assert_eq!(turns.state.lock().free, 1);
    }

    #[tokio::test]
    async fn those_who_gave_up_take_no_memory() {
        let turns = Turns::new(0);
        for _ in 0..10_000 {
            let mut impatient = pin!(turns.take());
            assert!(poll(impatient.as_mut()).is_pending());
        }
        assert!(turns.state.lock().waiting.capacity() < 100);
    }
}
