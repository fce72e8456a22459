//! Idempotent and transactional producers, whose requests fail, wait or arrive late.

use std::time::Duration;

use bytes::Bytes;
use stream_client::{Client, ClientError, ConfigResource, OffsetSpec, Target};
use stream_codec::Str;
use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_embedded::{
    Cluster, Operation, Scratch, eventually, fetch_request, never, on_virtual_host, produce_request, record, retry,
};
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use stream_wire::end_txn::EndTxnRequest;
use stream_wire::init_producer_id::InitProducerIdRequest;
use stream_wire::produce::ProduceRequest;
use stream_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};

use crate::acks::{NO_TIMEOUTS, with_orders};
use crate::backup::TIERING;
use crate::limited_retries::Sender;

const ID: &str = "aggregator";
/// The versions of Produce and EndTxn.
const BEFORE_KIP_890: (i16, i16) = (11, 4);
pub(crate) const KIP_890: (i16, i16) = (12, 5);

/// It writes to `orders-0` on broker 1, and its coordinator is the last broker.
#[derive(Clone)]
pub(crate) struct Producer<'a> {
    cluster: &'a Cluster,
    transactional_id: Option<Str>,
    versions: (i16, i16),
    pub(crate) id: i64,
    epoch: i16,
}

impl Producer<'_> {
    pub(crate) async fn idempotent(cluster: &Cluster) -> Producer<'_> {
        Producer::init(cluster, None, KIP_890).await
    }

    /// In a cluster of one node.
    pub(crate) async fn alone(cluster: &Cluster) -> Producer<'_> {
        Producer::named(cluster, ID).await
    }

    /// The same with another transactional id.
    pub(crate) async fn named<'a>(cluster: &'a Cluster, id: &str) -> Producer<'a> {
        retry("the coordinator is found", async || cluster.transaction_coordinator(id).await).await;
        Producer::init(cluster, Some(id.into()), KIP_890).await
    }

    pub(crate) async fn transactional(cluster: &Cluster, versions: (i16, i16)) -> Producer<'_> {
        retry("the coordinator is found", async || cluster.transaction_coordinator(ID).await).await;
        cluster.elect("__transaction_state", 0, *cluster.brokers().last().expect("there is a broker")).await;
        Producer::init(cluster, Some(ID.into()), versions).await
    }

    async fn init(cluster: &Cluster, transactional_id: Option<Str>, versions: (i16, i16)) -> Producer<'_> {
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
        let response = retry("the producer gets its id", async || {
            let response = cluster.client.call(coordinator(cluster), &request).await?;
            ClientError::check("InitProducerId", response.error_code, None).map(|()| response)
        })
        .await;
        let transactional_id = request.transactional_id;
        Producer { cluster, transactional_id, versions, id: response.producer_id, epoch: response.producer_epoch }
    }

    fn batch(&self, sequence: i32, value: &str) -> Bytes {
        let batch = BatchBuilder::new().producer(ProducerId(self.id), ProducerEpoch(self.epoch), Sequence(sequence));
        let mut batch = batch.transactional(self.transactional_id.is_some());
        batch.push(stream_client::wall_millis(), Some(value.as_bytes()), Some(value.as_bytes()), &[]);
        batch.build().expect("one record makes a batch")
    }

    /// One attempt.
    async fn send(&self, batch: &Bytes) -> Result<i64, ClientError> {
        let request =
            ProduceRequest { transactional_id: self.transactional_id.clone(), ..produce_request("orders", 0, batch) };
        self.cluster.try_to_produce(1, self.versions.0, &request).await
    }

    pub(crate) async fn produce(&self, sequence: i32, value: &str) -> i64 {
        retry("the batch is acknowledged", async || self.send(&self.batch(sequence, value)).await).await
    }

    /// Only before KIP-890.
    async fn add_partition(&self, client: &Client) {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: "orders".into(), partitions: vec![0] }],
            ..Default::default()
        };
        retry("the partition is added", async || {
            let response = client.call_versioned(Target::Node(3), 3, |_| request.clone()).await?;
            let result = &response.results_by_topic_v3_and_below[0].results_by_partition[0];
            ClientError::check("AddPartitionsToTxn", result.partition_error_code, None)
        })
        .await;
    }

    /// One attempt.
    pub(crate) async fn commit(&mut self, client: &Client) -> Result<(), ClientError> {
        self.end(client, true).await
    }

    pub(crate) async fn abort(&mut self) {
        let client = &self.cluster.client;
        retry("the transaction is aborted", async || self.end(client, false).await).await;
    }

    async fn end(&mut self, client: &Client, committed: bool) -> Result<(), ClientError> {
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        let id = self.transactional_id.clone().expect("it is transactional");
        let request = |_| EndTxnRequest { transactional_id: id.clone(), producer_id, producer_epoch, committed };
        let response = client.call_versioned(coordinator(self.cluster), self.versions.1, request).await?;
        self.epoch = self.epoch.max(response.producer_epoch);
        ClientError::check("EndTxn", response.error_code, None)
    }
}

