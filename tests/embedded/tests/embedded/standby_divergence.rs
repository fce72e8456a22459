//! The clusters of a pair have different records or topics. `a` is the first primary, and `b` its standby.

use stream_client::{Acl, ConfigResource, OffsetSpec};
use stream_embedded::{Cluster, PROMOTE, Scratch, eventually, on_virtual_host, record, retry};
use stream_mirror::api::{Change, ChangeRequest, StartOptions, Status};
use stream_security::acl::{Operation, Permission};

use crate::standby::{
    AUTHORIZER, ORDERS, commit, committed, is_on_disk, lose_disk_and_restore, pair, read, switch, topic_acl,
};
use crate::standby_switch::{assert_not_promoted, obstacles};
use crate::transactions::Producer;

const COMPACTED: &str = "cleanup.policy=compact";

/// Each letter is a record's key and its value.
async fn write(cluster: &Cluster, letters: &str) {
    for letter in letters.chars().map(String::from) {
        cluster.produce_batch(ORDERS, 0, &record(Some(&letter), Some(&letter))).await;
    }
}

/// `mirror start orders`, with or without `--copy-again`.
fn start(copy_again: bool) -> ChangeRequest {
    ChangeRequest::new(Some(vec![ORDERS.to_owned()]), Change::Start(StartOptions { copy_again, ..Default::default() }))
}

/// `a` loses "de" in a restore, and gives their offsets to "xyz".
async fn diverge(a: &Cluster, b: &Cluster, scratch: &Scratch) {
    write(a, "abc").await;
    commit(a, "billing", ORDERS, 2).await;
    a.stop(&[1]).await;
    let snapshot = a.copy_files(1);
    a.start(&[1]).await;
    write(a, "de").await;
    b.catch_up().await;

    a.kill(&[1]).await;
    a.restore_files(1, &snapshot);
    a.restore_in_place(scratch).await;
    a.start(&[1]).await;
    let counts = |it: &Status| (it.topics[0].only_here, it.topics[0].only_in_source);
    b.wait_for_mirrors("the lost records are counted", |it| counts(it) == (Some(2), Some(0))).await;

    write(a, "xyz").await;
    b.wait_for_mirrors("different records are not counted", |it| counts(it) == (None, None)).await;
}

#[test]
fn a_standby_is_copied_again_after_its_restored_source_has_taken_writes() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=0", "").await;
        let topic = ConfigResource::topic(ORDERS);
        b.alter_config(&topic, "hanzo.archive=jsonl hanzo.archive.interval.ms=1000").await;
        diverge(&a, &b, &scratch).await;
        eventually("it is archived", async || committed(&b, "hanzo-archive").await == Some(5)).await;
        let archived = scratch.files("b");

        assert!(b.try_to_change_mirrors(&start(false)).await.is_err_and(|reason| reason.contains("--copy-again")));
        retry("it is started", async || b.try_to_change_mirrors(&start(true)).await).await;
        b.catch_up().await;
        assert_eq!(read(&b).await, "abcxyz");
        assert!(is_on_disk(&b, "orders-0", "e"));

        eventually("the archive goes on where the logs have parted", async || {
            let mut added = scratch.files("b").into_iter().filter(|path| !archived.contains(path));
            added.any(|path| path.to_string_lossy().ends_with("00003.jsonl.gz"))
        })
        .await;
        switch(&a, &b).await;
        assert_eq!(committed(&b, "billing").await, Some(2));
    });
}

#[test]
fn a_restored_primary_names_no_count_and_no_offset_that_it_has_not_compared() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=0", COMPACTED).await;
        diverge(&a, &b, &scratch).await;
        b.promote(Change::Force).await;

        let problem = a.wait_for_mirror_problem("mirror-peer-promoted").await;
        assert!(problem.contains("an unknown number of later records"), "{problem}");
        assert_eq!(a.rejoin().await.plan.topics[0].divergences[0].offset, None);
    });
}

