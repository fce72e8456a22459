//! A producer's batch with the broker's stamp on its dead letters. Offsets, timestamps and sequence numbers stay as they are.

use bytes::Bytes;
use stream_codec::batch::{BATCH_OVERHEAD_BYTES, BatchBuilder, BatchError, HEADER_BYTES, marks_dead_letter, set_stamp};
use stream_codec::compression::Compression;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

use crate::{CheckError, CheckRules, CheckedBatch};

/// Stamps may grow a batch to this multiple of `max.message.bytes`. The producer knows nothing of them when it fills its batch.
const GROWTH_MAX: usize = 2;
/// The most that a stamp adds to a record beside its value: the header's name, and the lengths.
const STAMP_OVERHEAD_BYTES: usize = 32;

impl CheckedBatch {
    /// Whether a client's batch has to pass [`CheckedBatch::stamp_dead_letters`] before it is appended.
    pub fn has_dead_letters(&self) -> bool {
        self.has_dead_letters
    }

    /// Gives each dead letter this stamp, and removes those that the client has set. May take as long as compressing the batch.
    ///
    /// # Errors
    /// If the stamps make the batch too large.
    pub fn stamp_dead_letters(self, stamp: Option<&Bytes>, rules: &CheckRules) -> Result<CheckedBatch, CheckError> {
        let mut header = self.header;
        let bytes_max = rules.message_bytes_max.saturating_mul(GROWTH_MAX);
        let compression = self.stamped_compression(stamp, rules)?;
        let mut builder = BatchBuilder::new()
            .compression(compression)
            .compression_level(rules.compression.and(rules.compression_level))
            .base_timestamp(header.base_timestamp);

        self.each(|mut record| {
            if record.headers.iter().any(|found| marks_dead_letter(&found.key)) {
                set_stamp(&mut record.headers, stamp);
            }
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push_at(record.offset_delta, timestamp, key, value, &record.headers);

            // Stamps compress to almost nothing, and readers refuse a batch that decompresses to too much.
            if builder.packed_size() > bytes_max || builder.size() > DECOMPRESSED_BATCH_BYTES_MAX {
                return Err(BatchError::TooLarge { bytes: builder.size() });
            }
            Ok(true)
        })?;

        let body = builder.build()?.slice(HEADER_BYTES..);
        let bytes = HEADER_BYTES + body.len();
        if bytes > bytes_max {
            return Err(CheckError::TooLarge { bytes, bytes_max });
        }

        // The producer's own header is kept, with its id, its sequence and its transaction.
        header.batch_length =
            i32::try_from(bytes - BATCH_OVERHEAD_BYTES).map_err(|_| BatchError::TooLarge { bytes })?;
        header.attributes = header.attributes.with_compression(compression);
        header.seal(&body);
        Ok(CheckedBatch { header, body, buffer_bytes: bytes, decompressed: None, ..self })
    }

    /// The batch's own codec, unless it has none and the stamps may not fit. Those of small records are larger than the
    /// batch itself, and librdkafka does not split a rejected batch.
    fn stamped_compression(&self, stamp: Option<&Bytes>, rules: &CheckRules) -> Result<Compression, BatchError> {
        let own = self.header.attributes.compression()?;
        if own != Compression::None || rules.compression.is_some() {
            return Ok(own);
        }

        let records = usize::try_from(self.header.record_count).unwrap_or(0);
        let added = stamp.map_or(0, |stamp| (stamp.len() + STAMP_OVERHEAD_BYTES).saturating_mul(records));
        let fits = self.size().saturating_add(added) <= rules.message_bytes_max;

        // Every consumer reads gzip.
        Ok(if fits { own } else { Compression::Gzip })
    }
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::{Batch, BatchHeader, RecordHeader, STAMP_HEADER, TimestampType};
    use stream_types::{ProducerEpoch, ProducerId, Sequence, WallMillis};

    use super::*;

    const RULES: CheckRules = CheckRules {
        message_bytes_max: 1 << 20,
        record_bytes_max: usize::MAX,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: 3_600_000,
        keys_required: false,
        compression: None,
        compression_level: None,
    };

