//! Which backups are kept, and the deletion of everything else.
//!
//! A backup is *current* from its own time until that of the next one. It is kept if it was current within the last hour, or at a full
//! hour, and in both cases within the retention. The rule needs only the ids, and all brokers keep the backups of the same moments.

use std::collections::BTreeSet;

use stream_types::{WallMillis, planted};

use super::cut::{PartitionCut, State};
use super::keys::{BackupId, Key};
use super::manifest::{Blob, Manifest};
use super::{Backup, Step};

const HOUR_MS: i64 = 3_600_000;
/// The older manifests that one round reads after a restart. Nothing is deleted until all are read.
const LOADS_PER_ROUND: usize = 128;

/// What a kept backup needs.
#[derive(Debug)]
pub(super) struct Needs {
    keys: BTreeSet<Key>,
    image: Blob,
}

impl Needs {
    pub(super) fn of(manifest: &Manifest) -> Needs {
        Needs { keys: manifest.keys(), image: manifest.image }
    }
}

/// Those of the sorted `ids` that the rule keeps.
pub(super) fn retained(ids: &[BackupId], now: WallMillis, retention_ms: i64) -> BTreeSet<BackupId> {
    let is_kept = |pair: &&[BackupId]| {
        let (from, until) = (pair[0].time().0, pair[1].time().0);
        let full_hour = (until - 1).div_euclid(HOUR_MS) * HOUR_MS;
        is_recent(pair[1], now, retention_ms) || (from <= full_hour && is_within(full_hour, now, retention_ms))
    };
    ids.windows(2).filter(is_kept).map(|pair| pair[0]).chain(ids.last().copied()).collect()
}

fn is_recent(id: BackupId, now: WallMillis, retention_ms: i64) -> bool {
    is_within(id.time().0, now, retention_ms.min(HOUR_MS))
}

fn is_within(time: i64, now: WallMillis, millis: i64) -> bool {
    now.0.saturating_sub(time).max(0) < millis
}

impl Backup {
    /// The metadata image of the oldest backup within the retention. `None` while that may be another broker's or an earlier
    /// generation's, or is not known, and without a retention.
    pub fn oldest_image(&self) -> Option<Blob> {
        self.oldest_image
    }

    /// The steps after a completed backup.
    pub(super) fn begin_pruning(&mut self) {
        let unread = self.history.iter().filter(|(_, needs)| needs.is_none()).map(|(id, _)| Step::GetOlder(*id));
        self.steps.extend(unread.take(LOADS_PER_ROUND).chain([Step::Prune]));
    }

    /// A sweep deletes a damaged manifest.
    pub(super) fn note_older(&mut self, id: BackupId, bytes: Option<&[u8]>) {
        match bytes.and_then(|bytes| Manifest::decode(bytes, self.writer, id).ok()) {
            Some(manifest) => self.history.insert(id, Some(Needs::of(&manifest))),
            None => self.history.remove(&id),
        };
    }

    pub(super) fn prune(&mut self) {
        if self.history.values().any(Option::is_none) {
            return;
        }
        let round = self.round.as_mut().expect("a round is under way");
        let (now, is_complete, mut unused) =
            (round.cut.time, round.omitted.is_empty(), std::mem::take(&mut round.written));
        let retention_ms = if planted::is("backups-ignore-their-retention") { 0 } else { self.limits.retention_ms };
        let mut kept = retained(&self.history.keys().copied().collect::<Vec<_>>(), now, retention_ms);
        let oldest = kept.first().filter(|_| retention_ms > 0 && self.covers_retention(now));
        self.oldest_image = oldest.and_then(|id| Some(self.history.get(id)?.as_ref()?.image));
        kept.extend(self.kept.iter().map(|manifest| manifest.id));
        let expired = self.history.extract_if(.., |id, _| !kept.contains(id));
        unused.extend(expired.filter_map(|(_, needs)| needs).flat_map(|needs| needs.keys));
        self.delete_unless_needed(unused);
        let is_due = |last: WallMillis| {
            now.0.abs_diff(last.0) >= self.limits.sweep_interval_ms.unsigned_abs()
                || self.covers_retention(last) != self.covers_retention(now)
        };
        if self.swept_at.is_none_or(is_due) {
            // The sweep after an incomplete backup may have to leave earlier generations in place.
            self.swept_at = is_complete.then_some(now);
            self.steps.push_back(Step::Sweep);
        }
    }

    /// Deletes what crashes, late writes and earlier generations have left, and notes what is missing, so that it is uploaded again.
    pub(super) fn sweep(&mut self, keys: &[String]) {
        let listed: BTreeSet<Key> = keys.iter().filter_map(|key| Key::parse(key)).collect();
        // A damaged object is listed.
        let is_lost = |key: &Key| !listed.contains(key) || self.missing.contains(key);
        self.missing = self.kept.iter().flat_map(Manifest::keys).filter(is_lost).collect();
        let cut = &self.round.as_ref().expect("a round is under way").cut;
        let is_backed_up = |partition: &PartitionCut| {
            self.kept.first().is_some_and(|newest| newest.entry(partition.id).is_some())
                || matches!(partition.state, State::Other(Some(leader)) if listed.contains(&Key::Latest(self.writer_of(leader))))
        };
        let replaces_earlier = self.covers_retention(cut.time) && cut.partitions.iter().all(is_backed_up);
        let is_expired = |key: &Key| match *key {
            _ if key.writer() != self.writer => key.writer().generation < self.writer.generation && replaces_earlier,
            Key::Latest(_) => false,
            Key::Manifest(_, id) | Key::Data(_, id, _) => !is_recent(id, cut.time, self.limits.retention_ms),
        };
        self.delete_unless_needed(listed.into_iter().filter(is_expired).collect());
    }

    fn delete_unless_needed(&mut self, keys: BTreeSet<Key>) {
        let is_needed = |key: &Key| match *key {
            Key::Latest(_) => false,
            // No manifest names an object of a later backup.
            Key::Manifest(_, id) | Key::Data(_, id, _) => {
                self.history.range(id..).filter_map(|(_, needs)| needs.as_ref()).any(|needs| needs.keys.contains(key))
            }
        };
        self.steps.extend(keys.into_iter().filter(|key| !is_needed(key)).map(Step::Delete));
    }

    /// The time of this broker's first backup in this generation, as far as it is known.
    pub(super) fn first_time(&self) -> Option<WallMillis> {
        self.kept.first().map(|newest| newest.first_time.unwrap_or(newest.time))
    }

    /// Whether this broker has been taking backups for the whole retention.
    fn covers_retention(&self, now: WallMillis) -> bool {
        self.first_time().is_some_and(|first| !is_within(first.0, now, self.limits.retention_ms))
    }
}
