//! Repairs of a log that does not open: by the operator without a broker, or from another replica.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_log::delete::{Cause, Mark};
use stream_log::{LogError, RepairPlan, SetAside, SetAsideReason, log_dir, read_topic_id, set_aside};
use stream_types::{Offset, TopicPartition, Uuid};

use super::LogDirs;
use super::notes::Notes;
use crate::{OpenPlan, Replica};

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

impl LogDirs {
    /// Turns the damage of a log that does not open by `plan` into holes, and makes that the plan of a recovery. Returns the damaged
    /// bytes; `None` if no batch is damaged or missing.
    ///
    /// # Errors
    /// When the disk refuses. It can be repeated.
    pub fn isolate_unopened<T>(
        &self,
        replica: &Replica<T>,
        plan: &mut OpenPlan,
    ) -> Result<Option<Vec<SetAside>>, LogError> {
        // The batches have no topic id, so this file is all that says whose they are.
        if read_topic_id(&*self.disk, &plan.dir)? != Some(replica.topic_id) {
            return Ok(None);
        }
        let found = RepairPlan::of(Arc::clone(&self.disk), &plan.dir, plan.recovery)?;
        if !found.changes_files() {
            return Ok(None);
        }
        plan.recovery.clean = false;
        found.isolate(replica.topic_id, SetAsideReason::Damaged).map(Some)
    }

    /// Sets the segments of a damaged log aside that does not open by `plan`, and makes that the plan of an empty log.
    ///
    /// # Errors
    /// When the disk refuses. It can be repeated.
    pub fn discard_unopened<T>(&self, replica: &Replica<T>, plan: &mut OpenPlan) -> Result<Option<SetAside>, LogError> {
        self.write_end(replica, Offset::ZERO)?;
        let set_aside = set_aside::damaged_log(&*self.disk, &plan.dir, replica.topic_id)?;
        self.remove(Vec::from_iter(self.retire(replica, None, Mark::Deleted(Cause::Copied))?));
        let place = self
            .place(&replica.id, replica.topic_id)
            .map_err(|reason| LogError::Offline { reason: reason.to_string() })?;
        (plan.dir, plan.exists, plan.health, plan.journal) = (place.dir, place.exists, place.health, place.journal);
        (plan.recovery, plan.high_watermark) = Default::default();
        Ok(set_aside)
    }
}
