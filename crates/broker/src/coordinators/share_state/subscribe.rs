//! Has a group's coordinator initialize state without a heartbeat: for consumers that are no members, and where state was lost.

use serde::{Deserialize, Serialize};
use stream_codec::Str;
use stream_coordinator::share::ShareChange;
use stream_rpc::{CallError, Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, TopicPartition, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout_at;

use super::ShareState;
use super::route::unify;
use crate::coordinators::internal_topics::InternalTopic;
use crate::coordinators::shards::OFFSETS_TOPIC;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SubscribeRequest {
    group_id: String,
    topic_id: Uuid,
    /// Whether the group has to read the topic already.
    is_repair: bool,
}

json_content!(SubscribeRequest);

impl NodeRequest for SubscribeRequest {
    const KIND: MessageKind = MessageKind::ShareSubscribe;
    type Response = ();
}

impl ShareState {
    /// Creates what is missing of a share group and of its state in a topic.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if a group of another type has the id, INVALID_GROUP_ID, or COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn subscribe(&self, group_id: &str, topic_id: Uuid) -> Result<(), ErrorCode> {
        for topic in [InternalTopic::Offsets, InternalTopic::ShareState] {
            topic.ensure_or_warn(&self.context).await;
        }
        self.call_group(&SubscribeRequest { group_id: group_id.to_owned(), topic_id, is_repair: false }).await
    }

    /// The same, but GROUP_ID_NOT_FOUND unless the group reads the topic already.
    pub(super) async fn repair(&self, group_id: &str, topic_id: Uuid) -> Result<(), ErrorCode> {
        if self.context.image().topic(OFFSETS_TOPIC).is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        self.call_group(&SubscribeRequest { group_id: group_id.to_owned(), topic_id, is_repair: true }).await
    }

    /// Serves either on the group's coordinator.
    pub(crate) async fn serve_subscribe(&self, request: &SubscribeRequest) -> Result<(), ErrorCode> {
        if self.context.image().topics().by_id(request.topic_id).is_none() {
            // This broker's metadata may be behind the caller's.
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let (group_id, rules) = (Str::from(&request.group_id), self.context.config.declared.name_rules.as_ref());
        if !request.is_repair && rules.is_some_and(|rules| rules.0.check_group(&group_id).is_err()) {
            self.groups.share_topics(&group_id).await.map_err(|rejection| match rejection.error {
                ErrorCode::GroupIdNotFound => ErrorCode::InvalidGroupId,
                other => other,
            })?;
        }
        let change = if request.is_repair { ShareChange::Repair } else { ShareChange::Subscribe }(request.topic_id);
        self.groups.change_share_group(&group_id, change).await.map_err(|rejection| rejection.error)
    }

    async fn call_group(&self, request: &SubscribeRequest) -> Result<(), ErrorCode> {
        let deadline = self.context.clock.deadline(self.timeout());
        let (route, mut backoff) = (Route { lane: Lane::ShareGroups, timeout: self.timeout() }, self.backoff(deadline));
        loop {
            if let Some(shard) = self.groups.partition_of(&request.group_id) {
                let partition = TopicPartition::new(OFFSETS_TOPIC, shard);
                let call =
                    self.context.router.call_leader(&partition, route, None, request, || self.serve_subscribe(request));
                match timeout_at(deadline, call).await {
                    Ok(Ok(())) => return Ok(()),
                    Ok(Err(CallError::Rejected(error, _))) if unify(error) != ErrorCode::CoordinatorNotAvailable => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            if !backoff.wait().await {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
        }
    }
}
