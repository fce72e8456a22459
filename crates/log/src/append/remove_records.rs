//! A producer's batch without some of its records: those that stay keep their places and sequence numbers, so that an idempotent
//! producer goes on as if all were stored. Readers know such gaps from compaction.

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchError, RecordView, TimestampType};

use crate::CheckedBatch;

impl CheckedBatch {
    /// Shows each record, with its place in the batch.
    ///
    /// # Errors
    /// The first one that `visit` gives.
    pub fn each(&self, visit: impl FnMut(RecordView) -> Result<bool, BatchError>) -> Result<(), BatchError> {
        self.opened()?.each(visit)
    }

    /// Takes out the records at these places. With none left the batch is stored empty.
    ///
    /// # Errors
    /// When it cannot be written anew.
    pub fn without(self, places: &BTreeSet<i32>) -> Result<CheckedBatch, BatchError> {
        let header = &self.header;
        let is_emptied = places.len() >= usize::try_from(header.record_count).unwrap_or(0);
        let compression = if is_emptied { Default::default() } else { header.attributes.compression()? };
        let mut builder = BatchBuilder::new()
            .compression(compression)
            .producer(header.producer_id, header.producer_epoch, header.base_sequence)
            .timestamp_type(header.attributes.timestamp_type())
            .last_offset_delta(header.last_offset_delta);
        self.opened()?.each(|record| {
            if !places.contains(&record.offset_delta) {
                let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
                let (key, value): (Option<&Bytes>, Option<&Bytes>) = (record.key.as_ref(), record.value.as_ref());
                let (key, value) = (key.map(|key| &key[..]), value.map(|value| &value[..]));
                builder.push_at(record.offset_delta, timestamp, key, value, &record.headers);
            }
            Ok(true)
        })?;
        if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
            builder = builder.max_timestamp(header.max_timestamp);
        }
        let mut batch = CheckedBatch::trusted(builder.build()?)?;
        batch.ids = self.ids;
        batch.ids.iter_mut().for_each(|ids| ids.remove(places));
        Ok(batch.in_buffer_of(self.buffer_bytes))
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{ProducerEpoch, ProducerId, Sequence};

    use super::*;

    #[test]
    fn what_stays_keeps_its_place() {
        let mut builder = BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(1), Sequence(40));
        for value in ["a", "b", "c"] {
            builder.push(1000, Some(b"k"), Some(value.as_bytes()), &[]);
        }
        let batch = CheckedBatch::trusted(builder.build().unwrap()).unwrap();
        let values = |batch: &CheckedBatch| {
            let mut values = Vec::new();
            let push = |record: RecordView| {
                values.push((record.offset_delta, record.value.unwrap()));
                Ok(true)
            };
            batch.each(push).unwrap();
            values
        };
        let left = batch.clone().without(&BTreeSet::from([0, 2])).unwrap();
        assert_eq!(values(&left), [(1, Bytes::from("b"))]);
        assert_eq!((left.header().last_offset_delta, left.header().last_sequence()), (2, Sequence(42)));
        let empty = batch.without(&BTreeSet::from([0, 1, 2])).unwrap();
        assert_eq!((empty.header().record_count, empty.header().last_sequence()), (0, Sequence(42)));
    }
}
