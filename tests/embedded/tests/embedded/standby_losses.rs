//! One cluster of a pair loses records or goes back, and the other keeps them. `a` is the first primary, and `b` its standby.

use std::time::Duration;

use stream_client::{ConfigResource, OffsetSpec};
use stream_disk::Disk;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, PROMOTE, Scratch, eventually, never, on_virtual_host, record, retry};
use stream_mirror::api::{Change, ChangeRequest, StartOptions};

use crate::standby::{
    AUTHORIZER, ORDERS, SUPER_USER, allow, commit, committed, is_on_disk, lose_disk_and_restore, pair, read, revoke,
    switch, users, write,
};
use crate::standby_switch::{assert_not_promoted, obstacles};
use crate::transactions::Producer;

const LOG: &str = "orders-0";
const SHORT_SEGMENTS: &str = "segment.ms=1000";

/// Each part gets a segment of its own in both clusters.
async fn write_segments(primary: &Cluster, standby: &Cluster, parts: &[&str]) {
    for part in parts {
        write(primary, part).await;
        standby.catch_up().await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

async fn offset(cluster: &Cluster, wanted: OffsetSpec) -> i64 {
    retry("the offset is listed", async || cluster.client.list_offsets(ORDERS, &[(0, wanted)]).await).await[&0].offset
}

async fn log_start(cluster: &Cluster) -> i64 {
    offset(cluster, OffsetSpec::Earliest).await
}

async fn delete_records(cluster: &Cluster, below: i64) {
    retry("records are deleted", async || cluster.client.delete_records(ORDERS, 0, below).await).await;
}

/// `mirror start orders`, which has to set the copy aside.
async fn copy_again(standby: &Cluster) {
    let start = ChangeRequest::new(Some(vec![ORDERS.to_owned()]), Change::Start(StartOptions::default()));
    let plan = retry("it is started", async || standby.try_to_change_mirrors(&start).await).await.plan;
    assert!(plan.topics[0].replaced.is_some(), "{plan:?}");
    standby.catch_up().await;
    standby.wait_for_mirrors("it is complete", |it| it.problems.is_empty()).await;
}

async fn assert_kept(standby: &Cluster, values: &str) {
    standby.catch_up().await;
    never("the last copy is deleted", eventually("it differs", async || read(standby).await != values)).await;
}

#[test]
fn a_standby_keeps_what_its_source_has_lost_and_follows_what_it_deletes() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=0", SHORT_SEGMENTS).await;
        write_segments(&a, &b, &["ab", "cd", "ef", "g"]).await;
        for start in [2, 4] {
            a.stop(&[1]).await;
            assert!(a.remove_oldest_segment(1, LOG));
            a.start(&[1]).await;
            a.wait_for_problem(&["records-lost"]).await;
            assert_eq!(log_start(&a).await, start);
            assert_eq!(a.accept_loss(ORDERS, 0, false).await.refusal, None);
            assert_kept(&b, "abcdefg").await;
        }
        assert!(b.catch_up().await.notes.iter().any(|it| it.message.contains("has lost offsets 0 to 3 of orders-0")));
        tokio::join!(a.stop(&[1]), b.stop(&[1]));
        tokio::join!(a.start(&[1]), b.start(&[1]));
        assert_kept(&b, "abcdefg").await;

        delete_records(&a, 1).await;
        eventually("it follows a deletion of lost records", async || read(&b).await == "bcdefg").await;
        switch(&a, &b).await;
        assert_eq!(read(&a).await, "bcdefg", "the former primary gets them back");
        switch(&b, &a).await;
        delete_records(&a, 3).await;
        eventually("it follows a later deletion", async || read(&b).await == "defg").await;
        assert_eq!(b.catch_up().await.notes, []);
    });
}

#[test]
fn a_standby_keeps_the_records_of_a_sole_replica_that_has_lost_its_disk() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let tiering = "remote.log.storage.system.enable=true hanzo.backup.continuous=false";
        let store = format!("{tiering} {}", scratch.store("a"));
        let a = Cluster::new(&[1, 2], &[1], &store);
        let b = Cluster::new(&[1], &[1], &scratch.source_file("b"));
        scratch.set_source("b", &a);
        tokio::join!(a.start_all(), b.start_all());
        a.create_topic(ORDERS, &[&[2]], "").await;
        b.change_mirrors(Change::Start(StartOptions::default())).await;
        write(&a, "abc").await;
        tokio::join!(b.catch_up(), a.back_up(&[1, 2]));
        a.kill(&[2]).await;
        a.replace_disk(2);
        a.start(&[2]).await;
        assert_eq!(a.produce(ORDERS, 0, "d").await, 0, "only tiered and compacted topics are in this backup");
        b.wait_for_mirror_problem("mirror-failed").await;
        assert_eq!(read(&b).await, "abc");
    });
}

