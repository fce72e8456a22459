//! The names of a backup's objects. Manifests have a directory of their own, so that restore needs only a short listing.
//!
//! ```text
//! backup/manifests/{generation}/{node}/latest.json.gz
//! backup/manifests/{generation}/{node}/{id}.json.gz
//! backup/data/{generation}/{node}/{id}-{number}
//! ```

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use stream_types::{NodeId, WallMillis};

pub(super) const ROOT: &str = "backup";
/// The directory of all brokers' manifests.
pub const MANIFESTS: &str = "backup/manifests";
const DATA: &str = "backup/data";
const SUFFIX: &str = ".json.gz";

/// A broker, in one generation of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Writer {
    /// Rises with each restore.
    pub generation: u64,
    /// The broker.
    pub node: NodeId,
}

/// Orders the backups of a broker: the time in milliseconds, unless the clock went back, and 16 bits that identify the process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct BackupId(pub u64);

/// One object. Keys sort in the order in which they may be deleted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key {
    /// Names the newest manifest, and when it was last found to be current.
    Latest(Writer),
    /// Shows that a continuous backup runs, and how far its chain goes.
    Heartbeat(Writer),
    /// A manifest.
    Manifest(Writer, BackupId),
    /// The metadata image, or pieces of logs. With the id of a chain, an object of the tail.
    Data(Writer, BackupId, u32),
}

/// Keys in their order. A chain has an object for each second, so 64 numbers share an entry: 90 days take a few megabytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeySet(BTreeMap<Key, u64>);

impl KeySet {
    /// Adds a key.
    pub fn insert(&mut self, key: Key) {
        let (first, bit) = KeySet::place(key);
        *self.0.entry(first).or_default() |= bit;
    }

    pub(super) fn remove(&mut self, key: Key) {
        let (first, bit) = KeySet::place(key);
        if let Some(bits) = self.0.get_mut(&first) {
            *bits &= !bit;
            if *bits == 0 {
                self.0.remove(&first);
            }
        }
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        let (first, bit) = KeySet::place(key);
        self.0.get(&first).is_some_and(|bits| bits & bit != 0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Key> {
        self.0.iter().flat_map(|(&first, &bits)| {
            (0..u64::BITS).filter(move |index| bits >> index & 1 != 0).map(move |index| match first {
                Key::Data(writer, id, number) => Key::Data(writer, id, number + index),
                _ => first,
            })
        })
    }

    fn place(key: Key) -> (Key, u64) {
        match key {
            Key::Data(writer, id, number) => {
                (Key::Data(writer, id, number - number % u64::BITS), 1 << (number % u64::BITS))
            }
            _ => (key, 1),
        }
    }
}

impl FromIterator<Key> for KeySet {
    fn from_iter<I: IntoIterator<Item = Key>>(keys: I) -> KeySet {
        let mut set = KeySet::default();
        keys.into_iter().for_each(|key| set.insert(key));
        set
    }
}

impl Writer {
    pub(super) fn manifest_directory(self) -> String {
        format!("{MANIFESTS}/{}/{}", self.generation, self.node)
    }
}

impl BackupId {
    /// When the backup began, unless the clock had gone back. Its manifest has the time for certain.
    pub fn time(self) -> WallMillis {
        WallMillis((self.0 >> 16).cast_signed())
    }

    /// A higher id, of the process that `run` stands for.
    #[must_use]
    pub fn next(self, now: WallMillis, run: u16) -> BackupId {
        let millis = u64::try_from(now.0).unwrap_or(0).max((self.0 >> 16) + 1);
        BackupId((millis.min(u64::MAX >> 16) << 16) | u64::from(run))
    }
}

impl Key {
    /// `None` for an object that no backup has written.
    pub fn parse(text: &str) -> Option<Key> {
        let [_, _, generation, node, name] = text.split('/').collect::<Vec<_>>()[..] else { return None };
        let writer = Writer { generation: generation.parse().ok()?, node: NodeId(node.parse().ok()?) };
        let key = match (name.strip_suffix(SUFFIX), name.split_once('-')) {
            (Some("latest"), _) => Key::Latest(writer),
            (Some("heartbeat"), _) => Key::Heartbeat(writer),
            (Some(id), _) => Key::Manifest(writer, BackupId(id.parse().ok()?)),
            (None, Some((id, number))) => Key::Data(writer, BackupId(id.parse().ok()?), number.parse().ok()?),
            (None, None) => return None,
        };
        (key.to_string() == text).then_some(key)
    }

    /// The broker that wrote it.
    pub fn writer(self) -> Writer {
        match self {
            Key::Latest(writer) | Key::Heartbeat(writer) | Key::Manifest(writer, _) | Key::Data(writer, ..) => writer,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Latest(writer) => write!(f, "{}/latest{SUFFIX}", writer.manifest_directory()),
            Key::Heartbeat(writer) => write!(f, "{}/heartbeat{SUFFIX}", writer.manifest_directory()),
            Key::Manifest(writer, id) => write!(f, "{}/{:020}{SUFFIX}", writer.manifest_directory(), id.0),
            Key::Data(Writer { generation, node }, id, number) => {
                write!(f, "{DATA}/{generation}/{node}/{:020}-{number}", id.0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_keeps_the_order_and_packs_the_objects_of_a_chain() {
        let (writer, id) = (Writer { generation: 1, node: NodeId(2) }, BackupId(3));
        let numbers = (1..86_400).chain([u32::MAX]).map(|number| Key::Data(writer, id, number));
        let keys: Vec<Key> = [Key::Latest(writer), Key::Manifest(writer, id)].into_iter().chain(numbers).collect();
        let mut set: KeySet = keys.iter().rev().copied().collect();
        assert!(set.iter().eq(keys.iter().copied()));
        assert_eq!(set.0.len(), 2 + 86_400 / 64 + 1);
        set.remove(keys[70]);
        assert_eq!([69, 70, 71].map(|index| set.contains(keys[index])), [true, false, true]);
    }
}
