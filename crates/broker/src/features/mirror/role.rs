//! This cluster's role in a pair of our clusters: what it tells the other one, and what it learns from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{Target, Topic};
use stream_metadata::MetadataImage;
use stream_mirror::SourceEnd;
use stream_mirror::api::Finding;
use stream_mirror::peer::{Backups, Peer, PeerRequest, Role};
use stream_mirror::rejoin::PromotedTopic;
use stream_mirror::review::list;
use stream_mirror::status::Unshared;
use stream_types::mirror::MirrorState;
use stream_types::{ErrorCode, PartitionIndex, ProblemKind, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::time::{sleep, timeout};

use super::Mirrors;
use super::log_pair::LogPair;
use super::source::{Source, unreadable};

/// While the source file leads to Apache Kafka, which never takes a topic back.
const FOREIGN_PEER_INTERVAL: Duration = Duration::from_secs(60);
/// A cluster without a controller still responds, so that its standby can copy what is left.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(2);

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
                Ok(promotions) => {
                    let mut counted = Vec::new();
                    for promoted in promotions.into_iter().filter(|it| is_writable(&context.image(), it)) {
                        let unshared = Box::pin(mirrors.records_since(source, &promoted)).await;
                        counted.push((promoted, unshared));
                    }
                    *mirrors.peer_promotions.lock() = counted;
                }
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
        let is_current =
            timeout(CONTROLLER_WAIT_MAX, self.context.metadata.catch_up()).await.is_ok_and(|it| it.is_ok());
        let image = self.context.image();
        let has_known_history = request.known_history.is_none_or(|known| image.has_history(known));
        // A broker that lags must not deny its history, list a removal that was undone, or confirm such a demotion.
        if !is_current && (!has_known_history || request.lists_removals || !request.demoted_topics.is_empty()) {
            return Err(ErrorCode::NotController);
        }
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
            history: image.history_position(),
            has_known_history,
            lost_beginnings: image.topics().iter().flat_map(|topic| topic.lost_beginnings()).collect(),
            may_lag: !is_current,
            completing: self.completing_promotions(&image),
            backups: Some(self.backups()),
            hidden_topics: None,
        })
    }

    pub(super) fn backups(&self) -> Backups {
        match (self.context.config.backup_tail_interval, self.context.config.backup_interval) {
            (Some(_), _) => Backups::Continuous,
            (None, Some(_)) => Backups::Checkpoints,
            (None, None) => Backups::None,
        }
    }

    /// By their ids in the source. Only the coordinator knows those that its next round may stop.
    fn completing_promotions(&self, image: &MetadataImage) -> BTreeSet<Uuid> {
        let round = self.round.borrow();
        let completing = image.mirrors().filter(|(topic, mirror)| {
            let is_clear = round.obstacles.get(&topic.id).is_some_and(Vec::is_empty);
            mirror.state.is_stopping() || (mirror.state == MirrorState::Promoting && is_clear)
        });
        completing.map(|(_, mirror)| mirror.source_topic_id).collect()
    }

    /// What each cluster has got in a topic since the other one promoted it. `None` unless they agree on the records before.
    async fn records_since(&self, source: &Source, promoted: &PromotedTopic) -> Option<Unshared> {
        let topic = source.topics(Some(&[&promoted.name])).await.ok()?.pop()?;
        let own = Arc::clone(self.context.image().topic(&promoted.name)?);
        let own_ranges = self.local_ranges(&own).await?;
        let source_ranges = source.ranges(&topic).await.ok()??;

        let mut unshared = Unshared::default();
        for position in 0..own_ranges.len().max(source_ranges.len()) {
            let here = own_ranges.get(position).cloned().unwrap_or_default();
            let there = source_ranges.get(position).cloned().unwrap_or_default();
            let index = i32::try_from(position).ok()?;
            // A restored cluster may end below the promotion offset, or have other records there.
            let common_end = promoted.copied_end(PartitionIndex(index)).min(here.end).min(there.end);
            let logs = LogPair { mirrors: self, source, topic: &topic, own: &own, index };
            if !logs.agrees(here.start.max(there.start)..common_end).await {
                return None;
            }
            unshared.here += here.end.get() - common_end.get();
            unshared.there += there.end.get() - common_end.get();
        }
        Some(unshared)
    }

    /// The problem of topics that take writes here, although their mirrors were promoted. Writes go on: that may have been a mistake.
    pub(super) fn second_primary(&self, image: &MetadataImage) -> Option<Finding> {
        let promotions = self.peer_promotions.lock();
        let writable = || promotions.iter().filter(|(promoted, _)| is_writable(image, promoted));
        let topics = list(writable().map(|(promoted, _)| promoted.name.clone()))?;
        let count = |side: fn(&Unshared) -> i64| {
            let total: Option<i64> = writable().map(|(_, unshared)| unshared.as_ref().map(side)).sum();
            total.map_or("an unknown number of".to_owned(), |total| total.to_string())
        };
        let message = format!(
            "the other cluster has promoted its mirrors of {topics}, and both clusters accept writes: {} later records are only here, \
             and {} only there. If the clients have moved there, run 'hanzo-stream mirror start --all --rejoin' here, which ends all \
             writes here and sets this cluster's later records aside. If they are to stay here, save the later records there before \
             you delete those topics there and mirror them again",
            count(|unshared| unshared.here),
            count(|unshared| unshared.there),
        );
        Some(Finding::of(&ProblemKind::MirrorPeerPromoted, "", message))
    }
}

/// Whether this cluster still takes writes in a topic that the other one has taken over.
fn is_writable(image: &MetadataImage, promoted: &PromotedTopic) -> bool {
    !image.is_read_only(&promoted.name)
        && image.topic(&promoted.name).is_some_and(|own| promoted.check(image, own).is_ok())
}

impl Source {
    /// `None` from Apache Kafka.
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
