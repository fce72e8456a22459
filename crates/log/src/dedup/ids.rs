//! What identifies a record: its key, its event id and its attempt, as a keyed hash.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip128::{Hasher128, SipHasher13};
use stream_codec::batch::{BatchError, OpenedRecords, RecordView};

use crate::append::validate::CheckedBatch;

/// A dead letter that is replayed on purpose is no repeat of its earlier attempts.
const REPLAYS_HEADER: &[u8] = b"dead_letter.replays";
/// Counts in place of that header. Empty, it makes a replayed record a repeat of its event.
const ATTEMPT_HEADER: &[u8] = b"dead_letter.attempt";

/// 96 bits of SipHash.
pub(super) type IdHash = [u32; 3];

/// A record's event id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EventId<'a> {
    /// Bytes or text. An empty one counts as missing.
    Bytes(Cow<'a, [u8]>),
    /// A number as it is written. It differs from a text with the same digits.
    Number(Cow<'a, [u8]>),
    /// The record has none.
    Missing,
    /// It may have one, but its schema is not known yet.
    Unreadable,
}

/// Finds the event ids of a topic's records.
pub trait IdSource: fmt::Debug + Send + Sync {
    /// The record's id.
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a>;

    /// Changes when ids that were [`EventId::Unreadable`] can be read.
    fn generation(&self) -> u64 {
        0
    }
}

/// Hashes ids with a secret, so that no client can make two of them collide. Hashes never leave the broker.
pub struct IdHasher {
    source: Arc<dyn IdSource>,
    keyed: SipHasher13,
}

/// The hashes of one batch.
#[derive(Clone, Debug)]
pub struct BatchIds {
    pub(super) hasher: Arc<IdHasher>,
    /// With the offset deltas of their records.
    pub(super) hashes: Vec<(i32, IdHash)>,
    /// How many of those records have no key.
    pub(super) keyless: u64,
    generation: u64,
    has_unreadable: bool,
}

impl fmt::Debug for IdHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdHasher").finish_non_exhaustive()
    }
}

impl IdHasher {
    /// `secret` has to be random.
    pub fn new(source: impl IdSource + 'static, secret: [u8; 16]) -> Arc<IdHasher> {
        Arc::new(IdHasher { source: Arc::new(source), keyed: SipHasher13::new_with_key(&secret) })
    }

    pub(super) fn secret(&self) -> [u8; 16] {
        self.keyed.key()
    }

    pub(super) fn with_secret(&self, secret: [u8; 16]) -> Arc<IdHasher> {
        Arc::new(IdHasher { source: Arc::clone(&self.source), keyed: SipHasher13::new_with_key(&secret) })
    }

    pub(super) fn generation(&self) -> u64 {
        self.source.generation()
    }

    fn hash(&self, record: &RecordView, id: &[u8], is_number: bool) -> IdHash {
        let header = |key: &[u8]| record.headers.iter().rfind(|header| header.key == key);
        let attempt =
            header(ATTEMPT_HEADER).or_else(|| header(REPLAYS_HEADER)).and_then(|header| header.value.as_deref());
        let mut state = self.keyed;
        for part in [record.key.as_deref(), attempt.filter(|attempt| !attempt.is_empty())] {
            // The lengths keep the parts apart.
            state.write_u32(part.map_or(u32::MAX, |part| part.len() as u32));
            state.write(part.unwrap_or_default());
        }
        state.write_u8(is_number.into());
        state.write(id);
        let hash = state.finish128();
        [hash.h1 as u32, (hash.h1 >> 32) as u32, hash.h2 as u32]
    }
}

impl BatchIds {
    /// Without records yet.
    pub fn new(hasher: Arc<IdHasher>) -> BatchIds {
        BatchIds { generation: hasher.generation(), hasher, hashes: Vec::new(), keyless: 0, has_unreadable: false }
    }

    /// Of all records of a batch.
    pub fn of(hasher: Arc<IdHasher>, batch: &CheckedBatch) -> Result<BatchIds, BatchError> {
        BatchIds::of_records(hasher, &batch.opened()?)
    }

    pub(super) fn of_records(hasher: Arc<IdHasher>, records: &OpenedRecords<'_>) -> Result<BatchIds, BatchError> {
        let mut ids = BatchIds::new(hasher);
        records.each(|record| {
            ids.push(&record);
            Ok(true)
        })?;
        Ok(ids)
    }

    /// Adds the batch's next record.
    pub fn push(&mut self, record: &RecordView) {
        let id = self.hasher.source.id_of(record);
        match &id {
            EventId::Bytes(bytes) | EventId::Number(bytes) if !bytes.is_empty() => {
                let hash = self.hasher.hash(record, bytes, matches!(id, EventId::Number(_)));
                self.keyless += u64::from(record.key.is_none());
                self.hashes.push((record.offset_delta, hash));
            }
            EventId::Unreadable => self.has_unreadable = true,
            _ => {}
        }
    }

    pub(crate) fn remove(&mut self, offset_deltas: &BTreeSet<i32>) {
        self.hashes.retain(|(delta, _)| !offset_deltas.contains(delta));
    }

    /// The source's generation, if it could not read some id.
    pub(super) fn unreadable_in(&self) -> Option<u64> {
        self.has_unreadable.then_some(self.generation)
    }
}

impl CheckedBatch {
    /// Attaches the hashes of all its records, which spares the log's writer that work.
    pub fn set_ids(&mut self, ids: BatchIds) {
        self.ids = Some(Box::new(ids));
    }
}
