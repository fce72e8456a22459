//! Feature levels (KIP-584): what this broker can do, and what a new cluster begins with.

use std::collections::BTreeMap;

use stream_codec::stored::metadata::{ControllerTermRecord, FeatureLevelRecord, FoundingIdRecord};
use stream_types::Uuid;

use crate::RandomSource;
use crate::image::{MetadataImage, SupportedVersions};
use crate::record::MetadataRecord;

/// Kafka's name of the version of the metadata records.
pub const METADATA_VERSION: &str = "metadata.version";

/// Kafka's name of the version of the transaction protocol. Unlike in Kafka, level 0 disables all transactions.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Kafka's name of the version of the group protocols. Level 1 enables consumer groups (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Kafka's name of the version of share groups. Level 1 enables them (KIP-932), and level 2 their dead-letter queues (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";

/// Kafka's name of the version of streams groups. Level 1 enables them (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Kafka's name of the version of eligible leader replicas (KIP-966). They are always on, so clients are told level 1, and no record
/// stores it.
pub const ELIGIBLE_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";

/// The version of everything that nodes of this broker exchange and store beyond Kafka's formats.
pub const HANZO_VERSION: &str = "hanzo.version";

/// The lowest level of [`HANZO_VERSION`] that this release works with. Older metadata is [migrated](crate::migration) first.
pub const HANZO_VERSION_MIN: i16 = 6;

/// The highest level of [`HANZO_VERSION`] that this release supports.
pub const HANZO_VERSION_LATEST: i16 = 7;

/// From this level of [`HANZO_VERSION`], replicas sync before they acknowledge, and topics are replicated by default.
pub const DURABLE_LEVEL: i16 = 7;

/// From this level of [`HANZO_VERSION`], brokers stamp dead letters with their writer.
pub const STAMPS_LEVEL: i16 = 7;

/// Lowest and highest level of each feature, and the level of a new cluster.
const FEATURES: &[(&str, i16, i16, i16)] = &[
    // 4.0-IV3 to 4.3-IV0.
    (METADATA_VERSION, 25, 30, 30),
    (HANZO_VERSION, HANZO_VERSION_MIN, HANZO_VERSION_LATEST, HANZO_VERSION_LATEST),
    (TRANSACTION_VERSION, 0, 2, 2),
    (GROUP_VERSION, 0, 1, 1),
    (SHARE_VERSION, 0, 2, 2),
    (STREAMS_VERSION, 0, 1, 1),
];

/// The record that gives a cluster its founding id, if that is due.
pub fn founding_record(image: &MetadataImage, random: &mut dyn RandomSource) -> Option<MetadataRecord> {
    image.founding_id().is_none().then(|| FoundingIdRecord { founding_id: random_id(random) }.into())
}

/// The record that begins a controller's term.
pub fn term_record(random: &mut dyn RandomSource) -> MetadataRecord {
    ControllerTermRecord { term_id: random_id(random), offset: 0 }.into()
}

pub(crate) fn random_id(random: &mut dyn RandomSource) -> Uuid {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    Uuid::from_random(bytes)
}

/// False in a cluster that began before release 0.3.0, until `cluster upgrade` has run: the [migration](crate::migration) leaves it so.
pub fn are_transactions_enabled(image: &MetadataImage) -> bool {
    image.feature_level(TRANSACTION_VERSION) >= 1
}

/// Whether the cluster has [`DURABLE_LEVEL`]. Below that, a node may run 0.9.0.
pub fn is_durable_by_default(image: &MetadataImage) -> bool {
    image.feature_level(HANZO_VERSION) >= DURABLE_LEVEL
}

/// The level of [`HANZO_VERSION`] that a node supports at least if it supports this level of a feature. Controller-only nodes report
/// no other feature.
pub fn required_hanzo_version(name: &str, level: i16) -> i16 {
    match name {
        HANZO_VERSION => level,
        TRANSACTION_VERSION if level > 0 => HANZO_VERSION_MIN,
        _ => 0,
    }
}

/// Why a feature cannot be lowered to `level`; `None` if it can.
pub fn downgrade_obstacle(name: &str, level: i16) -> Option<&'static str> {
    match (name, level) {
        // Only clients act on the difference: the version of each request selects its protocol.
        (TRANSACTION_VERSION, 1) => None,
        (TRANSACTION_VERSION, _) => Some("open transactions would never end"),
        (GROUP_VERSION, _) => Some("consumer groups would lose their members and assignments"),
        (SHARE_VERSION, _) => Some("share groups would lose their positions or their dead letters"),
        (STREAMS_VERSION, _) => Some("streams groups would lose their members and tasks"),
        _ => Some("metadata would be lost"),
    }
}

/// The levels that this broker can work with, by name.
pub fn supported() -> BTreeMap<String, SupportedVersions> {
    FEATURES
        .iter()
        .map(|(name, min, max, _)| ((*name).to_owned(), SupportedVersions { min: *min, max: *max }))
        .collect()
}

/// The records that begin a new cluster's metadata.
pub fn bootstrap_records() -> Vec<MetadataRecord> {
    FEATURES
        .iter()
        .map(|(name, _, _, level)| FeatureLevelRecord { name: (*name).into(), feature_level: *level }.into())
        .collect()
}
