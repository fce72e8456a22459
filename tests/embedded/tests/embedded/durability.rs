//! What a single node has told a client is on its disk, and still holds after a power loss.

use std::time::Duration;

use bytes::Bytes;
use stream_client::{ClientError, Target};
use stream_codec::batch::BatchBuilder;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, eventually, never, retry, script_finds};
use stream_types::ErrorCode;
use stream_wire::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use stream_wire::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use tokio::time::sleep;

use crate::acks::wait_until_stored;
use crate::repair::{batch_at, one_node};
use crate::standby::{ORDERS, commit, committed, read, write};
use crate::transactions::Producer;

const GROUP: &str = "billing";
const SEGMENT_AGE: Duration = Duration::from_secs(1);

/// Without a journal, unless `settings` have one.
async fn with_orders(settings: &str) -> Cluster {
    let cluster = one_node(settings).await;
    cluster.create_topic(ORDERS, &[&[1]], &format!("segment.ms={}", SEGMENT_AGE.as_millis())).await;
    cluster
}

async fn lose_unsynced_writes(cluster: &Cluster) {
    cluster.lose_power_on(&[1], Loss::Everything).await;
    cluster.start(&[1]).await;
}

#[test]
fn a_record_that_is_written_during_an_fsync_waits_for_the_next() {
    let bugs =
        [("what-is-written-counts-as-synced", "before its fsync"), ("written-during-a-sync", "before its fsync")];
    script_finds(&bugs, async || {
        let cluster = with_orders("").await;
        let sync = cluster.pause_disk(1, |operation, path, is_done| {
            operation == Operation::Sync && is_done && path.ends_with("orders-0/00000000000000000000.log")
        });

        // While the disk is fast, the thread that writes syncs too, and so nothing is written meanwhile.
        let slow_sync = async {
            sync.reached().await;
            sleep(Duration::from_millis(100)).await;
            sync.release_oldest();
        };
        tokio::join!(write(&cluster, "a"), slow_sync);

        // The disk has completed the fsync of `b`, and the broker has not heard of that yet.
        let during_the_sync = async {
            sync.reached_times(2).await;
            let mut acknowledged = Box::pin(write(&cluster, "c"));
            let release = async {
                wait_until_stored(&cluster, 1, "c").await;
                sync.release_oldest();
            };
            tokio::join!(never("an acknowledgement before its fsync", &mut acknowledged), release);
            drop(sync);
            acknowledged.await;
        };
        tokio::join!(write(&cluster, "b"), Box::pin(during_the_sync));

        lose_unsynced_writes(&cluster).await;
        assert_eq!(read(&cluster).await, "abc");
    });
}

#[test]
fn a_record_in_a_new_segment_is_not_lost_with_the_unsynced_end_of_the_old_one() {
    script_finds(&[("closed-segments-are-not-synced", "records are lost")], async || {
        // Only the second record is synced before its acknowledgement, and the first must be durable with it.
        let cluster = one_node("hanzo.flush.policy=never").await;
        cluster.create_topic(ORDERS, &[&[1]], "segment.ms=1000 flush.messages=2").await;
        write(&cluster, "a").await;
        let later = stream_client::wall_millis() + 2_000;
        cluster.produce_batch(ORDERS, 0, &batch_at(BatchBuilder::new(), later, "key", "b")).await;
        assert_eq!(cluster.segments(1, "orders-0").len(), 2);

        lose_unsynced_writes(&cluster).await;
        assert_eq!(read(&cluster).await, "ab", "records are lost");
    });
}

#[test]
fn records_survive_in_the_journal_and_after_their_space_in_it_is_reused() {
    let bugs = [
        ("acknowledged-before-journal-sync", "records are lost"),
        ("journal-reused-before-segment-sync", "records are lost"),
    ];
    script_finds(&bugs, async || {
        // No periodic checkpoint syncs the segment in the journal's place.
        let cluster = one_node("hanzo.journal.bytes=65536 log.flush.offset.checkpoint.interval.ms=3600000").await;
        cluster.create_topic(ORDERS, &[&[1]], "").await;
        let mut acknowledged = 0;

        // Each record takes a block of the journal, which has sixteen.
        for count in [3, 40] {
            for _ in 0..count {
                acknowledged = cluster.produce(ORDERS, 0, "record").await + 1;
                // The journal is created and freed in the background.
                sleep(Duration::from_millis(20)).await;
            }
            lose_unsynced_writes(&cluster).await;
            assert_eq!(cluster.stored(1, "orders-0").len() as i64, acknowledged, "records are lost");
            assert_eq!(cluster.read(ORDERS, 0).await.len() as i64, acknowledged);
        }
    });
}

