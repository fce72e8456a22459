//! Reading manifests: this broker's own at the start, and those of the brokers that have taken over its partitions.

use std::collections::BTreeSet;

use stream_types::{NodeId, Uuid};

use super::cut::State;
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Latest, Manifest};
use super::{Backup, Step};

/// How many manifests a broker keeps.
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
                self.candidates.insert(id);
            }
        }
    }

    pub(super) fn note_latest(&mut self, node: NodeId, bytes: &[u8]) {
        let Ok(latest) = Latest::decode(bytes) else { return };
        if node == self.writer.node {
            // A listing may be incomplete.
            self.candidates.insert(latest.id);
            self.completed_at = Some(latest.time);
        } else {
            self.steps.push_front(Step::GetManifest(node, latest.id));
        }
    }

    pub(super) fn load_next(&mut self) {
        if self.kept.len() < KEPT
            && let Some(id) = self.candidates.pop_last()
        {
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

    /// Whether the loaded backup is that of another cluster. One with a configured id has the same id after it lost its disks, but it
    /// knows none of the old topic ids.
    pub(super) fn is_foreign(&self) -> bool {
        let (Some(round), Some(own), None) = (&self.round, self.kept.first(), &self.image) else { return false };
        let metadata = &round.cut.metadata;
        let topics: BTreeSet<Uuid> = round.cut.partitions.iter().map(|partition| partition.id.topic_id).collect();
        let is_known = |id: Uuid| topics.contains(&id) || metadata.deleted_topics.contains(&id);
        let shares_topic = own.partitions.is_empty() || own.partitions.iter().any(|entry| is_known(entry.id.topic_id));
        own.cluster_id != metadata.cluster_id || !shares_topic
    }
}
