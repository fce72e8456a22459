//! Gets records back that a log has lost.

mod accept_loss;
mod fill_holes;
pub(crate) mod refill;
pub(crate) mod repair;
mod staged_copy;
