//! An idempotent producer that gives up on batches and goes on, as librdkafka and Java do.
//!
//! - It retries its oldest batch first, and does not tell the broker what it has given up.
//! - After the last retry it goes on with the next sequence. OUT_OF_ORDER_SEQUENCE_NUMBER then fails its batches, and it bumps its epoch.
//! - After a delivery timeout it bumps its epoch as soon as the batches in flight have ended.
//!
//! A record that has failed may be stored once, or be absent.

use std::collections::VecDeque;
use std::time::Instant;

use futures_util::future::join_all;
use stream_codec::batch::BatchBuilder;
use stream_sim::random::Random;
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::init_producer_id::InitProducerIdRequest;
use stream_wire::produce::ProduceRequest;

use super::link::{Link, REQUEST_TIMEOUT, RETRY_BACKOFF, RetryLimit, tolerate};
use crate::ledger::model::Fate;
use crate::ledger::resumption::ClientId;
use crate::ledger::{Run, TOPIC};
use crate::produce_request;
use crate::requests::BY_NAME;

struct LimitedProducer<'a> {
    link: Link<'a>,
    limit: RetryLimit,
    partition: i32,
    id: ProducerId,
    epoch: Epoch,
    /// Oldest first.
    in_flight: VecDeque<Batch>,
    /// Of the last acknowledged batch.
    last_offset: Option<i64>,
}

/// The sequences of one producer epoch.
#[derive(Default)]
struct Epoch {
    number: i16,
    next_sequence: i32,
    last_given_up: Option<i32>,
    last_stored: Option<i32>,
}

/// It has one record.
struct Batch {
    request: ProduceRequest,
    value: String,
    sequence: i32,
    created: Instant,
    attempts: u32,
}

impl Run {
    pub(super) async fn produce_with_limit(&self, partition: i32) {
        let Some(limit) = self.plan.retry_limit else { return };
        if self.is_before_disaster.get() {
            return;
        }
        self.successes.register(ClientId::LimitedProducer(partition));

        let mut random = self.new_random();
        let mut producer = LimitedProducer::init(self, limit, partition).await;
        while self.next_turn(&mut random, 600).await {
            // The log accepts any sequence of a producer that it does not know, so a new one is the easiest to reorder.
            if producer.is_settled() && random.chance(100) {
                producer = LimitedProducer::init(self, limit, partition).await;
            }

            producer.add_batch(&mut random);
            while !producer.in_flight.is_empty() {
                // Batches of different ages reach their limits one after the other.
                if random.chance(300) && !self.is_over.get() {
                    producer.add_batch(&mut random);
                }
                Box::pin(producer.send_in_flight()).await;
                if !producer.in_flight.is_empty() {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                    producer.give_up();
                }
            }
        }
    }
}

impl<'a> LimitedProducer<'a> {
    async fn init(run: &'a Run, limit: RetryLimit, partition: i32) -> LimitedProducer<'a> {
        let mut link = Link::new(run);
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let (error, response) = link.call((TOPIC, partition), 4, &request, |it| it.error_code).await;
        let _ = tolerate("InitProducerId", error, &[]);

        LimitedProducer {
            link,
            limit,
            partition,
            id: ProducerId(response.producer_id),
            epoch: Epoch { number: response.producer_epoch, ..Epoch::default() },
            in_flight: VecDeque::new(),
            last_offset: None,
        }
    }

    /// Whether its last batch was stored. A restart at any other time could hide a lockout.
    fn is_settled(&self) -> bool {
        self.epoch.last_stored == Some(self.epoch.next_sequence - 1)
    }

    fn may_have_gap(&self) -> bool {
        self.epoch.last_given_up > self.epoch.last_stored
    }

    /// Does nothing if the producer has to wait.
    fn add_batch(&mut self, random: &mut Random) {
        let run = self.link.run;
        if run.is_idle.get()[self.partition as usize]
            || self.in_flight.len() as u64 == run.plan.settings.batches_in_flight
        {
            return;
        }
        if self.limit == RetryLimit::DeliveryTimeout && self.may_have_gap() {
            if !self.in_flight.is_empty() {
                return;
            }
            self.bump_epoch();
        }

        let sequence = self.epoch.next_sequence;
        self.epoch.next_sequence += 1;

        let record = run.model.borrow_mut().new_record(Fate::Unconfirmed);
        let builder = BatchBuilder::new().producer(self.id, ProducerEpoch(self.epoch.number), Sequence(sequence));
        let bytes = run.encode(builder, self.partition, std::slice::from_ref(&record), random);
        let request = produce_request(TOPIC, self.partition, &bytes);
        self.in_flight.push_back(Batch {
            request,
            value: record.value,
            sequence,
            created: Instant::now(),
            attempts: 0,
        });
    }

    /// One attempt for each batch, on one connection. The first that fails stays in flight, with all later ones.
    async fn send_in_flight(&mut self) {
        let connection = self.link.wait_for_leader((TOPIC, self.partition)).await;
        let mut sequences = Vec::new();
        for batch in &mut self.in_flight {
            batch.attempts += 1;
            sequences.push(batch.sequence);
        }
        let responses =
            join_all(self.in_flight.iter().map(|batch| connection.call(&batch.request, BY_NAME, REQUEST_TIMEOUT)))
                .await;

        for (sequence, response) in sequences.into_iter().zip(responses) {
            let Ok(response) = response.inspect_err(|error| self.link.fail(error)) else { return };
            let result = &response.responses[0].partition_responses[0];
            let Ok(error) = self.link.classify(result.error_code) else { continue };

            let is_oldest = self.in_flight[0].sequence == sequence;
            if error.is_none() {
                // From now on a sequence error for an earlier batch is fatal: it was overtaken while it was retried.
                self.epoch.last_stored = self.epoch.last_stored.max(Some(sequence));
                if is_oldest {
                    self.acknowledge_oldest(result.base_offset);
                }
            } else if is_oldest {
                let handled: &[ErrorCode] =
                    if self.may_have_gap() { &[ErrorCode::OutOfOrderSequenceNumber] } else { &[] };
                let what = format!(
                    "Produce with limited retries to partition {} ({:?})",
                    self.partition, result.error_message
                );
                let _ = tolerate(&what, error, handled);

                self.link.run.reach("sequence gap");
                self.in_flight.clear();
                return self.bump_epoch();
            }
        }
    }

    fn acknowledge_oldest(&mut self, offset: i64) {
        let batch = self.in_flight.pop_front().expect("it was just sent");
        assert!(self.last_offset < Some(offset), "rule 1: batches of partition {} are reordered", self.partition);
        self.last_offset = Some(offset);

        // A consumer may have seen it already. If that was at another offset, the audit fails.
        let run = self.link.run;
        run.model.borrow_mut().observed(self.partition, &[(offset, batch.value)].into());
        run.successes.record(ClientId::LimitedProducer(self.partition));
    }

    fn give_up(&mut self) {
        while let Some(oldest) = self.in_flight.front()
            && self.limit.is_reached(oldest.attempts, oldest.created)
        {
            self.epoch.last_given_up = Some(oldest.sequence);
            self.in_flight.pop_front();
            self.link.run.reach("given-up batch");
        }
    }

    /// Without a transactional id, this needs no request (KIP-360).
    fn bump_epoch(&mut self) {
        self.epoch = Epoch { number: self.epoch.number + 1, ..Epoch::default() };
    }
}
