//! The third way to append: as the leader of a mirror topic, with the offsets of another cluster.
//!
//! That cluster's producer ids mean nothing here. Every replica forgets them where its log reaches the promotion offset.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchHeader};
use stream_types::{LeaderEpoch, Now, Offset};

use crate::{AppendError, Log};

impl Log {
    /// Appends batches at their own offsets, in this leader's `epoch`. Only checksums and the order of offsets are checked. If the other
    /// cluster appended them `age_ms` ago, their event ids are remembered for the rest of the window.
    pub fn append_mirrored(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        batches: &[Batch],
        age_ms: Option<i64>,
    ) -> Result<(), AppendError> {
        let mut records = Vec::with_capacity(batches.iter().map(|batch| batch.bytes().len()).sum());
        for batch in batches {
            records.extend_from_slice(&BatchHeader { partition_leader_epoch: epoch, ..*batch.header() }.to_bytes());
            records.extend_from_slice(&batch.stored_body());
        }
        // As for any leader that was elected before it had caught up.
        self.follow_tombstone_horizon(Offset::ZERO)?;
        let sample = age_ms.and_then(|age_ms| self.sample_of_copy(now.monotonic, age_ms));
        self.append_replicated(now, &Bytes::from(records), sample.as_slice())
    }

    /// Sets the promotion offset. If the log has passed it, the producers that wrote since keep their state.
    pub fn set_promotion_offset(&mut self, offset: Option<Offset>) {
        self.reader.view.write().promotion_offset = offset;
        self.expect_promotion();
    }

    pub(crate) fn expect_promotion(&self) {
        let promotion_offset = self.reader.view.read().promotion_offset;
        let end = self.log_end();
        self.reader.producers.lock().expect_promotion(promotion_offset, end);
    }
}
