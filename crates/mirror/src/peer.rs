//! What two of our clusters tell each other beyond Kafka's protocol.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use stream_metadata::MetadataImage;
use stream_metadata::image::{HistoryPosition, MarkKey};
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

/// What a cluster backs up, least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Backups {
    None,
    Checkpoints,
    Continuous,
}

/// A request for a [`Peer`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerRequest {
    /// The topics whose demotion the receiver is to confirm.
    pub demoted_topics: Vec<Uuid>,
    pub lists_removals: bool,
    /// What the sender last saw of the receiver's history.
    pub known_history: Option<HistoryPosition>,
    /// Requests [`Peer::hidden_topics`], with the patterns of `--except`.
    pub all_except: Option<Vec<String>>,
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
    /// Where its history is now. `None` from 0.9.0 below `hanzo.version` 4.
    pub history: Option<HistoryPosition>,
    /// Whether that history has the position in the request.
    pub has_known_history: bool,
    /// The offsets that log starts have passed because they were lost.
    pub lost_beginnings: Vec<(Uuid, PartitionIndex, Range<Offset>)>,
    /// No controller has responded to this broker, so it may not know every lost beginning.
    pub may_lag: bool,
    /// The source's topics whose promotion here nothing holds up any more.
    pub completing: BTreeSet<Uuid>,
    pub backups: Option<Backups>,
    /// How many topics outside the request's patterns the sender may not describe.
    pub hidden_topics: Option<usize>,
}

/// Whether a source has gone on from the `known` position, with which `peer` was requested. A source that tells nothing has not.
pub fn continues(peer: Option<&Peer>, known: Option<HistoryPosition>) -> bool {
    known.is_none() || peer.is_some_and(|peer| peer.has_known_history)
}

impl Peer {
    /// The offset below which retention or DeleteRecords has deleted a partition's records, if its log began at `start` before this
    /// response. A loss is recorded before the log start passes it.
    pub fn deleted_below(&self, topic_id: Uuid, index: PartitionIndex, start: Offset) -> Offset {
        let lost = self.lost_beginnings.iter().find(|(id, partition, _)| (*id, *partition) == (topic_id, index));
        // A later start is a deletion's, which would have taken the lost records too.
        lost.filter(|(.., lost)| start <= lost.end).map_or(start, |(.., lost)| lost.start.min(start))
    }

    /// Whether it was promoted in this cluster's place, and this cluster has not rejoined since.
    pub fn has_taken_over(&self, image: &MetadataImage) -> bool {
        self.source_cluster_id == image.cluster_id() && self.epoch > image.mirror_source().epoch
    }
}
