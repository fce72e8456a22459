//! Keeps this cluster from following a source that has gone back: by the source's history, or by its leader epochs until that is known.
//!
//! The coordinator reads the source's position after everything that it copies, and records it before it copies any of that. A fetcher
//! checks it on each new connection, because no restore leaves one open.

use stream_client::{Target, Topic};
use stream_metadata::MetadataImage;
use stream_metadata::commands::mirror::AlterMirrors;
use stream_metadata::image::HistoryPosition;
use stream_mirror::api::{RESTORED, Refusal};
use stream_mirror::peer::{self, Peer, PeerRequest};
use stream_mirror::{ClusterProgress, history};
use stream_types::LeaderEpoch;

use super::Mirrors;
use super::source::Source;

impl Mirrors {
    /// Records where the source's history is now, if it has gone on from `known`.
    pub(super) async fn follow_history(
        &self,
        known: Option<HistoryPosition>,
        peer: Option<&Peer>,
    ) -> Result<(), Refusal> {
        let position = peer.and_then(|peer| peer.history).filter(|position| Some(*position) != known);
        let Some(position) = position else { return Ok(()) };
        let refused = self.submit(AlterMirrors::FollowHistory { known, position }).await?;
        refused.into_iter().next().map_or(Ok(()), |(_, reason)| Err(Refusal::retriable(reason)))
    }
}

impl Source {
    /// What one of its brokers tells now, and whether that is another history than the `known` one. With `all_except`, it
    /// also counts its hidden topics.
    pub(super) async fn read_history(
        &self,
        broker: Target,
        known: Option<HistoryPosition>,
        all_except: Option<Vec<String>>,
    ) -> Result<(Option<Peer>, bool), String> {
        let peer =
            self.peer(broker, &PeerRequest { known_history: known, all_except, ..PeerRequest::default() }).await?;
        let is_restored = !peer::continues(peer.as_ref(), known);
        Ok((peer, is_restored))
    }

    /// The same for a leader, which only waits after a restore: the coordinator fails the topics.
    pub(super) async fn check_history(&self, broker: Target, image: &MetadataImage) -> Result<Option<Peer>, String> {
        let (peer, is_restored) = self.read_history(broker, image.mirror_source().history, None).await?;
        if is_restored { Err(RESTORED.to_owned()) } else { Ok(peer) }
    }

    /// Whether a partition's leader epoch shows a restore since it was `known`. That decides only while no history is.
    pub(super) fn has_skipped_epochs(
        &self,
        image: &MetadataImage,
        known: Option<LeaderEpoch>,
        found: LeaderEpoch,
        promoted: Option<&LeaderEpoch>,
    ) -> bool {
        self.is_ours
            && image.mirror_source().history.is_none()
            && known.is_some_and(|known| history::was_restored(known, found, promoted.copied()))
    }

    /// The names of the topics in which they do.
    pub(super) async fn restored_by_epochs(
        &self,
        image: &MetadataImage,
        progress: &ClusterProgress,
        topics: &[Topic],
    ) -> Result<Vec<String>, String> {
        let was_restored = |topic: &Topic, promoted: Option<&LeaderEpoch>| {
            let Some(own) = image.topic(&topic.name) else { return false };
            own.partitions.keys().zip(&topic.partitions).any(|(index, partition)| {
                let stored = image.mirror_partition(own.id, *index).observed;
                let observed = progress.get(own, *index).map_or(stored, |report| report.observed);
                let known = (observed.seen_at.0 > 0).then_some(observed.leader_epoch);
                self.has_skipped_epochs(image, known, LeaderEpoch(partition.leader_epoch), promoted)
            })
        };
        let promoted = self.promotion_epochs(topics.iter().any(|topic| was_restored(topic, None))).await?;
        let restored = topics.iter().filter(|topic| was_restored(topic, promoted.get(&topic.name)));
        Ok(restored.map(|topic| topic.name.clone()).collect())
    }
}
