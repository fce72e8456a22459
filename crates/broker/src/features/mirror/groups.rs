//! Reads the groups of both clusters, and writes those of this one.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use stream_client::{ClientError, ListedGroup, OffsetSpec, ShareOffset};
use stream_metadata::MetadataImage;
use stream_metadata::commands::mirror::AlterMirrors;
use stream_metadata::config_def::topic_key;
use stream_metadata::image::ARCHIVE_GROUP_KEY;
use stream_mirror::api::Refusal;
use stream_mirror::skip::{self, Skips};
use stream_mirror::{SourceGroup, Survey, group_scope, rejoin};
use stream_types::mirror::{GroupOffset, GroupScope, LocalGroup, OffsetCopy};
use stream_types::{Offset, PartitionIndex, TopicPartition};

use super::Mirrors;
use super::peers::PeerQuery;
use super::source::{Source, TopicOffsets, unreadable};
use crate::coordinators::internal_topics::InternalTopic;
use crate::coordinators::shards::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

const GROUPS_AT_ONCE: usize = 64;
const GROUPS_PER_REQUEST: usize = 200;
/// A busy transactional application has stable offsets only between its transactions.
const STABLE_ATTEMPTS: usize = 4;
const STABLE_BACKOFF: std::time::Duration = std::time::Duration::from_millis(30);

impl Mirrors {
    /// All of them, or an error.
    pub(super) async fn local_groups(&self, scope: &GroupScope) -> Result<BTreeMap<String, LocalGroup>, Refusal> {
        let shard_count = self.context.image().topic(OFFSETS_TOPIC).map_or(0, |topic| topic.partition_count());
        let responses = self.call_all(PeerQuery::Groups(scope.clone())).await;
        let shards: BTreeMap<_, _> = responses.into_iter().flat_map(|response| response.groups).collect();
        if shards.len() < shard_count {
            return Err(Refusal::retriable("a group coordinator of this cluster is not available"));
        }
        Ok(shards.into_values().flatten().map(|group| (group.id.clone(), group)).collect())
    }

    /// Whether all are committed.
    pub(super) async fn copy_offsets(&self, scope: &GroupScope, copies: &[OffsetCopy]) -> bool {
        let mut copied = 0;
        for some in copies.chunks(GROUPS_AT_ONCE) {
            InternalTopic::Offsets.ensure_or_warn(&self.context).await;
            let responses = self.call_all(PeerQuery::CopyOffsets(scope.clone(), some.to_vec())).await;
            copied += responses.iter().map(|response| response.copied).sum::<usize>();
        }
        copied == copies.len()
    }

    /// A share group that is marked as a copy delivers nothing of mirror topics.
    pub(super) async fn mark_queues(&self, groups: Vec<String>, are_copies: bool) -> Result<(), Refusal> {
        if groups.is_empty() {
            return Ok(());
        }
        self.submit(AlterMirrors::MarkQueues { groups, are_copies }).await.map(drop)
    }

    /// Fences the transactions of rejoining topics, and lowers their group offsets. It needs no source, and can be repeated.
    pub(super) async fn complete_rejoins(&self) -> Result<(), Refusal> {
        let image = self.context.image();
        let scope = group_scope(&image, true);
        if scope.topics.is_empty() {
            return Ok(());
        }
        // Now that no batch is accepted any more. A transaction that has committed meanwhile is set aside like any earlier one.
        let responses = self.call_all(PeerQuery::FenceWriters(scope.topics.keys().cloned().collect())).await;
        let fenced: BTreeSet<i32> = responses.into_iter().flat_map(|response| response.fenced).collect();
        if image.topic(TRANSACTIONS_TOPIC).is_some_and(|it| fenced.len() < it.partition_count()) {
            return Err(Refusal::retriable("the open transactions of a rejoin are not aborted yet"));
        }
        let groups = self.local_groups(&scope).await?;
        let copies: Vec<_> = groups.values().filter_map(|group| rejoin::lowered_offsets(&image, group)).collect();
        if !self.copy_offsets(&scope, &copies).await {
            return Err(Refusal::retriable("the group offsets of a rejoin are not lowered yet"));
        }
        self.mark_queues(copies.iter().filter(|it| it.is_share).map(|it| it.group.clone()).collect(), true).await?;
        self.submit(AlterMirrors::MarkGroups {
            groups: copies.into_iter().map(|copy| copy.group).collect(),
            have_moved: false,
        })
        .await?;
        self.submit_transitions(rejoin::completions(&image)).await.map(drop)
    }
}

