//! Invariants of tiered storage.
//!
//! - Every committed record that retention and DeleteRecords have left is on the leader's disk or in the committed manifest, unchanged.
//!   Without unclean elections, the same holds for every in-sync replica.
//! - Every object that the committed manifest, one of the last two backups or the oldest kept one refers to is in the store and intact.
//! - Only the current leader commits.
//! - Retention deletes only records that are old or in excess, and archived.
//! - Once faults stop, every closed segment is uploaded, the manifest agrees with the log, and all garbage is deleted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::batch::{BatchHeader, BatchIter};
use stream_store_logic::tier::{Manifest, ManifestLoader, PartitionView, SegmentIndex, SegmentState};
use stream_types::{Offset, TieredRange};

use super::cluster::leader_of;
use super::replica::failed;
use super::{KEY, World};
use crate::violation::{Checked, Violation, promise};

impl World<'_> {
    pub(super) fn check(&self) -> Checked {
        let remote = self.committed().map(|range| self.remote_batches(range)).transpose()?.unwrap_or_default();
        for (index, replica) in self.replicas.iter().enumerate() {
            if index == self.leader || (replica.is_in_sync && !self.config.has_unclean_elections) {
                let (log_start, local_start) = (replica.reader().log_start(), replica.reader().local_start());
                promise!(log_start <= self.floor, "{index} has lost the records from {} to {log_start}", self.floor);
                self.check_remote(&remote, local_start)?;
            }
        }
        let mut backups = self.backups.clone();
        backups.sort_unstable();
        let mut verified = Vec::from_iter(self.committed());
        for image in backups.iter().rev().take(2).chain(&self.oldest_backup()) {
            if let Some(range) = self.images[*image].tiered(KEY.topic_id, KEY.partition)
                && !verified.contains(&range)
            {
                verified.push(range);
                self.remote_batches(range).map_err(|violation| Violation(format!("in a backup, {violation}")))?;
            }
        }
        Ok(())
    }

    /// Runs before the accepted commit is recorded.
    pub(super) fn check_commit(&mut self, broker: usize, range: TieredRange) -> Checked {
        let claimed = (broker, range.manifest.leader_epoch);
        promise!(leader_of(self.image()) == Some(claimed), "the former leader {claimed:?} has committed a manifest");
        if self.committed().is_some_and(|before| range.end < before.end) {
            self.trace.outcome("tier/cut-back");
        }
        if range.start <= self.floor {
            return Ok(());
        }
        let (_, newest) = self.history.range(..range.start).next_back().ok_or_else(|| failed("nothing expired"))?;
        let age = self.now().wall.0 - header(newest).max_timestamp;
        let bytes: usize = self.history.range(range.start..).map(|(_, batch)| batch.len()).sum();
        let is_old = self.config.retention_ms.is_some_and(|limit| age > limit);
        let is_excess = self.config.retention_bytes.is_some_and(|limit| bytes as u64 >= limit);
        promise!(is_old || is_excess, "records below {} are deleted at age {age}, leaving {bytes} bytes", range.start);
        promise!(!self.config.has_archive || range.start <= self.archived, "{} is not archived yet", range.start);
        self.trace.outcome("tier/expired");
        self.floor = range.start;
        Ok(())
    }

    pub(super) fn check_settled(&mut self) -> Checked {
        let range = self.committed().ok_or_else(|| failed("nothing was uploaded"))?;
        self.check_remote(&self.remote_batches(range)?, range.end)?;
        let (now, policy, leader) = (self.now().wall, self.policy(self.leader), &mut self.replicas[self.leader]);
        let view = PartitionView::of(&leader.reader(), policy).map_err(failed)?;
        let uploader = &mut leader.leadership.as_mut().ok_or_else(|| failed("the leader has no uploader"))?.uploader;
        promise!(uploader.problem().is_none(), "the uploader has a problem: {:?}", uploader.problem());
        promise!(uploader.backlog(now, &view).segments == 0, "segments above {} are not uploaded", range.end);
        promise!(range.end <= view.log_end, "the manifest ends at {}, after the log", range.end);
        let manifest = self.load(range)?;
        let ids = || manifest.segments().map(|segment| &segment.id);
        let listed: BTreeSet<String> = ids().flat_map(|id| [KEY.log(id), KEY.index(id), KEY.state(id)]).collect();
        for key in self.store.objects().keys().filter(|key| !listed.contains(*key)) {
            let name = key.rsplit('/').next().unwrap_or_default();
            let numbers: Vec<i64> = name.split(['-', '.']).filter_map(|part| part.parse().ok()).collect();
            let is_needed = match numbers[..] {
                [_, end, _, sequence] => end > range.end.0 || sequence > range.manifest.sequence,
                [sequence, ..] => sequence >= ids().next().map_or(range.manifest.sequence + 1, |id| id.sequence),
                _ => false,
            };
            promise!(is_needed, "{key} was never deleted");
        }
        Ok(())
    }

    pub(super) fn object(&self, key: &str) -> Result<&Bytes, Violation> {
        self.store.objects().get(key).ok_or_else(|| Violation(format!("{key} is missing")))
    }

    pub(super) fn load(&self, range: TieredRange) -> Result<Manifest, Violation> {
        let mut loader = ManifestLoader::new(KEY, range, None);
        while let Some(key) = loader.next_key() {
            loader.accept(self.object(&key)?).map_err(failed)?;
        }
        loader.finish().map_err(failed)
    }

    /// The required batches below `end` are in `remote`.
    fn check_remote(&self, remote: &BTreeMap<Offset, Bytes>, end: Offset) -> Checked {
        for (offset, batch) in self.history.range(..end).filter(|_| end > self.floor) {
            let is_deleted = header(batch).next_offset() <= self.floor;
            promise!(is_deleted || remote.get(offset) == Some(batch), "the batch at {offset} is not in the store");
        }
        Ok(())
    }

    /// The batches that a reader finds through a manifest.
    fn remote_batches(&self, range: TieredRange) -> Result<BTreeMap<Offset, Bytes>, Violation> {
        let mut batches = BTreeMap::new();
        for segment in self.load(range)?.segments() {
            let (id, object) = (&segment.id, self.object(&KEY.log(&segment.id))?);
            promise!(object.len() as u64 == segment.size, "{id:?} has another size than its manifest says");
            SegmentIndex::decode(self.object(&KEY.index(id))?, id).map_err(failed)?;
            SegmentState::decode(self.object(&KEY.state(id))?, id).map_err(failed)?;
            for batch in BatchIter::new(object.clone()) {
                let batch = batch.map_err(failed)?;
                let offset = batch.header().base_offset;
                let is_new = offset >= segment.end || batches.insert(offset, batch.bytes().clone()).is_none();
                promise!(is_new, "two segments have the batch at {offset}");
            }
        }
        Ok(batches)
    }
}

fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).expect("the simulator built it")
}
