//! Reading manifests: this broker's own at the start, those of the brokers that have taken over its partitions, and
//! those whose partitions it has taken over.

use std::collections::BTreeSet;

use stream_types::NodeId;

use super::collect::Donor;
use super::cut::State;
use super::keys::{BackupId, Key, KeySet, Writer};
use super::manifest::{Latest, Manifest, PartitionId};
use super::{Backup, Step};

/// How many manifests a broker keeps whatever their age.
pub(super) const KEPT: usize = 2;

impl Backup {
    pub(super) fn writer_of(&self, node: NodeId) -> Writer {
        Writer { node, ..self.writer }
    }

    pub(super) fn note_manifests(&mut self, keys: &KeySet) {
        for key in keys.iter() {
            if let Key::Manifest(writer, id) = key
                && writer == self.writer
            {
                self.history.insert(id, None);
            }
        }
    }

    pub(super) fn note_latest(&mut self, node: NodeId, bytes: &[u8]) {
        let Ok(latest) = Latest::decode(bytes) else { return };

        if node == self.writer.node {
            // A listing may be incomplete.
            self.history.insert(latest.id, None);
            self.completed_at = Some(latest.time);
        } else {
            self.steps.push_front(Step::GetManifest(node, latest.id));
        }
    }

    pub(super) fn load_next(&mut self) {
        if self.kept.len() < KEPT
            && let Some((&id, _)) = self.history.iter().rfind(|(_, needs)| needs.is_none())
        {
            self.history.remove(&id);
            self.last_id = self.last_id.max(id);

            // Pushed in reverse: the manifest is read first, and only an intact one counts towards `KEPT`.
            self.steps.push_front(Step::LoadNext);
            self.steps.push_front(Step::GetManifest(self.writer.node, id));
        }
    }

    /// A damaged manifest is ignored. If it is this broker's own, a sweep deletes it after the next backup.
    pub(super) fn note_manifest(&mut self, node: NodeId, id: BackupId, bytes: &[u8]) {
        let Ok(manifest) = Manifest::decode(bytes, self.writer_of(node), id) else { return };

        if node == self.writer.node {
            // Not the highest time: an older backup may be from a clock that ran ahead.
            if self.kept.is_empty() {
                self.completed_at = self.completed_at.max(Some(manifest.time));
            }
            self.remember(&manifest);
            self.kept.push(manifest);
        } else if let (Some(round), Some(own)) = (&mut self.round, self.kept.first()) {
            // A partition leaves this backup only when the backup of a later leader has it.
            for entry in &own.partitions {
                let Some(other) = manifest.entry(entry.id) else { continue };

                // The tail may have continued the entry in a later epoch, if leadership has gone back and forth.
                let in_tail = round.cut.tail.as_ref().and_then(|tail| tail.stored.get(&entry.id).copied());
                if other.leader_epoch > entry.leader_epoch && Some((other.leader_epoch, other.end)) >= in_tail {
                    round.released.insert(entry.id);
                }
            }
        }
    }

    /// The large logs that this broker leads, and that its previous backup does not have up to date.
    pub(super) fn taken_over(&self) -> BTreeSet<PartitionId> {
        let is_backed_up =
            |id| self.kept.first().and_then(|own| own.entry(id)).is_some_and(|entry| entry.as_of.is_none());
        let partitions = self.round.iter().flat_map(|round| &round.cut.partitions);
        let large = partitions.filter(|partition| match &partition.state {
            State::Led(log) => log.from < log.end && log.size() >= Some(self.limits.pack_bytes as u64),
            State::Unavailable | State::Other(_) => false,
        });
        large.map(|partition| partition.id).filter(|id| !is_backed_up(*id)).collect()
    }

    pub(super) fn note_donors(&mut self, keys: &KeySet) {
        for key in keys.iter() {
            if let Key::Latest(writer) = key
                && writer != self.writer
            {
                self.steps.push_front(Step::GetDonorLatest(writer));
            }
        }
    }

    /// Any backup will do, because a piece is copied only if it equals the log. The newest probably has most.
    pub(super) fn note_donor(&mut self, writer: Writer, id: BackupId, bytes: &[u8]) {
        let wanted = self.taken_over();
        let Ok(manifest) = Manifest::decode(bytes, writer, id) else { return };
        let Some(round) = &mut self.round else { return };

        let rank = |Donor { writer, entry }: &Donor| (writer.generation, entry.leader_epoch, entry.end);
        for entry in manifest.partitions.into_iter().filter(|entry| wanted.contains(&entry.id)) {
            let donor = Donor { writer, entry };
            if round.donors.get(&donor.entry.id).is_none_or(|known| rank(known) < rank(&donor)) {
                round.donors.insert(donor.entry.id, donor);
            }
        }
    }

    /// The brokers that lead partitions which are still in this broker's backup.
    pub(super) fn successors(&self) -> BTreeSet<NodeId> {
        let (Some(round), Some(own)) = (&self.round, self.kept.first()) else { return BTreeSet::new() };
        let held = round.cut.partitions.iter().filter(|partition| own.entry(partition.id).is_some());
        let leaders = held.filter_map(|partition| match partition.state {
            State::Other(leader) => leader,
            State::Led(_) | State::Unavailable => None,
        });
        leaders.filter(|node| *node != self.writer.node).collect()
    }
}
