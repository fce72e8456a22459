//! A crashed replica loses its oldest segment, in which a transaction is still open.

use std::time::Duration;

use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host};
use tokio::time::sleep;

use crate::transactions::{KIP_890, Producer};

const LOG: &str = "orders-0";
const ROLLS: &str = "segment.ms=100000";

/// Returns when the transaction's record is in a closed segment of `node`, and the snapshot behind that is durable.
async fn begin_in_oldest_segment(cluster: &Cluster, node: i32) -> Producer<'_> {
    let producer = Producer::transactional(cluster, KIP_890).await;
    producer.produce(0, "aborted").await;

    // In virtual time. The recovery point is saved first, and then the idle log rolls.
    sleep(Duration::from_secs(90)).await;
    eventually("the idle log rolls", async || cluster.segments(node, LOG).len() == 2).await;
    sleep(Duration::from_secs(1)).await;
    producer
}

async fn assert_aborted_record_is_hidden(cluster: &Cluster) {
    cluster.produce("orders", 0, "later").await;
    assert_eq!(Vec::from_iter(cluster.read("orders", 0).await.into_values()), ["later"]);
}

#[test]
fn a_transaction_stays_open_until_its_segment_is_refilled_from_the_backup() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("hanzo.cluster.id=one hanzo.backup.continuous=true {}", scratch.store("store"));
        let cluster = Cluster::new(&[1], &[1], &settings);
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], ROLLS).await;
        let mut producer = begin_in_oldest_segment(&cluster, 1).await;
        cluster.back_up(&[1]).await;

        cluster.kill(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 0));
        cluster.start(&[1]).await;
        cluster.wait_for_line("the damaged log is repaired").await;

        producer.abort().await;
        assert_aborted_record_is_hidden(&cluster).await;
    });
}

#[test]
fn a_transaction_stays_open_until_its_segment_is_refilled_from_the_leader() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("min.insync.replicas=2").await;
        cluster.create_topic("orders", &[&[1, 2, 3]], ROLLS).await;
        let mut producer = begin_in_oldest_segment(&cluster, 2).await;

        cluster.kill(&[2]).await;
        assert!(cluster.remove_segment(2, LOG, 0));
        cluster.start(&[2]).await;
        cluster.wait_for_line("the damaged log is repaired").await;

        producer.abort().await;
        cluster.elect("orders", 0, 2).await;
        assert_aborted_record_is_hidden(&cluster).await;
    });
}
