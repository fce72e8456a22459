//! An idempotent producer for each partition, with up to five batches in flight, and one that sends with acks=1 and never retries.

use bytes::Bytes;
use futures_util::future::join_all;
use stream_client::ClientError;
use stream_codec::batch::{BatchBuilder, RecordHeader};
use stream_codec::compression::Compression;
use stream_sim::random::Random;
use stream_types::{ProducerEpoch, ProducerId, Sequence};
use stream_wire::init_producer_id::InitProducerIdRequest;
use stream_wire::produce::ProduceRequest;

use super::link::{Link, REQUEST_TIMEOUT, tolerate};
use crate::damage::base_offset;
use crate::ledger::model::{Fate, Record};
use crate::ledger::resumption::ClientId;
use crate::ledger::{Feature, PARTITIONS, Run, TOPIC, log_name};
use crate::requests::BY_NAME;
use crate::{produce_request, retry};

pub(in crate::ledger) const DEAD_LETTERS: &str = "dead_letter";
/// The journal takes up to 256 KiB of a log.
const LARGE_BATCH_BYTES: u64 = 270_000;
/// Every recovery reads them, which takes most of a run's time if there are many.
const LARGE_BATCHES_MAX: u64 = 3;

/// A batch of the idempotent producer.
struct Sent {
    request: ProduceRequest,
    records: Vec<Record>,
    base_offset: Option<i64>,
}

impl Run {
    pub(super) async fn produce(&self, partition: i32) {
        self.successes.register(ClientId::Producer(partition));
        let mut random = self.new_random();
        let mut link = Link::new(self);
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let (error, producer) = link.call((TOPIC, partition), 4, &request, |it| it.error_code).await;
        let _ = tolerate("InitProducerId", error, &[]);
        let settings = &self.plan.settings;
        let mut sequence = 0;
        let mut window: Vec<Sent> = Vec::new();
        let mut goes_on = true;
        // The last batches follow the faults.
        while goes_on {
            goes_on = self.next_turn(&mut random, settings.producer_pause_ms_max).await;
            if self.is_idle.get()[partition as usize] {
                continue;
            }
            // A new replica knows a producer only by the batches that are left.
            let follows_fault = self.lost_responses.as_array_of_cells()[partition as usize].take();
            if follows_fault && !self.may_be_removed(partition, &window) && random.chance(700) {
                self.reach("retried batch");
                self.send_window(&mut link, partition, &mut window).await;
            }
            window.clear();
            let count = if random.chance(300) { settings.batches_in_flight } else { 1 };
            for following in (0..count).rev() {
                let mut records: Vec<_> =
                    (0..random.between(1, 3)).map(|_| self.next_record(partition, &mut random)).collect();
                if following > 0 && self.plan.has(Feature::Compaction) {
                    // Compaction keeps only a producer's last batch when it is empty, as in Kafka.
                    records[0] = self.model.borrow_mut().new_record(Fate::Committed);
                }
                let batch = BatchBuilder::new().producer(
                    ProducerId(producer.producer_id),
                    ProducerEpoch(producer.producer_epoch),
                    Sequence(sequence),
                );
                sequence += records.len() as i32;
                let request = produce_request(TOPIC, partition, &self.encode(batch, partition, &records, &mut random));
                window.push(Sent { request, records, base_offset: None });
            }
            self.send_window(&mut link, partition, &mut window).await;
            self.successes.record(ClientId::Producer(partition));
        }
    }

    /// Retries put the same batches at the same offsets of a new leader. These records make the old leader's log differ.
    pub(super) async fn produce_unconfirmed(&self) {
        if self.cluster.brokers().len() == 1 || self.is_before_disaster.get() {
            return;
        }
        let mut random = self.new_random();
        let mut link = Link::new(self);
        while self.next_turn(&mut random, 400).await {
            let Some(partition) = self.busy_partition(&mut random) else { continue };
            let Ok(state) = link.locate((TOPIC, partition)).await else { continue };
            self.send_unconfirmed(&mut link, state.leader, partition, &mut random).await;
        }
    }

