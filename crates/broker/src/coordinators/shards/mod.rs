//! The threads and timers of the group, transaction and share coordinators: what lends `stream_coordinator::Shards` the
//! partitions of their topics that this broker leads.
//!
//! A shard, the machine of one partition, belongs to one of a few tasks, as a partition's log belongs to one of a few threads:
//! shard number modulo owners. An owner's bounded mailbox takes a closed set of events (`owner::Event`); it takes all that
//! gathered, tells its shards, and does what they want done. It computes and never waits: reading a log is a blocking task's,
//! one partition an owner at a time, and writing one is the partition's worker's.

mod census;
mod committed;
mod group_metadata;
mod groups;
mod mailbox;
mod owner;
mod share;
mod streams_settings;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use parking_lot::Mutex;
use stream_coordinator::{CoordinatorEvent, GroupReply, Leadership, Machine, Shards, partition_for_group};
use stream_log::{MemoryBudget, Usage};
use stream_metadata::{MetadataImage, TopicChanges};
use stream_types::{ErrorCode, Monotonic, NodeId, PartitionIndex};
use tokio::sync::oneshot;

use crate::clock::Clock;
use crate::storage::partitions::{Partition, PartitionTable};
use crate::tasks;
use mailbox::{Mailbox, Refusal};
use owner::{Callback, Event, Owner};

pub(crate) use census::Census;
pub(crate) use committed::{Committed, PAGE_OFFSETS};
pub(crate) use group_metadata::GroupMetadata;
pub(crate) use groups::GroupCoordinator;
pub(crate) use owner::Outgoing;
pub(crate) use share::ShareCoordinator;
pub(crate) use transactions::{TransactionCoordinator, TransactionKind};

/// The topic whose partitions hold the groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic whose partitions hold the transactional ids.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The topic whose partitions hold the state of share partitions.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

const OWNERS_MAX: usize = 4;

/// Where a reply goes. Dropped without one, it says NOT_COORDINATOR.
pub(crate) type ReplyTo<Reply> = oneshot::Sender<Result<Reply, ErrorCode>>;

/// What differs between coordinators.
pub(crate) trait Kind: Debug + Sized + 'static {
    /// What runs on each partition.
    type Machine: Machine<Command = Self::Command, Reply = Self::Reply, Request = Self::Request, Token = ReplyTo<Self::Reply>>
        + Debug
        + Send;
    type Command: Clone + Debug + Send;
    type Reply: Debug + Send;
    type Request: Debug + Send;

    /// The topic of its records.
    const TOPIC: &str;
    /// What it coordinates, for log lines.
    const NAME: &str;
    /// What its memory is charged as.
    const USAGE: Usage;
    /// It takes no new id above `hanzo.memory.bytes` divided by this.
    const MEMORY_DIVISOR: usize;

    /// About how many things the command looks at.
    fn weight(command: &Self::Command) -> usize;
}

/// How to reach the shards of one coordinator on this broker.
#[derive(Debug)]
pub(crate) struct Coordinator<K: Kind> {
    clock: Clock,
    owners: Vec<Arc<Mailbox<K>>>,
    /// Of its topic; 0 until that exists.
    partition_count: AtomicI32,
    /// What was given to owners; only the metadata publisher changes it.
    led: Mutex<BTreeMap<i32, Leadership>>,
}

/// A reply that will come.
#[derive(Debug)]
pub(crate) struct PendingReply<Reply = GroupReply>(Result<oneshot::Receiver<Result<Reply, ErrorCode>>, ErrorCode>);

impl<Reply> PendingReply<Reply> {
    /// Waits for it.
    ///
    /// # Errors
    /// The code for the whole command: NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn wait(self) -> Result<Reply, ErrorCode> {
        // A shard that is dropped drops what it owes.
        self.0?.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}

impl<K: Kind> Coordinator<K> {
    fn with_owners(
        clock: Clock,
        budget: &Arc<MemoryBudget>,
        count: usize,
        new_machine: impl FnMut() -> K::Machine + Clone + Send + 'static,
    ) -> Self {
        let owners = (0..count.clamp(1, OWNERS_MAX)).map(|_| {
            let mailbox = Arc::new(Mailbox::new());
            tasks::spawn_draining(
                "coordinator",
                Owner::new(clock, Shards::new(new_machine.clone()), Arc::clone(&mailbox), budget.charge(K::USAGE))
                    .run(),
            );
            mailbox
        });
        Coordinator {
            clock,
            owners: owners.collect(),
            partition_count: AtomicI32::new(0),
            led: Mutex::new(BTreeMap::new()),
        }
    }

    /// What its shards on this broker take, and their limit.
    pub(crate) fn memory_use(&self, budget: &MemoryBudget) -> stream_coordinator::MemoryUse {
        owner::memory_use::<K>(budget)
    }

    /// The partition that keeps a group or a transactional id, once the topic exists.
    pub(crate) fn partition_of(&self, key: &str) -> Option<PartitionIndex> {
        let count = self.partition_count.load(Ordering::Acquire);
        (count > 0).then(|| PartitionIndex(partition_for_group(key, count)))
    }

    /// Hands `command` to the owner of `key`. Commands of one caller are decided in the order of their calls.
    pub(crate) fn submit(&self, key: &str, command: K::Command) -> PendingReply<K::Reply> {
        match self.partition_of(key) {
            Some(partition) => self.submit_to(partition.get(), command),
            None => PendingReply(Err(ErrorCode::NotCoordinator)),
        }
    }

    /// Whether this broker leads the shard of `key`. A command for any other is certain to change nothing.
    pub(crate) fn coordinates(&self, key: &str) -> bool {
        self.partition_of(key).is_some_and(|partition| self.led.lock().contains_key(&partition.get()))
    }

