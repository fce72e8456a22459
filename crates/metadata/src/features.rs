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

/// The level of [`HANZO_VERSION`] that enables the records and commands of safe recovery.
const RECOVERY_LEVEL: i16 = 1;

/// The level of [`HANZO_VERSION`] that enables the founding id, and the refusal of duplicate brokers.
const IDENTITY_LEVEL: i16 = 2;

/// The level of [`HANZO_VERSION`] from which topics can be mirrored and demoted.
pub const MIRROR_LEVEL: i16 = IDENTITY_LEVEL;

/// The level of [`HANZO_VERSION`] that enables what release 0.4.0 cannot read or honour.
const RESTORE_LEVEL: i16 = 3;

/// The level of [`HANZO_VERSION`] that enables what release 0.5.0 cannot read or honour.
const EVIDENCE_LEVEL: i16 = 4;

/// The level of [`HANZO_VERSION`] that enables what release 0.7.0 cannot read or honour.
const SUBNET_LEVEL: i16 = 5;

/// The level of [`HANZO_VERSION`] that enables what release 0.8.0 cannot read or honour.
const RESTORE_POINT_LEVEL: i16 = 6;

/// The lowest level of [`HANZO_VERSION`] that this release works with. Older metadata is [migrated](crate::migration) first.
pub const HANZO_VERSION_MIN: i16 = 6;

/// The highest level of [`HANZO_VERSION`] that this release supports.
pub const HANZO_VERSION_LATEST: i16 = RESTORE_POINT_LEVEL;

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

/// Whether every node supports safe recovery. Until then nothing may be written or sent that release 2ddb31d cannot read.
pub fn is_recovery_enabled(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= RECOVERY_LEVEL)
}

/// Whether every node tells clones from the nodes and the cluster that they copy. Until then release 0.3.0 has to read everything.
pub fn are_identity_checks_enabled(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= IDENTITY_LEVEL)
}

/// Whether every node honours `hanzo.deletion.protection`.
pub fn is_deletion_protection_enabled(image: &MetadataImage) -> bool {
    are_identity_checks_enabled(image)
}

/// Refuses these topic keys while a node of release 0.3.0 would ignore them.
pub(crate) fn require_version_2(
    image: &MetadataImage,
    own: &BTreeMap<String, String>,
    keys: &[&str],
) -> Result<(), String> {
    match keys.iter().find(|key| own.contains_key(**key)) {
        Some(key) if !are_identity_checks_enabled(image) => {
            Err(format!("{key} needs hanzo.version 2: upgrade every node, then run 'hanzo-stream cluster upgrade'"))
        }
        _ => Ok(()),
    }
}

/// Whether no node of release 0.4.0 can be in the cluster.
pub fn has_version_3(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= RESTORE_LEVEL)
}

/// Whether no node of release 0.5.0 can be in the cluster.
pub fn has_version_4(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= EVIDENCE_LEVEL)
}

/// Whether no node of release 0.7.0 can be in the cluster.
pub fn has_version_5(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= SUBNET_LEVEL)
}

/// Whether no node of release 0.8.0 can be in the cluster.
pub fn has_version_6(image: &MetadataImage) -> bool {
    image.features().get(HANZO_VERSION).is_some_and(|level| *level >= RESTORE_POINT_LEVEL)
}

/// Refuses `what` while a node of release 0.4.0 could not read it, or would ignore it.
///
/// # Errors
/// One sentence that says what to do.
pub fn require_version_3(image: &MetadataImage, what: &str) -> Result<(), String> {
    let message =
        || format!("{what} needs hanzo.version 3: upgrade every node, then run 'hanzo-stream cluster upgrade'");
    if has_version_3(image) { Ok(()) } else { Err(message()) }
}

/// The record that raises [`HANZO_VERSION`] to 3.
pub fn version_3_record() -> MetadataRecord {
    FeatureLevelRecord { name: HANZO_VERSION.into(), feature_level: RESTORE_LEVEL }.into()
}

