//! What a promotion waits for or refuses, and what the operator is told. `a` is the first primary, and `b` its standby.

use std::time::Duration;

use stream_client::{Acl, ConfigResource};
use stream_embedded::{Cluster, PROMOTE, Scratch, eventually, on_virtual_host, retry, script_finds};
use stream_mirror::api::{Change, ChangeRequest, StartOptions, Status};
use stream_security::acl::{Operation, Permission};

use crate::migration::source_and_target;
use crate::standby::{ORDERS, commit, lose_disk_and_restore, pair, read, switch, topic_acl, write};
use crate::transactions::Producer;

/// Three times the quiet time of a migration.
const LULL: Duration = Duration::from_secs(30);

pub(crate) async fn assert_not_promoted(standby: &Cluster) {
    let promoted = tokio::time::timeout(LULL, Box::pin(standby.promote(PROMOTE))).await;
    assert!(promoted.is_err(), "it was promoted");
}

pub(crate) fn obstacles(status: &Status) -> String {
    status.topics.iter().flat_map(|topic| topic.obstacles.clone()).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_promotion_waits_for_the_demotion_however_quiet_the_source_is() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        write(&a, "ab").await;
        assert_not_promoted(&b).await;
        b.wait_for_mirrors("it says so", |it| obstacles(it).contains("'hanzo-stream mirror demote'")).await;

        let mut producer = Producer::alone(&a).await;
        producer.produce(0, "c").await;
        a.change_mirrors(Change::Demote).await;
        assert_not_promoted(&b).await;
        b.wait_for_mirrors("it waits", |it| obstacles(it).contains("open transaction")).await;
        a.change_mirrors(Change::UndoDemote).await;
        producer.commit(&a.client).await.expect("it is open");
        assert_not_promoted(&b).await;

        write(&a, "d").await;
        switch(&a, &b).await;
        assert_eq!(read(&b).await, "abcd");
    });
}

#[test]
fn a_busy_source_is_no_obstacle_before_its_demotion() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        Producer::alone(&a).await.produce(0, "open").await;
        b.catch_up().await;
        let produce = async {
            loop {
                commit(&a, "billing", ORDERS, a.produce(ORDERS, 0, "x").await).await;
            }
        };
        let preview = async {
            for _ in 0..5 {
                let status = b.catch_up().await;
                assert_eq!((obstacles(&status).as_str(), status.topics[0].awaits_demotion), ("", true));
            }
        };
        tokio::select! {
            () = Box::pin(produce) => {}
            () = Box::pin(preview) => {}
        }
    });
}

#[test]
fn an_undo_and_a_promotion_never_both_succeed() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (mut a, mut b) = pair(&scratch, "", "").await;
        let mut outcomes = std::collections::BTreeSet::new();
        for delay_ms in (0..900).step_by(45) {
            write(&a, "x").await;
            b.catch_up().await;
            a.change_mirrors(Change::Demote).await;
            let undo = async {
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                a.try_to_change_mirrors(&ChangeRequest::new(None, Change::UndoDemote)).await.is_ok()
            };
            let promote = tokio::time::timeout(Duration::from_secs(3), Box::pin(b.promote(PROMOTE)));
            let (is_undone, promoted) = tokio::join!(Box::pin(undo), promote);
            assert_ne!(is_undone, promoted.is_ok(), "after {delay_ms} ms");
            outcomes.insert(is_undone);
            if is_undone {
                b.change_mirrors(Change::CancelPromotion).await;
            } else {
                a.rejoin().await;
                std::mem::swap(&mut a, &mut b);
            }
        }
        assert_eq!(outcomes.len(), 2, "the delays reach both sides of the promotion");
    });
}

#[test]
fn a_topic_that_stayed_promoted_stops_a_switch_unless_it_has_moved_or_is_excluded() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        for name in ["audit", "moved"] {
            a.create_topic(name, &[&[1]], "hanzo.deletion.protection=true").await;
            a.produce(name, 0, "copied").await;
        }
        b.catch_up().await;
        b.promote(Change::Force).await;
        b.client.delete_topic(ORDERS).await.expect("it is promoted");
        b.change_mirrors(Change::Start(StartOptions::default())).await;
        // Longer than a promoted topic is watched after a migration.
        a.skip_ahead(Duration::from_secs(25 * 60 * 60));
        b.skip_ahead(Duration::from_secs(25 * 60 * 60));
        a.produce("audit", 0, "later").await;
        a.change_mirrors(Change::Demote).await;
        assert_not_promoted(&b).await;
        let named = obstacles(&b.wait_for_mirrors("it says why", |it| obstacles(it).contains("audit")).await);
        assert!(named.contains("lacks 1 later records") && !named.contains("moved"), "{named}");

        b.change_mirrors(Change::Start(StartOptions { except: vec!["audit".to_owned()], ..Default::default() })).await;
        b.promote(PROMOTE).await;
    });
}

