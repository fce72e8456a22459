//! Queues for HTTP workers, which have no session and may send each request to another broker.
//!
//! The broker that gets a request authorizes it, and calls the leaders. Each acquisition has its own owner, which its receipts name:
//! a receipt is valid exactly as long as that owner holds the lock.

mod acknowledge;
mod acquire;
mod leader;
mod receipt;

use std::collections::HashMap;
use std::sync::Weak;

use parking_lot::Mutex;
use stream_types::{ErrorCode, NodeId, Uuid};
use tokio::sync::{Semaphore, watch};

use crate::stopping::Stopping;

pub(crate) use acknowledge::AcknowledgeRequest;
pub(crate) use leader::{AcquireRequest, WatchRequest};
pub(crate) use receipt::{Receipt, is_worker, new_owner, public_name};

/// The result of a [`WatchRequest`], once it has one.
type Watch = watch::Receiver<Option<Result<bool, ErrorCode>>>;

/// The state of the broker that receives HTTP requests.
#[derive(Debug, Default)]
pub(crate) struct Gateway {
    /// Waiting workers share one long poll for each leader.
    watches: Mutex<HashMap<(NodeId, WatchRequest), Watch>>,
    /// By group and topic. Only the worker that has waited longest watches, so that a record wakes one.
    lines: Mutex<HashMap<(String, Uuid), Weak<Semaphore>>>,
    /// Ends long polls when the listener stops.
    pub(crate) stopping: Stopping,
}