/// Whether every node knows mirror topics.
pub fn are_mirrors_enabled(image: &MetadataImage) -> bool {
    are_identity_checks_enabled(image)
}

/// The record that gives a cluster its founding id, if that is due.
pub fn founding_record(image: &MetadataImage, random: &mut dyn RandomSource) -> Option<MetadataRecord> {
    (image.founding_id().is_none() && are_identity_checks_enabled(image))
        .then(|| FoundingIdRecord { founding_id: random_id(random) }.into())
}

/// The record that begins a controller's term.
pub fn term_record(random: &mut dyn RandomSource) -> MetadataRecord {
    ControllerTermRecord { term_id: random_id(random), offset: 0 }.into()
}

fn random_id(random: &mut dyn RandomSource) -> Uuid {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    Uuid::from_random(bytes)
}

/// Whether every node can store console sessions. They came with the same level as safe recovery.
pub fn are_console_sessions_enabled(image: &MetadataImage) -> bool {
    is_recovery_enabled(image)
}

/// Whether every node can read and write tiered partitions.
pub fn is_tiered_storage_enabled(image: &MetadataImage) -> bool {
    is_recovery_enabled(image)
}

/// Whether every node can lead and follow transactional data.
pub fn are_transactions_enabled(image: &MetadataImage) -> bool {
    image.features().get(TRANSACTION_VERSION).is_some_and(|level| *level >= 1)
}

/// Whether every node can coordinate consumer groups (KIP-848).
pub fn are_consumer_groups_enabled(image: &MetadataImage) -> bool {
    image.features().get(GROUP_VERSION).is_some_and(|level| *level >= 1)
}

/// Whether every node can serve share groups (KIP-932).
pub fn are_share_groups_enabled(image: &MetadataImage) -> bool {
    image.features().get(SHARE_VERSION).is_some_and(|level| *level >= 1)
}

/// Whether every node can write the dead letters of share groups (KIP-1191).
pub fn are_share_dead_letters_enabled(image: &MetadataImage) -> bool {
    image.features().get(SHARE_VERSION).is_some_and(|level| *level >= 2)
}

/// Whether every node can coordinate streams groups (KIP-1071).
pub fn are_streams_groups_enabled(image: &MetadataImage) -> bool {
    image.features().get(STREAMS_VERSION).is_some_and(|level| *level >= 1)
}

/// The features that an upgraded cluster has not enabled yet, by name.
pub fn disabled(image: &MetadataImage) -> Vec<&'static str> {
    let enabled = [
        (HANZO_VERSION, has_version_6(image)),
        (TRANSACTION_VERSION, are_transactions_enabled(image)),
        (GROUP_VERSION, are_consumer_groups_enabled(image)),
        (SHARE_VERSION, are_share_dead_letters_enabled(image)),
        (STREAMS_VERSION, are_streams_groups_enabled(image)),
    ];
    enabled.into_iter().filter_map(|(name, is_enabled)| (!is_enabled).then_some(name)).collect()
}

/// The level of [`HANZO_VERSION`] that a node supports at least if it supports this level of a feature. Controller-only nodes report
/// no other feature.
pub fn required_hanzo_version(name: &str, level: i16) -> i16 {
    match name {
        HANZO_VERSION => level,
        TRANSACTION_VERSION | GROUP_VERSION if level > 0 => RECOVERY_LEVEL,
        SHARE_VERSION | STREAMS_VERSION if level > 0 => IDENTITY_LEVEL,
        _ => 0,
    }
}

/// Why a feature cannot be lowered to `level`; `None` if it can.
pub fn downgrade_obstacle(name: &str, level: i16) -> Option<&'static str> {
    match (name, level) {
        // Only clients act on the difference: the version of each request selects its protocol.
        (TRANSACTION_VERSION, 1) => None,
        (TRANSACTION_VERSION, _) => Some("open transactions would never end, and older releases serve aborted records"),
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
