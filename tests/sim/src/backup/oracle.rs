//! Restores from the store after each of its changes. Invariants:
//!
//! - Each partition is at least as new as in the last completed backup of any of its leaders.
//! - A compacted partition has exactly the live keys that it had at some cut, and a tiered one every record above its tiered part.
//! - A broker that has completed two backups has two intact ones, and every backup within the retention is intact.
//! - Once faults and writes stop, the backup is current, and the store has nothing but the last two manifests and their objects.
//!   No object has bytes that the newest manifests do not name.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_store_logic::backup::{Blob, Entry, Key, Manifest, PartitionId, Writer, decompress_image, select};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::partition::{Kind, Partition, Record};
use crate::violation::{Checked, Violation, promise};

pub(super) type Objects = BTreeMap<String, Bytes>;
/// A partition's leader epoch and end.
pub(super) type Position = (PartitionId, LeaderEpoch, Offset);

#[derive(Debug, Default)]
pub(super) struct Oracle {
    cuts: BTreeMap<Position, Vec<Record>>,
    completed: BTreeMap<PartitionId, Position>,
    manifests: BTreeMap<Writer, BTreeSet<Key>>,
    /// Every object that the brokers have tried to write.
    pub(super) sent: BTreeSet<Key>,
    /// The keys at the last check, unless a backup has completed since.
    checked: Vec<String>,
    /// By key and content. Decoding every manifest at every check would take most of a run.
    decoded: RefCell<BTreeMap<(Key, Bytes), Option<Decoded>>>,
}

#[derive(Debug)]
struct Decoded {
    manifest: Rc<Manifest>,
    keys: Vec<String>,
}

impl Oracle {
    pub(super) fn note_cut(&mut self, partition: &Partition) -> Position {
        let position = (partition.id, partition.epoch, partition.end());
        self.cuts.insert(position, partition.records.clone());
        position
    }

    pub(super) fn note_completed(&mut self, written: &[Key], cut: &[Position]) {
        for key in written.iter().filter(|key| matches!(key, Key::Manifest(..))) {
            self.manifests.entry(key.writer()).or_default().insert(*key);
        }
        for position in cut {
            let known = self.completed.entry(position.0).or_insert(*position);
            *known = (*known).max(*position);
        }
        self.checked.clear();
    }

    /// The objects of each broker's newest intact backup, among those whose cuts this cluster has taken.
    pub(super) fn needed(&self, objects: &Objects) -> BTreeSet<String> {
        let own = self
            .intact_manifests(objects)
            .into_iter()
            .filter(|manifest| self.sent.contains(&Key::Manifest(manifest.writer, manifest.id)));
        let newest: BTreeMap<Writer, Rc<Manifest>> = own.map(|manifest| (manifest.writer, manifest)).collect();
        newest.values().flat_map(|manifest| manifest.keys()).map(|key| key.to_string()).collect()
    }

    pub(super) fn check(&mut self, objects: &Objects, partitions: &[Partition], retained_from: WallMillis) -> Checked {
        if objects.keys().eq(&self.checked) {
            return Ok(());
        }
        self.checked = objects.keys().cloned().collect();
        let intact = self.intact_manifests(objects);
        for (writer, written) in &self.manifests {
            let count = intact.iter().filter(|manifest| manifest.writer == *writer).count();
            promise!(count >= written.len().min(2), "{writer:?} has {count} intact backups of {}", written.len());
            for key in written.iter().filter(|key| matches!(key, Key::Manifest(_, id) if id.time() > retained_from)) {
                promise!(
                    intact.iter().any(|one| Key::Manifest(one.writer, one.id) == *key),
                    "{key} has not expired, and is not intact"
                );
            }
        }
        let newest: BTreeMap<Writer, &Manifest> =
            intact.iter().map(|manifest| (manifest.writer, &**manifest)).collect();
        let Some(selection) = select(&newest.into_values().collect::<Vec<_>>()) else { return Ok(()) };
        let image = read(objects, selection.metadata.writer, &selection.metadata.image)?;
        let image = decompress_image(&image).map_err(broken)?;
        for (partition, tiered) in partitions.iter().zip(image.as_chunks::<8>().0) {
            let chosen = selection.partitions.get(&partition.id);
            let restored = chosen.map(|(_, entry)| (entry.id, entry.leader_epoch, entry.end));
            let completed = self.completed.get(&partition.id).copied();
            promise!(restored >= completed, "a restore gives {restored:?} after the backup of {completed:?}");
            if let Some((manifest, entry)) = chosen {
                let records = records(objects, manifest.writer, entry)?;
                self.compare(partition.kind, entry, &records, i64::from_be_bytes(*tiered) as usize)?;
            }
        }
        Ok(())
    }

