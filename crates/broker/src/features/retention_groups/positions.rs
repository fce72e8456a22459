//! Reads the positions of groups from their coordinators. It is a NodeMessage, because brokers need no permission on groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_coordinator::{FetchOffsets, FetchTopic, GroupCommand, GroupReply, GroupType};
use stream_log::group_holds::GroupPosition;
use stream_rpc::{CallError, Lane, NodeRequest, Route, json_content};
use stream_types::share::ShareKey;
use stream_types::{ErrorCode, Offset, TopicPartition, planted};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout;

use super::{PartitionKey, RetentionGroups, key_of};
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::storage::partitions::Partition;

pub(super) const ROUTE: Route = Route { lane: Lane::RetentionGroups, timeout: Duration::from_secs(2) };
/// A coordinator that has timed out is not called for this long, so that it does not delay each deletion and upload.
const BACKOFF: Duration = Duration::from_secs(5);
const PARTITIONS_MAX: usize = 1_000;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PositionsRequest {
    group: String,
    partitions: Vec<PartitionKey>,
}

json_content!(PositionsRequest);

impl NodeRequest for PositionsRequest {
    const KIND: MessageKind = MessageKind::GroupPositions;
    /// In the order of the request.
    type Response = Vec<Option<Offset>>;
}

impl RetentionGroups {
    /// For each partition, the groups that its topic names and their positions now. Calls all coordinators at the same time.
    pub(super) fn read_positions(self: &Arc<Self>, partitions: &[Arc<Partition>]) -> Vec<Vec<(String, GroupPosition)>> {
        let image = self.context.image();
        let groups_of =
            |partition: &Partition| image.hold_settings(&partition.id.topic).into_iter().flat_map(|it| it.groups);
        let mut by_group = BTreeMap::<&str, Vec<PartitionKey>>::new();
        for partition in partitions {
            groups_of(partition).for_each(|group| by_group.entry(group).or_default().push(key_of(partition)));
        }
        let mut calls = Vec::new();
        for (group, keys) in &by_group {
            for keys in keys.chunks(PARTITIONS_MAX) {
                let request = PositionsRequest { group: (*group).to_owned(), partitions: keys.to_vec() };
                let (this, (sender, response)) = (Arc::clone(self), mpsc::sync_channel(1));
                self.spawn(async move { drop(sender.try_send(this.call_coordinator(&request).await)) });
                calls.push((*group, keys, response));
            }
        }
        let mut found = HashMap::new();
        for (group, keys, response) in calls {
            let offsets = response.recv().ok().flatten().filter(|offsets| offsets.len() == keys.len());
            for (key, offset) in keys.iter().zip(offsets.unwrap_or_default()) {
                found.insert((group, *key), offset.map_or(GroupPosition::NoOffset, GroupPosition::At));
            }
        }
        let of_partition = |partition: &Arc<Partition>| {
            let position = |group| match found.get(&(group, key_of(partition))).copied() {
                None if planted::is("an-unreachable-group-holds-nothing") => {
                    GroupPosition::At(partition.online_reader().map_or(Offset::ZERO, |log| log.log_end()))
                }
                position => position.unwrap_or(GroupPosition::Unavailable),
            };
            groups_of(partition).map(|group| (group.to_owned(), position(group))).collect()
        };
        partitions.iter().map(of_partition).collect()
    }

    /// From any thread.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _runtime = self.runtime.enter();
        self.context.spawn("retention groups", task);
    }

    async fn call_coordinator(&self, request: &PositionsRequest) -> Option<Vec<Option<Offset>>> {
        let Some(shard) = self.groups.partition_of(&request.group) else {
            // No group has ever committed.
            return Some(vec![None; request.partitions.len()]);
        };
        let clock = self.context.clock;
        if self.timed_out.lock().get(&shard).is_some_and(|at| clock.monotonic().since(*at) < BACKOFF) {
            return None;
        }
        let (partition, local) = (TopicPartition::new(OFFSETS_TOPIC, shard), || self.positions_of_group(request));
        let response = self.context.router.call_leader(&partition, ROUTE, None, request, local).await;
        if matches!(response, Err(CallError::TimedOut | CallError::Rejected(ErrorCode::RequestTimedOut, _))) {
            self.timed_out.lock().insert(shard, clock.monotonic());
        }
        response.ok()
    }

    /// A share group's position is its start offset: every record below is finished.
    async fn start_offsets(&self, request: &PositionsRequest) -> Result<Vec<Option<Offset>>, ErrorCode> {
        let key =
            |&(topic_id, partition): &PartitionKey| ShareKey { group_id: request.group.clone(), topic_id, partition };
        let states = self.share_state.describe(request.partitions.iter().map(key).collect(), ROUTE.timeout).await;
        let offsets = states.into_iter().map(|state| {
            let state = state.map_err(|_| ErrorCode::RequestTimedOut)?;
            Ok(state.map(|state| state.start_offset).filter(|offset| *offset >= Offset::ZERO))
        });
        offsets.collect()
    }

    /// What the position of a group is, on its coordinator: the committed offset. One in an open transaction does not count yet.
    ///
    /// # Errors
    /// The coordinator's.
    pub(crate) async fn positions_of_group(
        &self,
        request: &PositionsRequest,
    ) -> Result<Vec<Option<Offset>>, ErrorCode> {
        if request.partitions.len() > PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        let type_of = self.groups.submit(&request.group, GroupCommand::TypeOf(request.group.as_str().into()));
        if timeout(ROUTE.timeout, type_of.wait()).await.map_err(|_| ErrorCode::RequestTimedOut)??
            == GroupReply::TypeOf(Some(GroupType::Share))
        {
            return self.start_offsets(request).await;
        }
        let image = self.context.image();
        let topic = |&(topic_id, index): &PartitionKey| {
            let name = image.topics().by_id(topic_id).map_or("", |topic| &*topic.name).into();
            FetchTopic { name, topic_id, partitions: vec![index] }
        };
        let fetch = GroupCommand::FetchOffsets(FetchOffsets {
            group_id: request.group.as_str().into(),
            member_id: None,
            member_epoch: -1,
            require_stable: false,
            topics: Some(request.partitions.iter().map(topic).collect()),
        });
        let reply = timeout(ROUTE.timeout, self.groups.submit(&request.group, fetch).wait()).await;
        let GroupReply::FetchOffsets(reply) = reply.map_err(|_| ErrorCode::RequestTimedOut)?? else {
            return Err(ErrorCode::CoordinatorNotAvailable);
        };
        let offsets = reply.topics.iter().map(|topic| {
            let found = topic.partitions.first()?;
            // It may be from a deleted topic of the same name.
            let is_this_topic = found.topic_id.is_zero() || found.topic_id == topic.topic_id;
            (is_this_topic && found.offset >= Offset::ZERO).then_some(found.offset)
        });
        if reply.error.is_none() { Ok(offsets.collect()) } else { Err(reply.error) }
    }
}