    /// One such record, also to an idle partition.
    pub(in crate::ledger) async fn append_unconfirmed(&self, leader: i32, partition: i32, random: &mut Random) {
        self.send_unconfirmed(&mut Link::new(self), leader, partition, random).await;
    }

    /// One record that becomes a dead letter.
    pub(in crate::ledger) async fn produce_invalid(&self, random: &mut Random) {
        let partition = *random.pick(&PARTITIONS);
        let record = self.model.borrow_mut().new_record(Fate::Invalid);
        let batch = self.encode(BatchBuilder::new(), partition, std::slice::from_ref(&record), random);
        let offset = self.cluster.produce_batch(TOPIC, partition, &batch).await;
        self.model.borrow_mut().acknowledged(partition, offset, record);
    }

    /// Every invalid record that was acknowledged has a dead letter.
    pub(in crate::ledger) async fn audit_dead_letters(&self) {
        if !self.plan.has(Feature::Validation) {
            return;
        }
        let letters = self.cluster.read(DEAD_LETTERS, 0).await;
        for partition in PARTITIONS {
            for record in self.model.borrow_mut().partition(partition).records.values() {
                let is_lost = record.fate == Fate::Invalid && !letters.values().any(|letter| *letter == record.value);
                assert!(!is_lost, "rule 1: {record:?} has no dead letter");
            }
        }
    }

    pub(super) fn busy_partition(&self, random: &mut Random) -> Option<i32> {
        Some(*random.pick(&PARTITIONS)).filter(|partition| !self.is_idle.get()[*partition as usize])
    }

    /// In a compacted topic, half of them replace or delete an earlier one.
    pub(super) fn new_record(&self, fate: Fate, random: &mut Random) -> Record {
        let mut model = self.model.borrow_mut();
        let record = model.new_record(fate);
        if !self.plan.has(Feature::Compaction) || random.chance(500) {
            return record;
        }
        // After a disaster, a tombstone that was lost could not be told from one that compaction has removed.
        let is_tombstone = !self.is_before_disaster.get() && random.chance(300);
        Record { key: model.shared_key(fate != Fate::Open && !is_tombstone, random), is_tombstone, ..record }
    }

    /// Also tells the model that the records are on their way.
    pub(super) fn encode(
        &self,
        mut batch: BatchBuilder,
        partition: i32,
        records: &[Record],
        random: &mut Random,
    ) -> Bytes {
        let mut padding_bytes = random.between(0, self.plan.settings.padding_bytes_max);
        let large_batches = self.reached.borrow().get("large batch").copied().unwrap_or(0);
        if self.plan.settings.has_large_batches && large_batches < LARGE_BATCHES_MAX && random.chance(20) {
            self.reach("large batch");
            padding_bytes = LARGE_BATCH_BYTES;
        } else if random.chance(100) {
            batch = batch.compression(*random.pick(&[Compression::Snappy, Compression::Lz4]));
        }
        let mut model = self.model.borrow_mut();
        for record in records {
            let event_id = match record.fate {
                Fate::RepeatOf(offset) => model.partition(partition).records[&offset].value.clone(),
                _ => record.value.clone(),
            };
            let padding = vec![b'.'; padding_bytes as usize / records.len()];
            let headers = [
                RecordHeader { key: "id".into(), value: Some(event_id.into()) },
                RecordHeader { key: "padding".into(), value: Some(padding.into()) },
            ];
            let value = (!record.is_tombstone).then_some(record.value.as_bytes());
            batch.push(record.timestamp, Some(record.key.as_bytes()), value, &headers);
            model.unacknowledged.insert(record.value.clone(), record.clone());
        }
        batch.build().expect("a few records make a batch")
    }

