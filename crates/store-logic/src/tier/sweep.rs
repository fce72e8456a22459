//! Deleting objects that nothing refers to.
//!
//! A sweep lists a directory, picks the garbage by name, waits until no kept backup can refer to it, and deletes it. It
//! keeps no durable state: whatever a crash interrupts, the next listing finds again. An object that a listing lacks is
//! merely deleted later.

use std::time::Duration;

use stream_types::{ManifestId, Monotonic, Offset, Uuid, planted};

use super::key::ObjectName;
use super::{Action, Manifest, Outcome, PartitionKey, SegmentId, topic_directory};

/// The backups that must complete before garbage is deleted: one that may have been running, and the two that are kept.
pub const BACKUPS_BEFORE_DELETION: u64 = 3;
/// The pause after a listing, for each object in it. This keeps a partition below one request of 1,000 keys in 20
/// seconds.
const PAUSE_PER_OBJECT: Duration = Duration::from_millis(20);
/// How long the former leaders of a deleted topic may still complete a write.
const REMOVAL_GRACE: Duration = Duration::from_secs(60);

/// A partition in the oldest backup within `hanzo.backup.retention.ms`. The default, which precedes the first commit,
/// keeps everything.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OldestBackup {
    /// The sequence number of its last commit.
    pub sequence: i64,
    /// The start of that manifest; `None` if there was none.
    pub start: Option<Offset>,
}

impl OldestBackup {
    /// Removes from a listing what this backup or a later one may need, without reading their manifests. `current` is a
    /// later manifest.
    pub(super) fn spare(self, partition: &PartitionKey, current: Option<&Manifest>, keys: &mut Vec<String>) {
        let was_replaced = |id: &SegmentId| {
            let listed = current.and_then(|manifest| manifest.segment_from(id.base)).map(|segment| segment.id);
            listed.is_some_and(|listed| listed != *id && listed.base <= id.base && listed.sequence <= self.sequence)
        };
        let was_garbage = |id: &SegmentId| {
            id.sequence <= self.sequence && (self.start.is_none_or(|start| id.end <= start) || was_replaced(id))
        };

        // A page is no older than its segments.
        let spared = keys.iter().filter_map(|key| match partition.parse(key)? {
            ObjectName::Segment(id) if !was_garbage(&id) => Some(id.sequence),
            _ => None,
        });
        let first_needed = spared.fold(self.sequence, i64::min);

        keys.retain(|key| match partition.parse(key) {
            Some(ObjectName::Segment(id)) => was_garbage(&id),
            Some(ObjectName::Listing(id)) => id.sequence < first_needed,
            None => false,
        });
    }
}

#[derive(Debug, Default)]
pub(super) struct Sweep {
    garbage: Vec<String>,
    /// The count of completed backups when the garbage was found.
    backups_then: Option<u64>,
    /// Whether there may be garbage that has not been listed.
    is_wanted: bool,
    next_listing: Monotonic,
}

impl Sweep {
    pub(super) fn request(&mut self) {
        self.is_wanted = true;
    }

    pub(super) fn next(&mut self, now: Monotonic, directory: String, backups: Option<u64>) -> Option<Action> {
        let Some(key) = self.garbage.last() else {
            return (self.is_wanted && now >= self.next_listing).then_some(Action::List(directory));
        };

        // A kept backup may have older metadata, whose manifest still names the object.
        if let Some(completed) = backups {
            let backups_then = *self.backups_then.get_or_insert(completed);
            if completed < backups_then + BACKUPS_BEFORE_DELETION && !planted::is("garbage-is-deleted-under-a-backup") {
                return None;
            }
        }
        Some(Action::Delete(key.clone()))
    }

    /// Returns whether the action succeeded. `pick_garbage` leaves the garbage of a listing.
    pub(super) fn complete(
        &mut self,
        now: Monotonic,
        outcome: Outcome,
        pick_garbage: impl FnOnce(&mut Vec<String>),
    ) -> bool {
        match outcome {
            Outcome::Keys(mut keys) => {
                let pause = PAUSE_PER_OBJECT.saturating_mul(u32::try_from(keys.len()).unwrap_or(u32::MAX));
                pick_garbage(&mut keys);
                keys.shrink_to_fit();
                *self = Sweep { garbage: keys, next_listing: now.plus(pause), ..Sweep::default() };
            }
            Outcome::Done => drop(self.garbage.pop()),
            _ => return false,
        }
        true
    }
}

/// Whether neither the committed manifest nor a later one can need the object. `manifest` is `None` after tiering was
/// disabled.
pub(super) fn is_garbage(partition: &PartitionKey, sequence: i64, manifest: Option<&Manifest>, key: &str) -> bool {
    match partition.parse(key) {
        None => false,
        // A manifest stays as long as any of its segments, for metadata that is restored from a volume snapshot.
        Some(ObjectName::Listing(ManifestId { sequence: written_for, .. })) => {
            let oldest = manifest.and_then(|manifest| manifest.segments().next());
            written_for < oldest.map_or(sequence + 1, |oldest| oldest.id.sequence)
        }
        Some(ObjectName::Segment(id)) => {
            // An unlisted segment may have the only copy of records that restored metadata does not know of.
            let is_replaced = |manifest: &Manifest| {
                manifest.segment_from(id.base).is_none_or(|listed| listed.id != id) && manifest.covers(id.base, id.end)
            };

            // A higher sequence number belongs to a commit that is not decided yet.
            id.sequence <= sequence && manifest.is_none_or(is_replaced)
        }
    }
}

/// Deletes every object of a deleted topic.
#[derive(Debug)]
pub struct TopicRemoval {
    topic_id: Uuid,
    sweep: Sweep,
    grace_end: Monotonic,
    is_empty: bool,
    is_round_over: bool,
}

impl TopicRemoval {
    /// Starts with a listing.
    pub fn new(now: Monotonic, topic_id: Uuid) -> TopicRemoval {
        let sweep = Sweep { is_wanted: true, ..Sweep::default() };
        TopicRemoval { topic_id, sweep, grace_end: now.plus(REMOVAL_GRACE), is_empty: false, is_round_over: false }
    }

    /// Whether a listing was empty after the last write that a former leader may have completed.
    pub fn is_complete(&self) -> bool {
        self.is_empty
    }

    /// What to do next; `None` ends a round. `backups` is as in [`TierPolicy`](super::TierPolicy).
    pub fn next(&mut self, now: Monotonic, backups: Option<u64>) -> Option<Action> {
        if std::mem::take(&mut self.is_round_over) || self.is_empty {
            return None;
        }
        self.sweep.next(now, topic_directory(self.topic_id), backups)
    }

    /// Takes the outcome of the last action.
    pub fn complete(&mut self, now: Monotonic, outcome: Outcome) {
        let was_empty = matches!(&outcome, Outcome::Keys(keys) if keys.is_empty());
        self.is_round_over = !self.sweep.complete(now, outcome, |_| ());
        self.sweep.request();

        // A former leader may still complete a write, so only an empty listing after the grace period counts.
        if was_empty {
            self.is_empty = now >= self.grace_end;
            self.sweep.next_listing = self.grace_end;
        }
    }
}
