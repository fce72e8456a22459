//! The one step from the metadata of any earlier release to what this release works with
//! (docs/contributors/adr/2027-01-09-one-present.md).
//!
//! No other code asks for these levels: a controller decides nothing else before the step, and a broker applies no image from before it.

use std::sync::Arc;

use stream_codec::stored::metadata::FeatureLevelRecord;

use crate::commands::{FeatureUpdate, UpdateFeatures};
use crate::features::{GROUP_VERSION, HANZO_VERSION, HANZO_VERSION_MIN, SHARE_VERSION, STREAMS_VERSION};
use crate::image::{MetadataImage, SecurityImage};
use crate::record::MetadataRecord;

/// `transaction.version` is left to `cluster upgrade`. At its level 0, a broker finds the transactions that an old release has abandoned
/// when it opens a log. So it may rise only after every broker has opened its logs, and this step comes before any has.
const LEVELS: [(&str, i16); 4] =
    [(HANZO_VERSION, HANZO_VERSION_MIN), (GROUP_VERSION, 1), (SHARE_VERSION, 2), (STREAMS_VERSION, 1)];

/// Below this `hanzo.version`, an ACL that allows a subnet was stored and had no effect.
pub const SUBNET_LEVEL: i16 = 5;

/// Whether this release can work with the image.
pub fn is_migrated(image: &MetadataImage) -> bool {
    LEVELS.iter().all(|(name, level)| image.feature_level(name) >= *level)
}

/// The records that migrate the image; none if it is migrated.
pub fn records(image: &MetadataImage) -> Vec<MetadataRecord> {
    let raised = LEVELS.into_iter().filter(|(name, level)| image.feature_level(name) < *level);
    raised.map(|(name, feature_level)| FeatureLevelRecord { name: name.into(), feature_level }.into()).collect()
}

/// The request for the migration. It is an ordinary update of features, so that a controller of 0.9.0 can decide it too.
pub fn request(validate_only: bool) -> UpdateFeatures {
    let updates = LEVELS.map(|(name, level)| FeatureUpdate { name: name.to_owned(), level, may_lower: false });
    UpdateFeatures { updates: updates.into(), validate_only }
}

/// What a node needs of an image in order to migrate it: the feature levels, the ACLs to review, and the users as which other nodes log in.
pub fn essentials(image: &MetadataImage) -> MetadataImage {
    let SecurityImage { acls, scram, .. } = image.security();
    let security = SecurityImage { acls: acls.clone(), scram: scram.clone(), ..SecurityImage::default() };

    MetadataImage {
        features: Arc::clone(&image.features),
        security: Arc::new(security),
        ..MetadataImage::empty(image.cluster_id())
    }
}