#[test]
fn a_late_repeat_gets_its_offset_although_recovery_skips_its_segment() {
    script_finds(&[("recovery-forgets-producers", "stored again")], async || {
        let cluster = with_orders("").await;
        let producer = Producer::idempotent(&cluster).await;
        producer.produce(0, "a").await;
        producer.produce(1, "b").await;
        sleep(2 * SEGMENT_AGE).await;
        write(&cluster, "c").await;

        // The clean stop moves the recovery point into the second segment.
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        write(&cluster, "d").await;
        lose_unsynced_writes(&cluster).await;

        assert_eq!(producer.produce(0, "a").await, 0, "it is stored again");
        assert_eq!([producer.produce(1, "b").await, producer.produce(2, "e").await], [1, 4]);
        assert_eq!(read(&cluster).await, "abcde");
    });
}

#[test]
fn a_commit_an_assignment_and_its_generation_are_durable_before_a_client_learns_of_them() {
    script_finds(&[("groups-are-answered-before-the-commit", "before the fsync")], async || {
        let cluster = with_orders("").await;
        commit(&cluster, "alone", ORDERS, 1).await;
        let joined = join(&cluster, "").await;

        let pause = cluster.pause_disk(1, |operation, path, _| {
            operation == Operation::Sync && path.to_string_lossy().contains("__consumer_offsets")
        });
        let mut assigned = Box::pin(sync_group(&cluster, &joined, "first"));
        let mut acknowledged = Box::pin(commit(&cluster, "alone", ORDERS, 2));
        let fetched = async {
            pause.reached().await;
            eventually("the commit is visible", async || committed(&cluster, "alone").await == Some(2)).await;
        };
        tokio::join!(
            never("an assignment before the fsync", &mut assigned),
            never("an acknowledgement before the fsync", &mut acknowledged),
            never("a fetched offset before the fsync", fetched),
        );
        drop(pause);
        assert_eq!(tokio::join!(assigned, acknowledged).0, "first");

        lose_unsynced_writes(&cluster).await;
        assert_eq!(committed(&cluster, "alone").await, Some(2));
        assert_eq!(sync_group(&cluster, &joined, "second").await, "first", "a generation has one assignment");
        assert!(join(&cluster, &joined.member_id).await.generation_id > joined.generation_id);
    });
}

/// As the only member of a classic group.
async fn join(cluster: &Cluster, member_id: &str) -> JoinGroupResponse {
    let mut request = JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id: member_id.into(),
        protocol_type: "workers".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "any".into(), metadata: Bytes::new() }],
        ..Default::default()
    };
    retry("the member joins", async || {
        let response = cluster.new_client().call(Target::Node(1), &request).await?;
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            request.member_id = response.member_id.clone();
        }
        ClientError::check("JoinGroup", response.error_code, None).map(|()| response)
    })
    .await
}

/// Proposes an assignment, and returns the one that the member gets.
async fn sync_group(cluster: &Cluster, joined: &JoinGroupResponse, assignment: &'static str) -> Bytes {
    let member_id = joined.member_id.clone();
    let request = SyncGroupRequest {
        group_id: GROUP.into(),
        generation_id: joined.generation_id,
        member_id: member_id.clone(),
        protocol_type: joined.protocol_type.clone(),
        protocol_name: joined.protocol_name.clone(),
        assignments: vec![SyncGroupRequestAssignment { member_id, assignment: assignment.into() }],
        ..Default::default()
    };
    retry("the member gets its assignment", async || {
        let response = cluster.new_client().call(Target::Node(1), &request).await?;
        ClientError::check("SyncGroup", response.error_code, None).map(|()| response.assignment)
    })
    .await
}
