//! The part of `hanzo.memory.bytes` that the request bodies of one HTTP listener use.
//!
//! - Small bodies never wait. The listener's connection limit bounds them.
//! - Large bodies share an eighth of the budget. One more may exceed it, so that half-received bodies cannot block each other.
//! - All count as unfinished requests: caches yield to them, and they never stop Kafka requests from being read.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use stream_http::BodyCharge;
use stream_types::limits::SMALL_FRAME_BYTES_MAX;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::memory::{Memory, MemoryAccount};

const BUDGET_PART: usize = 8;

/// The memory for the request bodies of one listener.
#[derive(Clone, Debug)]
pub(crate) struct HttpBodies {
    memory: Arc<Memory>,
    /// One permit per byte.
    pool: Arc<Semaphore>,
    overflow: Arc<Semaphore>,
}

struct Charge {
    bodies: HttpBodies,
    account: MemoryAccount,
    pooled: Vec<OwnedSemaphorePermit>,
    overflow: Option<OwnedSemaphorePermit>,
}

impl HttpBodies {
    /// Reserves nothing until bytes arrive.
    pub(crate) fn new(memory: &Arc<Memory>) -> HttpBodies {
        let pool = Semaphore::new((memory.budget().bytes_max() / BUDGET_PART).min(Semaphore::MAX_PERMITS));
        HttpBodies { memory: Arc::clone(memory), pool: Arc::new(pool), overflow: Arc::new(Semaphore::new(1)) }
    }

    /// An empty charge for one body.
    pub(crate) fn charge(&self) -> Box<dyn BodyCharge> {
        Box::new(Charge {
            bodies: self.clone(),
            account: MemoryAccount::new(&self.memory),
            pooled: Vec::new(),
            overflow: None,
        })
    }
}

impl Charge {
    async fn reserve(&mut self, bytes: usize) {
        let HttpBodies { memory, pool, overflow } = self.bodies.clone();
        while memory.is_full() {
            memory.freed().await;
        }
        // Neither semaphore is ever closed.
        tokio::select! {
            biased;
            permit = pool.acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX)) => self.pooled.extend(permit.ok()),
            permit = overflow.acquire_owned() => self.overflow = permit.ok(),
        }
    }
}

impl BodyCharge for Charge {
    fn grow_to(&mut self, bytes: usize) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            let added = bytes.saturating_sub(self.account.partial_bytes());
            if bytes > SMALL_FRAME_BYTES_MAX && self.overflow.is_none() {
                self.reserve(added).await;
            }
            self.account.set_partial_bytes(self.account.partial_bytes() + added);
            self.account.add_request_bytes(added);
        })
    }
}
