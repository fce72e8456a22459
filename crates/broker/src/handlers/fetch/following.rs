//! What the leader learns from a follower's Fetch, and the replication throttle.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::MetadataImage;
use stream_replication::{EpochEnd, FetchOrigin, FlushPolicy};
use stream_types::{ErrorCode, Monotonic, NodeId, Offset};
use stream_wire::fetch::{AppendTime, FetchPartition, FetchRequest};

use super::{FetchPlan, PartitionFetch, ReadPass};
use crate::broker::Broker;
use crate::handlers::request::Request;
use crate::replication::position;
use crate::storage::partitions::Partition;

/// All brokers learn of a registration at about the same time.
const UNKNOWN_WAIT_MAX: Duration = Duration::from_millis(50);

/// A follower, with the broker epoch in its request and the one in this broker's metadata.
#[derive(Clone, Copy)]
pub(super) struct Follower {
    origin: FetchOrigin,
    registered: i64,
}

impl Follower {
    pub(super) fn new(image: &MetadataImage, node: NodeId, request: &Request, body: &FetchRequest) -> Follower {
        let registered = image.broker(node).map_or(-1, |broker| broker.epoch);
        let broker_epoch = if request.version() >= 15 { body.replica_state.replica_epoch } else { registered };
        Follower { origin: FetchOrigin { node, broker_epoch, connection: request.session.number }, registered }
    }

    /// Its broker epoch, if that is the registered one.
    pub(super) fn known_epoch(self) -> Option<i64> {
        (self.origin.broker_epoch == self.registered).then_some(self.registered)
    }

    /// How long its Fetch may wait. Until its registration is known here its fetch offset is ignored, so it has to fetch again soon.
    pub(super) fn wait_max(self) -> Duration {
        if self.origin.broker_epoch > self.registered { UNKNOWN_WAIT_MAX } else { Duration::MAX }
    }

    /// Records how far it has synced a partition, which may advance the high watermark.
    pub(super) fn record_sync(self, broker: &Broker, partition: &Arc<Partition>, reported: &FetchPartition) {
        partition.record_sync(self.origin, self.registered, position::from_wire(broker.node_id(), reported));
        if partition.needs_isr_review() {
            broker.replication.review(partition);
        }
    }
}

impl FetchPlan {
    /// Takes the records out of the response to an offline replica. Called after the read, so that any bound which this leader reports
    /// for the replica covers all that was sent.
    pub(super) fn withhold_from_offline(&self, broker: &Broker, pass: &mut ReadPass) {
        let Some(follower) = self.follower else { return };
        if pass.bytes == 0 {
            return;
        }

        let image = broker.image();
        for (fetch, data) in self.fetches.iter().zip(&mut pass.results) {
            let Ok(partition) = &fetch.partition else { continue };
            if data.records.as_ref().is_none_or(|records| records.is_empty()) {
                continue;
            }
            let state =
                image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
            if state.is_some_and(|state| !image.may_replicate_to(state, follower)) {
                *data = fetch.error_response(ErrorCode::ReplicaNotAvailable);
            }
        }
    }

    /// Adds the append times of deduplicating partitions for a follower. Called after the read, so that they cover it.
    pub(super) fn add_append_times(&self, broker: &Broker, pass: &mut ReadPass) {
        let Some(follower) = self.follower else { return };
        if broker.memory.budget().indexed() == 0 {
            return;
        }

        let now = broker.clock.monotonic();
        for (fetch, data) in self.fetches.iter().zip(&mut pass.results) {
            let Ok(partition) = &fetch.partition else { continue };
            let samples = partition.samples_for(now, follower, fetch.offset());

            // This follower restarts its log at the first sample, and can copy only what is still on this disk.
            let must_restart = data.error_code == ErrorCode::OffsetMovedToTieredStorage.code();
            let floor = partition.reader().filter(|_| must_restart).map_or(Offset::ZERO, |log| log.local_start());
            data.append_times = samples
                .iter()
                .map(|sample| AppendTime { offset: sample.offset.max(floor).get(), age_ms: sample.age_ms })
                .collect();
        }
    }

    /// Whether a follower needs a response even without records.
    pub(super) fn has_news_for_follower(&self) -> bool {
        self.follower.is_some()
            && (self.fetches.iter().any(PartitionFetch::has_old_log_start) || self.has_committed_more())
    }

    /// Whether a follower that serves consumers has an outdated high watermark.
    fn has_committed_more(&self) -> bool {
        if !self.reads_closest || self.follower.is_none() {
            return false;
        }
        let Some(mut session) = self.session.lock() else { return false };
        self.fetches.iter().any(|fetch| {
            let reader = fetch.reader();
            reader.is_some_and(|reader| session.has_sent_less(&fetch.requested, reader.high_watermark().get()))
        })
    }
}

impl PartitionFetch {
    /// Whether the follower has to be told to sync. Only under `never` does it not do that by itself.
    pub(super) fn requires_sync(&self, partition: &Partition, follower: NodeId) -> bool {
        let report = position::report_from_wire(&self.requested.partition.follower_sync);
        report.is_some_and(|report| report.flush_policy == FlushPolicy::Never) && partition.requires_sync_of(follower)
    }

    /// Whether the follower has yet to store the leader's log start, for which DeleteRecords waits.
    fn has_old_log_start(&self) -> bool {
        let reader = self.reader();
        let reported = self.requested.partition.log_start_offset;
        !self.is_over_quota && reader.is_some_and(|reader| (0..reader.log_start().get()).contains(&reported))
    }

    /// A follower's fetch offset is its log end offset.
    pub(super) fn record_fetch(&mut self, broker: &Broker, follower: Follower) {
        let Ok(partition) = &self.partition else { return };
        match record_fetch(broker, follower, partition, &self.requested.partition) {
            Ok(diverging) => {
                self.diverging = diverging;
                self.is_throttled = partition.is_leader_throttled() && !partition.is_in_sync(follower.origin.node);
                self.is_over_quota =
                    self.is_throttled && !broker.replication.leader_throttle.has_room(broker.clock.monotonic());
            }
            Err(error) => self.partition = Err(error),
        }
    }
}

/// Any Fetch of an authorized replica shows that it reaches this broker, whatever becomes of its partitions.
pub(super) fn record_contact(broker: &Broker, replica: Option<NodeId>, waits_until: Monotonic) {
    if let Some(replica) = replica {
        broker.replication.fetch_watch.lock().record_fetch(replica, waits_until);
    }
}

fn record_fetch(
    broker: &Broker,
    follower: Follower,
    partition: &Arc<Partition>,
    requested: &FetchPartition,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let position = position::from_wire(broker.node_id(), requested);
    let diverging = partition.record_fetch(broker.clock.monotonic(), follower.origin, follower.registered, position)?;
    if diverging.is_none() && partition.needs_isr_review() {
        broker.replication.review(partition);
    }
    Ok(diverging)
}
