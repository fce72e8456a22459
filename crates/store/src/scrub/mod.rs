//! Verifies the store's objects, and repairs them from what is left.
//!
//! | File | Job |
//! |---|---|
//! | `passes` | Slow passes over the tiered segments that this broker leads, and over its newest backup (`backups`) |
//! | `requests` | Checks that cannot wait for a pass: for local retention, and of segments that were found damaged |
//! | `segments` | What both check of a tiered segment |
//! | `repair` | New objects, from the local log or from the `.log` object |
//!
//! - An object is damaged only if the committed metadata still needs it after it was read.
//! - Only the store's proved writer repairs, and a repair gives a name the same records again.
//! - Damage that stays is a problem of the store's status until it is repaired or has expired.

mod backups;
mod pace;
mod passes;
mod repair;
mod requests;
mod segments;

use std::sync::Arc;

use stream_store_logic::tier::PartitionKey;
use stream_types::WallMillis;
use tokio::sync::Semaphore;

use crate::Store;
use crate::backup::BackupStatus;
use crate::link::Lane;
use crate::read::Source;

pub use pace::{Pace, Progress};
pub use requests::Scrub;

/// What the scrub needs from the broker. No method blocks.
pub trait ScrubHost: Send + Sync + 'static {
    /// The wall clock.
    fn now(&self) -> WallMillis;

    /// The partitions with tiered segments that this broker leads.
    fn led_partitions(&self) -> Vec<PartitionKey>;

    /// A local replica and its committed range, from the current metadata; `None` if there is none, or nothing is tiered.
    fn source(&self, key: PartitionKey) -> Option<Source>;
}

struct Scrubber {
    host: Box<dyn ScrubHost>,
    store: Store,
    scrub: Scrub,
    backups: BackupStatus,
    /// One repair at a time: each fills a part of an upload in memory.
    repairs: Semaphore,
}

/// Runs until it is dropped. Without a `pace` it only serves requests. `random` should differ between processes.
pub async fn run(
    host: impl ScrubHost,
    store: Store,
    scrub: Scrub,
    backups: BackupStatus,
    pace: Option<Pace>,
    random: u64,
) {
    let store = store.in_lane(Lane::Scrub);
    let scrubber = Arc::new(Scrubber { host: Box::new(host), store, scrub, backups, repairs: Semaphore::new(1) });
    let passes = async {
        if let Some(pace) = pace {
            Box::pin(passes::run(&scrubber, pace, random)).await;
        }
    };
    tokio::join!(Box::pin(scrubber.serve_requests()), passes);
}