    fn header(key: &'static str, value: &'static str) -> RecordHeader {
        RecordHeader { key: Bytes::from(key), value: Some(Bytes::from(value)) }
    }

    /// A transactional batch with an ordinary record, and one with these headers.
    fn checked(compression: Compression, value_bytes: usize, headers: &[RecordHeader]) -> CheckedBatch {
        let mut builder = BatchBuilder::new()
            .compression(compression)
            .producer(ProducerId(7), ProducerEpoch(1), Sequence(40))
            .transactional(true);
        builder.push(1000, None, Some(b"ordinary"), &[]);
        builder.push(1001, None, Some(&vec![0; value_bytes]), headers);
        CheckedBatch::check(builder.build().unwrap(), &RULES, WallMillis(1000)).unwrap()
    }

    fn stored_headers(batch: &CheckedBatch) -> Vec<Vec<RecordHeader>> {
        let bytes = Bytes::from([&batch.header.to_bytes()[..], &batch.body[..]].concat());
        let records = Batch::parse_checked(&bytes).unwrap().records(1 << 20).unwrap();
        records.map(|record| record.unwrap().headers).collect()
    }

    #[test]
    fn dead_letters_are_found_in_every_codec_and_size() {
        for compression in Compression::ALL {
            // A record above 64 KiB is checked in pieces.
            for value_bytes in [1, 100_000] {
                let is_found = |name| checked(compression, value_bytes, &[header(name, "")]).has_dead_letters();
                for name in [STAMP_HEADER, "dead_letter.topic", "__dlq.errors.topic"] {
                    assert!(is_found(name), "{compression} {value_bytes} {name}");
                }
                for name in ["", "dead_letter.replays", "dead_letter.topic.and.a.very.long.ending"] {
                    assert!(!is_found(name), "{compression} {value_bytes} {name}");
                }
            }
        }
    }

    #[test]
    fn only_the_stamp_changes() {
        let target = header("dead_letter.topic", "billing");
        let sent = [header(STAMP_HEADER, "forged"), target.clone(), header(STAMP_HEADER, "forged")];
        for compression in Compression::ALL {
            let batch = checked(compression, 10, &sent);

            let stamped = batch.clone().stamp_dead_letters(Some(&Bytes::from("real")), &RULES).unwrap();
            assert_eq!(stored_headers(&stamped), [vec![], vec![header(STAMP_HEADER, "real"), target.clone()]]);
            let BatchHeader { batch_length, crc, .. } = stamped.header;
            assert_eq!(stamped.header, BatchHeader { batch_length, crc, ..batch.header });

            let unstamped = batch.stamp_dead_letters(None, &RULES).unwrap();
            assert_eq!(stored_headers(&unstamped), [vec![], vec![target.clone()]]);
        }
    }

    #[test]
    fn a_full_batch_has_room_for_stamps_but_not_without_limit() {
        let batch = checked(Compression::None, 1000, &[header("dead_letter.topic", "billing")]);
        let rules = CheckRules { message_bytes_max: batch.size(), compression: Some(Compression::None), ..RULES };
        let stamp = |bytes: usize| batch.clone().stamp_dead_letters(Some(&Bytes::from(vec![0; bytes])), &rules);

        assert!(stamp(100).is_ok());
        assert!(matches!(stamp(2000), Err(CheckError::Batch(BatchError::TooLarge { .. }))));
    }

    #[test]
    fn a_batch_is_compressed_if_its_stamps_would_not_fit() {
        let target = header("dead_letter.topic", "billing");
        let batch = checked(Compression::None, 1000, std::slice::from_ref(&target));
        let rules = CheckRules { message_bytes_max: batch.size(), ..RULES };
        let stamp = RecordHeader { key: Bytes::from(STAMP_HEADER), value: Some(Bytes::from(vec![0; 2000])) };

        let stamped = batch.stamp_dead_letters(stamp.value.as_ref(), &rules).unwrap();
        assert!(stamped.size() <= rules.message_bytes_max);
        assert_eq!(stored_headers(&stamped), [vec![], vec![stamp, target]]);
    }
}
