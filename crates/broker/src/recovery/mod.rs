//! Gets records back that a log has lost. `stream_replication::Phase` says how far each replica is.
//!
//! Whatever is lost becomes a hole of the log, and one repair fills holes from any copy: another replica, the tier or a backup.
//!
//! | Evidence | Step |
//! |---|---|
//! | A read, the scrub or a start meets damage | `repair` runs `fill_holes`, or replaces the log by a `staged_copy` |
//! | A sole replica has crashed, or lost its disk | `compare_backup` makes a hole of what it lacks, and `end_restore` lets it lead |
//! | A leader lacks committed records of its follower | `report_replica` has it replaced |
//! | A reassignment keeps one replica | `report_replica` says when that is verified |
//! | A tiered log has lost its snapshots | `tiered_producers` |
//! | No copy has the records: `stream_replication::Absent` | `accept_loss` |

mod accept_loss;
mod compare_backup;
mod end_restore;
mod fill_holes;
mod repair;
mod report_replica;
mod staged_copy;
mod start;
pub(crate) mod tiered_loss;
mod tiered_state;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{Hole, Log, LogReader};
use stream_metadata::PartitionImage;
use stream_replication::{Absent, Phase, Search, Verdict};
use stream_store_logic::tier::PartitionKey;
use stream_types::Offset;

use crate::broker::Broker;
use crate::features::store::restore_log::RestoreError;
use crate::storage::partitions::{Partition, blocking};

pub(crate) use compare_backup::{LostDisks, await_backup};
pub(crate) use repair::{follow, watch};
pub(crate) use start::start;

/// How often a log is looked at whose sync is under way.
const SYNC_POLL: Duration = Duration::from_millis(5);

/// Why records may be given up.
#[derive(Clone, Debug)]
enum LossCause {
    /// No source has them.
    Absent(Absent),
    /// `cluster accept-loss --force`.
    Forced,
}

impl LossCause {
    fn covers(&self, offsets: &Range<Offset>) -> bool {
        match self {
            LossCause::Absent(absent) => absent.covers(offsets),
            LossCause::Forced => true,
        }
    }
}

/// The verdict on the holes that the log has now.
fn verdict(search: &Search, partition: &Partition) -> Verdict {
    let mut holes = Vec::new();
    if let Some(reader) = partition.reader() {
        holes.extend(reader.holes().iter().map(|hole| undeleted(reader, hole)));
    }
    search.verdict(holes)
}

/// The offsets of a hole that the log start has not passed.
fn undeleted(reader: &LogReader, hole: &Hole) -> Range<Offset> {
    hole.offsets.start.max(reader.log_start())..hole.offsets.end
}

fn key_of(partition: &Partition) -> PartitionKey {
    PartitionKey { topic_id: partition.topic_id, partition: partition.id.partition }
}

fn assigned(broker: &Broker, partition: &Partition) -> Option<Arc<PartitionImage>> {
    broker.image().topics().by_id(partition.topic_id)?.partition(partition.id.partition).cloned()
}

/// Whether this sole replica has lost its disk, and has not been elected since.
fn has_lost_disk(broker: &Broker, partition: &Partition) -> bool {
    assigned(broker, partition).is_some_and(|assigned| assigned.awaits_sole_replica(broker.node_id()))
}

/// See [`Partition::advance`].
async fn advance(broker: &Broker, partition: &Arc<Partition>, expected: Phase, next: Phase) -> bool {
    let (partition, now) = (Arc::clone(partition), broker.clock.monotonic());
    blocking(move || Ok(partition.advance(now, expected, next))).await.unwrap_or(false)
}

/// Changes the log of a sole replica that does not lead yet, between two syncs.
async fn write_held<T: Send + 'static>(
    partition: &Arc<Partition>,
    work: impl FnOnce(&Partition, &mut Log) -> Result<T, RestoreError> + Clone + Send + 'static,
) -> Result<T, RestoreError> {
    loop {
        let (replica, work) = (Arc::clone(partition), work.clone());
        let attempt = move |log: &mut Log| {
            Ok(match replica.is_leading() || replica.is_following() {
                true => Some(Err(RestoreError::Write("the replica has taken up a role".to_owned()))),
                false => (!log.is_syncing()).then(|| work(&replica, log)),
            })
        };
        match partition.with_writer(attempt).await? {
            Some(result) => return result,
            None => tokio::time::sleep(SYNC_POLL).await,
        }
    }
}