#[test]
fn a_rejoin_names_the_first_missed_offset_of_a_compacted_partition_and_keeps_all_records() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", COMPACTED).await;
        write(&a, "abc").await;
        b.catch_up().await;
        b.promote(Change::Force).await;
        tokio::join!(write(&a, "d"), write(&b, "xy"));

        assert_eq!(a.rejoin().await.plan.topics[0].divergences[0].offset, Some(3));
        a.catch_up().await;
        assert_eq!(read(&a).await, "abcxy");
        assert!(is_on_disk(&a, "orders-0", "d"));
    });
}

/// `restore` gets the killed standby, whose backup ends in a transaction that its source commits later.
async fn restore_during_transaction(restore: impl AsyncFnOnce(&Cluster, &Scratch)) {
    let scratch = Scratch::create();
    let (a, b) = pair(&scratch, "hanzo.backup.continuous=true", "").await;
    let mut producer = Producer::alone(&a).await;
    producer.produce(0, "a").await;
    b.catch_up().await;
    b.wait_for_tail(&[1]).await;

    b.kill(&[1]).await;
    Box::pin(restore(&b, &scratch)).await;
    producer.produce(1, "b").await;
    producer.commit(&a.client).await.expect("it is open");
    assert!(b.wait_for_mirror_problem("mirror-failed").await.contains("mirror start orders --copy-again"));
    retry("it is started", async || b.try_to_change_mirrors(&start(true)).await).await;

    eventually("the marker is copied", async || {
        let stable = b.client.list_offsets(ORDERS, &[(0, OffsetSpec::LastStable)]).await;
        stable.is_ok_and(|found| found[&0].offset == 3)
    })
    .await;
    switch(&a, &b).await;
    assert_eq!(read(&b).await, "ab");
}

#[test]
fn a_standby_that_loses_its_disk_during_a_copied_transaction_goes_on() {
    on_virtual_host(async || {
        restore_during_transaction(async |standby, scratch| lose_disk_and_restore(standby, scratch).await).await;
    });
}

#[test]
fn a_standby_that_loses_a_log_during_a_copied_transaction_goes_on() {
    on_virtual_host(async || {
        restore_during_transaction(async |standby, _| {
            standby.remove_partition(1, "orders-0");
            standby.start(&[1]).await;
        })
        .await;
    });
}

#[test]
fn a_hidden_topic_stops_every_promotion_but_a_forced_one() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let a = Cluster::new(&[1], &[1], &format!("{AUTHORIZER} allow.everyone.if.no.acl.found=true"));
        let b = Cluster::new(&[1], &[1], &scratch.source_file("b"));
        scratch.set_source("b", &a);
        tokio::join!(a.start_all(), b.start_all());
        a.create_topic(ORDERS, &[&[1]], "").await;
        a.create_topic("secret", &[&[1]], "").await;
        let acl = [Acl { name: "secret".to_owned(), ..topic_acl("alice", Operation::Read, Permission::Allow) }];
        retry("the ACL is created", async || a.client.create_acls(&acl).await).await;
        b.change_mirrors(Change::Start(StartOptions { skip: vec!["acls".to_owned()], ..Default::default() })).await;

        a.change_mirrors(Change::Demote).await;
        assert_not_promoted(&b).await;
        let status = b.wait_for_mirrors("it says why", |it| obstacles(it).contains("may not describe (1)")).await;
        assert!(!format!("{status:?}").contains("secret"), "{status:?}");
        b.promote(Change::Force).await;
    });
}

#[test]
fn a_dry_run_names_a_transactional_producer_until_it_has_been_idle() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        let dry_run = ChangeRequest { is_dry_run: true, ..ChangeRequest::new(None, PROMOTE) };
        let warnings = async || b.try_to_change_mirrors(&dry_run).await.expect("it is a mirror").warnings.concat();
        let mut producer = Producer::alone(&a).await;
        producer.produce(0, "a").await;
        assert!(warnings().await.contains("'aggregator' (open in orders-0)"));

        producer.commit(&a.client).await.expect("it is open");
        eventually("it is between transactions", async || warnings().await.contains("'aggregator' (wrote to")).await;
        tokio::time::sleep(std::time::Duration::from_secs(61)).await;
        assert_eq!(warnings().await, "");
    });
}