#[test]
fn a_standby_with_a_hole_is_not_promoted_until_it_is_copied_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=0", SHORT_SEGMENTS).await;
        write_segments(&a, &b, &["ab", "cd", "ef"]).await;
        commit(&a, "billing", ORDERS, 1).await;
        b.stop(&[1]).await;
        assert!(b.remove_segment(1, LOG, 2));
        b.start(&[1]).await;
        a.change_mirrors(Change::Demote).await;
        assert_not_promoted(&b).await;
        let status = b.wait_for_mirrors("it says why", |it| obstacles(it).contains("offsets 2 to 3")).await;
        assert_eq!(status.topics[0].lag_records, Some(2));
        assert!(b.accept_loss(ORDERS, 0, false).await.refusal.is_some_and(|it| it.contains("mirror start orders")));

        b.change_mirrors(Change::CancelPromotion).await;
        copy_again(&b).await;
        switch(&a, &b).await;
        assert_eq!((read(&b).await.as_str(), committed(&b, "billing").await), ("abcdef", Some(1)));
    });
}

/// `b` has taken over, and `a` has returned and expired the first records, which `b` still has.
async fn pair_after_expiry(scratch: &Scratch) -> (Cluster, Cluster) {
    let (a, b) = pair(scratch, "log.retention.check.interval.ms=500", "retention.ms=60000").await;
    write(&a, "ab").await;
    b.catch_up().await;
    b.promote(Change::Force).await;
    // They share a segment with a record that never expires.
    let mut batch = stream_codec::batch::BatchBuilder::new();
    batch.push(stream_client::wall_millis() + 3_000_000, None, Some(b"c"), &[]);
    b.produce_batch(ORDERS, 0, &batch.build().expect("one record makes a batch")).await;
    tokio::time::sleep(Duration::from_secs(61)).await;
    eventually("they expire", async || log_start(&a).await == 2).await;
    (a, b)
}

async fn rejoin_gets_expired_records_back(config: &str) {
    let scratch = Scratch::create();
    let (a, b) = pair_after_expiry(&scratch).await;
    b.alter_config(&ConfigResource::topic(ORDERS), config).await;
    a.rejoin().await;
    switch(&b, &a).await;
    assert_eq!(read(&a).await, "abc");
}

#[test]
fn a_rejoin_goes_by_the_retention_of_the_new_primary() {
    on_virtual_host(async || rejoin_gets_expired_records_back("retention.ms=86400000").await);
}

#[test]
fn a_rejoin_goes_by_the_retention_groups_of_the_new_primary() {
    on_virtual_host(async || rejoin_gets_expired_records_back("hanzo.retention.groups=billing").await);
}

#[test]
fn expired_records_stop_a_switch_back_only_if_a_group_needs_them() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair_after_expiry(&scratch).await;
        a.rejoin().await;
        a.catch_up().await;
        assert_eq!((a.catch_up().await.problems, read(&a).await), (vec![], "c".to_owned()));
        commit(&b, "slow", ORDERS, 1).await;
        b.change_mirrors(Change::Demote).await;
        assert_not_promoted(&a).await;
        assert!(a.wait_for_mirror_problem("mirror-incomplete").await.contains("lacks the source's offsets 1 to 1"));
        a.change_mirrors(Change::CancelPromotion).await;
        copy_again(&a).await;
        assert_eq!(read(&a).await, "abc");
    });
}

/// After the moment that `a` returns to: alice's ACL is revoked, and the group moves on.
async fn move_on(a: &Cluster, b: &Cluster) {
    revoke(a, "alice").await;
    commit(a, "billing", ORDERS, 3).await;
    b.catch_up().await;
}

async fn assert_stopped(b: &Cluster) {
    assert!(b.wait_for_mirror_problem("mirror-failed").await.contains("restored"));
    let is_whole =
        async || read(b).await == "abc" && committed(b, "billing").await == Some(3) && users(b).await.is_empty();
    never("the standby goes back", eventually("it differs", async || !is_whole().await)).await;
}

