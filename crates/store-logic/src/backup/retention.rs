//! Which backups are kept, and the deletion of everything else.
//!
//! A backup is *current* from its own time until that of the next one. It is kept if it was current within the last hour, or at a full
//! hour, and in both cases within the retention, so all brokers keep the backups of the same moments. For the whole retention, a broker also
//! keeps the backups on both sides of a change that deleted records, those on which its tail builds, and the tail since the oldest.

use std::collections::{BTreeMap, BTreeSet};

use stream_types::{WallMillis, planted};

use super::cut::{PartitionCut, State};
use super::keys::{BackupId, Key, KeySet, Writer};
use super::manifest::{Blob, Manifest};
use super::tail_object::{TailRange, TailStart};
use super::{Backup, Step};

const HOUR_MS: i64 = 3_600_000;
/// The older manifests that one round reads after a restart. Nothing is deleted until all are read.
const LOADS_PER_ROUND: usize = 128;

/// What is remembered of a kept backup.
#[derive(Debug)]
pub(super) struct Kept {
    time: WallMillis,
    image: Blob,
    has_undo: bool,
    is_base: bool,
    /// The objects of the tail that a restore of it reads.
    tail: BTreeSet<TailRange>,
}

/// Those of the `backups`, in the order of their ids, that the rule for current backups keeps.
pub(super) fn retained(backups: &[(BackupId, WallMillis)], now: WallMillis, retention_ms: i64) -> BTreeSet<BackupId> {
    let is_kept = |pair: &&[(BackupId, WallMillis)]| {
        let (from, until) = (pair[0].1.0, pair[1].1.0);
        let full_hour = (until - 1).div_euclid(HOUR_MS) * HOUR_MS;
        is_recent(until, now, retention_ms) || (from <= full_hour && is_within(full_hour, now, retention_ms))
    };
    backups.windows(2).filter(is_kept).map(|pair| pair[0].0).chain(backups.last().map(|(id, _)| *id)).collect()
}

