//! Moves a partition to another log directory of this broker (KIP-113): a copy grows there, and then the log switches to it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::awaiting_descriptors;
use stream_log::delete::{self, Cause, Mark};
use stream_log::{CopyProgress, LogCopy, LogError, log_dir, moves, read_topic_id};
use stream_types::{TopicPartition, Uuid, planted};

use super::notes::Noted;
use super::{Found, LeftOver, LogDirs, Places};
use crate::replica::{Effects, Replica};

/// A partition on its way to another log directory.
#[derive(Debug)]
pub struct Relocation {
    /// What is there already. It grows by [`LogCopy::catch_up`].
    pub copy: LogCopy,
    to: usize,
    /// Distinguishes this move's directories from those of other moves.
    id: Uuid,
}

/// What a directory that has a partition's name is to the partition, the better the further down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    OtherTopic,
    Unknown,
    ThisTopic,
}

impl LogDirs {
    /// Begins to move a partition to the log directory `to`. `id` is new.
    ///
    /// # Errors
    /// When the directory has failed, is none of this broker's, or is full.
    pub fn begin_relocation(
        &self,
        partition: &TopicPartition,
        to: &Path,
        id: Uuid,
        progress: Arc<CopyProgress>,
    ) -> Result<Relocation, LogError> {
        let place = self.dirs.iter().position(|dir| dir.held.path == to);
        let unknown = || LogError::Offline { reason: format!("{} is not a log directory", to.display()) };
        let place = place.ok_or_else(unknown)?;
        if let Some(reason) = self.dirs[place].health.failure() {
            return Err(LogError::Offline { reason: reason.to_owned() });
        }
        let dir = delete::marked_as(&log_dir::partition_dir(to, partition), id, Mark::Deleted(Cause::Copied));
        Ok(Relocation { copy: LogCopy::begin(&self.disk, dir, progress)?, to: place, id })
    }

    /// Switches the partition's log to the copy; appends wait meanwhile. `None` if the log is not open, or is being compacted.
    ///
    /// # Errors
    /// When a disk operation fails. The log stays where it is.
    pub fn finish_relocation<T>(
        &self,
        replica: &Replica<T>,
        relocation: &mut Relocation,
    ) -> Result<Option<Effects<T>>, LogError> {
        let Relocation { copy, to, id } = relocation;
        let mut writer = replica.writer();
        let Some(log) = writer.log().filter(|log| !log.is_compacting()) else { return Ok(None) };
        let Some(from) = self.index_of(&replica.id, replica.topic_id) else { return Ok(None) };
        // The partition may have been in that directory a moment ago.
        self.dirs[*to].journal.release(replica.topic_id, replica.id.partition)?;
        copy.complete(log)?;
        // Held until the partition has its new location, so that a concurrent checkpoint cannot drop its entry there.
        let mut notes = self.notes.lock();
        let reader = log.reader();
        let mut after = notes[*to].clone();
        for noted in [Noted::LogStart, Noted::FirstDirty] {
            if let Some(offset) = notes[from].get(noted, &replica.id, replica.topic_id) {
                after.set(noted, &replica.id, replica.topic_id, offset);
            }
        }
        let offsets = [
            (Noted::RecoveryPoint, reader.log_end()),
            (Noted::LogStart, reader.log_start()),
            (Noted::HighWatermark, reader.high_watermark()),
        ];
        offsets.into_iter().for_each(|(noted, offset)| after.set(noted, &replica.id, replica.topic_id, offset));
        after.set_extent(&replica.id, Some(reader.extent()));
        let target = &self.dirs[*to];
        self.write_notes(target, &mut notes[*to], after)?;
        let old = reader.dir();
        let new = self.partition_dir(*to, &replica.id);
        let is_durable = log.go_on_in(copy, &new, &target.health)?;
        log.share_journal(Arc::clone(&target.journal), replica.id.partition);
        {
            let mut places = self.places.lock();
            places.found.insert(replica.id.clone(), Found { dir: *to, topic_id: Some(replica.topic_id) });
            places.counts[from] -= 1;
            places.counts[*to] += 1;
            places.moves += 1;
        }
        drop(notes);

        // The new directory has failed. A power loss may bring the old log back, which has not synced the waiting appends.
        if !is_durable {
            return Ok(Some(replica.fail_pending_appends()));
        }

        self.remove_old(&old, *id);
        let end = reader.log_end();
        Ok(Some(replica.note_synced(end)))
    }

    /// Gives a move up, and has what was copied removed.
    pub fn give_up_relocation(&self, relocation: &Relocation) {
        self.listener.remove(vec![relocation.copy.dir().to_owned()]);
    }

    fn remove_old(&self, old: &Path, id: Uuid) {
        // If it cannot be renamed now, the next start knows that the partition has moved.
        if let Ok(marked) = delete::mark(&*self.disk, old, id, Mark::Deleted(Cause::Copied)) {
            self.listener.remove(vec![marked]);
        }
    }

    /// Of several directories with the partition's name takes the one that belongs to its topic, of those the one that this node
    /// had all the time, and of those the one that it has moved to.
    pub(super) fn choose_copy(&self, places: &mut Places, id: &TopicPartition, topic_id: Uuid) {
        let Some(copies) = places.copies.remove(id) else { return };
        let value = |index: usize| {
            let dir = self.partition_dir(index, id);
            let owner = match awaiting_descriptors(|| read_topic_id(&*self.disk, &dir)) {
                Ok(Some(found)) if found == topic_id => Owner::ThisTopic,
                // A crash came right after it was created.
                Ok(None) => Owner::Unknown,
                _ => Owner::OtherTopic,
            };
            let moves = if planted::is("any-copy-is-the-partition") { Some(0) } else { moves(&*self.disk, &dir) };
            (owner, self.dirs[index].held.is_known, moves)
        };
        let mut copies: Vec<_> = copies.into_iter().map(|index| (value(index), index)).collect();
        copies.sort_unstable();
        let Some((best, chosen)) = copies.pop() else { return };
        places.found.insert(id.clone(), Found { dir: chosen, topic_id: None });
        let left_over = copies.into_iter().map(|((owner, is_known, moves), dir)| {
            // One whose count is damaged may be the newest.
            let is_old = (owner, is_known) == (Owner::ThisTopic, true) && moves.is_some() && moves < best.2;
            LeftOver { id: id.clone(), dir, is_old, is_unassigned: false }
        });
        places.left_over.extend(left_over);
    }

    pub(super) fn partition_dir(&self, index: usize, id: &TopicPartition) -> PathBuf {
        log_dir::partition_dir(&self.dirs[index].held.path, id)
    }
}