fn coordinator(cluster: &Cluster) -> Target {
    Target::Node(*cluster.brokers().last().expect("there is a broker"))
}

async fn last_stable_offset(cluster: &Cluster) -> i64 {
    let list = async || cluster.client.list_offsets("orders", &[(0, OffsetSpec::LastStable)]).await;
    retry("the last stable offset is listed", list).await[&0].offset
}

#[test]
fn a_batch_does_not_overtake_one_that_lacked_replicas() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "min.insync.replicas=2").await;
        let producer = Producer::idempotent(&cluster).await;
        cluster.stop(&[2]).await;
        cluster.wait_for_line("node 1 INFO ISR shrinks").await;
        let refused = producer.send(&producer.batch(0, "second")).await.expect_err("too few replicas are in sync");
        assert_eq!(refused.code(), Some(ErrorCode::NotEnoughReplicas));
        cluster.alter_config(&ConfigResource::topic("orders"), "min.insync.replicas=1").await;
        cluster.produce("orders", 0, "of another producer").await;
        let later = producer.send(&producer.batch(1, "third")).await.expect_err("it must not overtake");
        assert_eq!(later.code(), Some(ErrorCode::NotEnoughReplicas));
        assert_eq!([producer.produce(0, "second").await, producer.produce(1, "third").await], [2, 3]);
    });
}

#[test]
fn a_batch_does_not_overtake_one_that_arrived_corrupt() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let producer = Producer::idempotent(&cluster).await;
        let mut corrupt = producer.batch(0, "second").to_vec();
        *corrupt.last_mut().expect("it has bytes") ^= 1;
        let refused = producer.send(&corrupt.into()).await.expect_err("its checksum is wrong");
        assert_eq!(refused.code(), Some(ErrorCode::CorruptMessage));
        let later = producer.send(&producer.batch(1, "third")).await.expect_err("it must not overtake");
        assert_eq!(later.code(), Some(ErrorCode::KafkaStorageError));
        assert_eq!([producer.produce(0, "second").await, producer.produce(1, "third").await], [1, 2]);
    });
}

#[test]
fn a_producer_that_gave_up_on_an_unverified_batch_gets_the_sequence_error_and_resumes() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        let producer = Producer::transactional(&cluster, KIP_890).await;
        let sender = Sender::connect(&cluster).await;
        let refusal = async |sequence| {
            let request = produce_request("orders", 0, &producer.batch(sequence, "given up"));
            let request = ProduceRequest { transactional_id: Some(ID.into()), ..request };
            sender.call(&request).await.expect_err("the transaction lacks its first batch").code()
        };

        cluster.freeze(3);
        assert_eq!(refusal(0).await, Some(ErrorCode::NotEnoughReplicas));
        cluster.thaw(3);
        cluster.wait_until_healthy().await;

        assert_eq!(refusal(1).await, Some(ErrorCode::KafkaStorageError));
        assert_eq!(refusal(1).await, Some(ErrorCode::OutOfOrderSequenceNumber));

        let mut next_epoch = Producer::transactional(&cluster, KIP_890).await;
        next_epoch.produce(0, "second").await;
        next_epoch.commit(&cluster.client).await.expect("it is complete");
        assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["first", "second"]);
    });
}