fn is_recent(time: i64, now: WallMillis, retention_ms: i64) -> bool {
    is_within(time, now, retention_ms.min(HOUR_MS))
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
            Some(manifest) => self.remember(&manifest),
            None => drop(self.history.remove(&id)),
        }
    }

    pub(super) fn remember(&mut self, manifest: &Manifest) {
        let Manifest { id, time, image, tail: start, .. } = *manifest;
        for key in manifest.keys() {
            let (first, last) = self.spans.entry(key).or_insert((id, id));
            (*first, *last) = (id.min(*first), id.max(*last));
        }
        let tail =
            manifest.partitions.iter().filter_map(|entry| entry.tail).chain(start.map(TailStart::range)).collect();
        let (has_undo, is_base) =
            (!manifest.undo.is_empty() || manifest.drops_topic, start.is_some_and(|start| start.is_base));
        self.history.insert(id, Some(Kept { time, image, has_undo, is_base, tail }));
    }

    /// The backups to keep, apart from the last two.
    fn unexpired(&self, now: WallMillis, retention_ms: i64) -> BTreeSet<BackupId> {
        let all: Vec<(BackupId, &Kept)> =
            self.history.iter().filter_map(|(id, kept)| Some((*id, kept.as_ref()?))).collect();
        // No backup is younger than the next, whatever a clock that ran ahead has recorded.
        let mut times: Vec<_> = all.iter().map(|(id, kept)| (*id, kept.time)).collect();
        for index in (1..times.len()).rev() {
            times[index - 1].1 = times[index - 1].1.min(times[index].1);
        }
        let mut kept = retained(&times, now, retention_ms);
        for (index, (id, backup)) in
            all.iter().enumerate().filter(|(index, _)| is_within(times[*index].1.0, now, retention_ms))
        {
            if backup.has_undo {
                // The metadata of the one before keeps the topic's tiered segments.
                kept.extend([*id, all[index.saturating_sub(1)].0]);
            }
            kept.extend(backup.is_base.then_some(*id));
        }
        kept
    }

    fn needed_tail(&self) -> BTreeSet<TailRange> {
        self.history.values().flatten().flat_map(|kept| kept.tail.iter().copied()).collect()
    }

    pub(super) fn prune(&mut self) {
        if self.history.values().any(Option::is_none) {
            return;
        }
        let round = self.round.as_mut().expect("a round is under way");
        let (now, is_complete, mut unused) =
            (round.cut.time, round.omitted.is_empty(), std::mem::take(&mut round.written));
        let retention_ms = if planted::is("backups-ignore-their-retention") { 0 } else { self.limits.retention_ms };
        let mut kept = self.unexpired(now, retention_ms);
        let oldest = kept.first().filter(|_| retention_ms > 0 && self.covers_retention(now));
        self.oldest_image = oldest.and_then(|id| Some(self.history.get(id)?.as_ref()?.image));
        kept.extend(self.kept.iter().map(|manifest| manifest.id));
        let tail_start = self.tail_start();
        self.history.retain(|id, _| kept.contains(id));
        let unnamed = self.spans.extract_if(.., |_, (first, last)| kept.range(*first..=*last).next().is_none());
        // Until the backups of an earlier generation expire, they still name what this one has inherited.
        unused
            .extend(unnamed.map(|(key, _)| key).filter(|key| key.writer() == self.writer || self.has_replaced_earlier));
        // A sweep finds what is left of chains that have ended.
        let expired_tail = tail_start.zip(self.tail_start()).into_iter();
        let expired_tail =
            expired_tail.flat_map(|((chain, from), (_, until))| (from..until).map(move |number| (chain, number)));
        let expired_tail = expired_tail.map(|(chain, number)| Key::Data(self.writer, chain, number));
        self.steps.push_back(Step::DeleteAll(self.unneeded(unused.into_iter().chain(expired_tail))));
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

    /// The chain of the newest backup, and its first object that the restore of any kept backup replays.
    fn tail_start(&self) -> Option<(BackupId, u32)> {
        let chain = self.kept.first()?.tail?.chain;
        let open = self.needed_tail().into_iter().filter(|range| range.chain == chain && range.until == u32::MAX);
        open.map(|range| (chain, range.from)).min()
    }

    /// Deletes what crashes, late writes and earlier generations have left, and notes what is missing, so that it is uploaded again.
    pub(super) fn sweep(&mut self, listed: &KeySet) {
        self.note_missing(listed);
        self.examined.postponed.clear();
        let cut = &self.round.as_ref().expect("a round is under way").cut;
        let is_backed_up = |partition: &PartitionCut| {
            self.kept.first().is_some_and(|newest| newest.entry(partition.id).is_some())
                || matches!(partition.state, State::Other(Some(leader)) if listed.contains(Key::Latest(self.writer_of(leader))))
        };
        let replaces_earlier = self.covers_retention(cut.time) && cut.partitions.iter().all(is_backed_up);
        let is_expired = |key: &Key| match *key {
            Key::Latest(_) | Key::Heartbeat(_) => false,
            Key::Manifest(writer, id) | Key::Data(writer, id, _) => {
                writer == self.writer && !is_recent(id.time().0, cut.time, self.limits.retention_ms)
            }
        };
        self.steps.push_back(Step::DeleteAll(self.unneeded(listed.iter().filter(is_expired))));
        let is_earlier = |key: &Key| replaces_earlier && key.writer().generation < self.writer.generation;
        self.earlier = self.unneeded(listed.iter().filter(is_earlier));
        self.has_replaced_earlier = replaces_earlier;
        if self.earlier != KeySet::default() {
            self.read_inheritors(listed);
        }
    }

    /// Any other broker may be the one that was restored. A backup reuses only objects of the one before it, so its oldest names all.
    fn read_inheritors(&mut self, listed: &KeySet) {
        let mut oldest = BTreeMap::<Writer, Option<BackupId>>::new();
        for key in listed.iter() {
            match key {
                _ if key.writer() == self.writer || key.writer().generation < self.writer.generation => {}
                Key::Manifest(writer, id) => drop(oldest.entry(writer).or_default().get_or_insert(id)),
                Key::Latest(writer) => drop(oldest.entry(writer).or_default()),
                Key::Heartbeat(_) | Key::Data(..) => {}
            }
        }
        let reads: Option<Vec<Step>> =
            oldest.into_iter().map(|(writer, id)| Some(Step::GetInheritor(writer, id?))).collect();
        self.steps.extend(reads.into_iter().flat_map(|reads| reads.into_iter().chain([Step::DeleteEarlier])));
    }

    /// Without that manifest, the earlier generations stay until the next sweep.
    pub(super) fn note_inheritor(&mut self, writer: Writer, id: BackupId, bytes: Option<&[u8]>) {
        match bytes.and_then(|bytes| Manifest::decode(bytes, writer, id).ok()) {
            Some(manifest) => manifest.keys().into_iter().for_each(|key| self.earlier.remove(key)),
            None => self.earlier = KeySet::default(),
        }
    }

    pub(super) fn note_missing(&mut self, listed: &KeySet) {
        // A damaged object is listed.
        let is_lost = |key: &Key| !listed.contains(*key) || self.missing.contains(key);
        self.missing = self.kept.iter().flat_map(Manifest::keys).filter(is_lost).collect();
    }

    fn unneeded(&self, keys: impl Iterator<Item = Key>) -> KeySet {
        let tail = self.needed_tail();
        let is_needed = |key: &Key| match *key {
            _ if self.spans.contains_key(key) => true,
            Key::Data(writer, chain, number) => {
                let of_chain =
                    TailRange { chain, from: 0, until: 0 }..=TailRange { chain, from: number, until: u32::MAX };
                writer == self.writer && tail.range(of_chain).any(|range| range.contains(chain, number))
            }
            Key::Latest(_) | Key::Heartbeat(_) | Key::Manifest(..) => false,
        };
        keys.filter(|key| !is_needed(key)).collect()
    }

    pub(super) fn delete_next(&mut self, mut keys: KeySet) {
        let Some(first) = keys.iter().next() else { return };
        keys.remove(first);
        self.steps.push_front(Step::DeleteAll(keys));
        self.steps.push_front(Step::Delete(first));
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
