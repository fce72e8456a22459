//! Produce rejections before the append. All of them pass through here, so that no batch overtakes one that will be retried (`gap`).
//!
//! Nothing here waits for the log's writer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_codec::batch::BatchHeader;
use stream_types::{ErrorCode, Monotonic, PartitionIndex, ProducerEpoch, ProducerId, Uuid, limits};

use crate::append::Refusal;
use crate::gap::{ConnectionId, GAPS_MAX, Gap, SWEEP_INTERVAL};
use crate::replica::Replica;

impl<Token> Replica<Token> {
    /// Decides whether a batch that has just arrived may go on to validation and the append.
    ///
    /// # Errors
    /// When the log is not open, this replica does not lead, or the topic is read-only.
    pub fn admit(&self, now: Monotonic, connection: ConnectionId, header: Option<&BatchHeader>) -> Result<(), Refusal> {
        // Only here do batches pass in the order of their connection: afterwards some are rejected while earlier ones are still queued.
        let header = header.filter(|header| is_tracked(header));
        if let Some(header) = header {
            self.gaps.lock().record_arrival(connection, header);
        }

        let Some(refusal) = self.refusal_of_role() else { return Ok(()) };
        if let Some(header) = header {
            self.gaps.lock().note(now, header, &refusal);
        }
        Err(refusal)
    }

    /// Why a batch with acks=all would be rejected now, whatever its content.
    pub fn refusal_of_acks_all(&self) -> Option<Refusal> {
        self.refusal_of_role().or_else(|| {
            let lacks_replicas = self.state.lock().leader().is_some_and(|leader| !leader.has_enough_replicas());
            lacks_replicas.then_some(Refusal::NotEnoughReplicas)
        })
    }

    fn refusal_of_role(&self) -> Option<Refusal> {
        match self.reader() {
            Some(_) if self.is_leading() => self.mirror_refusal(false),
            Some(_) => Some(self.not_leading()),
            None => Some(Refusal::NotOpen),
        }
    }

    /// The caller has rejected an admitted batch with `error`. Call it before the producer's next batch is passed on.
    pub fn rejected(&self, now: Monotonic, header: &BatchHeader, error: ErrorCode) {
        if !is_tracked(header) {
            return;
        }
        let mut gaps = self.gaps.lock();
        if is_final(error) {
            gaps.abandon(header);
        } else {
            // Every client retries this code and knows that nothing was stored, which is not true of all retriable codes.
            gaps.insert(now, header, Gap::new(now, header, ErrorCode::KafkaStorageError));
        }
    }

    /// Forgets the rejected batches that were not retried in time. Otherwise only the partition's next batch does that.
    pub fn expire_rejections(&self, now: Monotonic) {
        self.gaps.lock().sweep(now);
    }

    pub(crate) fn not_leading(&self) -> Refusal {
        if self.is_offline() { Refusal::Offline } else { Refusal::NotLeader }
    }
}

/// A topic as a Produce request names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// From version 13 on.
    Id(Uuid),
    /// Before version 13.
    Name(Box<str>),
}

/// Batches for partitions that the broker does not hold yet: a client can learn of a new partition before its leader does.
#[derive(Debug, Default)]
pub struct EarlyRejections {
    /// Spares the produce path the lock.
    has_any: AtomicBool,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    gaps: BTreeMap<(ProducerId, ProducerEpoch, PartitionIndex, TopicRef), Gap>,
    next_sweep: Monotonic,
}

impl EarlyRejections {
    /// Records that a batch was rejected because there is no replica for it.
    pub fn record(
        &self,
        now: Monotonic,
        connection: ConnectionId,
        topic: TopicRef,
        index: PartitionIndex,
        header: &BatchHeader,
    ) {
        if !is_tracked(header) || matches!(&topic, TopicRef::Name(name) if name.len() > limits::TOPIC_NAME_CHARS_MAX) {
            return;
        }
        let mut table = self.table.lock();
        table.sweep(now);
        if table.gaps.len() >= GAPS_MAX {
            // The lowest id belongs to the oldest producer.
            table.gaps.pop_first();
        }
        let gap = Gap::new(now, header, ErrorCode::NotLeaderOrFollower);
        let known = table.gaps.entry((header.producer_id, header.producer_epoch, index, topic)).or_insert(gap);
        known.record_arrival(connection, header.base_sequence);
        known.merge(gap);
        self.has_any.store(true, Ordering::Release);
    }

    /// Passes on to a replica what was recorded for it and the producer of `header`. Call it before [`Replica::admit`].
    pub fn transfer<Token>(&self, now: Monotonic, replica: &Replica<Token>, header: &BatchHeader) {
        if !self.has_any.load(Ordering::Acquire) {
            return;
        }
        let mut table = self.table.lock();
        table.sweep(now);
        for topic in [TopicRef::Id(replica.topic_id), TopicRef::Name(Box::from(&*replica.id.topic))] {
            if let Some(gap) =
                table.gaps.remove(&(header.producer_id, header.producer_epoch, replica.id.partition, topic))
            {
                replica.gaps.lock().insert(now, header, gap);
            }
        }
        self.has_any.store(!table.gaps.is_empty(), Ordering::Release);
    }
}

impl Table {
    fn sweep(&mut self, now: Monotonic) {
        if now >= self.next_sweep {
            self.gaps.retain(|_, gap| gap.until > now);
            self.next_sweep = now.plus(SWEEP_INTERVAL);
        }
    }
}

/// The header is not validated yet.
fn is_tracked(header: &BatchHeader) -> bool {
    header.has_producer_id() && header.base_sequence.0 >= 0 && header.last_offset_delta >= 0
}

/// Whether producers do not send the batch again. A code that is missing here counts as retriable, which is the safe side.
fn is_final(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidRecord
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidTimestamp
            | ErrorCode::InvalidTopicException
            | ErrorCode::InvalidTxnState
            | ErrorCode::MessageTooLarge
            | ErrorCode::PolicyViolation
            | ErrorCode::TransactionAbortable
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::UnsupportedForMessageFormat
    )
}
