//! Mirrors of replicated topics: followers lag, and leaders change on either side.

use std::time::Duration;

use stream_client::{ConfigResource, OffsetSpec};
use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_embedded::{
    Cluster, Operation, PROMOTE, Pause, Scratch, eventually, fetch_request, never, on_virtual_host, retry, script_finds,
};
use stream_log::offset_checkpoint::{self, REPLICATION};
use stream_mirror::api::{Change, StartOptions};
use stream_types::{Offset, PartitionIndex, TopicPartition};
use tokio::time::sleep;

use crate::acks::{NO_TIMEOUTS, wait_until_stored};
use crate::deletion::delete_records;
use crate::migration::source_and_target;
use crate::standby::{ORDERS, commit, committed, read, write};
use crate::transactions::Producer;

const ALL: [i32; 3] = [1, 2, 3];
const GROUP: &str = "billing";

/// The source has one broker. The standby has `ab` on three replicas, and broker 2 leads.
async fn with_replicated_standby(scratch: &Scratch) -> (Cluster, Cluster) {
    let (source, standby) = source_and_target(scratch, (&[1], ""), (&ALL, NO_TIMEOUTS)).await;
    write(&source, "ab").await;
    commit(&source, GROUP, ORDERS, 1).await;

    standby.change_mirrors(Change::Start(StartOptions::default())).await;
    standby.reassign(ORDERS, 0, &ALL).await;
    standby.wait_for_partition(ORDERS, 0, |partition| partition.isr.len() == ALL.len()).await;
    standby.elect(ORDERS, 0, 2).await;
    standby.catch_up().await;
    (source, standby)
}

/// Broker 3 stays in the ISR, so the standby commits no more records.
fn stall_follower(standby: &Cluster) -> Pause {
    standby.pause_disk(3, |operation, path, _| {
        operation == Operation::Write && path.to_string_lossy().contains("orders-0")
    })
}

async fn assert_on_every_replica(cluster: &Cluster, values: &str) {
    for node in cluster.brokers() {
        cluster.elect(ORDERS, 0, *node).await;
        assert_eq!(read(cluster).await, values, "on broker {node}");
    }
}

#[test]
fn a_group_offset_waits_for_its_records_and_replaces_no_commit_that_was_made_meanwhile() {
    script_finds(&[("a-group-offset-is-copied-ahead-of-its-records", "the group is ahead")], async || {
        let scratch = Scratch::create();
        let (source, standby) = with_replicated_standby(&scratch).await;
        commit(&source, "moving", ORDERS, 1).await;
        eventually("the offset is copied", async || committed(&standby, "moving").await == Some(1)).await;

        let stall = stall_follower(&standby);
        write(&source, "c").await;
        tokio::join!(commit(&source, GROUP, ORDERS, 3), commit(&source, "moving", ORDERS, 3));
        wait_until_stored(&standby, 2, "c").await;
        let is_copied = async || committed(&standby, GROUP).await == Some(3);
        never("the group is ahead of its records", eventually("the offset is copied", is_copied)).await;

        // The waiting copy was made for this very offset, so only its origin tells the two apart.
        commit(&standby, "moving", ORDERS, 1).await;
        drop(stall);
        eventually("the offset is copied", is_copied).await;
        standby.catch_up().await;
        assert_eq!(committed(&standby, "moving").await, Some(1));
    });
}

#[test]
fn a_failover_waits_for_the_followers_and_outlives_the_leader() {
    script_finds(&[("a-promotion-precedes-the-last-commit", "a promotion without broker 3")], async || {
        let scratch = Scratch::create();
        let (source, standby) = with_replicated_standby(&scratch).await;
        let stall = stall_follower(&standby);
        Producer::alone(&source).await.produce(0, "open").await;
        wait_until_stored(&standby, 2, "open").await;
        source.kill(&[1]).await;

        let mut promoted = Box::pin(standby.promote(Change::Force));
        never("a promotion without broker 3", &mut promoted).await;
        standby.lose_power(2).await;
        drop(stall);
        standby.start(&[2]).await;
        promoted.await;

        // A reader would stop at a transaction that is still open.
        write(&standby, "c").await;
        assert_on_every_replica(&standby, "abc").await;
    });
}

