//! After each retriable error of Produce, a producer that gave up resumes, and the batch of one that still retries is not overtaken.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_client::{ClientError, ConfigResource, Connection, NewSchema, Registry, SchemaType, Target};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, produce_request, record, retry};
use stream_mirror::api::Change;
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::produce::ProduceRequest;

use crate::acks::{NO_TIMEOUTS, with_orders};
use crate::repair::{one_node, write_segments};
use crate::standby::pair;

const VERSION: i16 = 12;
/// Longer than a batch waits for its dead letters or its schema.
const TIMEOUT: Duration = Duration::from_secs(45);
/// With validation, it names a schema that is not registered.
const VALUE: &str = "\0\0\0\0\x631";
const REGISTRY: &str = "hanzo.registry.listener={address}:3102{id}";

/// One connection to broker 1: the order of retries counts only there.
pub(crate) struct Sender(Arc<Connection>);

impl Sender {
    pub(crate) async fn connect(cluster: &Cluster) -> Sender {
        Sender(retry("broker 1 is reached", async || cluster.new_client().connect(Target::Node(1)).await).await)
    }

    /// One attempt. Returns the batch's offset.
    pub(crate) async fn call(&self, request: &ProduceRequest) -> Result<i64, ClientError> {
        let response = self.0.call(request, VERSION, TIMEOUT).await.expect("the broker responds");
        let result = &response.responses[0].partition_responses[0];
        ClientError::check("Produce", result.error_code, result.error_message.as_deref()).map(|()| result.base_offset)
    }
}

/// An idempotent producer that the log does not know, so that the log would accept any sequence.
struct Producer {
    id: ProducerId,
    sender: Sender,
}

impl Producer {
    /// Sends these batches during the fault.
    async fn refused(cluster: &Cluster, id: i64, sequences: &[i32], cause: &str) -> Producer {
        let producer = Producer { id: ProducerId(id), sender: Sender::connect(cluster).await };
        for &sequence in sequences {
            let error = producer.send(sequence).await.expect_err("the fault lasts");

            // A later batch may be refused because of the first.
            assert!(sequence > 0 || has_cause(&error, cause), "{error}");
        }
        producer
    }

    async fn send(&self, sequence: i32) -> Result<i64, ClientError> {
        let mut batch = BatchBuilder::new().producer(self.id, ProducerEpoch(0), Sequence(sequence));
        batch.push(stream_client::wall_millis(), None, Some(VALUE.as_bytes()), &[]);
        self.sender.call(&produce_request("orders", 0, &batch.build().expect("one record makes a batch"))).await
    }

    async fn assert_waits(&self, sequence: i32) {
        let error = self.send(sequence).await.expect_err("it must not overtake");
        assert!(error.is_retriable(), "{error}");
    }
}

/// `cause` is the code's name, or a part of the message.
fn has_cause(error: &ClientError, cause: &str) -> bool {
    format!("{:?}: {error}", error.code()).contains(cause)
}

/// Broker 1 refuses `orders-0` because of `cause`, until `end_fault` has run.
async fn check(cluster: &Cluster, cause: &str, end_fault: impl Future) {
    // Without idempotence, so that its response shows only the fault.
    let probe = produce_request("orders", 0, &record(None, Some(VALUE)));
    let sender = Sender::connect(cluster).await;
    eventually("the fault begins", async || sender.call(&probe).await.is_err_and(|error| has_cause(&error, cause)))
        .await;

    let (retrying, giving_up, pipelining) = tokio::join!(
        Box::pin(Producer::refused(cluster, 1001, &[0], cause)),
        Box::pin(Producer::refused(cluster, 1002, &[0], cause)),
        Box::pin(Producer::refused(cluster, 1003, &[0, 1], cause)),
    );

    Box::pin(end_fault).await;
    let last = retry("the fault ends", async || sender.call(&probe).await).await;

    retrying.assert_waits(1).await;
    assert_eq!(retrying.send(0).await.expect("it is the missing batch"), last + 1);
    assert_eq!(retrying.send(1).await.expect("it follows"), last + 2);

    giving_up.assert_waits(1).await;
    assert_eq!(giving_up.send(1).await.expect("its retry shows that batch 0 was given up"), last + 3);

    assert_eq!(pipelining.send(1).await.expect("its attempt during the fault counts too"), last + 4);

    let error = pipelining.send(3).await.expect_err("the log knows the producer now");
    assert_eq!(error.code(), Some(ErrorCode::OutOfOrderSequenceNumber));
}

/// `orders-0` is on broker 1, its dead letters are on broker 2, and broker 3 leads `_schemas`.
async fn with_validation() -> Cluster {
    let cluster = with_orders(&format!("{REGISTRY} {NO_TIMEOUTS}"), &[1], "").await;
    let url = format!("http://{}:31021", cluster.address());
    let registry = Registry::new(&url, &BTreeMap::new(), TIMEOUT).expect("the URL is valid");
    let schema =
        NewSchema { schema_type: SchemaType::Json, text: r#"{"type":"integer"}"#.to_owned(), references: Vec::new() };
    retry("the schema is registered", async || registry.register("orders-value", &schema, false).await).await;

    cluster.elect("_schemas", 0, 3).await;

    cluster.create_topic("dead_letter", &[&[2]], "").await;
    cluster.produce("dead_letter", 0, "first").await;
    cluster.alter_config(&ConfigResource::topic("orders"), "hanzo.validation=dead_letter").await;
    cluster
}

#[test]
fn producers_resume_after_their_topic_was_unknown() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        check(&cluster, "UnknownTopicOrPartition", cluster.create_topic("orders", &[&[1]], "")).await;
    });
}

#[test]
fn producers_resume_after_their_broker_was_a_follower_or_had_no_replica() {
    on_virtual_host(async || {
        for replicas in [&[2, 1][..], &[2]] {
            let cluster = with_orders("", replicas, "").await;
            cluster.wait_until_healthy().await;
            check(&cluster, "NotLeaderOrFollower", cluster.reassign("orders", 0, &[1])).await;
        }
    });
}

#[test]
fn producers_resume_after_a_write_found_no_space() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "first").await;

        cluster.set_disk_full(1, true);
        check(&cluster, "KafkaStorageError", async { cluster.set_disk_full(1, false) }).await;
    });
}

#[test]
fn producers_resume_after_the_end_of_the_log_was_lost() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        let last = *write_segments(&cluster, &[1], "").await.keys().last().expect("there are records");
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, "orders-0", last));
        cluster.start(&[1]).await;

        check(&cluster, "are missing", cluster.accept_loss("orders", 0, false)).await;
    });
}

#[test]
fn producers_resume_after_dead_letters_could_not_be_written() {
    on_virtual_host(async || {
        let cluster = with_validation().await;
        cluster.set_disk_full(2, true);
        check(&cluster, "could not be moved", async { cluster.set_disk_full(2, false) }).await;
    });
}

#[test]
fn producers_resume_after_the_schemas_were_unavailable() {
    on_virtual_host(async || {
        let cluster = with_validation().await;
        cluster.freeze(3);
        check(&cluster, "the schemas are still loading", async { cluster.thaw(3) }).await;
    });
}

#[test]
fn producers_resume_after_a_demotion_is_undone() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (primary, standby) = pair(&scratch, "", "").await;
        standby.catch_up().await;

        primary.change_mirrors(Change::Demote).await;
        check(&primary, "is demoted", primary.change_mirrors(Change::UndoDemote)).await;
    });
}
