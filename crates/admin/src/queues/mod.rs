//! Queues: a topic as one share group consumes it.

mod create;
mod describe;
mod retries;
mod skipped;

pub use create::{NewQueue, Step};
pub use describe::{QueueActivity, QueueDescription, describe_queues};
pub use retries::Retries;
pub use skipped::SkippedTasks;
