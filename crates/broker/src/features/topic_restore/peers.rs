//! The requests of a restore to all brokers. Each responds for the partitions and the groups that it leads.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_client::RestoreRefusal;
use stream_codec::Str;
use stream_coordinator::GroupCommand;
use stream_coordinator::share::ShareChange;
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::mirror::OffsetCopy;
use stream_types::{ErrorCode, NodeId, Offset, PartitionIndex, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout;

use super::TopicRestores;
use super::fill::is_filled;

/// A backup that takes longer goes on, and the command asks again.
const WORK_MAX: Duration = Duration::from_secs(10);
const ROUTE: Route = Route { lane: Lane::TopicRestore, timeout: Duration::from_secs(15) };
const PROGRESS_ROUTE: Route = Route { lane: Lane::RestoreProgress, timeout: Duration::from_secs(3) };

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RestorePeerRequest {
    /// The receiver applies the metadata up to here first.
    metadata_offset: i64,
    query: Query,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Query {
    /// Upload what is pending.
    BackUp,
    Progress(Uuid),
    /// Write the plan's commits.
    Commit(Uuid),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RestorePeerResponse {
    /// The high watermark, and whether the partition needs nothing more.
    pub(super) partitions: Vec<(PartitionIndex, Offset, bool)>,
    /// The indexes of the plan's commits that are written.
    pub(super) committed: Vec<usize>,
    pub(super) obstacle: Option<RestoreRefusal>,
}

json_content!(RestorePeerRequest, RestorePeerResponse);

impl NodeRequest for RestorePeerRequest {
    const KIND: MessageKind = MessageKind::RestorePeer;
    type Response = RestorePeerResponse;
}

impl TopicRestores {
    /// Waits until the running brokers' backups have every change so far. Returns warnings.
    pub(super) async fn back_up_all(&self) -> Result<Vec<String>, RestoreRefusal> {
        for (node, response) in self.call_all(Query::BackUp).await {
            let silent = || RestoreRefusal::retriable(format!("broker {node} does not respond"));
            response.ok_or_else(silent)?.obstacle.map_or(Ok(()), Err)?;
        }
        let image = self.context.image();
        let down = image.brokers().filter(|broker| broker.fenced);
        Ok(down
            .map(|broker| format!("broker {} is down, and may have records or commits that no backup has", broker.id))
            .collect())
    }

    pub(super) async fn call_all(&self, query: Query) -> Vec<(NodeId, Option<RestorePeerResponse>)> {
        let route = if matches!(query, Query::Progress(_)) { PROGRESS_ROUTE } else { ROUTE };
        let (request, image) =
            (RestorePeerRequest { metadata_offset: self.context.metadata.offset(), query }, self.context.image());
        let node_id = self.context.node_id();
        let others: Vec<_> = image.unfenced_brokers().map(|broker| broker.id).filter(|id| *id != node_id).collect();
        let remote = self.context.router.call_all(route, others.iter().map(|id| (*id, request.clone())).collect());
        let local = (node_id, self.serve_peer(request).await.ok());
        others.into_iter().zip(remote.await).map(|(node, (_, response))| (node, response.ok())).chain([local]).collect()
    }

    /// Serves another broker's request.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT when this broker's metadata lags.
    pub(crate) async fn serve_peer(&self, request: RestorePeerRequest) -> Result<RestorePeerResponse, ErrorCode> {
        timeout(WORK_MAX, self.context.metadata.wait_for(request.metadata_offset))
            .await
            .map_err(|_| ErrorCode::RequestTimedOut)?;
        let mut response = RestorePeerResponse::default();
        let work = Box::pin(async {
            match request.query {
                Query::BackUp => self.back_up().await,
                Query::Progress(topic_id) => self.local_progress(topic_id, &mut response).await,
                Query::Commit(topic_id) => self.commit(topic_id, &mut response.committed).await,
            }
        });
        let result = timeout(WORK_MAX, work).await.unwrap_or_else(|_| {
            let (node, reason) = (self.context.node_id(), self.store.timeout_reason());
            Err(RestoreRefusal::retriable(format!("broker {node} is still uploading or reading: {reason}")))
        });
        response.obstacle = response.obstacle.or(result.err());
        Ok(response)
    }

    async fn back_up(&self) -> Result<(), RestoreRefusal> {
        if self.context.config.backup_interval.is_none() {
            return Ok(());
        }
        self.store.check_backups().await.map_err(RestoreRefusal::permanent)?;
        loop {
            // A partition that the backup omits is another topic's trouble, or is named by the plan.
            let _ = self.store.backups.request().await;
            if !self.store.has_pending_undos() {
                return Ok(());
            }
        }
    }

    async fn local_progress(&self, topic_id: Uuid, response: &mut RestorePeerResponse) -> Result<(), RestoreRefusal> {
        let image = self.context.image();
        let Some(topic) = image.topics().by_id(topic_id) else { return Ok(()) };
        let plan = if image.is_restoring(topic_id) { Some(self.plan(topic_id).await?) } else { None };
        for (place, (index, assigned)) in topic.partitions.iter().enumerate() {
            let partition = self.context.partitions.get(topic_id, *index);
            let partition = partition.filter(|it| it.leader_epoch() == assigned.leader_epoch && it.is_settled());
            let Some((partition, reader)) = partition.as_ref().and_then(|it| Some((it, it.online_reader().ok()?)))
            else {
                continue;
            };
            let is_done = plan
                .as_ref()
                .is_none_or(|plan| plan.partitions.get(place).is_some_and(|plan| is_filled(partition, reader, plan)));
            response.partitions.push((*index, reader.high_watermark(), is_done));
        }
        response.obstacle =
            self.obstacles.lock().iter().find(|((id, _), _)| *id == topic_id).map(|(_, obstacle)| obstacle.clone());
        Ok(())
    }

    async fn commit(&self, topic_id: Uuid, committed: &mut Vec<usize>) -> Result<(), RestoreRefusal> {
        // The plan is gone once the topic is open, so a delayed request cannot move a group back.
        let plan = self.plan(topic_id).await?;
        let writes = plan.commits.iter().map(|copy| self.commit_group(topic_id, copy));
        let results = futures_util::future::join_all(writes).await;
        committed.extend(results.into_iter().enumerate().filter_map(|(index, is_done)| is_done.then_some(index)));
        Ok(())
    }

    /// `false` if this broker is not the group's coordinator, or has to retry.
    async fn commit_group(&self, topic_id: Uuid, copy: &OffsetCopy) -> bool {
        if !copy.is_share {
            return self
                .groups
                .submit(&copy.group, GroupCommand::RestoreOffsets(topic_id, copy.clone()))
                .wait()
                .await
                .is_ok();
        }
        let starts = copy
            .changes
            .iter()
            .filter_map(|change| Some(((topic_id, change.partition.partition.get()), change.new.as_ref()?.offset)));
        let change = ShareChange::Restore(starts.collect::<BTreeMap<_, _>>());
        match self.groups.change_share_group(&Str::from(&copy.group), change).await {
            Err(rejection)
                if matches!(rejection.error, ErrorCode::GroupIdNotFound | ErrorCode::GroupMaxSizeReached) =>
            {
                tracing::warn!("the start offsets of share group {} are not restored: {}", copy.group, rejection.error);
                true
            }
            result => result.is_ok(),
        }
    }
}