    async fn send_unconfirmed(&self, link: &mut Link<'_>, leader: i32, partition: i32, random: &mut Random) {
        let record = self.model.borrow_mut().new_record(Fate::Unconfirmed);
        let batch = self.encode(BatchBuilder::new(), partition, &[record], random);
        let request = ProduceRequest { acks: 1, ..produce_request(TOPIC, partition, &batch) };
        if let Ok(response) = link.send(leader, BY_NAME, &request).await
            && let Ok(error) = link.classify(response.responses[0].partition_responses[0].error_code)
        {
            let _ = tolerate("Produce", error, &[]);
        }
    }

    fn next_record(&self, partition: i32, random: &mut Random) -> Record {
        if self.plan.has(Feature::Validation) && random.chance(100) {
            return self.model.borrow_mut().new_record(Fate::Invalid);
        }
        let record = self.new_record(Fate::Committed, random);
        let mut model = self.model.borrow_mut();
        let distance = *random.pick(&[5, 40, 200]);
        let earlier = model.partition(partition).records.iter().rev().nth(random.below(distance) as usize);
        match earlier.filter(|_| self.plan.has(Feature::Deduplication) && random.chance(300)) {
            // The broker remembers no id of a transaction, which might have been aborted.
            Some((offset, Record { key, fate: Fate::Committed, transaction: None, .. })) => {
                Record { key: key.clone(), fate: Fate::RepeatOf(*offset), ..record }
            }
            _ => record,
        }
    }

    fn may_be_removed(&self, partition: i32, window: &[Sent]) -> bool {
        // Retention by time could also pass them while they are retried.
        self.plan.has(Feature::Retention)
            || window.first().is_none_or(|sent| sent.base_offset < Some(self.model.borrow().removable_below(partition)))
    }

    /// Sends the batches on one connection without waiting between them, and retries from the first that fails.
    async fn send_window(&self, link: &mut Link<'_>, partition: i32, window: &mut [Sent]) {
        let mut done = 0;
        retry("rule 4: a batch is acknowledged", async || {
            let leader = link.locate((TOPIC, partition)).await?.leader;
            let connection = link.connect(leader).await?;
            let calls = window[done..].iter().map(|sent| connection.call(&sent.request, BY_NAME, REQUEST_TIMEOUT));
            for response in join_all(calls).await {
                let response = response.inspect_err(|error| link.fail(error))?;
                let result = &response.responses[0].partition_responses[0];
                let what = format!("Produce to partition {partition} ({:?})", result.error_message);
                let _ = tolerate(&what, link.classify(result.error_code)?, &[]);
                self.acknowledge(partition, &mut window[done], result.base_offset);
                done += 1;
            }
            Ok::<_, ClientError>(())
        })
        .await;
        assert!(
            window.is_sorted_by_key(|sent| sent.base_offset),
            "rule 1: batches of partition {partition} are reordered"
        );
    }

    fn acknowledge(&self, partition: i32, sent: &mut Sent, base_offset: i64) {
        if let Some(first) = sent.base_offset.replace(base_offset) {
            return assert_eq!(first, base_offset, "rule 1: stored twice: a retried batch of partition {partition}");
        }
        for (offset, mut record) in (base_offset..).zip(sent.records.drain(..)) {
            if let Fate::RepeatOf(original) = record.fate
                && (self.model.borrow().may_forget_id(partition, original) || self.is_only_tiered(partition, original))
            {
                record.fate = Fate::InDoubt;
            }
            self.model.borrow_mut().acknowledged(partition, offset, record);
        }
    }

    /// Whether a replica's disk lacks this tiered record. A replica that began behind it has never seen its event id.
    fn is_only_tiered(&self, partition: i32, offset: i64) -> bool {
        let lacks = |broker: &i32| {
            self.cluster.segments(*broker, &log_name(partition)).first().is_some_and(|it| base_offset(it) > offset)
        };
        self.plan.has(Feature::Tiering) && self.cluster.brokers().len() > 1 && self.cluster.brokers().iter().any(lacks)
    }
}
