//! Claims on the object store, and takeovers.
//!
//! - A claim is recorded only as the successor of the newest one, so a late or repeated command changes nothing. The sender reads the
//!   outcome from its image.
//! - Nothing is recorded in a clone.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::StoreGenerationRecord;
use stream_types::StoreClaim;

use super::{Controller, Decision};
use crate::image::claim_record;

/// Changes the cluster's claim on its object store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ClaimStore {
    /// The sender has found the predecessor of `claim` in the store.
    Renew { generation: u64, claim: StoreClaim },
    /// The sender has written a new generation to the store.
    TakeOver { generation: u64 },
}

impl Controller {
    /// Records a claim or a takeover, unless another has come first.
    pub fn claim_store(&self, command: &ClaimStore) -> Decision<()> {
        let (current, newest) = (self.image.store_generation(), self.image.store_claim());
        let record = match *command {
            _ if self.image.is_clone() => None,
            ClaimStore::Renew { generation, claim } => {
                (generation == current && claim == newest.next(claim.token)).then(|| claim_record(claim))
            }
            ClaimStore::TakeOver { generation } => {
                (generation > current).then(|| StoreGenerationRecord { generation: generation.cast_signed() }.into())
            }
        };
        Decision { records: record.into_iter().collect(), reply: () }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use stream_types::NodeId;

    use super::*;
    use crate::MetadataImage;
    use crate::config_def::StaticConfig;

    /// Whether the command was recorded.
    fn apply(image: &mut MetadataImage, command: ClaimStore) -> bool {
        let config = Arc::new(StaticConfig::new(NodeId(1), BTreeMap::new()));
        let records = Controller::new(Arc::new(image.clone()), config).claim_store(&command).records;
        image.replay_all(&records).unwrap();
        let mut from_snapshot = MetadataImage::empty("c");
        from_snapshot.replay_all(&image.to_records()).unwrap();
        assert_eq!(from_snapshot, *image);
        !records.is_empty()
    }

    #[test]
    fn only_the_successor_of_the_newest_claim_is_recorded() {
        let (mut image, first) = (MetadataImage::empty("c"), StoreClaim::default().next(u64::MAX));
        let renew = |generation, claim| ClaimStore::Renew { generation, claim };
        for (command, is_recorded) in [
            (renew(0, first), true),
            (renew(0, first), false),
            (renew(0, StoreClaim::default().next(1).next(2)), false),
            (renew(0, first.next(2)), true),
            (ClaimStore::TakeOver { generation: 3 }, true),
            (renew(0, first), false),
            (renew(3, first), true),
            (ClaimStore::TakeOver { generation: 3 }, false),
        ] {
            assert_eq!(apply(&mut image, command), is_recorded, "{command:?}");
        }
    }
}
