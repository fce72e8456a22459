//! An idempotent producer for each partition, and a transactional one for both. They retry every request until it succeeds (rule 4).

use std::time::Duration;

use bytes::Bytes;
use stream_client::{Client, ClientError, Target};
use stream_codec::Str;
use stream_codec::batch::{BatchBuilder, RecordHeader};
use stream_sim::random::{Random, Stream};
use stream_types::{ProducerEpoch, ProducerId, Sequence};
use stream_wire::end_txn::EndTxnRequest;
use stream_wire::init_producer_id::InitProducerIdRequest;

use super::model::{Fate, Record};
use super::{Feature, PARTITIONS, Run, TOPIC};
use crate::{requests, retry};

pub(super) const DEAD_LETTERS: &str = "dead_letter";
const TRANSACTIONAL_ID: &str = "aggregator";
/// Short enough that a producer reaches the new leader while the old one is frozen.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);

struct Producer {
    client: Client,
    transactional_id: Option<&'static str>,
    id: ProducerId,
    epoch: ProducerEpoch,
    /// The next one, for each partition.
    sequences: [i32; 2],
}

impl Run {
    pub(super) async fn produce(&self, partition: i32) {
        let mut random = Random::new(self.seed() + partition as u64, Stream::Client);
        let mut producer = self.init_producer(None).await;
        while self.next_turn(&mut random, 60).await {
            if !self.is_quiet.get() {
                let records = (0..random.between(1, 3)).map(|_| self.next_record(partition, &mut random)).collect();
                self.send(&mut producer, partition, records).await;
            }
        }
        let after_the_faults = self.next_record(partition, &mut random);
        self.send(&mut producer, partition, vec![after_the_faults]).await;
    }

    pub(super) async fn produce_transactions(&self) {
        if !self.plan.has(Feature::Transactions) {
            return;
        }
        let mut random = Random::new(self.seed(), Stream::Transactions);
        let mut producer = self.init_producer(Some(TRANSACTIONAL_ID)).await;
        while self.next_turn(&mut random, 100).await {
            if self.is_quiet.get() {
                continue;
            }
            for _ in 0..random.between(1, 4) {
                let record = self.model.borrow_mut().new_record(Fate::Open);
                self.send(&mut producer, *random.pick(&PARTITIONS), vec![record]).await;
            }
            self.end_transaction(&mut producer, random.chance(650)).await;
        }
    }

    /// Every invalid record that was acknowledged has a dead letter.
    pub(super) async fn audit_dead_letters(&self) {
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

    fn next_record(&self, partition: i32, random: &mut Random) -> Record {
        let mut model = self.model.borrow_mut();
        if self.plan.has(Feature::Validation) && random.chance(100) {
            return model.new_record(Fate::Invalid);
        }
        let record = model.new_record(Fate::Committed);
        let model = model.partition(partition);
        let earlier = model.records.range(model.inherited_below..).rev().nth(random.below(40) as usize);
        match earlier.filter(|_| self.plan.has(Feature::Deduplication) && random.chance(250)) {
            // The broker remembers no id of a transaction, which might have been aborted.
            Some((offset, Record { key, fate: Fate::Committed, is_transactional: false, .. })) => {
                Record { key: key.clone(), fate: Fate::RepeatOf(*offset), ..record }
            }
            _ => record,
        }
    }

    async fn init_producer(&self, transactional_id: Option<&'static str>) -> Producer {
        let client = self.cluster.new_client();
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(Str::from),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let response = retry("the producer gets its id", async || {
            let target = match transactional_id {
                Some(id) => self.cluster.transaction_coordinator(id).await?,
                None => Target::Any,
            };
            let response = client.call(target, &request).await?;
            ClientError::check("InitProducerId", response.error_code, None).map(|()| response)
        })
        .await;
        Producer {
            client,
            transactional_id,
            id: ProducerId(response.producer_id),
            epoch: ProducerEpoch(response.producer_epoch),
            sequences: [0; 2],
        }
    }

    async fn send(&self, producer: &mut Producer, partition: i32, records: Vec<Record>) {
        let batch = self.encode(producer, partition, &records);
        producer.sequences[partition as usize] += records.len() as i32;
        self.model.borrow_mut().unacknowledged.extend(records.iter().map(|it| (it.value.clone(), it.clone())));
        let attempt = async || {
            let sent = requests::produce(&producer.client, TOPIC, partition, producer.transactional_id, &batch);
            // The request may still arrive, after its retry.
            tokio::time::timeout(REQUEST_TIMEOUT, sent).await.map_err(|_| None)?.map_err(Some)
        };
        let base_offset = retry("rule 4: a batch is acknowledged", attempt).await;
        for (offset, record) in (base_offset..).zip(records) {
            self.model.borrow_mut().acknowledged(partition, offset, record);
        }
    }

    fn encode(&self, producer: &Producer, partition: i32, records: &[Record]) -> Bytes {
        let sequence = Sequence(producer.sequences[partition as usize]);
        let mut batch = BatchBuilder::new()
            .producer(producer.id, producer.epoch, sequence)
            .transactional(producer.transactional_id.is_some());
        for record in records {
            let event_id = match record.fate {
                Fate::RepeatOf(offset) => self.model.borrow_mut().partition(partition).records[&offset].value.clone(),
                _ => record.value.clone(),
            };
            let header = RecordHeader { key: "id".into(), value: Some(event_id.into()) };
            batch.push(
                stream_client::wall_millis(),
                Some(record.key.as_bytes()),
                Some(record.value.as_bytes()),
                &[header],
            );
        }
        batch.build().expect("a few records make a batch")
    }

    async fn end_transaction(&self, producer: &mut Producer, committed: bool) {
        // First, because the request can take effect without a response.
        for partition in PARTITIONS {
            let mut model = self.model.borrow_mut();
            for record in model.partition(partition).records.values_mut().filter(|record| record.fate == Fate::Open) {
                record.fate = if committed { Fate::Committed } else { Fate::Aborted };
            }
        }
        let request = EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID.into(),
            producer_id: producer.id.get(),
            producer_epoch: producer.epoch.get(),
            committed,
        };
        let response = retry("rule 4: a transaction ends", async || {
            let response =
                producer.client.call(self.cluster.transaction_coordinator(TRANSACTIONAL_ID).await?, &request).await?;
            ClientError::check("EndTxn", response.error_code, None).map(|()| response)
        })
        .await;
        // Each transaction has its own epoch (KIP-890).
        producer.epoch = ProducerEpoch(response.producer_epoch);
        producer.sequences = [0; 2];
    }
}
