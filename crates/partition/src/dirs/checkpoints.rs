//! Writing the checkpoint files.

use stream_log::{Extent, LogError};
use stream_types::{Offset, TopicPartition, Uuid, planted};

use super::notes::{Noted, Notes};
use super::{LogDirs, OneDir};
use crate::Replica;

/// What changes for one partition.
#[derive(Debug, Clone, Copy)]
pub(super) enum Update {
    Offset(Noted, Offset),
    Extent(Option<Extent>),
}

impl LogDirs {
    /// Records each log's recovery point and log start, so that the next start has less to read. Unchanged files are not written.
    ///
    /// # Errors
    /// When the disk refuses; the notes of last time then stand.
    pub fn write_checkpoints<'a, T: 'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a Replica<T>>,
    ) -> Result<(), LogError> {
        let open_logs = partitions.into_iter().filter_map(|partition| Some((&partition.id, partition.reader()?)));
        self.note(open_logs.flat_map(|(id, reader)| {
            let unsynced = planted::is("checkpoint-of-the-log-end");
            let durable = if unsynced { reader.log_end() } else { reader.synced_offset() };
            let offsets = [
                (Noted::RecoveryPoint, durable),
                (Noted::LogStart, reader.log_start()),
                (Noted::HighWatermark, reader.high_watermark()),
            ];
            let updates = offsets.into_iter().map(|(noted, offset)| Update::Offset(noted, offset));
            updates.chain([Update::Extent(Some(reader.extent()))]).map(move |update| (id, reader.topic_id(), update))
        }))
    }

    /// Records the new log starts. One directory may fail alone: [`LogDirs::log_start`] returns what is recorded.
    ///
    /// # Errors
    /// As [`LogDirs::write_checkpoints`].
    pub fn write_log_starts<'a, T: 'a>(
        &self,
        starts: impl IntoIterator<Item = (&'a Replica<T>, Offset)>,
    ) -> Result<(), LogError> {
        // The extent's checksum of the epochs depends on the log start. With an old one, a crash would read the whole log.
        self.note(starts.into_iter().flat_map(|(partition, start)| {
            let extent =
                partition.reader().into_iter().flat_map(move |reader| extent_updates(Some(reader.extent_from(start))));
            let updates = [Update::Offset(Noted::LogStart, start)].into_iter().chain(extent);
            updates.map(move |update| (&partition.id, partition.topic_id, update))
        }))
    }

    /// Where the partition's log is noted to start.
    pub fn log_start<T>(&self, partition: &Replica<T>) -> Offset {
        self.noted(Noted::LogStart, partition)
    }

    /// The partition's recovery point, as the files have it.
    pub fn recovery_point<T>(&self, partition: &Replica<T>) -> Offset {
        self.noted(Noted::RecoveryPoint, partition)
    }

    /// Up to where the partition was compacted.
    pub fn first_dirty<T>(&self, partition: &Replica<T>) -> Offset {
        self.noted(Noted::FirstDirty, partition)
    }

    fn noted<T>(&self, noted: Noted, partition: &Replica<T>) -> Offset {
        let (id, topic_id) = (&partition.id, partition.topic_id);
        let Some(dir) = self.index_of(id, topic_id) else { return Offset::ZERO };
        self.notes.lock()[dir].get(noted, id, topic_id).unwrap_or(Offset::ZERO)
    }

    /// Notes up to where the partition was compacted.
    ///
    /// # Errors
    /// As [`LogDirs::write_checkpoints`].
    pub fn write_first_dirty<T>(&self, partition: &Replica<T>, first_dirty: Offset) -> Result<(), LogError> {
        self.note_with_extent(partition, [Update::Offset(Noted::FirstDirty, first_dirty)])
    }

    /// Records that the log is about to be truncated to `end`, so that a later start does not report the rest as missing.
    ///
    /// # Errors
    /// As [`LogDirs::write_checkpoints`].
    pub fn write_end<T>(&self, partition: &Replica<T>, end: Offset) -> Result<(), LogError> {
        let lowered = |noted| Update::Offset(noted, self.noted(noted, partition).min(end));
        self.note_with_extent(partition, [Noted::RecoveryPoint, Noted::HighWatermark, Noted::FirstDirty].map(lowered))
    }

    fn note_with_extent<T>(
        &self,
        partition: &Replica<T>,
        updates: impl IntoIterator<Item = Update>,
    ) -> Result<(), LogError> {
        let extent =
            std::iter::once_with(|| extent_updates(partition.reader().map(|reader| reader.extent()))).flatten();
        self.note(updates.into_iter().chain(extent).map(|update| (&partition.id, partition.topic_id, update)))
    }

    /// Notes offsets of partitions of topics, and forgets what is noted of partitions that are gone.
    pub(super) fn note<'a>(
        &self,
        updates: impl IntoIterator<Item = (&'a TopicPartition, Uuid, Update)>,
    ) -> Result<(), LogError> {
        let mut notes = self.notes.lock();
        let mut changed = notes.clone();
        let (found, removed) = {
            let places = self.places.lock();
            (places.found.clone(), places.removed.clone())
        };
        // An iterator that reads the logs runs here, under the lock, so it cannot overwrite another writer's values with older ones.
        for (id, topic_id, update) in updates {
            if let Some(here) = found.get(id).filter(|found| found.topic_id == Some(topic_id)) {
                match update {
                    Update::Offset(noted, offset) => changed[here.dir].set(noted, id, topic_id, offset),
                    Update::Extent(extent) => changed[here.dir].set_extent(id, extent),
                }
            }
        }
        let mut result = Ok(());
        for (index, ((before, mut after), dir)) in notes.iter_mut().zip(changed).zip(&self.dirs).enumerate() {
            let is_here = |id: &TopicPartition| found.get(id).is_some_and(|found| found.dir == index);
            after.retain(is_here, &dir.previous.removed_logs.lock());
            // What another directory's disk does is no reason to leave the others' notes as they are.
            if let Err(error) = self.write_notes(dir, before, after) {
                result = Err(error);
            }
        }
        if !result.as_ref().is_err_and(LogError::is_no_space) {
            self.places.lock().removed.retain(|log| !removed.contains(log));
        }
        result
    }

    pub(super) fn write_notes(&self, dir: &OneDir, before: &mut Notes, after: Notes) -> Result<(), LogError> {
        if let Some(reason) = dir.health.failure() {
            return Err(LogError::Offline { reason: reason.to_owned() });
        }
        before.write(&*self.disk, &dir.held.path, after).inspect_err(|error| {
            if !error.is_no_space() {
                dir.health.fail(&error.to_string());
            }
        })
    }
}

/// The recovery point moves with the extent, so that recovery and the extent agree on what was synced.
fn extent_updates(extent: Option<Extent>) -> impl Iterator<Item = Update> {
    let recovery_point = extent.map(|extent| Update::Offset(Noted::RecoveryPoint, extent.end()));
    recovery_point.into_iter().chain([Update::Extent(extent)])
}