#[test]
fn a_standby_stops_when_three_brokers_return_to_their_snapshots() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let secured = |name| format!("{AUTHORIZER} {SUPER_USER} {}", scratch.source_file(name));
        let a = Cluster::new(&[1, 2, 3], &[1, 2, 3], &secured("a"));
        let b = Cluster::new(&[1], &[1], &secured("b"));
        scratch.set_source("a", &b);
        scratch.set_source("b", &a);
        tokio::join!(a.start_all(), b.start_all());
        a.create_topic(ORDERS, &[&[1, 2, 3]], "").await;
        b.change_mirrors(Change::Start(StartOptions::default())).await;
        write(&a, "abc").await;
        tokio::join!(allow(&a, "alice"), commit(&a, "billing", ORDERS, 1));
        b.catch_up().await;
        a.kill(&a.nodes()).await;
        a.start_all().await;
        assert_eq!(b.catch_up().await.problems, [], "a restart is no restore");

        // Of running brokers, so the controller's term stays the same.
        a.wait_until_healthy().await;
        let snapshots = [1, 2, 3].map(|node| a.copy_files(node));
        move_on(&a, &b).await;
        a.kill(&a.nodes()).await;
        (1..).zip(&snapshots).for_each(|(node, snapshot)| a.restore_files(node, snapshot));
        a.start_all().await;
        assert_stopped(&b).await;

        b.promote(Change::Force).await;
        a.rejoin().await;
        eventually("the former primary revokes the ACL again", async || users(&a).await.is_empty()).await;
    });
}

#[test]
fn a_standby_stops_when_its_source_is_restored_to_before_two_switches() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        write(&a, "abc").await;
        tokio::join!(allow(&a, "alice"), commit(&a, "billing", ORDERS, 1));
        b.catch_up().await;
        a.stop(&[1]).await;
        let snapshot = a.copy_files(1);
        a.start(&[1]).await;
        switch(&a, &b).await;
        switch(&b, &a).await;
        move_on(&a, &b).await;
        a.kill(&[1]).await;
        a.restore_files(1, &snapshot);
        a.restore_in_place(&scratch).await;
        a.start(&[1]).await;
        assert_stopped(&b).await;
    });
}

#[test]
fn a_standby_without_topics_does_not_follow_a_restored_source_either() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=3600000", "").await;
        b.change_mirrors(Change::Start(StartOptions { except: vec![".*".to_owned()], ..Default::default() })).await;
        b.client.delete_topic(ORDERS).await.expect("a mirror topic can be deleted");
        allow(&a, "alice").await;
        a.back_up(&[1]).await;
        revoke(&a, "alice").await;
        b.catch_up().await;
        a.kill(&[1]).await;
        lose_disk_and_restore(&a, &scratch).await;
        assert!(b.wait_for_mirror_problem("mirror-incomplete").await.contains("restored"));
        assert_eq!(users(&b).await, "");
    });
}

#[test]
fn a_rejoin_sets_aside_a_committed_transaction_whose_marker_was_not_copied() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.set.aside.max.bytes=0", "").await;
        let mut committed = Producer::alone(&a).await;
        committed.produce(0, "first").await;
        write(&a, "a").await;
        committed.produce(1, "second").await;
        Producer::named(&a, "open").await.produce(0, "never committed").await;
        b.catch_up().await;
        b.promote(Change::Force).await;
        committed.commit(&a.client).await.expect("it is open");
        eventually("it has its marker", async || offset(&a, OffsetSpec::Latest).await == 5).await;

        let plan = a.rejoin().await.plan;
        assert_eq!(plan.topics[0].set_aside_records, 3, "they are counted, with the marker");
        a.catch_up().await;
        let copies = |value: &str| a.stored_anywhere(1, LOG).iter().filter(|(_, stored)| stored == value).count();
        let counts = async || ["first", "a", "second", "never committed"].map(copies);
        assert_eq!(counts().await, [2, 1, 2, 1]);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(counts().await, [2, 1, 2, 1], "their aborted copies in the log do not make them evictable");
    });
}