    /// Hands `command` to every shard of this broker.
    pub(crate) fn submit_to_all(&self, command: &K::Command) -> Vec<PendingReply<K::Reply>> {
        self.submit_to_each(command).into_iter().map(|(_, reply)| reply).collect()
    }

    /// As [`Coordinator::submit_to_all`], with the partition of each shard.
    pub(crate) fn submit_to_each(&self, command: &K::Command) -> Vec<(i32, PendingReply<K::Reply>)> {
        let shards: Vec<i32> = self.led.lock().keys().copied().collect();
        shards.into_iter().map(|shard| (shard, self.submit_to(shard, command.clone()))).collect()
    }

    /// Gives a command of the broker's own to every shard. One that is loading handles it afterwards.
    pub(crate) fn tell_all(&self, command: &K::Command) {
        for owner in &self.owners {
            owner.post(Event::TellAll(Box::new(command.clone())));
        }
    }

    /// Has `send` called with each request of a machine, on the task of its owner: it must not wait. Call this before any shard is led.
    pub(crate) fn on_request(&self, send: impl Fn(Outgoing<K>) + Clone + Send + 'static) {
        for owner in &self.owners {
            owner.post(Event::OnRequest(Callback(Box::new(send.clone()))));
        }
    }

    /// Has `listener` called with each decision of a machine, on the task of its owner: it must not wait.
    pub(crate) fn on_decision(&self, listener: impl Fn(CoordinatorEvent) + Clone + Send + 'static) {
        for owner in &self.owners {
            owner.post(Event::OnDecision(Callback(Box::new(listener.clone()))));
        }
    }

    /// Has every owner call `look` with its shards, and returns the results. Blocks: not for tasks.
    pub(crate) fn inspect<T: Send + 'static>(
        &self,
        look: impl Fn(&Shards<K::Machine>) -> T + Copy + Send + 'static,
    ) -> Vec<T> {
        let results: Vec<_> = self.owners.iter().map(|owner| owner.inspect(look)).collect();
        // An owner that ended with the broker has no shards any more.
        results.into_iter().filter_map(|result| result.blocking_recv().ok()).collect()
    }

    /// Has the owner of `shard` call `look` with its machine; `None` if that does not serve. Blocks: not for tasks.
    fn inspect_shard<T: Send + 'static>(
        &self,
        shard: i32,
        look: impl FnOnce(&K::Machine) -> T + Send + 'static,
    ) -> Option<T> {
        self.owner(shard).inspect(move |shards| shards.machine_of(shard).map(look)).blocking_recv().ok().flatten()
    }

    fn submit_to(&self, shard: i32, command: K::Command) -> PendingReply<K::Reply> {
        let (to, reply) = oneshot::channel();
        let event = Event::Command { shard, command: Box::new(command), to };
        PendingReply(match self.owner(shard).offer(event) {
            Ok(()) => Ok(reply),
            Err(Refusal::Full) => Err(ErrorCode::CoordinatorNotAvailable),
            Err(Refusal::Closed) => Err(ErrorCode::NotCoordinator),
        })
    }

    fn owner(&self, shard: i32) -> &Arc<Mailbox<K>> {
        &self.owners[usize::try_from(shard).unwrap_or(0) % self.owners.len()]
    }

    /// Takes over the partitions that this broker leads or leads no more. The partitions of the image are in the table already.
    /// Called by the metadata publisher only.
    pub(crate) fn follow_leadership(
        &self,
        node_id: NodeId,
        partitions: &PartitionTable,
        image: &MetadataImage,
        changes: &TopicChanges<'_>,
    ) {
        if !changes.changed.iter().chain(&changes.gone).any(|topic| &*topic.name == K::TOPIC) {
            return;
        }
        let topic = image.topic(K::TOPIC);
        let mut led = self.led.lock();
        let before = std::mem::take(&mut *led);
        for (topic, index, image) in
            topic.iter().flat_map(|topic| topic.partitions.iter().map(move |(i, p)| (topic, i, p)))
        {
            if image.leader != Some(node_id) {
                continue;
            }
            let shard = index.get();
            let leadership = Leadership {
                topic_id: topic.id,
                epoch: image.leader_epoch,
                is_sole_replica: image.replicas.len() == 1,
            };
            led.insert(shard, leadership);
            if let Some(partition) = partitions.get(topic.id, *index) {
                self.owner(shard).post(Event::Elected { shard, leadership, partition });
            }
        }
        for shard in before.into_keys().filter(|shard| !led.contains_key(shard)) {
            self.owner(shard).post(Event::Resigned { shard });
        }
        drop(led);
        let count = topic.map_or(0, |topic| i32::try_from(topic.partition_count()).unwrap_or(i32::MAX));
        self.partition_count.store(count, Ordering::Release);
    }

    /// The partitions of its topic that this broker leads but does not serve, and since when.
    pub(crate) fn loading(&self) -> Vec<(PartitionIndex, Monotonic)> {
        let shards = self.owners.iter().flat_map(|owner| owner.unavailable.lock().clone());
        shards.map(|(shard, since)| (PartitionIndex(shard), since)).collect()
    }

    /// The directory of these partitions has failed: their clients get NOT_COORDINATOR, now and later.
    pub(crate) fn lose(&self, partitions: &[Arc<Partition>]) {
        for partition in partitions.iter().filter(|partition| partition.id.topic == K::TOPIC) {
            let shard = partition.id.partition.get();
            self.owner(shard).post(Event::LogFailed { shard });
        }
    }

    /// Sends members that wait for others away and answers what is on its way to the disk; no command is taken any more.
    pub(crate) fn stop(&self) {
        for owner in &self.owners {
            owner.post(Event::Stop);
        }
    }
}
