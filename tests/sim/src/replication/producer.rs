//! Producers, all with acks=all and one record in a batch.
//!
//! A plain producer sends each record once. An idempotent one behaves like librdkafka: it has five batches in flight, and after an
//! error it waits for the other responses before it resends in order. It is often replaced, so that logs meet new producer ids.

use std::collections::VecDeque;

use bytes::Bytes;
use stream_codec::batch::BatchBuilder;
use stream_log::{AppendError, AppendOrigin};
use stream_partition::{Acks, Append, Outcome, Refusal, TopicRef};
use stream_types::{ErrorCode, NodeId, ProducerEpoch, ProducerId, Sequence};

use super::config::Partition;
use super::process::{Process, ProcessEvent, Token};
use super::{Event, REQUEST_TIMEOUT_MILLIS, Replication};
use crate::broker::link::Link;
use crate::broker::partition::check;
use crate::random::Random;
use crate::violation::{Checked, Violation, promise};

const IN_FLIGHT_MAX: i32 = 5;

#[derive(Debug)]
pub(super) struct ProduceRequest {
    partition: Partition,
    key: Option<Bytes>,
    value: Option<Bytes>,
    idempotent: Option<BatchId>,
}

/// One attempt to send an idempotent batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchId {
    producer_id: ProducerId,
    sequence: i32,
    connection: u64,
}

#[derive(Debug)]
struct Unacknowledged {
    sequence: i32,
    is_in_flight: bool,
}

/// The idempotent producer.
#[derive(Debug, Default)]
pub(super) struct Producer {
    id: i64,
    link: Link,
    /// The process at the other end of the connection.
    peer: Option<(NodeId, u64)>,
    batches: VecDeque<Unacknowledged>,
    next_sequence: i32,
    last_activity: u64,
    /// After an error, nothing is sent until all responses have arrived.
    is_draining: bool,
}

impl Producer {
    /// Continues as a new producer, without the batches of the old one.
    pub(super) fn replace(&mut self, random: &mut Random, now: u64) -> ProducerId {
        self.id += 1;
        self.next_sequence = 0;
        self.batches.clear();
        self.disconnect(random, now);
        ProducerId(self.id)
    }

    pub(super) fn is_done(&self) -> bool {
        self.batches.is_empty()
    }

    /// The sequences to send to `leader` now.
    fn poll(&mut self, random: &mut Random, now: u64, leader: (NodeId, u64), has_records: bool) -> Vec<i32> {
        let is_waiting = self.batches.iter().any(|batch| batch.is_in_flight);
        if is_waiting && now > self.last_activity + REQUEST_TIMEOUT_MILLIS {
            self.disconnect(random, now);
        } else if is_waiting && (self.is_draining || self.peer != Some(leader)) {
            return Vec::new();
        } else if self.is_done() && random.chance(200) {
            self.replace(random, now);
        }
        (self.is_draining, self.peer) = (false, Some(leader));
        let first = self.batches.front().map_or(self.next_sequence, |batch| batch.sequence);
        for _ in 0..random.below(3) {
            if has_records && self.next_sequence < first + IN_FLIGHT_MAX {
                self.batches.push_back(Unacknowledged { sequence: self.next_sequence, is_in_flight: false });
                self.next_sequence += 1;
            }
        }
        let mut sequences = Vec::new();
        for batch in self.batches.iter_mut().filter(|batch| !batch.is_in_flight) {
            batch.is_in_flight = true;
            sequences.push(batch.sequence);
            self.last_activity = now;
        }
        sequences
    }

    /// Requests on the old connection may still arrive.
    fn disconnect(&mut self, random: &mut Random, now: u64) {
        self.link.reset(random, now, true);
        self.batches.iter_mut().for_each(|batch| batch.is_in_flight = false);
    }

    pub(super) fn handle_response(&mut self, now: u64, id: BatchId, is_stored: bool) {
        let position = self.batches.iter().position(|batch| batch.sequence == id.sequence);
        let Some(position) = position.filter(|_| self.link.is_current(id.connection)) else { return };
        self.last_activity = now;
        if is_stored {
            self.batches.remove(position);
        } else {
            self.batches[position].is_in_flight = false;
            self.is_draining = true;
        }
    }
}

