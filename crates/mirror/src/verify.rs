//! Compares the records of one partition in both clusters.
//!
//! The two cleaners of a compacted topic differ legitimately. There a record may be on one side only, if each key ends with the same
//! value on both.

use std::collections::HashMap;

use bytes::Bytes;
use stream_codec::batch::RecordHeader;

/// A difference shows so much of a key.
const KEY_BYTES_MAX: usize = 256;

/// A record as a consumer gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<RecordHeader>,
    /// `None` above the last stable offset.
    pub is_committed: Option<bool>,
}

/// The comparison of one partition, in the order of offsets.
#[derive(Debug, Default)]
pub struct Comparison {
    is_compacted: bool,
    /// The offset of each key's last value in the source and here; `None` after a tombstone. A key that both have
    /// deleted has no entry, so that memory grows only with the live keys.
    last_values: HashMap<Vec<u8>, [Option<i64>; 2]>,
    /// Records that both have.
    pub compared: u64,
}

impl Comparison {
    /// For a partition with or without compaction.
    pub fn new(is_compacted: bool) -> Comparison {
        Comparison { is_compacted, ..Comparison::default() }
    }

    /// Takes what the source and this cluster have at one offset.
    ///
    /// # Errors
    /// The difference.
    pub fn add(&mut self, source: Option<&Record>, own: Option<&Record>) -> Result<(), String> {
        let Some(record) = source.or(own) else { return Ok(()) };
        let offset = record.offset;
        match (source, own) {
            (Some(source), Some(own)) => {
                if let Some(field) = differing_field(source, own) {
                    return Err(format!("offset {offset} differs in its {field}"));
                }
                self.compared += 1;
            }
            _ if self.is_compacted => {}
            (Some(_), None) => return Err(format!("offset {offset} is missing here")),
            (None, _) => return Err(format!("offset {offset} is missing in the source")),
        }
        let is_aborted = source.into_iter().chain(own).any(|record| record.is_committed == Some(false));
        if let Some(key) = record.key.as_ref().filter(|_| self.is_compacted && !is_aborted) {
            let sides = self.last_values.entry(key.to_vec()).or_default();
            for (last, record) in sides.iter_mut().zip([source, own]) {
                *last = record.map_or(*last, |record| record.value.as_ref().map(|_| offset));
            }
            if *sides == [None, None] {
                self.last_values.remove(&key[..]);
            }
        }
        Ok(())
    }

    /// The first key whose last values differ. Records that were written meanwhile may still explain it.
    pub fn differing_key(&self) -> Option<String> {
        self.first_key(|[source, own]| source != own)
    }

    /// The first key that has a value here, and none in the source.
    pub fn kept_key(&self) -> Option<String> {
        self.first_key(|[source, own]| source.is_none() && own.is_some())
    }

    fn first_key(&self, differs: impl Fn([Option<i64>; 2]) -> bool) -> Option<String> {
        let differing = self.last_values.iter().filter(|(_, offsets)| differs(**offsets));
        let (key, [source, own]) = differing.min_by_key(|(_, offsets)| **offsets)?;

        let shown = key[..key.len().min(KEY_BYTES_MAX)].escape_ascii();
        let rest = if key.len() > KEY_BYTES_MAX { "..." } else { "" };
        let describe = |last: &Option<i64>| last.map_or("absent".to_owned(), |offset| format!("at offset {offset}"));
        Some(format!(
            "a key's last value is {} in the source, and {} here: the key is \"{shown}{rest}\"",
            describe(source),
            describe(own)
        ))
    }
}

fn differing_field(source: &Record, own: &Record) -> Option<&'static str> {
    let fields = [
        ("key", source.key != own.key),
        ("value", source.value != own.value),
        ("headers", source.headers != own.headers),
        ("timestamp", source.timestamp != own.timestamp),
        ("transaction's outcome", source.is_committed.zip(own.is_committed).is_some_and(|(source, own)| source != own)),
    ];
    fields.into_iter().find_map(|(name, differs)| differs.then_some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: i64, value: Option<&'static str>) -> Record {
        let (key, value) = (Some(Bytes::from("key")), value.map(Bytes::from));
        Record { offset, timestamp: 0, key, value, headers: Vec::new(), is_committed: Some(true) }
    }

    #[test]
    fn a_key_that_the_source_has_deleted_differs_unless_its_tombstone_is_here() {
        let mut comparison = Comparison::new(true);
        comparison.add(None, Some(&record(0, Some("value")))).unwrap();
        let difference = "a key's last value is absent in the source, and at offset 0 here: the key is \"key\"";
        assert_eq!(comparison.differing_key().as_deref(), Some(difference));
        assert_eq!(comparison.kept_key().as_deref(), Some(difference));

        comparison.add(None, Some(&record(1, None))).unwrap();
        assert_eq!(comparison.differing_key(), None);
    }

    #[test]
    fn a_key_takes_no_memory_once_both_have_deleted_it() {
        let mut comparison = Comparison::new(true);
        let value = record(0, Some("value"));
        comparison.add(Some(&value), Some(&value)).unwrap();

        comparison.add(Some(&record(1, None)), None).unwrap();
        assert!(comparison.kept_key().is_some());

        let tombstone = record(2, None);
        comparison.add(Some(&tombstone), Some(&tombstone)).unwrap();
        assert!(comparison.last_values.is_empty());
    }
}
