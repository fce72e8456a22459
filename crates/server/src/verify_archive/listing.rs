//! The objects in a topic's directory of the archive.

use std::collections::BTreeMap;

use stream_admin::time::parse_moment;
use stream_store::{Store, StoreError};
use stream_store_logic::archive::ArchivedPartition;

use super::PartitionKey;

pub(crate) const DAY_MS: i64 = 86_400_000;

/// An object with a name that a broker writes.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    pub(crate) key: String,
    pub(crate) first_offset: i64,
    /// The start of the day in its name (milliseconds since 1970). It has no record of a later day.
    pub(crate) day: i64,
}

/// An object that is a finding by itself.
pub(crate) struct BadObject {
    pub(crate) key: String,
    pub(crate) problem: String,
}

#[derive(Default)]
pub(crate) struct Listing {
    /// In the order of their offsets.
    objects: BTreeMap<PartitionKey, Vec<Object>>,
    /// Other keys that the manual's queries would read.
    foreign_keys: Vec<String>,
}

impl Listing {
    pub(crate) async fn read(store: &Store, topic: &str) -> Result<Listing, StoreError> {
        let mut listing = Listing::default();
        for listed in store.list(topic).await? {
            match parse(topic, &listed.key) {
                Some((partition, object)) => listing.objects.entry(partition).or_default().push(object),
                None if listed.key.ends_with(".jsonl.gz") => listing.foreign_keys.push(listed.key),
                None => {}
            }
        }

        // Keys sort by date, which need not be the order of the offsets.
        for objects in listing.objects.values_mut() {
            objects.sort_by_key(|object| object.first_offset);
        }
        Ok(listing)
    }

    pub(crate) fn len(&self) -> usize {
        self.objects.values().map(Vec::len).sum()
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.objects.keys().copied()
    }

    pub(crate) fn of(&self, partition: PartitionKey) -> &[Object] {
        self.objects.get(&partition).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn foreign(&self) -> Vec<BadObject> {
        let problem = "has a name that no broker writes";
        self.foreign_keys.iter().map(|key| BadObject { key: key.clone(), problem: problem.to_owned() }).collect()
    }
}

fn parse(topic: &str, key: &str) -> Option<(PartitionKey, Object)> {
    let topic_id = ArchivedPartition::parse_topic_id(key)?;
    let (partition, first) = ArchivedPartition::parse_key(topic_id, key)?;
    let (date, _) = key.strip_prefix(topic)?.strip_prefix("/date=")?.split_once('/')?;
    let day = parse_moment(date, 0).ok()?;

    // The parsers also accept other spellings of the same name.
    let archived = ArchivedPartition { topic: topic.to_owned(), topic_id, partition };
    if archived.key(first, u32::try_from(day / DAY_MS).ok()?) != key || first.get() < 0 {
        return None;
    }
    Some(((topic_id, partition.get()), Object { key: key.to_owned(), first_offset: first.get(), day }))
}
