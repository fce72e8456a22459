//! Dead letters that were written twice, because a batch was retried after its dead letters were committed.
//!
//! Only the first copy is replayed. Copies are recognized for share groups and idempotent producers alone: without a sequence number, two equal
//! dead letters may be two records.

use std::collections::{HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use stream_client::Client;

use super::letter::Letter;
use super::read::{Range, Reader, Selection};
use crate::error::AdminError;

/// How many dead letters may lie between two copies.
const WINDOW: usize = 200_000;
/// Offsets before `--since` that are searched for first copies.
const LOOK_BACK: i64 = 10_000;

/// Fingerprints of the most recent dead letters.
#[derive(Clone, Debug, Default)]
pub(super) struct Duplicates {
    seen: HashSet<u64>,
    order: VecDeque<u64>,
}

impl Duplicates {
    /// The state at the start of `range`.
    pub(super) async fn before(
        client: &Client,
        selection: &Selection,
        range: &Range,
    ) -> Result<Duplicates, AdminError> {
        let mut duplicates = Duplicates::default();
        if range.since.is_some() {
            let earlier = Range::between(Default::default(), range.starts.clone()).last(LOOK_BACK);
            let earlier = Range { stamps: range.stamps.clone(), ..earlier };
            let mut reader = Reader::new(client, selection, &earlier, indicatif::ProgressBar::hidden()).await?;
            while let Some(letters) = reader.next().await? {
                for letter in &letters {
                    duplicates.insert(letter);
                }
            }
        }
        Ok(duplicates)
    }

    /// Records a dead letter; false if it is a copy of an earlier one.
    pub(super) fn insert(&mut self, letter: &Letter) -> bool {
        let Some(fingerprint) = fingerprint(letter) else { return true };
        if !self.seen.insert(fingerprint) {
            return false;
        }
        self.order.push_back(fingerprint);
        if self.order.len() > WINDOW
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }
        true
    }
}

/// What the copies of a dead letter have in common; `None` if they cannot be recognized.
pub(super) fn fingerprint(letter: &Letter) -> Option<u64> {
    if letter.topic_offset.is_none() && (letter.producer_id.is_none() || letter.sequence.is_none()) {
        return None;
    }

    let mut hasher = DefaultHasher::new();
    (&letter.topic, letter.topic_partition, letter.producer_id, letter.producer_epoch, letter.sequence)
        .hash(&mut hasher);
    // Not the group: one replay reaches every group that has failed the record.
    letter.topic_offset.hash(&mut hasher);
    // With the content, forged or reused producer ids cannot suppress a different record.
    (&letter.key, &letter.value, letter.record_timestamp, letter.replays).hash(&mut hasher);
    // Nor can a copy that is held back suppress the original.
    letter.writer.name().hash(&mut hasher);
    Some(hasher.finish())
}