impl Replication<'_> {
    pub(super) fn produce(&mut self) {
        self.schedule.at(self.millis + self.workload_random.between(2, 30) * self.config.calm(), Event::Produce);
        let partition = *self.workload_random.pick(&[Partition::Events, Partition::State]);
        let Some(leader) = self.find_leader(partition) else { return };
        // A key is used for a short time only, so that a tombstone can be its last record.
        let key = self.millis / 400 + self.workload_random.below(3);
        let key = if self.config.deduplicates(partition) { self.next_event_id() } else { key };
        let is_tombstone = partition.is_compacted() && self.workload_random.chance(400);
        let value = (!is_tombstone).then(|| self.millis.to_string().into());
        let request = ProduceRequest { partition, key: Some(key.to_string().into()), value, idempotent: None };
        self.send(leader, &[], ProcessEvent::Produce(request));
    }

    pub(super) fn produce_idempotently(&mut self) {
        let (now, partition) = (self.millis, Partition::Orders);
        self.schedule.at(now + self.client_random.between(2, 40) * self.config.calm(), Event::ProduceIdempotently);
        let leader = self.find_leader(partition).and_then(|leader| self.machine(leader).serving());
        let Some((node, life)) = leader.map(|process| (process.node, process.life)) else { return };
        for sequence in self.producer.poll(&mut self.client_random, now, (node, life), self.has_load) {
            let Some((connection, arrival)) = self.producer.link.send(&mut self.client_random, now) else {
                return self.producer.disconnect(&mut self.client_random, now);
            };
            let value = Some(format!("{}-{sequence}", self.producer.id).into());
            let idempotent = Some(BatchId { producer_id: ProducerId(self.producer.id), sequence, connection });
            let event = ProcessEvent::Produce(ProduceRequest { partition, key: None, value, idempotent });
            self.schedule.at(arrival, Event::Process { node, life, event });
        }
    }

    pub(super) fn handle_produce(&mut self, process: &mut Process, mut request: ProduceRequest) {
        let (now, partition) = (self.now(process), request.partition);
        if self.config.deduplicates(partition) {
            request.value = Some(self.millis.to_string().into());
        }
        let mut builder = BatchBuilder::new();
        if let Some(id) = request.idempotent {
            if !self.producer.link.is_heard(id.connection, self.millis) {
                return;
            }
            builder = builder.producer(id.producer_id, ProducerEpoch(0), Sequence(id.sequence));
        }
        builder.push(self.millis as i64, request.key.as_deref(), request.value.as_deref(), &[]);
        let batch = check(builder.build().expect("a small record makes a batch"));
        let Some(replica) = process.replicas.get(&partition).map(|hosted| &hosted.replica) else {
            let topic = TopicRef::Id(partition.topic_id(&process.image));
            process.early_rejections.record(now.monotonic, topic, partition.index(), batch.header());
            return self.respond_to_producer(&request, false);
        };
        process.early_rejections.transfer(now.monotonic, replica, batch.header());
        if replica.admit(now.monotonic, Some(batch.header())).is_err() {
            return self.respond_to_producer(&request, false);
        }
        if self.is_storm && self.client_random.chance(15) {
            // For example, the batch's dead letter cannot be written.
            replica.rejected(now.monotonic, batch.header(), ErrorCode::KafkaStorageError);
            self.trace.outcome("replication/rejected-before-append");
            return self.respond_to_producer(&request, false);
        }
        let append = Append {
            batch,
            origin: AppendOrigin::Client,
            acks: Acks::All,
            leader_epoch: None,
            token: Token::Producer(request),
        };
        let effects = replica.writer().append(now, vec![append]);
        self.carry_out(process, partition, effects);
    }

    pub(super) fn complete_produce(
        &mut self,
        process: &Process,
        request: ProduceRequest,
        outcome: &Outcome,
    ) -> Checked {
        let partition = request.partition;
        self.respond_to_producer(&request, outcome.is_ok());
        let Some(epoch) = process.replicas.get(&partition).map(|hosted| hosted.replica.leader_epoch()) else {
            return Ok(());
        };
        let is_awaited = request.idempotent.is_some_and(|id| self.producer.link.is_current(id.connection));
        match outcome {
            Ok(appended) if self.history(partition).counts(epoch) => {
                let (offset, key, value) = (appended.first_offset, &request.key, &request.value);
                match self.config.deduplicates(partition) {
                    true => self.check_event(offset, key, value)?,
                    false => self.history(partition).check_acknowledged(offset, key, value)?,
                }
                self.trace.outcome("replication/acknowledged");
                self.unserved.remove(&partition);
            }
            Err(Refusal::Log(error @ AppendError::OutOfOrderSequence { .. })) => {
                // A replaced leader does not know what its successor has stored.
                let is_current = self.history(partition).epoch() == epoch;
                promise!(!is_awaited || !is_current, "{partition:?}: a producer that sends in order was told: {error}");
            }
            Err(Refusal::Log(error)) => return Err(Violation(format!("{partition:?}: an append failed: {error}"))),
            _ => {}
        }
        Ok(())
    }

    fn respond_to_producer(&mut self, request: &ProduceRequest, is_stored: bool) {
        if let Some(id) = request.idempotent
            && let Some(arrival) = self.producer.link.reply(&mut self.client_random, self.millis, id.connection)
        {
            self.schedule.at(arrival, Event::ProduceResponse { id, is_stored });
        }
    }
}
