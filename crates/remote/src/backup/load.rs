//! Reading manifests: this broker's own at the start, and those of the brokers that have taken over its partitions.

use std::collections::BTreeSet;

use stream_types::NodeId;

use super::cut::State;
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Latest, Manifest};
use super::retention::Needs;
use super::{Backup, Step};

/// How many manifests a broker keeps whatever their age.
pub(super) const KEPT: usize = 2;

impl Backup {
    pub(super) fn writer_of(&self, node: NodeId) -> Writer {
        Writer { node, ..self.writer }
    }

    pub(super) fn note_manifests(&mut self, keys: &[String]) {
        for key in keys {
            if let Some(Key::Manifest(writer, id)) = Key::parse(key)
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
            self.steps.push_front(Step::LoadNext);
            self.steps.push_front(Step::GetManifest(self.writer.node, id));
        }
    }

    /// A damaged manifest is ignored. If it is this broker's own, a sweep deletes it after the next backup.
    pub(super) fn note_manifest(&mut self, node: NodeId, id: BackupId, bytes: &[u8]) {
        let Ok(manifest) = Manifest::decode(bytes, self.writer_of(node), id) else { return };
        if node == self.writer.node {
            self.completed_at = self.completed_at.max(Some(manifest.time));
            self.history.insert(id, Some(Needs::of(&manifest)));
            self.kept.push(manifest);
        } else if let (Some(round), Some(own)) = (&mut self.round, self.kept.first()) {
            let superseded = own
                .partitions
                .iter()
                .filter(|own| manifest.entry(own.id).is_some_and(|other| other.leader_epoch > own.leader_epoch));
            round.released.extend(superseded.map(|entry| entry.id));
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
