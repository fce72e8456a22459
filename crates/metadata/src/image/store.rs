//! The cluster's right to write to its object store.

use stream_codec::stored::metadata::{StoreClaimRecord, StoreCloneRecord, StoreGenerationRecord};
use stream_types::{StoreClaim, TieredRange, Uuid};

use super::MetadataImage;
use crate::record::MetadataRecord;

impl MetadataImage {
    /// The newest claim of the current generation. It may not be in the store yet.
    pub fn store_claim(&self) -> StoreClaim {
        self.store_claim
    }

    /// Whether `restore --clone` made this cluster.
    pub fn is_clone(&self) -> bool {
        self.is_clone
    }

    /// Whether this image can be a later state of `earlier`. That is evidence, not proof: it decides only for a store without claims.
    pub fn may_follow(&self, earlier: &MetadataImage) -> bool {
        let exists = |id: Uuid| self.topics.by_id(id).is_some();
        let mut topics = earlier.topics.iter().map(|topic| topic.id).peekable();
        let shares_topic = topics.peek().is_none() || topics.any(|id| exists(id) || self.deleted_topics.contains(&id));
        let is_same_founding = earlier.founding_id.map_or(shares_topic, |id| self.founding_id == Some(id));
        let has_other_process = earlier.brokers().any(|old| {
            self.broker(old.id).is_some_and(|own| own.epoch == old.epoch && own.incarnation_id != old.incarnation_id)
        });
        let lacks_commit = earlier.tiered_partitions().any(|(id, index, TieredRange { manifest, .. })| {
            exists(id) && self.tiered_sequence(id, index) < manifest.sequence
        });
        self.cluster_id == earlier.cluster_id
            && is_same_founding
            && self.broker_epoch_highest >= earlier.broker_epoch_highest
            && !has_other_process
            && !lacks_commit
    }

    pub(super) fn replay_store_generation(&mut self, record: &StoreGenerationRecord) {
        (self.store_generation, self.store_claim) = (record.generation.cast_unsigned(), StoreClaim::default());
    }

    pub(super) fn replay_store_claim(&mut self, record: &StoreClaimRecord) {
        let [sequence, token, previous] = [record.sequence, record.token, record.previous].map(i64::cast_unsigned);
        self.store_claim = StoreClaim { sequence, token, previous };
    }

    pub(super) fn store_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let generation = StoreGenerationRecord { generation: self.store_generation.cast_signed() };
        let records = [
            (self.store_generation > 0).then(|| generation.into()),
            (self.store_claim.sequence > 0).then(|| claim_record(self.store_claim)),
            self.is_clone.then(|| StoreCloneRecord {}.into()),
        ];
        records.into_iter().flatten()
    }
}

pub(crate) fn claim_record(claim: StoreClaim) -> MetadataRecord {
    let [sequence, token, previous] = [claim.sequence, claim.token, claim.previous].map(u64::cast_signed);
    StoreClaimRecord { sequence, token, previous }.into()
}
