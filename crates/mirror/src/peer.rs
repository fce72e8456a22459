//! What two of our clusters tell each other beyond Kafka's protocol. Release 0.4.0 tells none of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_metadata::MetadataImage;
use stream_metadata::image::MarkKey;
use stream_types::mirror::MirrorState;
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

/// A cluster's part in a pair.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It takes writes.
    #[default]
    Primary,
    /// It has stopped them for a switch.
    Demoted,
    /// It mirrors all of another cluster.
    Standby,
}

impl Role {
    /// This cluster's.
    pub fn of(image: &MetadataImage) -> Role {
        if image.mirror_source().all_except.is_some() {
            Role::Standby
        } else if image.mirrors().any(|(_, mirror)| mirror.state == MirrorState::Demoted) {
            Role::Demoted
        } else {
            Role::Primary
        }
    }

    /// As in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Demoted => "demoted",
            Role::Standby => "standby",
        }
    }
}

/// A request for a [`Peer`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerRequest {
    /// The topics whose demotion the receiver is to confirm.
    pub demoted_topics: Vec<Uuid>,
    pub lists_removals: bool,
}

/// The other cluster, as one of its brokers knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    pub role: Role,
    pub epoch: i64,
    /// The cluster that it mirrors, or has mirrored last.
    pub source_cluster_id: String,
    /// What it had from that cluster, and has removed since.
    pub removed: BTreeSet<MarkKey>,
    /// The partitions that this broker leads and that take no more records, with their log ends.
    pub demoted: Vec<(Uuid, PartitionIndex, LeaderEpoch, Offset)>,
}

impl Peer {
    /// Whether it was promoted in this cluster's place, and this cluster has not rejoined since.
    pub fn has_taken_over(&self, image: &MetadataImage) -> bool {
        self.source_cluster_id == image.cluster_id() && self.epoch > image.mirror_source().epoch
    }
}