#[test]
fn the_sequence_of_an_aborted_batch_is_no_duplicate_after_a_failover_or_a_restart() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let mut producer = Producer::transactional(&cluster, BEFORE_KIP_890).await;
        producer.add_partition(&cluster.client).await;
        let aborted = producer.produce(0, "aborted").await;
        assert_eq!(producer.produce(0, "aborted").await, aborted, "a retry in the open transaction");
        producer.abort().await;

        producer.add_partition(&cluster.client).await;
        let request = produce_request("orders", 0, &producer.batch(0, "new"));
        let request = ProduceRequest { transactional_id: Some(ID.into()), ..request };
        let assert_refused_by = async |leader| {
            cluster.elect("orders", 0, leader).await;
            let result = retry("the leader decides", async || {
                match cluster.try_to_produce(leader, BEFORE_KIP_890.0, &request).await {
                    Err(error) if error.is_retriable() => Err(error),
                    result => Ok(result.map_err(|error| error.code())),
                }
            });
            assert_eq!(result.await, Err(Some(ErrorCode::UnknownProducerId)));
        };

        assert_refused_by(1).await;
        assert_refused_by(2).await;
        cluster.kill(&[1]).await;
        cluster.start(&[1]).await;
        assert_refused_by(1).await;
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        assert_refused_by(1).await;

        let mut next_epoch = Producer::transactional(&cluster, BEFORE_KIP_890).await;
        next_epoch.add_partition(&cluster.client).await;
        let offset = next_epoch.produce(0, "new").await;
        retry("it commits", async || next_epoch.commit(&cluster.client).await).await;
        eventually("the record is stable", async || last_stable_offset(&cluster).await > offset).await;
        assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["first", "new"]);
    });
}

#[test]
fn a_former_coordinator_gives_no_fatal_error_for_a_transaction_of_its_successor() {
    on_virtual_host(async || {
        let cluster = with_orders("replica.lag.time.max.ms=1000 broker.session.timeout.ms=600000", &[1, 2], "").await;
        let mut producer = Producer::transactional(&cluster, KIP_890).await;
        let lag = cluster.pause_disk(3, |operation, path, _| {
            operation == Operation::Write && path.to_string_lossy().contains("hanzo-metadata")
        });
        cluster.elect("__transaction_state", 0, 2).await;
        let offset = producer.produce(0, "second").await;
        let client = cluster.new_client();
        let mut commit = Box::pin(producer.commit(&client));
        never("the former coordinator decides", &mut commit).await;
        drop(lag);
        let error = commit.await.expect_err("it is replaced");
        assert!(error.is_retriable(), "{error}");
        cluster.elect("__transaction_state", 0, 3).await;
        retry("the retry commits", async || producer.commit(&client).await).await;
        eventually("the record is stable", async || last_stable_offset(&cluster).await > offset).await;
    });
}

#[test]
fn a_commit_is_acknowledged_only_when_it_would_survive_a_failover() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        let (mut producer, client) = (Producer::transactional(&cluster, KIP_890).await, cluster.new_client());
        producer.produce(0, "second").await;
        cluster.freeze(2);
        let mut committed = Box::pin(producer.commit(&client));
        never("a response", &mut committed).await;
        cluster.thaw(2);
        committed.await.expect("it is committed");
    });
}

#[test]
fn a_transaction_is_visible_only_when_its_marker_is_replicated() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1, 2], "").await;
        let mut producer = Producer::transactional(&cluster, KIP_890).await;
        producer.produce(0, "second").await;
        cluster.cut(&[2], &[1]);
        producer.commit(&cluster.new_client()).await.expect("it is committed");
        let visible = || eventually("it is stable", async || last_stable_offset(&cluster).await > 1);
        never("it is visible without its marker", visible()).await;
        cluster.heal_network();
        visible().await;
    });
}

#[test]
fn a_late_batch_does_not_join_the_next_transaction() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let mut producer = Producer::transactional(&cluster, KIP_890).await;
        producer.produce(0, "second").await;
        let late = producer.batch(1, "late");
        producer.commit(&cluster.new_client()).await.expect("it is committed");
        eventually("the marker is written", async || last_stable_offset(&cluster).await == 3).await;
        let refused = producer.send(&late).await.expect_err("it is late");
        assert_eq!(refused.code(), Some(ErrorCode::InvalidProducerEpoch), "it is late");
    });
}

