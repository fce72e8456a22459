//! May a producer's batch be appended?

use stream_codec::batch::{BatchHeader, Marker};
use stream_types::{Offset, Sequence};

use super::{BatchRecord, Entry, Producers, VerificationGuard};
use crate::error::AppendError;

/// What becomes of a batch that a producer sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// It is new.
    Append,
    /// It has been appended before, there.
    Duplicate(BatchRecord),
}

impl Producers {
    /// Compares a batch with what its producer sent before. A transactional batch needs a valid guard. The batches below
    /// `restored_end` come from a backup.
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
        restored_end: Offset,
    ) -> Result<Verdict, AppendError> {
        if !header.has_producer_id() {
            return Ok(Verdict::Append);
        }
        let (producer_id, entry) = (header.producer_id, self.get(header.producer_id));
        if let Some(entry) = &entry {
            if let Some(batch) = entry.find_repeat(header) {
                return Ok(Verdict::Duplicate(*batch));
            }
            entry.check_epoch(header)?;
        }
        let open = entry.and_then(|entry| entry.transaction);
        if header.attributes.is_transactional() {
            match guard.filter(|_| !open.is_some_and(|open| open.is_abandoned)) {
                Some(guard) if self.is_guard_valid(producer_id, guard) => {}
                Some(guard) if guard.bumps_epoch => return Err(AppendError::TransactionEnded { producer_id }),
                _ => return Err(AppendError::NotInTransaction { producer_id }),
            }
            if let Some(entry) = entry {
                entry.check_sequence_is_unused(header)?;
            }
        } else if let Some(open) = open.filter(|open| !open.is_abandoned) {
            return Err(AppendError::TransactionOpen { producer_id, first_offset: open.first_offset });
        }

        // The backup may lack any number of this producer's batches and epochs. Only a step back is still wrong.
        let is_not_behind = |entry: &Entry| {
            header.producer_epoch > entry.epoch || entry.last_sequence().plus(1).lead_over(header.base_sequence) == 0
        };
        let entry = entry.filter(|entry| !(entry.is_idle_since(restored_end) && is_not_behind(entry)));

        // A transaction that is open has had its first batch, even if a loss has taken the sequences.
        let first = guard.filter(|guard| guard.bumps_epoch && open.is_none()).map(|_| Sequence(0));
        let Some(expected) = entry.and_then(|entry| entry.next_sequence(header.producer_epoch)).or(first) else {
            return Ok(Verdict::Append);
        };
        if header.base_sequence != expected {
            return Err(AppendError::OutOfOrderSequence {
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                expected,
                found: header.base_sequence,
            });
        }
        Ok(Verdict::Append)
    }

    /// Whether the batch may repeat or continue one that the log cannot read. Ask it only while sequences are unknown.
    pub(crate) fn may_depend_on_unknown(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }

        // All batches that are remembered lie behind the unknown offsets. Only a retry can reach back past them.
        let Some(entry) = self.get(header.producer_id) else { return true };
        entry.batches().first().is_none_or(|oldest| {
            header.producer_epoch == entry.epoch && oldest.base_sequence.lead_over(header.base_sequence) > 0
        })
    }

    /// Checks both epochs of a marker.
    ///
    /// A marker that `bumps_epoch` (transaction version 2) ends a transaction of a lower epoch. With the producer's current epoch it is a
    /// retry: harmless while no transaction is open (KAFKA-19999), but it must not end the next one (KAFKA-19446).
    pub(crate) fn check_marker(
        &self,
        header: &BatchHeader,
        marker: Marker,
        bumps_epoch: bool,
    ) -> Result<(), AppendError> {
        let Some(entry) = self.get(marker.producer_id) else { return Ok(()) };
        entry.check_epoch(header)?;
        if bumps_epoch && marker.producer_epoch == entry.epoch && entry.transaction.is_some() {
            return Err(entry.invalid_epoch(header));
        }
        if marker.coordinator_epoch < entry.coordinator_epoch {
            let (producer_id, found) = (marker.producer_id, marker.coordinator_epoch);
            return Err(AppendError::CoordinatorFenced { producer_id, current: entry.coordinator_epoch, found });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stream_codec::batch::BatchBuilder;
    use stream_types::{ProducerEpoch, ProducerId, WallMillis};

    fn header(epoch: i16, sequence: i32, count: i32, offset: i64) -> BatchHeader {
        let mut builder = BatchBuilder::new().base_offset(Offset(offset)).producer(
            ProducerId(7),
            ProducerEpoch(epoch),
            Sequence(sequence),
        );
        for _ in 0..count {
            builder.push(1, None, Some(b"v"), &[]);
        }
        BatchHeader::parse(&builder.build().expect("builds")).expect("header")
    }

    fn after(batches: &[(i16, i32, i32)]) -> Producers {
        let mut producers = Producers::default();
        let mut offset = 0;
        for (epoch, sequence, count) in batches {
            let header = header(*epoch, *sequence, *count, offset);
            assert_eq!(producers.check(&header, None, Offset::ZERO).expect("accepted"), Verdict::Append);
            producers.apply(&header, None, WallMillis(0));
            offset += i64::from(*count);
        }
        producers
    }

    fn answer(producers: &Producers, epoch: i16, sequence: i32, count: i32) -> String {
        match producers.check(&header(epoch, sequence, count, 1000), None, Offset::ZERO) {
            Ok(Verdict::Append) => "append".to_owned(),
            Ok(Verdict::Duplicate(batch)) => format!("duplicate {}", batch.base_offset),
            Err(AppendError::OutOfOrderSequence { expected, .. }) => format!("expected {expected}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn sequences_follow_one_another() {
        let producers = after(&[(0, 0, 3), (0, 3, 2)]);
        assert_eq!(answer(&producers, 0, 5, 1), "append");
        assert_eq!(answer(&producers, 0, 6, 1), "expected 5");
        assert_eq!(answer(&producers, 0, 4, 1), "expected 5");
        assert_eq!(answer(&producers, 0, 3, 2), "duplicate 3");
        assert_eq!(answer(&producers, 0, 0, 3), "duplicate 0");
        assert_eq!(answer(&producers, 0, 0, 2), "expected 5");
    }

    #[test]
    fn five_batches_are_remembered() {
        let producers = after(&[(0, 0, 1), (0, 1, 1), (0, 2, 1), (0, 3, 1), (0, 4, 1), (0, 5, 1)]);
        assert_eq!(answer(&producers, 0, 0, 1), "expected 6");
        assert_eq!(answer(&producers, 0, 1, 1), "duplicate 1");
        assert_eq!(answer(&producers, 0, 5, 1), "duplicate 5");
    }

    #[test]
    fn an_unknown_producer_may_begin_anywhere() {
        let producers = after(&[(3, 17, 2)]);
        assert_eq!(answer(&producers, 3, 19, 1), "append");
    }

    #[test]
    fn epochs_only_grow_and_begin_at_zero() {
        let producers = after(&[(3, 0, 2)]);
        assert_eq!(answer(&producers, 2, 2, 1), "producer 7: epoch 2, current is 3");
        assert_eq!(answer(&producers, 4, 2, 1), "expected 0");
        assert_eq!(answer(&producers, 4, 0, 1), "append");
    }

    #[test]
    fn sequences_wrap_after_the_largest() {
        let producers = after(&[(0, i32::MAX - 1, 2)]);
        assert_eq!(answer(&producers, 0, 0, 1), "append");
        let producers = after(&[(0, i32::MAX - 1, 4)]);
        assert_eq!(producers.get(ProducerId(7)).as_ref().map(Entry::last_sequence), Some(Sequence(1)));
        assert_eq!(answer(&producers, 0, 2, 1), "append");
        assert_eq!(answer(&producers, 0, i32::MAX - 1, 4), "duplicate 0");
    }

    #[test]
    fn silent_producers_are_forgotten() {
        let mut producers = after(&[(0, 0, 1)]);
        producers.expire(WallMillis(99), 100);
        assert_eq!(answer(&producers, 0, 5, 1), "expected 1");
        producers.expire(WallMillis(100), 100);
        assert_eq!(answer(&producers, 0, 5, 1), "append");
    }
}