impl Source {
    /// Adds the source's groups to a survey that has the local ones.
    pub(super) async fn read_groups(
        &self,
        scope: &GroupScope,
        skips: &Skips,
        survey: &mut Survey,
    ) -> Result<(), String> {
        if skips.has(skip::GROUPS) {
            return Ok(());
        }
        // Only OffsetFetch proves that offsets are gone: a listing lacks the groups of a coordinator that is down.
        let known = survey.local_groups.values().filter(|group| !group.offsets.is_empty());
        let mut has_members: BTreeMap<String, bool> = known.clone().map(|group| (group.id.clone(), false)).collect();
        let mut share_groups: BTreeSet<String> =
            known.filter(|group| group.is_share).map(|group| group.id.clone()).collect();
        let mut listed = self.client.list_groups().await.map_err(unreadable)?;
        listed.retain(|group| !skips.has_group(&group.group_id));
        let unknown: Vec<_> = listed.iter().filter(|group| !has_members.contains_key(&group.group_id)).collect();
        let unrelated = self.unrelated_groups(scope, unknown).await?;
        has_members.retain(|id, _| !skips.has_group(id));
        for group in listed.into_iter().filter(|group| !unrelated.contains(&group.group_id)) {
            if group.is_share() {
                share_groups.insert(group.group_id.clone());
            } else {
                share_groups.remove(&group.group_id);
            }
            *has_members.entry(group.group_id).or_default() |= !matches!(group.state.as_str(), "Empty" | "Dead");
        }
        for group in archive_groups(&survey.image) {
            has_members.remove(&group);
        }
        // Before the groups: records that arrive in between then count as unfinished.
        let mut bounds = [TopicOffsets::new(), TopicOffsets::new()];
        if !share_groups.is_empty() {
            let topics = self.topics(Some(&Vec::from_iter(scope.topics.keys().map(String::as_str)))).await?;
            bounds = [
                self.offsets(&topics, OffsetSpec::Earliest).await?,
                self.offsets(&topics, OffsetSpec::LastStable).await?,
            ];
        }
        for some in Vec::from_iter(has_members).chunks(GROUPS_AT_ONCE) {
            let reads: Vec<_> = some
                .iter()
                .map(|(id, has_members)| {
                    let listed = SourceGroup {
                        has_members: *has_members,
                        is_share: share_groups.contains(id),
                        ..SourceGroup::default()
                    };
                    self.group(scope, id, listed, &bounds)
                })
                .collect();
            for (group, (id, _)) in join_all(reads).await.into_iter().zip(some) {
                match group {
                    Ok(group) => drop(survey.source_groups.insert(id.clone(), group)),
                    Err(error) if error.is_unreachable() => return Err(unreadable(error)),
                    Err(error) => survey.group_errors.push(format!(
                        "{}; 'mirror skip {}' leaves that group out",
                        unreadable(error),
                        skip::group(id)
                    )),
                }
            }
        }
        let offsets_topic = self.topics(Some(&[OFFSETS_TOPIC])).await?;
        if offsets_topic.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.leader < 0) {
            survey.group_errors.push("a group coordinator of the mirror's source is offline".to_owned());
        }
        Ok(())
    }

    /// Those of `groups` that have no offset in the scope. One request covers many groups, where reading one takes two.
    async fn unrelated_groups(
        &self,
        scope: &GroupScope,
        mut groups: Vec<&ListedGroup>,
    ) -> Result<BTreeSet<String>, String> {
        let (kind, mut unrelated) = (|group: &ListedGroup| (group.coordinator, group.is_share()), BTreeSet::new());
        groups.sort_by_key(|group| kind(group));
        for some in
            groups.chunk_by(|one, next| kind(one) == kind(next)).flat_map(|same| same.chunks(GROUPS_PER_REQUEST))
        {
            let ids: Vec<&str> = some.iter().map(|group| group.group_id.as_str()).collect();
            let found = match kind(some[0]) {
                (coordinator, true) => self.client.share_positions(coordinator, &ids).await,
                (coordinator, false) => self.client.committed_positions(coordinator, &ids).await,
            };
            for (id, positions) in found.map_err(unreadable)? {
                // After an error the group is read by itself, with retries.
                if positions
                    .is_ok_and(|all| all.iter().all(|it| it.error_code == 0 && !scope.topics.contains_key(&it.topic)))
                {
                    unrelated.insert(id);
                }
            }
        }
        Ok(unrelated)
    }

    /// `bounds` are the starts and the ends of the topics.
    async fn group(
        &self,
        scope: &GroupScope,
        id: &str,
        mut listed: SourceGroup,
        bounds: &[TopicOffsets; 2],
    ) -> Result<SourceGroup, ClientError> {
        let mut stable = None;
        for _ in 0..STABLE_ATTEMPTS {
            stable = match listed.is_share {
                true if self.client.find_share_group(id).await?.is_none() => Some(BTreeMap::new()),
                true => {
                    let offsets = self.client.share_offsets(id).await?;
                    listed.finished_count =
                        offsets.iter().filter_map(|(key, it)| finished_count(key, *it, bounds)).sum();
                    Some(offsets.into_iter().filter_map(|(key, it)| Some((key, it.as_committed()?))).collect())
                }
                false => self.client.all_stable_offsets(id).await?,
            };
            if stable.is_some() {
                break;
            }
            tokio::time::sleep(STABLE_BACKOFF).await;
        }
        let (is_unstable, offsets) = match stable {
            Some(offsets) => (false, offsets),
            None => (true, self.client.committed_offsets(id).await?),
        };
        let offsets = offsets.into_iter().filter(|((topic, _), _)| scope.topics.contains_key(topic)).map(
            |((topic, index), it)| {
                (
                    TopicPartition::new(topic, PartitionIndex(index)),
                    GroupOffset { offset: Offset(it.offset), metadata: it.metadata },
                )
            },
        );
        Ok(SourceGroup { is_unstable, offsets: offsets.collect(), ..listed })
    }
}

/// The offsets from a share group's start offset on that its lag leaves out.
fn finished_count((topic, index): &(String, i32), position: ShareOffset, bounds: &[TopicOffsets; 2]) -> Option<i64> {
    let [start, end] = bounds.each_ref().map(|all| Some(all.get(topic)?.get(usize::try_from(*index).ok()?)?.get()));
    Some((end? - position.start_offset?.max(start?)).saturating_sub_unsigned(position.lag?).max(0))
}

/// They report the progress of each cluster's own archive.
fn archive_groups(image: &MetadataImage) -> Vec<String> {
    let default = topic_key(ARCHIVE_GROUP_KEY).and_then(|key| key.default).map(str::to_owned);
    image.archived_topics().map(|(_, settings)| settings.group).chain(default).collect()
}