#[test]
fn a_late_end_txn_does_not_end_the_next_transaction() {
    on_virtual_host(async || {
        let cluster = with_orders("", &[1, 2], "").await;
        let mut producer = Producer::transactional(&cluster, BEFORE_KIP_890).await;
        let (abandoned, client) = (cluster.new_client(), cluster.new_client());
        producer.add_partition(&abandoned).await;
        producer.produce(0, "second").await;
        retry("it is committed", async || producer.commit(&client).await).await;
        producer.add_partition(&client).await;
        let open = producer.produce(1, "half of a transaction").await;
        producer.commit(&abandoned).await.expect_err("it is late");
        assert_eq!(last_stable_offset(&cluster).await, open);
    });
}

#[test]
fn a_batch_that_was_verified_before_a_marker_is_refused_after_it() {
    on_virtual_host(async || {
        let cluster = with_orders(NO_TIMEOUTS, &[1], "").await;
        let (producer, client) = (Producer::transactional(&cluster, BEFORE_KIP_890).await, cluster.new_client());
        producer.add_partition(&client).await;
        // It opens the leader's connection to the coordinator.
        producer.produce(0, "second").await;
        let abort = async || {
            let topics = vec![WritableTxnMarkerTopic { name: "orders".into(), partition_indexes: vec![0] }];
            let (producer_id, producer_epoch) = (producer.id, producer.epoch);
            let marker =
                WritableTxnMarker { producer_id, producer_epoch, topics, coordinator_epoch: 9, ..Default::default() };
            let response = client.call(Target::Node(1), &WriteTxnMarkersRequest { markers: vec![marker] }).await;
            assert_eq!(response.expect("the leader responds").markers[0].topics[0].partitions[0].error_code, 0);
        };
        abort().await;
        // The coordinator confirms that the partition is in the transaction, and a marker overtakes that response.
        cluster.cut(&[3], &[1]);
        let batch = producer.batch(1, "third");
        let mut sent = Box::pin(producer.send(&batch));
        never("a response before the verification", &mut sent).await;
        abort().await;
        cluster.heal_network();
        sent.await.expect_err("no transaction would end it");
    });
}

#[test]
fn compaction_keeps_a_marker_for_as_long_as_its_records() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        let config = "cleanup.policy=compact segment.ms=100 delete.retention.ms=100 min.cleanable.dirty.ratio=0.01";
        cluster.create_topic("orders", &[&[1]], config).await;
        let mut producer = Producer::transactional(&cluster, KIP_890).await;
        for value in ["first", "second"] {
            producer.produce(0, value).await;
            producer.commit(&cluster.new_client()).await.expect("it is committed");
        }
        let is_removed = async || {
            cluster.produce_batch("orders", 0, &record(Some("other"), Some("filler"))).await;
            let records = cluster.fetch_from(1, &fetch_request("orders", 0, 1)).await.records.expect("records");
            let batch =
                BatchIter::new(records.to_bytes().expect("bytes")).next().expect("a batch").expect("it is intact");
            batch.header().base_offset.get() != 1 || batch.header().record_count == 0
        };
        let filler = cluster.produce_batch("orders", 0, &record(Some("other"), Some("filler"))).await;
        let has_cleaned = async || is_removed().await || !cluster.stored(1, "orders-0").contains_key(&filler);
        eventually("the cleaner has run", has_cleaned).await;
        never("the marker is removed", eventually("it is removed", is_removed)).await;
    });
}

#[test]
fn a_restore_does_not_commit_a_transaction_that_began_after_its_coordinators_backup() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{TIERING} hanzo.backup.interval.ms=3600000000 {}", scratch.store("store"));
        let cluster = with_orders(&settings, &[1], "remote.storage.enable=true").await;
        let mut producer = Producer::transactional(&cluster, BEFORE_KIP_890).await;
        producer.add_partition(&cluster.client).await;
        producer.produce(0, "committed").await;
        producer.commit(&cluster.client).await.expect("it is committed");

        // Both transactions have one epoch, and the coordinator's backup knows only the first.
        cluster.back_up(&[2, 3]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        producer.add_partition(&cluster.client).await;
        producer.produce(1, "open").await;
        cluster.back_up(&[1]).await;
        cluster.kill(&cluster.nodes()).await;

        let restored = Cluster::new(&[1], &[1], &settings);
        restored.start_from_store_at_once(&scratch).await;
        assert_eq!(Vec::from_iter(restored.read("orders", 0).await.into_values()), ["first", "committed"]);
    });
}