    pub(super) fn check_settled(&self, objects: &Objects, partitions: &[Partition]) -> Checked {
        let intact = self.intact_manifests(objects);
        let newest: BTreeMap<Writer, &Manifest> =
            intact.iter().map(|manifest| (manifest.writer, &**manifest)).collect();
        let entries = newest.values().flat_map(|manifest| &manifest.partitions);
        let mut stored: Vec<Position> = entries.map(|entry| (entry.id, entry.leader_epoch, entry.end)).collect();
        stored.sort();
        let current: Vec<Position> = partitions.iter().map(|one| (one.id, one.epoch, one.end())).collect();
        promise!(stored == current, "the backups have {stored:?}, and the partitions are at {current:?}");
        promise!(intact.len() == 2 * newest.len(), "{} brokers have {} manifests", newest.len(), intact.len());
        check_no_dead_bytes(objects, &newest)?;
        let named = intact.iter().flat_map(|manifest| manifest.keys()).chain(newest.into_keys().map(Key::Latest));
        let named: BTreeSet<String> = named.map(|key| key.to_string()).collect();
        let left: Vec<&String> = objects.keys().filter(|key| !named.contains(*key)).collect();
        promise!(left.is_empty(), "no manifest names {left:?}");
        Ok(())
    }

    fn compare(&self, kind: Kind, entry: &Entry, restored: &[(usize, Record)], tiered: usize) -> Checked {
        let position = (entry.id, entry.leader_epoch, entry.end);
        let written = self.cuts.get(&position).ok_or_else(|| Violation(format!("no cut was at {position:?}")))?;
        let written: Vec<(usize, Record)> = written.iter().copied().enumerate().collect();
        let view = |records: &[(usize, Record)]| match kind {
            Kind::Compacted => {
                let newest: BTreeMap<u8, _> = records.iter().map(|record| (record.1.0, *record)).collect();
                newest.into_values().filter(|(_, (_, value))| value.is_some()).collect()
            }
            Kind::Tiered => records.iter().copied().filter(|(offset, _)| *offset >= tiered).collect(),
            Kind::Plain => Vec::new(),
        };
        let (restored, written): (Vec<_>, Vec<_>) = (view(restored), view(&written));
        promise!(restored == written, "{position:?} is restored as {restored:?}, and had {written:?}");
        Ok(())
    }

    /// The manifests whose objects are all there, oldest first for each broker.
    fn intact_manifests(&self, objects: &Objects) -> Vec<Rc<Manifest>> {
        let mut decoded = self.decoded.borrow_mut();
        let if_intact = |(key, bytes): (&String, &Bytes)| {
            let key @ Key::Manifest(writer, id) = Key::parse(key)? else { return None };
            let decode = || {
                let manifest = Rc::new(Manifest::decode(bytes, writer, id).ok()?);
                Some(Decoded { keys: manifest.keys().iter().map(Key::to_string).collect(), manifest })
            };
            let Decoded { manifest, keys } = decoded.entry((key, bytes.clone())).or_insert_with(decode).as_ref()?;
            keys.iter().all(|key| objects.contains_key(key)).then(|| Rc::clone(manifest))
        };
        objects.iter().filter_map(if_intact).collect()
    }
}

fn check_no_dead_bytes(objects: &Objects, newest: &BTreeMap<Writer, &Manifest>) -> Checked {
    let blobs = newest.values().flat_map(|manifest| manifest.blobs());
    let named: usize = blobs.map(|blob| blob.size as usize).sum();
    let data = objects.iter().filter(|(key, _)| matches!(Key::parse(key), Some(Key::Data(..))));
    let stored: usize = data.map(|(_, bytes)| bytes.len()).sum();
    promise!(stored == named, "the store has {stored} bytes of data, and the newest manifests name {named}");
    Ok(())
}

pub(super) fn read(objects: &Objects, writer: Writer, blob: &Blob) -> Result<Bytes, Violation> {
    let range = blob.range();
    let bytes = objects[&blob.key(writer).to_string()].slice(range.start as usize..range.end as usize);
    blob.verify(&bytes).map_err(broken)?;
    Ok(bytes)
}

pub(super) fn records(objects: &Objects, writer: Writer, entry: &Entry) -> Result<Vec<(usize, Record)>, Violation> {
    let mut records = Vec::new();
    for piece in &entry.pieces {
        for batch in BatchIter::new(read(objects, writer, &piece.blob)?) {
            let batch = batch.map_err(broken)?;
            // A replay of the tail may have moved the end.
            if batch.header().base_offset >= piece.end {
                break;
            }
            for record in batch.records(1 << 16).map_err(broken)? {
                let record = record.map_err(broken)?;
                let value = record.value.as_ref().and_then(|value| Some(u64::from_be_bytes(*value.first_chunk()?)));
                let key = record.key.as_ref().and_then(|key| key.first().copied()).unwrap_or_default();
                records.push((batch.offset_of(&record).0 as usize, (key, value)));
            }
        }
    }
    promise!(records.is_sorted_by(|one, next| one.0 < next.0), "the pieces of {:?} overlap", entry.id);
    Ok(records)
}

fn broken(error: impl std::fmt::Display) -> Violation {
    Violation(format!("an object of a backup is damaged: {error}"))
}
