//! Tiered storage: runs the uploader of each partition that this broker leads, and reads manifests.

mod host;
mod lost_objects;
mod manifests;
mod partition;
mod perform;
mod status;
mod supervisor;
mod throttle;

pub use host::{CommitError, LedPartition, TierHost};
pub use manifests::Manifests;
pub(crate) use perform::blocking;
pub use status::TierStatus;
pub use supervisor::run;
pub(crate) use throttle::Throttle;
