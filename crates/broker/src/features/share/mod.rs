//! Share groups on a partition's leader: the driver of `stream_partition::share`, share sessions, dead letters and HTTP workers.
//!
//! A [`Queue`] is one loaded share partition. The first fetch loads it. It is unloaded when its leadership ends, after a reset, and
//! when it is idle. Requests change it under its own lock, on their own threads.

mod acknowledge;
mod dead_letters;
mod fetch;
mod handover;
pub(crate) mod http;
mod lifecycle;
mod memory;
mod queue;
mod read;
mod sessions;
mod stats;
mod totals;
mod waiting;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use stream_metadata::config_def::DeliveryConfig;
use stream_types::share::ShareKey;
use stream_types::{ErrorCode, LeaderEpoch, PartitionIndex, Uuid};

use crate::context::Context;
use crate::coordinators::share_state::ShareState;
use crate::features::store::StoreState;
use crate::features::validation::Validation;
use crate::net::Memory;
use crate::storage::partitions::Partition;

pub(crate) use acknowledge::AcknowledgeFailure;
pub(crate) use fetch::{Delivery, FetchPlan, Pass};
pub(crate) use handover::{Handover, HandoverFile};
use memory::Allowance;
use queue::{Closed, Queue};
pub(crate) use sessions::{FINAL_EPOCH, INITIAL_EPOCH, MemberKey, SessionUpdate, ShareSession};
pub(crate) use stats::{QueueMetrics, TopicMetrics};

/// The part of `hanzo.memory.bytes` that share partitions may have.
const QUEUES_MEMORY_PART: usize = 4;

/// A topic's id and one of its partitions.
pub(crate) type PartitionId = (Uuid, PartitionIndex);

/// The share partitions that this broker leads.
#[derive(Debug)]
pub(crate) struct Queues {
    context: Arc<Context>,
    state: Arc<ShareState>,
    store: Arc<StoreState>,
    validation: Arc<Validation>,
    memory: Arc<Memory>,
    allowance: Arc<Allowance>,
    by_group: RwLock<HashMap<String, HashMap<PartitionId, Arc<Queue>>>>,
    sessions: sessions::Sessions,
    pub(crate) http: http::Gateway,
    totals: totals::TotalsByQueue,
    handovers: handover::Unclaimed,
}

impl Queues {
    pub(crate) fn new(
        context: Arc<Context>,
        state: &Arc<ShareState>,
        store: &Arc<StoreState>,
        validation: &Arc<Validation>,
        memory: &Arc<Memory>,
    ) -> Arc<Queues> {
        let queues = Arc::new(Queues {
            sessions: sessions::Sessions::new(&context, memory),
            context,
            state: Arc::clone(state),
            store: Arc::clone(store),
            validation: Arc::clone(validation),
            memory: Arc::clone(memory),
            allowance: Allowance::new(memory, QUEUES_MEMORY_PART),
            by_group: RwLock::default(),
            http: http::Gateway::default(),
            totals: totals::TotalsByQueue::default(),
            handovers: handover::Unclaimed::default(),
        });
        let weak = Arc::downgrade(&queues);
        state.on_archiving(move |key: &ShareKey| {
            // After a failure the coordinator names the key again.
            let _ = weak.upgrade().map(|queues| queues.open(&key.group_id, (key.topic_id, key.partition), false));
        });
        let weak = Arc::downgrade(&queues);
        state.on_reset(move |key: &ShareKey| {
            let Some(queues) = weak.upgrade() else { return };
            // The next load would discard it too, but until then it would be counted.
            queues.handovers.take(queues.context.clock.monotonic(), key);
            if let Some(queue) = queues.find(&key.group_id, (key.topic_id, key.partition)) {
                queue.close(Closed::Outdated);
            }
        });
        queues.context.spawn("queue handovers", Arc::clone(&queues).forward_handovers());
        queues
    }

    /// The group's current configuration.
    pub(crate) fn config(&self, group_id: &str) -> Arc<DeliveryConfig> {
        let any = self.by_group.read().get(group_id).and_then(|queues| queues.values().next().cloned());
        let compute = || Arc::new(DeliveryConfig::of(&self.context.image(), &self.context.static_config, group_id));
        any.map_or_else(compute, |queue| queue.config())
    }

    fn find(&self, group_id: &str, id: PartitionId) -> Option<Arc<Queue>> {
        self.by_group.read().get(group_id)?.get(&id).cloned()
    }

    fn of_group(&self, group_id: &str) -> Vec<Arc<Queue>> {
        self.by_group.read().get(group_id).into_iter().flat_map(HashMap::values).cloned().collect()
    }

    fn all(&self) -> Vec<Arc<Queue>> {
        self.by_group.read().values().flat_map(HashMap::values).cloned().collect()
    }

    /// The queue, which may still be loading or already be closed. With `subscribes`, loading it creates a missing group or state.
    fn open(self: &Arc<Self>, group_id: &str, id: PartitionId, subscribes: bool) -> Result<Arc<Queue>, ErrorCode> {
        let partition = self.led_partition(id)?;
        // Loading its state would make it this cluster's own, and stop the copy.
        if self.is_copy(group_id, id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if let Some(queue) = self.find(group_id, id) {
            return Ok(queue);
        }
        if self.allowance.is_exhausted() {
            tracing::warn!("a share partition cannot be loaded: the others use a quarter of hanzo.memory.bytes");
            return Err(ErrorCode::KafkaStorageError);
        }
        let totals = self.totals.of(&self.context, group_id, &partition.id.topic);
        let mut by_group = self.by_group.write();
        let queue = by_group.entry(group_id.to_owned()).or_default().entry(id).or_insert_with(|| {
            let queue = Arc::new(Queue::new(&self.context, group_id, partition, &self.allowance, totals));
            self.context.spawn("share partition", Arc::clone(self).run(Arc::clone(&queue), subscribes));
            queue
        });
        Ok(Arc::clone(queue))
    }

    /// Whether this cluster is a standby, whose primary runs these tasks.
    fn is_copy(&self, group_id: &str, (topic_id, _): PartitionId) -> bool {
        self.context.image().is_copied_queue(group_id, topic_id)
    }

    fn led_partition(&self, (topic_id, index): PartitionId) -> Result<Arc<Partition>, ErrorCode> {
        let image = self.context.image();
        let topic = image.topics().by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        if image.is_restoring(topic_id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let partition = self.context.partition(topic, index.get())?;
        partition.check_leader_epoch(LeaderEpoch::NONE)?;
        Ok(partition)
    }
}