#[test]
fn a_held_standby_that_may_have_missed_a_marker_fails_and_can_be_copied_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "hanzo.retention.groups=billing").await;
        for id in ["first", "second", "third"] {
            Producer::named(&a, id).await.produce(0, id).await;
        }
        b.catch_up().await;
        b.stop(&[1]).await;
        write(&a, "xy").await;
        delete_records(&a, 4).await;
        b.start(&[1]).await;
        assert!(b.wait_for_mirror_problem("mirror-failed").await.contains("mirror start orders"));
        assert_eq!(b.logged("copies the partition again"), [""; 0]);
        copy_again(&b).await;
        assert!(is_on_disk(&b, LOG, "third") && b.stored(1, LOG).into_values().any(|value| value == "y"));
    });
}

#[test]
fn a_standby_copies_again_what_a_power_loss_has_torn_and_logs_no_error() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        write(&a, "a").await;
        b.catch_up().await;

        // The standby gets the backlog in one response, and writes it before its first fsync.
        b.stop(&[1]).await;
        for _ in 0..8 {
            a.produce(ORDERS, 0, &"b".repeat(2000)).await;
        }
        let mut is_written = false;
        b.launch(&[1]);
        let pause = b.pause_disk(1, move |operation, path, _| {
            let is_segment = path.ends_with("orders-0/00000000000000000000.log");
            let was_written = is_written;
            is_written |= is_segment && operation == Operation::Write;
            was_written && (operation == Operation::Sync || path.to_string_lossy().contains("journal"))
        });
        pause.reached().await;
        b.lose_power_on(&[1], Loss::Nothing).await;

        // A disk writes unsynced sectors in any order, so intact batches can follow one that it has missed.
        let segment = b.disk(1).open(&b.segments(1, LOG)[0]).expect("opens");
        segment.write_at(&[0; 512], 1024).expect("writes");
        b.start(&[1]).await;

        b.catch_up().await;
        assert_eq!(read(&b).await, read(&a).await);
        b.wait_until_healthy().await;
        let line = b.wait_for_line("are set aside").await;
        assert!(line.contains("WARN"), "{line}");
        assert!(line.contains("the mirror copies them again"), "{line}");
    });
}

#[test]
fn a_second_copy_with_a_retention_group_starts_where_its_source_does() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "hanzo.retention.groups=billing").await;
        write(&a, "abcdef").await;
        commit(&a, "billing", ORDERS, 0).await;
        b.catch_up().await;
        // The standby holds what is purged here, so the rejoin copies the partition again.
        delete_records(&a, 4).await;
        a.change_mirrors(Change::Demote).await;
        b.promote(PROMOTE).await;
        delete_records(&b, 2).await;

        a.rejoin().await;
        switch(&b, &a).await;
        assert_eq!(read(&a).await, "cdef");
        assert_eq!(log_start(&a).await, 2);
    });
}

#[test]
fn a_failover_at_the_beginning_of_a_second_copy_keeps_the_log_start() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "cleanup.policy=compact,delete delete.retention.ms=3000").await;
        let produce = async |key| a.produce_batch(ORDERS, 0, &record(Some(key), Some(key))).await;
        for key in ["a", "b", "c"] {
            produce(key).await;
        }
        b.catch_up().await;
        delete_records(&a, 2).await;
        eventually("it follows the deletion", async || log_start(&b).await == 2).await;

        // It misses records, and the source compacts some of them away.
        b.stop(&[1]).await;
        a.alter_config(&ConfigResource::topic(ORDERS), "segment.ms=1000 min.cleanable.dirty.ratio=0").await;
        for _ in 0..5 {
            produce("d").await;
            tokio::time::sleep(Duration::from_secs(10)).await;
        }

        let is_aside = |path: &std::path::Path| path.to_string_lossy().contains("missed-tombstones");
        let pause = b.pause_disk(1, move |_, path, _| is_aside(path));
        b.start(&[1]).await;
        pause.reached().await;
        a.kill(&[1]).await;
        drop(pause);

        let force = ChangeRequest::new(Some(vec![ORDERS.to_owned()]), Change::Force);
        retry("it is forced", async || b.try_to_change_mirrors(&force).await).await;
        b.promote(Change::Force).await;
        assert_eq!(log_start(&b).await, 2);
    });
}

#[test]
fn a_retention_group_holds_no_offsets_that_the_standby_never_had() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "hanzo.retention.groups=billing").await;
        commit(&a, "billing", ORDERS, 0).await;
        b.stop(&[1]).await;
        write(&a, "abcd").await;
        delete_records(&a, 2).await;

        b.start(&[1]).await;
        switch(&a, &b).await;
        assert_eq!(log_start(&b).await, 2);
    });
}
