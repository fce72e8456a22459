//! This cluster's role in a pair of our clusters: what it tells the other one, and what it learns from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{Target, Topic};
use stream_metadata::MetadataImage;
use stream_mirror::SourceEnd;
use stream_mirror::api::Finding;
use stream_mirror::peer::{Peer, PeerRequest, Role};
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::review::list;
use stream_types::{ErrorCode, PartitionIndex};
use stream_wire::node_message::MessageKind;
use tokio::time::sleep;

use super::Mirrors;
use super::source::{Source, unreadable};

/// While the source file leads to Apache Kafka, which never takes a topic back.
const FOREIGN_PEER_INTERVAL: Duration = Duration::from_secs(60);

/// Has a primary notice that its standby was promoted. An unreachable standby is no news: it reports its own trouble.
pub(super) async fn watch_peer(mirrors: Arc<Mirrors>) {
    let (context, mut kept) = (&mirrors.context, None::<Source>);
    loop {
        let is_foreign = kept.take_if(|source| !source.is_ours).is_some();
        sleep(if is_foreign { FOREIGN_PEER_INTERVAL } else { context.config.mirror_sync_interval }).await;
        let image = context.image();
        if !mirrors.is_coordinator(&image) || mirrors.writable_topics(&image).is_empty() {
            mirrors.peer_promotions.lock().clear();
            continue;
        }
        drop(image);
        if kept.is_none() {
            kept = Box::pin(Source::connect_to_any(context)).await.ok();
        }
        if let Some(source) = kept.as_ref().filter(|source| source.is_ours) {
            match source.promotions().await {
                Ok(promotions) => *mirrors.peer_promotions.lock() = promotions,
                Err(_) => kept = None,
            }
        }
    }
}

impl Mirrors {
    /// For a former primary. Outdated offsets would make it set aside too much.
    pub(crate) async fn promotions(&self) -> Result<Vec<PromotedTopic>, ErrorCode> {
        self.context.metadata.catch_up().await?;
        let image = self.context.image();
        Ok(image.mirrors().filter_map(|(topic, _)| PromotedTopic::of(&image, topic)).collect())
    }

    /// Responds to the other cluster.
    pub(crate) async fn describe_role(&self, request: PeerRequest) -> Result<Peer, ErrorCode> {
        // This broker must not confirm a demotion that was undone, or list a removal that was.
        self.context.metadata.catch_up().await?;
        let image = self.context.image();
        let topics = BTreeSet::from_iter(request.demoted_topics).into_iter().filter_map(|id| image.topics().by_id(id));
        let partitions = topics.flat_map(|topic| topic.partitions.keys().map(|index| (topic.id, *index)));
        let demoted = partitions.filter_map(|(id, index)| {
            // The state first: it changes between two appends, so the end that is read afterwards includes every record.
            let partition = self.context.partitions.get(id, index).filter(|it| it.is_demoted() && it.is_leading())?;
            Some((id, index, partition.leader_epoch(), partition.reader()?.log_end()))
        });
        Ok(Peer {
            role: Role::of(&image),
            epoch: image.mirror_source().epoch,
            source_cluster_id: image.mirror_source().cluster_id.clone(),
            removed: if request.lists_removals { image.removed_copies() } else { BTreeSet::new() },
            demoted: demoted.collect(),
        })
    }

    /// The problem of topics that take writes here, although their mirrors were promoted. Writes go on: that may have been a drill.
    pub(super) fn second_primary(&self, image: &MetadataImage) -> Option<Finding> {
        let promotions = self.peer_promotions.lock();
        let is_writable = |it: &&PromotedTopic| {
            !image.is_read_only(&it.name) && image.topic(&it.name).is_some_and(|topic| it.check(image, topic).is_ok())
        };
        let topics = list(promotions.iter().filter(is_writable).map(|topic| topic.name.clone()))?;
        let message = format!(
            "the other cluster has promoted its mirrors of {topics}, and both clusters accept writes: keep clients away from this one \
             and run 'hanzo-stream mirror start --all --rejoin' here; after a drill, delete those topics there and mirror them again"
        );
        Some(Finding::new("mirror-peer-promoted", "", message))
    }
}

impl Source {
    /// `None` from Apache Kafka, and from release 0.4.0.
    pub(super) async fn peer(&self, broker: Target, request: &PeerRequest) -> Result<Option<Peer>, String> {
        if !self.is_ours {
            return Ok(None);
        }
        match self.client.mirror_request(broker, MessageKind::MirrorRole, stream_rpc::to_json(request)).await {
            Err(error) if error.is_unknown_node_message() && !error.is_unreachable() => Ok(None),
            content => Ok(stream_rpc::from_json(&content.map_err(unreadable)?)),
        }
    }

    /// Those of `topics` whose leaders all confirm that they are demoted, and end at `ends`.
    pub(super) async fn demoted<'a>(
        &self,
        topics: &[&'a Topic],
        ends: &BTreeMap<String, Vec<SourceEnd>>,
    ) -> Vec<&'a Topic> {
        let request =
            PeerRequest { demoted_topics: topics.iter().map(|topic| topic.id).collect(), ..PeerRequest::default() };
        let leaders = topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.leader);
        let mut confirmed = BTreeSet::new();
        for leader in BTreeSet::from_iter(leaders.filter(|leader| *leader >= 0)) {
            let peer = self.peer(Target::Node(leader), &request).await.ok().flatten();
            confirmed.extend(peer.into_iter().flat_map(|peer| peer.demoted));
        }
        let is_confirmed = |topic: &&Topic| {
            ends.get(&topic.name).is_some_and(|ends| {
                let mut ends = (0..).map(PartitionIndex).zip(ends);
                ends.all(|(index, end)| confirmed.contains(&(topic.id, index, end.leader_epoch, end.high_watermark)))
            })
        };
        topics.iter().copied().filter(is_confirmed).collect()
    }
}
