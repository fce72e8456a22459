//! Plans the repair of one log without a broker.

use std::path::Path;
use std::sync::Arc;

use stream_log::disk::Disk;
use stream_log::{LogError, RepairPlan, log_dir};
use stream_types::{TopicPartition, Uuid};

use super::notes::Notes;

/// Reads the partition's log in the log directory `dir`, and what the checkpoints say of it. Changes nothing.
///
/// # Errors
/// When the disk refuses.
pub fn plan_repair(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    id: &TopicPartition,
    topic_id: Uuid,
) -> Result<RepairPlan, LogError> {
    let (notes, _) = Notes::read(&**disk, dir)?;
    RepairPlan::of(Arc::clone(disk), &log_dir::partition_dir(dir, id), notes.recovery(id, topic_id))
}
