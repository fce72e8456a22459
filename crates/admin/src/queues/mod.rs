//! Queues: a topic as one share group consumes it.

mod create;
mod describe;

pub use create::{NewQueue, Step};
pub use describe::{QueueActivity, QueueDescription, describe_queues};