/// The standby's leader compares its last batch with the source after each election, and a marker may be the next.
#[test]
fn a_standby_follows_through_elections_and_power_losses_and_no_group_goes_back() {
    script_finds(&[("a-mirror-misses-a-marker", "differs from the source")], async || {
        let scratch = Scratch::create();
        let (source, standby) = with_replicated_standby(&scratch).await;
        let mut producer = Producer::alone(&source).await;

        let faults = async {
            for (node, is_committed) in [(2, true), (3, false), (1, true)] {
                standby.elect(ORDERS, 0, node).await;
                let offset = producer.produce(0, &node.to_string()).await;
                wait_until_stored(&standby, node, &node.to_string()).await;

                standby.lose_power(node).await;
                if is_committed {
                    retry("the transaction is committed", async || producer.commit(&source.client).await).await;
                } else {
                    producer.abort().await;
                }
                write(&source, "x").await;
                commit(&source, GROUP, ORDERS, offset + 1).await;
                standby.start(&[node]).await;
                eventually("the offset is copied", async || committed(&standby, GROUP).await == Some(offset + 1)).await;
            }
        };
        tokio::select! {
            biased;
            () = Box::pin(faults) => {}
            () = Box::pin(watch_group(&standby)) => {}
        }

        standby.catch_up().await;
        let batches = async |cluster: &Cluster| {
            let leader = cluster.wait_for_partition(ORDERS, 0, |_| true).await.leader;
            let records = cluster.fetch_from(leader, &fetch_request(ORDERS, 0, 0)).await.records;
            let batches = BatchIter::new(records.and_then(|records| records.to_bytes()).unwrap_or_default());
            Vec::from_iter(batches.flatten().map(|batch| (batch.header().base_offset, batch.header().crc)))
        };
        assert_eq!(batches(&standby).await, batches(&source).await, "the standby differs from the source");

        source.change_mirrors(Change::Demote).await;
        standby.promote(PROMOTE).await;
        assert_eq!(committed(&standby, GROUP).await, committed(&source, GROUP).await);
        assert_on_every_replica(&standby, "ab2xx1x").await;
    });
}

/// Never returns.
async fn watch_group(standby: &Cluster) {
    let mut highest = None;
    loop {
        // In this order, because both only grow.
        let offset = committed(standby, GROUP).await;
        let list = async || standby.client.list_offsets(ORDERS, &[(0, OffsetSpec::Latest)]).await;
        let end = retry("the end is listed", list).await[&0].offset;

        assert!(offset >= highest, "the group went back from {highest:?} to {offset:?}");
        assert!(offset <= Some(end), "the group is at {offset:?}, and the records end at {end}");
        highest = offset;
        sleep(Duration::from_millis(200)).await;
    }
}

/// A restarted leader's high watermark is its log start, until its followers have fetched.
#[test]
fn a_standby_does_not_skip_to_a_high_watermark_in_the_middle_of_a_batch() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, standby) = source_and_target(&scratch, (&[1, 2], ""), (&[1], "")).await;
        source.alter_config(&ConfigResource::topic(ORDERS), "min.insync.replicas=2").await;
        write(&source, "a").await;
        standby.change_mirrors(Change::Start(StartOptions::default())).await;
        standby.catch_up().await;
        standby.stop(&[1]).await;

        let mut batch = BatchBuilder::new();
        for value in ["b", "c", "d"] {
            batch.push(stream_client::wall_millis(), None, Some(value.as_bytes()), &[]);
        }
        source.produce_batch(ORDERS, 0, &batch.build().expect("the records make a batch")).await;
        delete_records(&source, 1, ORDERS, 2).await;
        source.stop(&[2]).await;
        source.kill(&[1]).await;

        // As if its last checkpoint were old.
        let log_dir = source.partition_dir(1, "orders-0").with_file_name("");
        let mut checkpoint = offset_checkpoint::read(&source.disk(1), &log_dir, REPLICATION).expect("it is intact");
        checkpoint.insert(TopicPartition::new(ORDERS, PartitionIndex(0)), Offset(1));
        offset_checkpoint::write(&source.disk(1), &log_dir, REPLICATION, &checkpoint).expect("the disk has power");
        source.start(&[1]).await;
        let fetched = source.fetch_from(1, &fetch_request(ORDERS, 0, 2)).await;
        assert_eq!((fetched.log_start_offset, fetched.high_watermark), (2, 2), "the scene is set");

        standby.start(&[1]).await;
        let end = async || standby.fetch_from(1, &fetch_request(ORDERS, 0, 0)).await.high_watermark;
        never("a copy of uncommitted offsets", eventually("it grows", async || end().await > 1)).await;
        source.start(&[2]).await;
        write(&source, "e").await;
        eventually("the standby has the rest of the batch", async || read(&standby).await.ends_with("cde")).await;
    });
}