#[test]
fn each_cluster_names_what_either_would_lose() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.continuous=true", "").await;
        write(&a, "ab").await;
        b.catch_up().await;
        b.stop(&[1]).await;
        write(&a, "cde").await;
        a.wait_for_tail(&[1]).await;
        a.kill(&[1]).await;
        lose_disk_and_restore(&a, &scratch).await;
        b.start(&[1]).await;
        let counts = |it: &Status| (it.topics[0].only_here, it.topics[0].only_in_source);
        let status = b.wait_for_mirrors("it has less", |it| counts(it) == (Some(0), Some(3))).await;
        assert!(status.problems[0].message.contains("0 records are only here, and 3 only in the source"), "{status:?}");

        b.promote(Change::Force).await;
        write(&b, "x").await;
        eventually("both sides are counted", async || {
            let problem = a.wait_for_mirror_problem("mirror-peer-promoted").await;
            problem.contains("3 later records are only here, and 1 only there")
        })
        .await;
    });
}

#[test]
fn the_review_names_a_missing_backup_and_acls_that_apply_to_nobody() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        let denial = Acl { principal: "Group:interns".to_owned(), ..topic_acl("", Operation::Read, Permission::Deny) };
        retry("the ACL is created", async || a.client.create_acls(std::slice::from_ref(&denial)).await).await;
        a.stop(&[1]).await;
        a.change_settings("hanzo.backup.continuous=true");
        a.start(&[1]).await;
        a.alter_config(&ConfigResource::topic(ORDERS), "retention.ms=-1").await;
        let kinds = |it: &Status| it.differences.iter().map(|it| it.kind.clone()).collect::<Vec<_>>();
        let status = b.wait_for_mirrors("both are named", |it| kinds(it) == ["groups-claim", "backup"]).await;
        assert!(status.differences[0].message.ends_with("deny Read on topic orders to Group:interns"), "{status:?}");
        assert!(status.differences[1].message.contains("hanzo.backup.continuous"), "{status:?}");
        b.change_mirrors(Change::Skip { items: kinds(&status), undo: false }).await;
        b.wait_for_mirrors("they are accepted", |it| it.differences.is_empty()).await;
    });
}

#[test]
fn a_new_primary_issues_higher_producer_ids_than_the_last() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (mut a, mut b) = pair(&scratch, "", "").await;
        let mut highest = -1;

        // In the third round, the broker still has the block of ids that it got in the first.
        for value in ["a", "b", "c"] {
            let producer = Producer::idempotent(&a).await;
            assert!(producer.id > highest, "{} follows {highest}", producer.id);
            highest = producer.id;
            producer.produce(0, value).await;

            switch(&a, &b).await;
            std::mem::swap(&mut a, &mut b);
        }
        assert_eq!(read(&a).await, "abc");
    });
}

/// Blocks of ids begin at the time, which keeps the two clusters apart as long as no clock goes back.
#[test]
fn a_standby_whose_clock_goes_back_issues_no_producer_id_of_its_source() {
    script_finds(&[("a-source-producer-id-is-issued-again", "the source may have issued")], async || {
        let scratch = Scratch::create();
        let (a, b) = source_and_target(&scratch, (&[1], ""), (&[1], "")).await;
        a.skip_ahead(LULL);
        b.skip_ahead(LULL);
        let source_id = Producer::idempotent(&a).await.id;
        tokio::time::sleep(Duration::from_secs(1)).await;
        b.change_mirrors(Change::Start(StartOptions::default())).await;

        b.set_clock_lead(1, Duration::ZERO);
        let id = Producer::idempotent(&b).await.id;
        assert!(id > source_id, "the source may have issued {id}, and is at {source_id}");
    });
}
